package holdfast_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type none = struct{}

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.NewTextHandler(io.Discard, nil)))
	os.Exit(m.Run())
}

var threeAttempts = hf.TaskOpts{MaxAttempts: 3}

var echo = hf.ToolNamed[any, any]("echo")

func newRunner(app *hf.App) *holdfasttest.Runner {
	runner := holdfasttest.NewRunner(app)
	holdfasttest.Replace(runner, echo, func(_ context.Context, _ *hf.Operation, request any) (any, error) { return request, nil })
	return runner
}

func appOf(fn func(*hf.Context) (any, error), opts ...hf.TaskOpts) (*hf.App, *hf.Task[none, any]) {
	app := hf.NewApp()
	return app, hf.NewTask(app, "task", func(ctx *hf.Context, _ none) (any, error) { return fn(ctx) }, opts...)
}

func start(fn func(*hf.Context) (any, error), opts ...hf.TaskOpts) (*holdfasttest.Runner, *holdfasttest.Run[any]) {
	app, task := appOf(fn, opts...)
	runner := newRunner(app)
	return runner, holdfasttest.Start(runner, task, none{})
}

func wantOutput(t *testing.T, run *holdfasttest.Run[any], want string) {
	t.Helper()
	if output, err := run.Result(); err != nil || fmt.Sprint(output) != want {
		t.Fatalf("got %v, %v; want %s", output, err, want)
	}
}

func wantFailure(t *testing.T, run *holdfasttest.Run[any], reason, detail string) hf.Failure {
	t.Helper()
	_, err := run.Result()
	var failed *hf.TaskError
	if !errors.As(err, &failed) || failed.Failure.Reason != reason || !strings.Contains(failed.Failure.Detail, detail) {
		t.Fatalf("got %v (%+v); want %s: %s", err, failed, reason, detail)
	}
	return failed.Failure
}

func one(context.Context) (int, error) { return 1, nil }

func captureLog(t *testing.T) *bytes.Buffer {
	before, text := slog.Default(), new(bytes.Buffer)
	slog.SetDefault(slog.New(hf.LogHandler(slog.NewTextHandler(text, nil))))
	t.Cleanup(func() { slog.SetDefault(before) })
	return text
}

func TestAnotherGoroutineFailsTheRunAtOnce(t *testing.T) {
	for name, misuse := range map[string]func(*hf.Context, *hf.Future[none]){
		"step":  func(ctx *hf.Context, _ *hf.Future[none]) { _, _ = hf.Step(ctx, "s", one) },
		"call":  func(ctx *hf.Context, _ *hf.Future[none]) { hf.StartCall(ctx, "c", echo, 1) },
		"now":   func(ctx *hf.Context, _ *hf.Future[none]) { t.Error("Now returned", ctx.Now()) },
		"sleep": func(ctx *hf.Context, _ *hf.Future[none]) { ctx.Sleep(1) },
		"emit":  func(ctx *hf.Context, _ *hf.Future[none]) { _ = ctx.Emit("e", nil) },
		"wait":  func(_ *hf.Context, timer *hf.Future[none]) { _, _ = timer.Wait() },
		"race":  func(ctx *hf.Context, timer *hf.Future[none]) { _, _ = hf.Race(ctx, timer) },
	} {
		t.Run(name, func(t *testing.T) {
			_, run := start(func(ctx *hf.Context) (any, error) {
				go misuse(ctx, ctx.StartSleep(time.Hour))
				<-ctx.Done()
				return "ignored", nil
			})
			if failure := wantFailure(t, run, "invalid_use", "holdfast.Go"); !strings.Contains(failure.Traceback, "task_test.go") {
				t.Error("no traceback:", failure.Traceback)
			}
			if len(run.Calls())+len(run.Events()) > 0 {
				t.Error("the goroutine had an effect")
			}
		})
	}
}

type brokenError struct{ text string }

func (e *brokenError) Error() string { return e.text }

func TestCrashesAreFailedAttempts(t *testing.T) {
	for detail, crash := range map[string]func() (int, error){
		"panic: kaput":   func() (int, error) { panic("kaput") },
		"runtime.Goexit": func() (int, error) { runtime.Goexit(); return 0, nil },
		"a nil *holdfast_test.brokenError was returned": func() (int, error) { return 0, (*brokenError)(nil) },
	} {
		t.Run(detail, func(t *testing.T) {
			attempts := 0
			counted := func() (int, error) { attempts++; return crash() }
			_, run := start(func(*hf.Context) (any, error) { return counted() }, threeAttempts)
			if failure := wantFailure(t, run, "exception", detail); !strings.Contains(failure.Traceback, "task_test.go") {
				t.Error("no traceback:", failure.Traceback)
			}
			_, run = start(func(ctx *hf.Context) (any, error) { return hf.Go(ctx, counted).Wait() }, threeAttempts)
			wantFailure(t, run, "exception", detail)
			_, run = start(func(ctx *hf.Context) (any, error) {
				return hf.Step(ctx, "s", func(context.Context) (int, error) { return counted() })
			}, threeAttempts)
			if wantFailure(t, run, "step_failed", detail); attempts != 9 {
				t.Errorf("%d attempts, want 3 of each", attempts)
			}

			app, task := appOf(func(ctx *hf.Context) (any, error) { return hf.Call(ctx, "c", hf.ToolNamed[int, int]("tool"), 1) })
			hf.NewTool(app, "tool", func(context.Context, *hf.Operation, int) (int, error) { return crash() })
			run = holdfasttest.Start(newRunner(app), task, none{})
			if _, err := run.Result(); !errors.Is(err, holdfasttest.ErrBlocked) || run.Call("c").Status != "unknown" {
				t.Error(err, run.Call("c").Status)
			}
		})
	}
}

func TestAPanicInABranchIsNotHandledAsAFailure(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		_, _ = hf.Go(ctx, func() (int, error) { panic("kaput") }).Wait()
		return hf.Call(ctx, "refund", echo, 1)
	}, threeAttempts)
	if wantFailure(t, run, "exception", "kaput"); len(run.Calls()) > 0 {
		t.Error("the function responded to a panic")
	}
}

func TestDeferredWorkHappensOnlyAtTheEnd(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		defer func() { _ = recover() }()
		defer hf.Call(ctx, "unlock", echo, 1)
		return hf.Signal[any](ctx, "go")
	})
	if len(run.Calls()) > 0 {
		t.Fatal("leaving memory caused an effect")
	}
	run.Signal("go", 7)
	if wantOutput(t, run, "7"); run.Call("unlock").Executions != 1 {
		t.Error("the deferred call was not sent")
	}
}

func TestBranchesThatBlockEachOtherFail(t *testing.T) {
	defer hf.SetStallTick(5 * time.Millisecond)()
	_, run := start(func(ctx *hf.Context) (any, error) {
		var mu sync.Mutex
		locked := func() (any, error) {
			mu.Lock()
			defer mu.Unlock()
			return hf.Signal[any](ctx, "go")
		}
		return nil, hf.All(ctx, hf.Go(ctx, locked), hf.Go(ctx, locked))
	}, threeAttempts)
	wantFailure(t, run, "invalid_use", "cannot share channels or locks")
}

func TestBranchesThatWaitForEachOtherFail(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		var self *hf.Future[any]
		self = hf.Go(ctx, func() (any, error) {
			ctx.Sleep(time.Second)
			return self.Wait()
		})
		return self.Wait()
	})
	wantFailure(t, run, "invalid_use", "wait for each other")
}

func TestALoserStartsNothingUntilItIsAwaitedAgain(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		shared := hf.StartSignal[any](ctx, "first")
		winner := hf.Go(ctx, shared.Wait)
		loser := hf.Go(ctx, func() (any, error) {
			_, _ = shared.Wait()
			return hf.Call(ctx, "late", echo, "sent")
		})
		if index, _ := hf.Race(ctx, winner, loser); index != 0 {
			return index, nil
		}
		_, _ = hf.Signal[any](ctx, "second")
		return loser.Wait()
	})
	if run.Signal("first", nil); len(run.Calls()) > 0 {
		t.Fatal("the loser made a call")
	}
	run.Signal("second", nil)
	wantOutput(t, run, "sent")
}

func TestARaceOfFinishedFuturesGoesByTime(t *testing.T) {
	for timeout, want := range map[time.Duration]string{time.Minute: "1", 2 * time.Hour: "0"} {
		runner, run := start(func(ctx *hf.Context) (any, error) {
			timer, answer := ctx.StartSleep(timeout), hf.StartSignal[any](ctx, "answer")
			_, _ = answer.Wait()
			winner, err := hf.Race(ctx, answer, timer)
			ctx.Sleep(3 * time.Hour) // the race is replayed after both have passed
			return winner, err
		})
		runner.Advance(time.Hour)
		run.Signal("answer", nil)
		wantOutput(t, run, want)
	}
}

func TestAResultOfAnotherTypeIsNotACallFailure(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		if _, err := hf.Call(ctx, "pay", hf.ToolNamed[string, int]("echo"), "text"); err != nil {
			return hf.Call(ctx, "pay-again", echo, 1)
		}
		return nil, nil
	}, threeAttempts)
	if wantFailure(t, run, "replay_diverged", "does not fit int); change the type"); len(run.Calls()) != 1 {
		t.Error("the function paid again")
	}
}

func TestInvalidValuesFailWithoutAnEffect(t *testing.T) {
	nan := map[string]float64{"x": math.NaN()}
	for _, c := range []struct {
		reason, detail string
		fn             func(*hf.Context) (any, error)
	}{
		{"invalid_result", "[x] is NaN", func(*hf.Context) (any, error) { return nan, nil }},
		{"step_failed", "[x] is NaN", func(ctx *hf.Context) (any, error) {
			return hf.Step(ctx, "s", func(context.Context) (any, error) { return nan, nil })
		}},
		{"invalid_use", "[x] is NaN", func(ctx *hf.Context) (any, error) { return hf.Call[any](ctx, "c", echo, nan) }},
		{"invalid_use", "[x] is NaN", func(ctx *hf.Context) (any, error) { return nil, ctx.Publish("topic", "", nan) }},
		{"failed", "[x] is NaN", func(*hf.Context) (any, error) { return nil, &hf.FailError{Data: nan} }},
		{"invalid_use", "366 days", func(*hf.Context) (any, error) { return nil, hf.RetryAfter(math.MaxInt64, nil) }},
		{"invalid_use", "366 days", func(ctx *hf.Context) (any, error) { return hf.Step(ctx, "s", one, hf.StepOpts{Delay: math.MaxInt64}) }},
		{"invalid_use", "reserved", func(ctx *hf.Context) (any, error) { return nil, ctx.Emit("Run.done", nil) }},
		{"invalid_use", "struct or map", func(ctx *hf.Context) (any, error) { return nil, ctx.Emit("done", 1) }},
		{"invalid_use", "signal name", func(ctx *hf.Context) (any, error) { return hf.Signal[any](ctx, "a b") }},
		{"invalid_use", "event key", func(ctx *hf.Context) (any, error) { return hf.Event[any](ctx, "paid", "") }},
		{"invalid_use", "1 to 1000", func(ctx *hf.Context) (any, error) { return hf.Step(ctx, "", one) }},
		{"invalid_use", "at least one", func(ctx *hf.Context) (any, error) { return hf.Race(ctx) }},
		{"invalid_use", "limits are", func(ctx *hf.Context) (any, error) { return nil, ctx.Publish("t", "", make([]byte, 450_001)) }},
	} {
		_, run := start(c.fn)
		if wantFailure(t, run, c.reason, c.detail); len(run.Calls())+len(run.Events())+len(run.Published()) > 0 {
			t.Error(c.detail, "had an effect")
		}
	}
}

func TestAnInvalidSignalIsConsumed(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) {
		if _, err := hf.Signal[int](ctx, "n"); !errors.Is(err, hf.ErrInvalidSignal) {
			return "accepted", err
		}
		return hf.Signal[int64](ctx, "n")
	})
	run.Signal("n", "text")
	run.Signal("n", math.MaxInt64)
	wantOutput(t, run, "9223372036854775807")
}

func TestAnEarlyEventBeatsAShortTimeout(t *testing.T) {
	app, task := appOf(func(ctx *hf.Context) (any, error) { return hf.Event[string](ctx, "paid", "a 100%", 0) })
	runner := newRunner(app)
	runner.SendEvent("paid", "other", "no")
	runner.SendEvent("paid", "a 100%", "yes")
	wantOutput(t, holdfasttest.Start(runner, task, none{}), "yes")
}

func TestARetryRepeatsNeitherMessagesNorCalls(t *testing.T) {
	fixed := false
	_, run := start(func(ctx *hf.Context) (any, error) {
		_, _ = hf.Call(ctx, "päy for/it", echo, 1)
		_, err := hf.Step(ctx, "s", func(context.Context) (int, error) {
			if fixed {
				return 1, nil
			}
			return 0, hf.Fail(errors.New("broken"))
		})
		return 1, errors.Join(err, ctx.Publish("t", "k", []byte{}, hf.Header{Key: "h"}), ctx.Publish("t", "", nil))
	})
	wantFailure(t, run, "step_failed", "broken")
	fixed = true
	run.Retry()
	wantOutput(t, run, "1")
	sent := run.Published()
	if len(sent) != 2 || sent[0].Value == nil || sent[1].Value != nil || sent[1].Key != nil || run.Call("päy for/it").Executions != 1 {
		t.Errorf("published %q", sent)
	}
}

func TestChangedCode(t *testing.T) {
	type line struct {
		N    int
		Note string
	}
	version := func(patch bool, step string, request any) (*hf.App, *hf.Task[none, any]) {
		return appOf(func(ctx *hf.Context) (any, error) {
			if patch && ctx.Patched("audit") {
				_, _ = hf.Step(ctx, "audit", one)
			}
			_, _ = hf.Step(ctx, step, one)
			_, _ = hf.Call(ctx, "pay", echo, request)
			return hf.Signal[any](ctx, "go")
		})
	}
	history := func(app *hf.App, task *hf.Task[none, any]) []byte {
		return holdfasttest.Start(newRunner(app), task, none{}).History()
	}
	old, patched := history(version(false, "s", []line{{N: 1}})), history(version(true, "s", []line{{N: 1}}))
	for _, c := range []struct {
		history []byte
		patch   bool
		step    string
		request any
		problem string
	}{
		{old, true, "s", []line{{N: 1}}, ""},
		{old, false, "s", []map[string]any{{"N": 1, "Added": none{}, "At": time.Time{}}}, ""},
		{old, false, "s", []line{{1, "set"}}, `call "pay" now has a different request`},
		{old, false, "s", []line{{}}, `call "pay" now has a different request`},
		{old, false, "renamed", []line{{N: 1}}, `step "s" was not reached`},
		{patched, false, "s", []line{{N: 1}}, `step "audit" was not reached`},
	} {
		app, _ := version(c.patch, c.step, c.request)
		err := holdfasttest.Replay(app, c.history)
		if errors.Is(err, holdfasttest.ErrDiverged) != (c.problem != "") || !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("got %v, want %q", err, c.problem)
		}
	}
}

func TestToolOutcomes(t *testing.T) {
	keyed := hf.ToolOpts{Capability: hf.IdempotencyKey, Retention: time.Hour, ReplaysErrors: true}
	reset := errors.New("connection reset")
	for _, c := range []struct {
		opts    hf.ToolOpts
		replies []error
		status  string
	}{
		{hf.ToolOpts{}, []error{fmt.Errorf("dial: %w", hf.NotSent(reset)), nil}, "succeeded"},
		{hf.ToolOpts{}, []error{errors.Join(hf.NotSent(nil), reset)}, "unknown"},
		{hf.ToolOpts{}, []error{hf.Reject(reset)}, "failed_final"},
		{hf.ToolOpts{}, []error{(*hf.RejectedError)(nil)}, "unknown"},
		{hf.ToolOpts{}, []error{hf.Accepted(strings.Repeat("x", 1001))}, "unknown"},
		{keyed, []error{reset, hf.Reject(reset)}, "unknown"},
		{keyed, []error{reset, &hf.RejectedError{Replayed: true}}, "failed_final"},
		{hf.ToolOpts{Capability: hf.SafeToRepeat, MaxAttempts: 2}, []error{reset, reset}, "failed_final"},
	} {
		app, task := appOf(func(ctx *hf.Context) (any, error) { return hf.Call(ctx, "c", hf.ToolNamed[int, int]("tool"), 1) })
		hf.NewTool(app, "tool", func(_ context.Context, op *hf.Operation, _ int) (int, error) { return 1, c.replies[op.Attempt-1] }, c.opts)
		if call := holdfasttest.Start(newRunner(app), task, none{}).Call("c"); call.Status != c.status || call.Executions != len(c.replies) {
			t.Errorf("%v: %s after %d executions", c.replies, call.Status, call.Executions)
		}
	}
}

func TestACallThatSucceedsAfterACancellationIsCompensated(t *testing.T) {
	var undone hf.Compensation[int, string]
	app, task := appOf(func(ctx *hf.Context) (any, error) { return hf.Call(ctx, "c", hf.ToolNamed[int, string]("pay"), 5) })
	undo := hf.NewTool(app, "undo", func(_ context.Context, _ *hf.Operation, c hf.Compensation[int, string]) (none, error) {
		undone = c
		return none{}, nil
	})
	hf.NewTool(app, "pay", func(context.Context, *hf.Operation, int) (string, error) { return "", hf.Accepted("r") }, hf.ToolOpts{Compensate: undo})
	run := holdfasttest.Start(newRunner(app), task, none{})
	run.Cancel()
	if run.Resolve("c", "paid"); undone.Request != 5 || undone.Result != "paid" {
		t.Errorf("got %+v", undone)
	}
}

func TestMiddlewareWrapsEverythingAndCannotHideAFailure(t *testing.T) {
	type key struct{}
	var seen []string
	app, task := appOf(func(ctx *hf.Context) (any, error) {
		_, _ = hf.Call(ctx, "c", echo, 1)
		return hf.Step(ctx, "s", func(ctx context.Context) (any, error) { return nil, hf.Fail(fmt.Errorf("%v", ctx.Value(key{}))) })
	})
	app.Use(func(ctx context.Context, in *hf.Invocation, next func(context.Context) error) error {
		seen = append(seen, in.Kind+" "+in.Name)
		_ = next(context.WithValue(ctx, key{}, fmt.Sprint(ctx.Value(key{}), ">", in.Kind)))
		return nil
	})
	wantFailure(t, holdfasttest.Start(newRunner(app), task, none{}), "step_failed", ">task>step")
	if want := []string{"task task", "tool echo", "task task", "step s"}; !slices.Equal(seen, want) {
		t.Errorf("got %q", seen)
	}
}

func TestLogLinesHaveIDsAndAreNotRepeated(t *testing.T) {
	text := captureLog(t)
	_, run := start(func(ctx *hf.Context) (any, error) {
		slog.Info("before")
		ctx.Sleep(time.Hour)
		slog.InfoContext(ctx, "between")
		ctx.Sleep(time.Hour)
		return hf.Step(ctx, "s", func(context.Context) (int, error) { slog.InfoContext(ctx, "inside"); return 1, nil })
	})
	wantOutput(t, run, "1")
	for want, count := range map[string]int{"before": 1, "between": 1, "task_id=task-1": 3, "step=s": 1} {
		if strings.Count(text.String(), want) != count {
			t.Errorf("want %q %d times in:\n%s", want, count, text)
		}
	}
}

func TestAStepSeesItsDeadline(t *testing.T) {
	seen := make(chan error, 1)
	_, run := start(func(ctx *hf.Context) (any, error) {
		_, err := hf.Step(ctx, "s", func(ctx context.Context) (int, error) {
			<-ctx.Done()
			seen <- ctx.Err()
			return 0, ctx.Err()
		}, hf.StepOpts{Attempts: 1, Timeout: time.Millisecond})
		if !errors.Is(err, hf.ErrStepTimeout) || !errors.Is(err, hf.ErrStepFailed) {
			return "another error", nil
		}
		return nil, err
	})
	if wantFailure(t, run, "step_failed", "no result within 1ms"); <-seen != context.DeadlineExceeded {
		t.Error("the step was cancelled instead")
	}
}

func TestAPanicStartsNoDeferredWork(t *testing.T) {
	attempts := 0
	_, run := start(func(ctx *hf.Context) (any, error) {
		defer hf.Call(ctx, "release", echo, 1)
		defer ctx.Sleep(time.Second)
		_, _ = hf.Step(ctx, "s", one)
		if attempts++; attempts == 1 {
			panic("transient")
		}
		return hf.Call(ctx, "work", echo, 2)
	})
	if len(run.Calls()) > 0 {
		t.Fatal("a call was sent during the panic")
	}
	if wantOutput(t, run, "2"); run.Calls()[1].Name != "release" {
		t.Error("the deferred call did not come last")
	}
}

func TestADivergenceAfterAFailedAttemptNamesDeferredWork(t *testing.T) {
	attempts := 0
	_, run := start(func(ctx *hf.Context) (any, error) {
		defer hf.Call(ctx, "release", echo, 1)
		if attempts++; attempts <= 2 { // once more for the call's result
			return nil, errors.New("transient")
		}
		return hf.Call(ctx, "work", echo, 2)
	}, threeAttempts)
	wantFailure(t, run, "replay_diverged", "such as in a deferred function")
}

func TestToolResultsThatCannotBeStored(t *testing.T) {
	app, task := appOf(func(ctx *hf.Context) (any, error) {
		return nil, hf.All(ctx, hf.StartCall(ctx, "nan", hf.ToolNamed[bool, any]("tool"), true),
			hf.StartCall(ctx, "inexact", hf.ToolNamed[bool, any]("tool"), false))
	})
	hf.NewTool(app, "tool", func(_ context.Context, _ *hf.Operation, nan bool) (any, error) {
		return map[bool]any{true: math.NaN(), false: "\xff"}[nan], nil
	})
	if run := holdfasttest.Start(newRunner(app), task, none{}); string(run.Call("nan").Result) != `"NaN"` || run.Call("inexact").Status != "succeeded" {
		t.Error(run.Call("nan").Status, run.Call("inexact").Status)
	}
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "Err has the type error") {
			t.Error(got)
		}
	}()
	hf.NewTool(app, "other", func(context.Context, *hf.Operation, int) ([]struct{ Err error }, error) { return nil, nil })
}
