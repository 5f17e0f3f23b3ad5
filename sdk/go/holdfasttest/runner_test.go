// Features that only Go's runner has. tests/sdk/tools/test_ledger_cases.py covers those of all runners.

package holdfasttest_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type prices = map[string]int

func TestAChildCanBeReplacedOrSupplied(t *testing.T) {
	app := holdfast.NewApp()
	own := holdfast.NewTask(app, "own", func(*holdfast.Context, struct{}) (int, error) { return 1, nil })
	foreign := holdfast.TaskNamed[prices, int]("foreign")
	parent := holdfast.NewTask(app, "parent", func(ctx *holdfast.Context, _ struct{}) ([]int, error) {
		return holdfast.Collect(ctx, []*holdfast.Future[int]{
			holdfast.StartChild(ctx, "a", own, struct{}{}), holdfast.StartChild(ctx, "b", foreign, prices{"tea": 3}),
		})
	})
	for runner := range holdfasttest.EachCrash(app) {
		holdfasttest.ReplaceTask(runner, own, func(*holdfast.Context, struct{}) (int, error) { return 2, nil })
		holdfasttest.ReplaceTask(runner, foreign, func(_ *holdfast.Context, p prices) (int, error) { return p["tea"], nil })
		if got, err := holdfasttest.Start(runner, parent, struct{}{}).Result(); err != nil || !slices.Equal(got, []int{2, 3}) {
			t.Fatal(got, err)
		}
	}
	if got, err := holdfasttest.Start(holdfasttest.NewRunner(app), own, struct{}{}).Result(); got != 1 {
		t.Fatal("the replacement has changed the app:", got, err)
	}
}

func TestResultsSwappedByMapOrderAreNoticed(t *testing.T) {
	mail := holdfast.ToolNamed[prices, int]("mail")
	uses := map[string]func(*holdfast.Context, prices) (prices, error){
		"output":  func(_ *holdfast.Context, p prices) (prices, error) { return p, nil },
		"event":   func(ctx *holdfast.Context, p prices) (prices, error) { return nil, ctx.Emit("priced", p) },
		"message": func(ctx *holdfast.Context, p prices) (prices, error) { return nil, ctx.Publish("prices", "", p) },
		"request": func(ctx *holdfast.Context, p prices) (prices, error) {
			_, err := holdfast.Call(ctx, "mail", mail, p)
			return nil, err
		},
	}
	for name, use := range uses {
		for _, sorted := range []bool{true, false} {
			app := holdfast.NewApp()
			task := holdfast.NewTask(app, "quote", func(ctx *holdfast.Context, cart prices) (prices, error) {
				items, found := slices.Collect(maps.Keys(cart)), prices{}
				if sorted {
					slices.Sort(items)
				}
				for _, item := range items {
					found[item], _ = holdfast.Step(ctx, "price", func(context.Context) (int, error) { return len(item), nil })
				}
				return use(ctx, found)
			})
			runner := holdfasttest.NewRunner(app)
			holdfasttest.Replace(runner, mail, func(context.Context, *holdfast.Operation, prices) (int, error) { return 0, nil })
			_, err := holdfasttest.Start(runner, task, prices{"tea": 1, "coffee": 1}).Result()
			var failed *holdfast.TaskError
			noticed := errors.As(err, &failed) && strings.HasPrefix(failed.Failure.Detail, "replay diverged")
			if sorted && err != nil || !sorted && !noticed {
				t.Errorf("%s, sorted %v: %v", name, sorted, err)
			}
		}
	}
}
