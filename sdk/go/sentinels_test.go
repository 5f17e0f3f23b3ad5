package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

var (
	errSoldOut = hf.RegisterError("sold_out", errors.New("sold out"))
	errClosed  = hf.RegisterError("closed", errors.New("closed"))
)

func TestRegisteredErrorsSurviveReplay(t *testing.T) {
	app, wrapped := hf.NewApp(), fmt.Errorf("tea: %w, %w", errSoldOut, io.EOF)
	tool := hf.NewTool(app, "tool", func(context.Context, *hf.Operation, none) (int, error) { return 0, hf.Reject(wrapped) })
	child := hf.NewTask(app, "child", func(ctx *hf.Context, _ none) (int, error) { return hf.Call(ctx, "call", tool, none{}) })
	task := hf.NewTask(app, "task", func(ctx *hf.Context, _ none) (int, error) {
		_, step := hf.Step(ctx, "step", func(context.Context) (int, error) { return 0, wrapped }, hf.StepOpts{Attempts: 3})
		_, call := hf.Call(ctx, "call", tool, none{})
		_, last := hf.Child(ctx, "child", child, none{})
		for _, err := range []error{step, call, last} {
			if !errors.Is(err, errSoldOut) || errors.Is(err, errClosed) || errors.Is(err, io.EOF) {
				t.Error(err)
			}
		}
		return 0, last
	})
	for runner := range holdfasttest.EachCrash(app) {
		if _, err := holdfasttest.Start(runner, task, none{}).Result(); !errors.Is(err, errSoldOut) || errors.Is(err, errClosed) {
			t.Fatal(err)
		}
	}
}
