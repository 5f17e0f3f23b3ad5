package holdfast_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type posting struct {
	ID    any
	Cents int
}

// newAccount keeps each amount by its position, and fails for the amounts in outage.
func newAccount(outage map[int]bool) (*hf.App, *hf.Task[posting, map[int]int]) {
	app := hf.NewApp()
	return app, hf.NewEntity(app, "account", map[int]int{}, func(ctx *hf.Context, state map[int]int, p posting) (map[int]int, error) {
		state[len(state)] = p.Cents
		if outage[p.Cents] {
			return state, hf.Fail(errors.New("unavailable"))
		}
		ctx.Sleep(time.Second)
		return state, nil
	}, hf.TaskOpts{KeyBy: "/ID"})
}

func wantEnding[Out any](t *testing.T, run *holdfasttest.Run[Out], want string) {
	t.Helper()
	output, err := run.Result()
	got := fmt.Sprint(output, err)
	if failed := (*hf.TaskError)(nil); errors.As(err, &failed) {
		got = failed.Failure.Reason
	}
	if !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEntityAppliesEventsOnceAndInOrder(t *testing.T) {
	app, account := newAccount(nil)
	for runner := range holdfasttest.EachCrash(app) {
		for i, id := range []any{7, true, "7"} {
			holdfasttest.Start(runner, account, posting{id, 10 + i})
		}
		runner.Advance(time.Minute)
		for key, want := range map[any]string{7: "map[0:10 1:12]", true: "map[0:11]", "c": "map[]"} {
			if got := holdfasttest.EntityState(runner, account, key); got == nil || fmt.Sprint(got) != want {
				t.Errorf("key %v has %#v", key, got)
			}
		}
	}
}

func TestEntityStopsItsKeyUntilRetryOrSkip(t *testing.T) {
	outage := map[int]bool{20: true, -1: true}
	app, account := newAccount(outage)
	runner, untyped := holdfasttest.NewRunner(app), hf.TaskNamed[map[string]any, any]("account")
	book := func(id, cents any) *holdfasttest.Run[any] {
		return holdfasttest.Start(runner, untyped, map[string]any{"ID": id, "Cents": cents})
	}
	holdfasttest.SetEntityState(runner, account, "a", map[int]int{0: 1})
	wantEnding(t, book("a", "many"), "invalid_input")
	wantEnding(t, book(nil, 1), "invalid_key")
	book("a", 9).Cancel()
	first, second, third := book("a", 20), book("a", -1), book("a", 3)
	wantEnding(t, third, "task-4, which has failed")
	wantEnding(t, book("b", 5), "map[0:5]")
	outage[20] = false
	first.Retry()
	wantEnding(t, second, "failed")
	second.Skip()
	wantEnding(t, third, "map[0:1 1:20 2:3]")
	second.Retry()
	wantEnding(t, second, "superseded")
	wantEnding(t, book("a", 4), "map[0:1 1:20 2:3 3:4]")
	holdfasttest.SetEntityState(runner, untyped, "c", "text")
	wantEnding(t, book("c", 1), "invalid_state")

	if err := holdfasttest.Replay(app, third.History()); err != nil {
		t.Error(err)
	}
	stateless := bytes.Replace(third.History(), []byte(`"entity"`), []byte(`"other"`), 1)
	if err := holdfasttest.Replay(app, stateless); !errors.Is(err, holdfasttest.ErrDiverged) {
		t.Errorf("a history without the state gave %v", err)
	}
}

func TestEntityParentWaitsWhileItsChildStopsAKey(t *testing.T) {
	outage := map[int]bool{30: true}
	app, account := newAccount(outage)
	deposit := hf.NewTask(app, "deposit", func(ctx *hf.Context, p posting) (map[int]int, error) {
		return hf.Child(ctx, "book", account, p)
	})
	runner := holdfasttest.NewRunner(app)
	start := func() *holdfasttest.Run[map[int]int] { return holdfasttest.Start(runner, deposit, posting{"a", 30}) }
	cancelled, skipped, retried := start(), start(), start()
	wantEnding(t, cancelled, "task-1:book has failed")
	cancelled.Cancel()
	skipped.Call("book").Child().Skip()
	wantEnding(t, skipped, "child_failed")
	outage[30] = false
	child := retried.Call("book").Child()
	child.Retry()
	wantEnding(t, retried, "map[0:30]")
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "already applied") {
			t.Errorf("the retry of an applied event gave %s", got)
		}
	}()
	child.Retry()
}

func TestEntityMustReturnAState(t *testing.T) {
	app := hf.NewApp()
	entity := hf.NewEntity(app, "it", []int{}, func(ctx *hf.Context, state []int, p posting) ([]int, error) {
		if p.Cents > 0 {
			return state, ctx.ContinueAsNew(p)
		}
		return nil, nil
	}, hf.TaskOpts{KeyBy: "key:/id"})
	opts := holdfasttest.StartOpts{Record: &hf.KafkaRecord{Key: `{"id":1}`}}
	for cents, reason := range []string{"invalid_result", "invalid_use"} {
		wantEnding(t, holdfasttest.Start(holdfasttest.NewRunner(app), entity, posting{Cents: cents}, opts), reason)
	}
}

func TestEntityTypeCannotDropAStoredValue(t *testing.T) {
	app := hf.NewApp()
	keep := func(_ *hf.Context, state, _ posting) (posting, error) { return state, nil }
	entity := hf.NewEntity(app, "account", posting{}, keep, hf.TaskOpts{KeyBy: "/ID"})
	runner := holdfasttest.NewRunner(app)
	holdfasttest.SetEntityState(runner, hf.TaskNamed[any, any]("account"), "a", any(map[string]int{"Renamed": 5}))
	wantEnding(t, holdfasttest.Start(runner, entity, posting{ID: "a"}), "invalid_state")
}

func TestEntityRefusesToDropANestedValue(t *testing.T) {
	app := hf.NewApp()
	keep := func(_ *hf.Context, state []posting, _ posting) ([]posting, error) { return state, nil }
	entity := hf.NewEntity(app, "account", []posting{}, keep, hf.TaskOpts{KeyBy: "/ID"})
	runner := holdfasttest.NewRunner(app)
	holdfasttest.SetEntityState(runner, hf.TaskNamed[any, any]("account"), "a", any([]map[string]int{{"Renamed": 5}}))
	wantEnding(t, holdfasttest.Start(runner, entity, posting{ID: "a"}), "invalid_state")
}

func TestEntityEventIsUndoneOrHoldsARetry(t *testing.T) {
	for undoes, want := range map[bool]string{true: "70 <nil>", false: "ship"} {
		app, closed, opts := hf.NewApp(), true, hf.ChildOpts{}
		add := func(_ *hf.Context, state int, p posting) (int, error) { return state + p.Cents, nil }
		wallet := hf.NewEntity(app, "wallet", 100, add, hf.TaskOpts{KeyBy: "/ID"})
		ship := hf.NewTool(app, "ship", func(_ context.Context, _ *hf.Operation, left int) (int, error) { return left, nil })
		if undoes {
			opts.Undo = hf.UndoWithEvent(wallet, posting{1, 30})
		}
		order := hf.NewTask(app, "order", func(ctx *hf.Context, _ struct{}) (int, error) {
			left, err := hf.Child(ctx, "debit", wallet, posting{1, -30}, opts)
			if closed && !undoes {
				_, err = hf.Child(ctx, "refund", wallet, posting{1, 30})
			}
			if closed || err != nil {
				return 0, hf.Fail(errors.New("closed"))
			}
			return hf.Call(ctx, "ship", ship, left)
		})
		runner := holdfasttest.NewRunner(app)
		run := holdfasttest.Start(runner, order, struct{}{})
		wantEnding(t, holdfasttest.Start(runner, wallet, posting{1, 0}), "100")
		closed = false
		run.RetryFrom("debit")
		wantEnding(t, run, want)
	}
}
