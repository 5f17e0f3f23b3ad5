// apps/outage.py in Go. With an argument, it uses the test runner.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type none struct{}

var errGone = errors.New("the disk is gone")

func failing(times int64) func(context.Context) (int64, error) {
	var tries atomic.Int64
	return func(context.Context) (int64, error) {
		if n := tries.Add(1); n > times {
			return n, nil
		}
		return 0, errGone
	}
}

func main() {
	app := holdfast.NewApp()
	quick := holdfast.StepOpts{Delay: time.Millisecond, MaxDelay: time.Millisecond}
	inStep, inTool, inTask := failing(5), failing(5), failing(5)
	look := holdfast.NewTool(app, "look", func(ctx context.Context, _ *holdfast.Operation, _ none) (int64, error) {
		return inTool(ctx)
	}, holdfast.ToolOpts{Capability: holdfast.SafeToRepeat})
	patient := holdfast.NewTask(app, "patient", func(ctx *holdfast.Context, _ none) (int64, error) {
		step, stepErr := holdfast.Step(ctx, "read", inStep, quick)
		tool, toolErr := holdfast.Call(ctx, "look", look, none{})
		task, taskErr := inTask(context.Background())
		return step + tool + task, errors.Join(stepErr, toolErr, taskErr)
	}, holdfast.TaskOpts{Options: map[string]any{"retry_ms": 10}})
	var busy atomic.Int64
	fallback := holdfast.NewTask(app, "fallback", func(ctx *holdfast.Context, _ none) (int64, error) {
		_, err := holdfast.Step(ctx, "read", func(context.Context) (int64, error) {
			if busy.Add(1) <= 4 {
				return 0, holdfast.RetryAfter(time.Millisecond, errGone)
			}
			return 0, errGone
		}, holdfast.StepOpts{Attempts: 2, Delay: time.Millisecond})
		if errors.Is(err, holdfast.ErrStepFailed) {
			return busy.Load(), nil
		}
		return 0, err
	})
	broken := holdfast.NewTask(app, "broken", func(ctx *holdfast.Context, _ none) (int64, error) {
		return holdfast.Step(ctx, "read", failing(1e9))
	})
	if len(os.Args) == 1 {
		app.Serve()
		return
	}
	for _, task := range []*holdfast.Task[none, int64]{patient, fallback, broken} {
		if result, err := holdfasttest.Start(holdfasttest.NewRunner(app), task, none{}).Result(); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(result)
		}
	}
}
