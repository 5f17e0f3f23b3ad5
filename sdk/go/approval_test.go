package holdfast_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func TestACallWaitsForApproval(t *testing.T) {
	sent := 0
	app, task := appOf(func(ctx *hf.Context) (any, error) {
		result, err := hf.Call(ctx, "c", hf.ToolNamed[int, string]("pay"), 5)
		if failed := (*hf.ActionError)(nil); errors.As(err, &failed) {
			return failed.Failure.Reason + ": " + failed.Failure.Detail, nil
		}
		return result, err
	})
	hf.NewTool(app, "pay", func(context.Context, *hf.Operation, int) (string, error) { sent++; return "paid", nil },
		hf.ToolOpts{RequireApproval: true, ApprovalTimeout: time.Hour})
	for want, decide := range map[string]func(*holdfasttest.Run[any]){
		"paid":                      func(run *holdfasttest.Run[any]) { run.Approve("c") },
		"approval_denied: too much": func(run *holdfasttest.Run[any]) { run.Deny("c", "too much") },
		"approval_timeout: the call was not approved in time": func(*holdfasttest.Run[any]) {},
	} {
		run := holdfasttest.Start(newRunner(app), task, none{})
		decide(run)
		wantOutput(t, run, want)
	}
	if sent != 1 {
		t.Errorf("%d calls were sent", sent)
	}

	app, task = appOf(func(ctx *hf.Context) (any, error) { return hf.Call(ctx, "c", echo, 1) })
	runner := newRunner(app)
	runner.RequireApproval(echo)
	if _, err := holdfasttest.Start(runner, task, none{}).Result(); !errors.Is(err, holdfasttest.ErrBlocked) || !strings.Contains(err.Error(), "needs approval") {
		t.Error(err)
	}
	parent := hf.NewTask(app, "parent", func(ctx *hf.Context, _ none) (any, error) { return hf.Child(ctx, "kid", task, none{}) })
	runner = newRunner(app)
	runner.RequireApproval(echo)
	if _, err := holdfasttest.Start(runner, parent, none{}).Result(); err == nil || !strings.Contains(err.Error(), `"kid" (waits for "c" (needs approval))`) {
		t.Error(err)
	}
}
