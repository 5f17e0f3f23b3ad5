package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

// unusedOutcome returns the output of a task that begins with body, or the runner's refusal.
func unusedOutcome(body func(ctx *hf.Context), waits bool) (outcome string) {
	app, task := appOf(func(ctx *hf.Context) (any, error) {
		body(ctx)
		if waits {
			ctx.Sleep(time.Minute)
		}
		return "done", nil
	})
	refuse := func(context.Context, *hf.Operation, none) (none, error) {
		return none{}, hf.Reject(errors.New("declined"))
	}
	hf.NewTool(app, "decline", refuse)
	hf.NewTool(app, "mail", refuse, hf.ToolOpts{Notice: true})
	hf.NewTask(app, "broken", func(*hf.Context, none) (none, error) { return none{}, hf.Fail(errors.New("broken")) })
	defer func() {
		if refusal := recover(); refusal != nil {
			outcome = fmt.Sprint(refusal)
		}
	}()
	output, err := holdfasttest.Start(newRunner(app), task, none{}).Result()
	return fmt.Sprint(output, " ", err)
}

func startCall(ctx *hf.Context, tool string) *hf.Future[any] {
	return hf.StartCall[any](ctx, tool, hf.ToolNamed[any, any](tool), none{})
}

func startListener(ctx *hf.Context) *hf.Future[any] {
	return hf.Go(ctx, func() (any, error) { return hf.Signal[any](ctx, "never") })
}

func TestLostWorkDoesNotLetTheRunSucceed(t *testing.T) {
	for name, body := range map[string]func(*hf.Context){
		"call": func(ctx *hf.Context) { startCall(ctx, "decline") },
		"step": func(ctx *hf.Context) {
			hf.StartStep(ctx, "pay", func(context.Context) (any, error) { return nil, hf.Fail(errors.New("declined")) })
		},
		"child":             func(ctx *hf.Context) { hf.StartChild(ctx, "pay", hf.TaskNamed[none, none]("broken"), none{}) },
		"invalid request":   func(ctx *hf.Context) { hf.StartCall[any](ctx, "pay", echo, math.NaN()) },
		"failed branch":     func(ctx *hf.Context) { hf.Go(ctx, func() (any, error) { return startCall(ctx, "decline").Wait() }) },
		"unfinished branch": func(ctx *hf.Context) { startListener(ctx) },
	} {
		for _, waits := range []bool{true, false} {
			if outcome := unusedOutcome(body, waits); !strings.Contains(outcome, "call Wait to await it, or Detach") {
				t.Errorf("%s: got %s", name, outcome)
			}
		}
	}
}

func TestOtherUnusedWorkLetsTheRunSucceed(t *testing.T) {
	for name, body := range map[string]func(*hf.Context){
		"successful call":      func(ctx *hf.Context) { startCall(ctx, "echo") },
		"detached call":        func(ctx *hf.Context) { startCall(ctx, "decline").Detach() },
		"notice":               func(ctx *hf.Context) { startCall(ctx, "mail") },
		"branch with a notice": func(ctx *hf.Context) { hf.Go(ctx, func() (any, error) { return startCall(ctx, "mail").Wait() }) },
		"detached branch":      func(ctx *hf.Context) { startListener(ctx).Detach() },
		"losers": func(ctx *hf.Context) {
			forgetful := hf.Go(ctx, func() (any, error) {
				startCall(ctx, "decline")
				return startListener(ctx).Wait()
			})
			_, _ = hf.Race(ctx, forgetful, startCall(ctx, "echo"))
		},
	} {
		if outcome := unusedOutcome(body, true); outcome != "done <nil>" {
			t.Errorf("%s: got %s", name, outcome)
		}
	}
}
