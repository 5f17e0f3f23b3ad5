// The tasks of ../../apps/conformance.py in Go.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"time"

	hf "holdfast.local/holdfast"
)

type (
	none  = struct{}
	input struct {
		Tool, What, Text, Secret, How string
		Final                         bool
		Length                        int
		Numbers                       []int
	}
	request struct {
		What  string `json:"what"`
		Value any    `json:"value"`
	}
	result struct {
		Value any    `json:"value"`
		Key   string `json:"key,omitempty"`
	}
	number struct {
		N int `json:"n"`
	}
)

func file(ctx context.Context, name string) string {
	return os.Getenv("D") + "/" + hf.InvocationFrom(ctx).TaskID + "." + name
}

func flag(ctx context.Context, name string) bool {
	_, err := os.Stat(file(ctx, name))
	return err == nil
}

func note(ctx context.Context, text string) string {
	notes := must(os.OpenFile(file(ctx, "notes"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644))
	defer notes.Close()
	must(notes.WriteString(text + "\n"))
	return text
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func hold(ctx context.Context) (any, error) {
	for note(ctx, "hold"); !flag(ctx, "go"); time.Sleep(50 * time.Millisecond) {
		if ctx.Err() != nil {
			return note(ctx, "aborted"), nil
		}
	}
	return nil, nil
}

func mark(ctx *hf.Context, name, text string) string {
	return must(hf.Step(ctx, name, func(ctx context.Context) (string, error) { return note(ctx, text), nil }))
}

func returns[T any](value T) func(context.Context) (T, error) {
	return func(context.Context) (T, error) { return value, nil }
}

func act(ctx context.Context, op *hf.Operation, r request) (result, error) {
	switch first := op.Attempt == 1; note(ctx, r.What) {
	case "reject":
		if !flag(ctx, "fixed") {
			return result{}, &hf.RejectedError{Err: errors.New("declined"), Data: map[string]int{"code": 7}}
		}
	case "unsent":
		if first {
			return result{}, hf.NotSent(nil)
		}
	case "raise":
		if first {
			return result{}, errors.New("connection reset")
		}
	case "exit":
		if first {
			os.Exit(3)
		}
	case "slow":
		must(hold(ctx))
	}
	return result{r.Value, op.Key}, nil
}

var (
	app    = hf.NewApp()
	minute = hf.ToolOpts{Timeout: time.Minute}
	undo   = hf.NewTool(app, "undo", func(ctx context.Context, _ *hf.Operation, c hf.Compensation[request, result]) (string, error) {
		return note(ctx, fmt.Sprint("undo ", c.Request.What, " ", c.Result.Value)), nil
	}, minute)
	effect = hf.NewTool(app, "effect", act, hf.ToolOpts{Timeout: time.Minute, Compensate: undo})
	_      = hf.NewTool(app, "keyed", act, hf.ToolOpts{Timeout: time.Minute, Capability: hf.IdempotencyKey, Retention: time.Hour})
	_      = hf.NewTool(app, "hasty", act, hf.ToolOpts{Timeout: time.Second})
	epoch  = hf.NewTool(app, "epoch", func(_ context.Context, op *hf.Operation, _ none) (int64, error) { return op.Epoch, nil }, minute)
	square = hf.NewTask(app, "square", func(_ *hf.Context, in number) (int, error) {
		if in.N < 0 {
			return 0, hf.Fail(errors.New("negative"))
		}
		return in.N * in.N, nil
	})
)

func call(ctx *hf.Context, in input) (any, error) {
	return hf.Call(ctx, "it", hf.ToolNamed[request, result](in.Tool), request{in.What, 5})
}

func replay(ctx *hf.Context, in input) (any, error) {
	fmt.Println("stdout is mine")
	var value []any
	for range 2 {
		value = append(value, must(hf.Step(ctx, "draw", func(ctx context.Context) (float64, error) {
			note(ctx, "draw")
			return rand.Float64(), nil
		})))
	}
	type ordered struct {
		Zebra string `json:"zebra"`
		A     int    `json:"a"`
	}
	// A Go map has no order, so the keys are read from the recorded text.
	text := must(hf.Step(ctx, "order", returns(rawJSON(ordered{"\x00", 1}))))
	value = append(value, ctx.UUID(), ctx.Now(), keys(text), in.Text)
	must(0, ctx.Emit("drawn", map[string]any{"value": value}))
	must(hf.Call(ctx, "pay", effect, request{"pay", value}))
	must(hf.Signal[any](ctx, "go"))
	return value, nil
}

func flaky(ctx *hf.Context, in input) (any, error) {
	must(hf.Call(ctx, "pay", effect, request{"pay", must(hf.Step(ctx, "amount", returns(rand.Float64())))}))
	return hf.Step(ctx, "shaky", func(ctx context.Context) (string, error) {
		if note(ctx, "try"); flag(ctx, "fixed") {
			return "done", nil
		} else if in.Final {
			return "", hf.Fail(errors.New("no use"))
		}
		return "", errors.New("bad " + cmp.Or(in.Secret, "luck"))
	}, hf.StepOpts{Attempts: 2, Delay: 10 * time.Millisecond})
}

func broken(ctx *hf.Context, in input) (any, error) {
	mark(ctx, "before", "before")
	switch pay := (request{What: "pay"}); in.How {
	case "final":
		return nil, &hf.FailError{Err: errors.New("no stock"), Reason: "sold_out", Data: []int{1}}
	case "nested":
		return hf.Step(ctx, "outer", func(context.Context) (any, error) {
			ctx.Sleep(time.Second)
			return nil, nil
		})
	case "twice":
		hf.StartCall(ctx, "pay", effect, pay)
		return hf.Call(ctx, "pay", effect, pay)
	case "large":
		return hf.Step(ctx, "big", returns(strings.Repeat("x", 17_000_000)))
	case "timeout":
		return hf.Step(ctx, "slow", func(ctx context.Context) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, hf.StepOpts{Attempts: 1, Timeout: 50 * time.Millisecond})
	case "tool":
		return hf.Call(ctx, "typo", hf.ToolNamed[none, any]("efect"), none{})
	}
	return nil, hf.RetryAfter(10*time.Millisecond, errors.New("kaput"))
}

func saga(ctx *hf.Context, _ input) (any, error) {
	must(hf.Call(ctx, "pay", effect, request{What: "pay"}))
	_, err := hf.Call(ctx, "ship", effect, request{What: "reject"})
	if errors.Is(err, hf.ErrCallFailed) {
		must(hf.Call(ctx, "refund", effect, request{What: "refund"}))
	}
	return nil, err
}

func branches(ctx *hf.Context, _ input) (any, error) {
	return 2, hf.All(ctx, hf.StartCall(ctx, "a", effect, request{What: "reject"}), hf.Go(ctx, func() (result, error) {
		must(hf.Signal[any](ctx, "go"))
		return hf.Call(ctx, "b", effect, request{What: "b"})
	}))
}

func signals(ctx *hf.Context, _ input) (any, error) {
	const short = 100 * time.Millisecond
	must(hf.Signal[any](ctx, "go"))
	got := []any{must(hf.Signal[any](ctx, "item")), must(hf.Signal[any](ctx, "item"))}
	if _, err := hf.Signal[any](ctx, "item", hf.Timeout(short)); errors.Is(err, hf.ErrSignalTimeout) {
		got = append(got, "timeout")
	}
	got = append(got, []string{"item", "timer"}[must(hf.Race(ctx, hf.StartSignal[any](ctx, "item"), ctx.StartSleep(short)))])
	mark(ctx, "mark", "raced")
	waits := []*hf.Future[any]{hf.StartSignal[any](ctx, "other"), hf.StartSignal[any](ctx, "item")}
	winner := must(hf.Race(ctx, waits[0], waits[1]))
	return append(got, []any{[]string{"other", "item"}[winner], must(waits[winner].Wait())}), nil
}

func interleaved(ctx *hf.Context, _ input) (any, error) {
	var order string
	var all []*hf.Future[any]
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, hf.Go(ctx, func() (any, error) {
			for range 4 {
				must(hf.Step(ctx, "work", func(context.Context) (any, error) {
					time.Sleep(rand.N(30 * time.Millisecond))
					return nil, nil
				}))
				order += name
			}
			return nil, nil
		}))
	}
	must(hf.Collect(ctx, all))
	must(hf.Call(ctx, "report", effect, request{What: order}))
	must(hf.Signal[any](ctx, "go"))
	return order, nil
}

func overlap(ctx *hf.Context, _ input) (any, error) {
	return nil, hf.All(ctx, hf.StartStep(ctx, "hold", hold), hf.StartCall(ctx, "pay", effect, request{What: "pay"}))
}

func beside(ctx *hf.Context, in input) (any, error) {
	step := hf.StartStep(ctx, "hold", hold)
	var first hf.Awaitable
	switch in.What {
	case "call":
		first = hf.StartCall(ctx, "pay", effect, request{What: "pay"})
	case "child":
		first = hf.StartChild(ctx, "child", square, number{2})
	case "signal":
		first = hf.StartSignal[any](ctx, "go")
	case "timer":
		first = ctx.StartSleep(100 * time.Millisecond)
	}
	winner := mark(ctx, "mark", []string{"first", "timer"}[must(hf.Race(ctx, first, ctx.StartSleep(time.Minute)))])
	must(step.Wait())
	return winner, nil
}

func interrupted(ctx *hf.Context, _ input) (any, error) {
	both := []*hf.Future[any]{hf.StartStep(ctx, "hold", hold), hf.StartSignal[any](ctx, "go")}
	winner := must(hf.Race(ctx, both[0], both[1]))
	return []any{[]string{"step", "signal"}[winner], must(both[winner].Wait())}, nil
}

func epochs(ctx *hf.Context, _ input) (any, error) {
	var all []int64
	for n := range 5 {
		all = append(all, must(hf.Call(ctx, fmt.Sprint("call:", n), epoch, none{})))
	}
	return all, nil
}

func escalate(ctx *hf.Context, _ input) (any, error) {
	paid := hf.StartCall(ctx, "it", effect, request{What: "raise"}).Detach()
	return []string{"paid", "gave_up"}[must(hf.Race(ctx, paid, hf.StartSignal[any](ctx, "go")))], nil
}

func parent(ctx *hf.Context, in input) (any, error) {
	must(0, hf.Spawn(ctx, "free", square, number{-1}))
	var children []*hf.Future[int]
	for _, n := range in.Numbers {
		children = append(children, hf.StartChild(ctx, fmt.Sprint("c", n), square, number{n}))
	}
	squares, err := hf.Collect(ctx, children)
	sum := 0
	for _, n := range squares {
		sum += n
	}
	return sum, err
}

func changing(ctx *hf.Context, _ input) (any, error) {
	patched := flag(ctx, "patch") && ctx.Patched("audit")
	must(hf.Step(ctx, map[bool]string{false: "first", true: "second"}[flag(ctx, "step")], returns(1)))
	must(hf.Call(ctx, map[bool]string{false: "pay", true: "charge"}[flag(ctx, "name")], effect, request{"pay", flag(ctx, "request")}))
	must(hf.Signal[any](ctx, "go"))
	return patched, nil
}

func chain(ctx *hf.Context, in input) (any, error) {
	note(ctx, "entered")
	total := 0
	for n := range in.Length {
		total += len(must(hf.Step(ctx, "read", returns(strings.Repeat("x", 10_000)))))
		total += must(hf.Call(ctx, fmt.Sprint("call:", n), hf.ToolNamed[request, struct{ Value int }]("effect"), request{"call", n})).Value
	}
	must(hf.Signal[any](ctx, "go"))
	return total, nil
}

func bulk(ctx *hf.Context, _ input) (any, error) {
	for n := range 150 {
		must(0, ctx.Emit("tick", number{n}))
	}
	var steps []*hf.Future[string]
	for range 4 {
		steps = append(steps, hf.StartStep(ctx, "big", returns(strings.Repeat("x", 500_000))))
	}
	return len(strings.Join(must(hf.Collect(ctx, steps)), "")), nil
}

func held(ctx *hf.Context, _ input) (any, error) {
	if _, err := hf.Step(ctx, "hold", hold); err != nil {
		return nil, err
	}
	return mark(ctx, "after", "after"), nil
}

func poison(*hf.Context, input) (any, error) {
	os.Exit(3)
	return nil, nil
}

var (
	arrived atomic.Int32
	barrier = make(chan none)
)

func crowd(ctx *hf.Context, _ input) (any, error) {
	return hf.Step(ctx, "meet", func(context.Context) (none, error) {
		if arrived.Add(1) == 1000 {
			close(barrier)
		}
		return <-barrier, nil
	})
}

func forgetful(ctx *hf.Context, _ input) (any, error) {
	shaky := func(name string) *hf.Future[string] {
		return hf.StartStep(ctx, name, func(ctx context.Context) (string, error) {
			if !flag(ctx, name) {
				return "", errors.New(note(ctx, name+" failed"))
			}
			return note(ctx, name), nil
		}, hf.StepOpts{Attempts: 1000, Delay: 100 * time.Millisecond, MaxDelay: 100 * time.Millisecond})
	}
	must(hf.Race(ctx, shaky("raced"), ctx.StartSleep(0)))
	shaky("detached").Detach()
	hf.StartStep(ctx, "first", func(ctx context.Context) (string, error) { return note(ctx, "first"), nil })
	shaky("second")
	return "returned", nil
}

func basket(ctx *hf.Context, in input) (any, error) {
	if len(in.Numbers) == 0 {
		must(hf.Signal[any](ctx, "go"))
	}
	var end hf.Awaitable
	if in.How == "sleep" {
		end = ctx.StartSleep(0)
	} else {
		end = hf.StartSignal[any](ctx, "checkout")
	}
	for range in.Length {
		item := hf.StartSignal[int](ctx, "item")
		if must(hf.Race(ctx, item, end)) == 1 {
			return in.Numbers, nil
		}
		in.Numbers = append(in.Numbers, must(item.Wait()))
	}
	hf.StartCall(ctx, "unawaited", effect, request{What: "link"})
	return nil, ctx.ContinueAsNew(in)
}

func main() {
	for name, task := range map[string]func(*hf.Context, input) (any, error){
		"call": call, "replay": replay, "flaky": flaky, "broken": broken, "saga": saga, "branches": branches,
		"signals": signals, "interleaved": interleaved, "overlap": overlap, "beside": beside, "interrupted": interrupted,
		"epochs": epochs, "escalate": escalate, "parent": parent, "changing": changing, "chain": chain, "bulk": bulk,
		"held": held, "poison": poison, "crowd": crowd, "basket": basket, "forgetful": forgetful,
	} {
		hf.NewTask(app, name, task)
	}
	hf.NewTask(app, "impatient", held, hf.TaskOpts{Timeout: time.Second})
	app.Serve()
}
