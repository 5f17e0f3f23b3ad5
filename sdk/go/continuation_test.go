package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func TestRepliesStateAndChunksSpanTheLinks(t *testing.T) {
	type input struct{ Turn int }
	app := hf.NewApp()
	talk := hf.NewTask(app, "talk", func(ctx *hf.Context, in input) (any, error) {
		request, err := hf.Receive[string](ctx, "ask")
		if err != nil || request.Payload == "stop" {
			return in.Turn, err
		}
		_, err = hf.Step(ctx, "say", func(ctx context.Context) (any, error) { return nil, hf.WriteChunk(ctx, request.Payload) })
		if err := errors.Join(err, ctx.SetState(in.Turn+1), request.Reply(in.Turn+1)); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("wrapped: %w", ctx.ContinueAsNew(input{in.Turn + 1}))
	})
	for runner := range holdfasttest.EachCrash(app) {
		run := holdfasttest.Start(runner, talk, input{})
		first, _ := run.Request("ask", "a")
		second, _ := run.Request("ask", "b")
		if got := fmt.Sprintf("%s %s %s %s", first, second, run.State(), run.Chunks()); got != `1 2 2 [{say "a"} {say@2 "b"}]` {
			t.Errorf("got %s", got)
		}
		run.Signal("ask", "stop")
		wantOutput(t, run, "2")
	}
}

func TestMisuseOfContinueAsNewFailsTheRun(t *testing.T) {
	_, run := start(func(ctx *hf.Context) (any, error) { return ctx.ContinueAsNew(nil) != nil, nil })
	wantFailure(t, run, "invalid_use", "did not return its error")
	_, run = start(func(ctx *hf.Context) (any, error) { return nil, ctx.ContinueAsNew([]int{1}) })
	wantFailure(t, run, "invalid_result", "cannot continue as new")
	_, run = start(func(ctx *hf.Context) (any, error) {
		return hf.Step(ctx, "leave", func(context.Context) (any, error) { return nil, ctx.ContinueAsNew(nil) })
	})
	wantFailure(t, run, "step_failed", "inside a step")
}
