// The tasks of ../../apps/attempts.py in Go. block ignores its context.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	hf "holdfast.local/holdfast"
)

type (
	none   = struct{}
	object = map[string]any
)

func block(taskID string, text any) (int, error) {
	path := os.Getenv("D") + "/" + taskID
	file, err := os.OpenFile(path+".notes", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	for ; ; time.Sleep(20 * time.Millisecond) {
		fmt.Fprintln(file, text)
		if _, err := os.Stat(path + ".go"); err == nil {
			return os.Getpid(), nil
		}
	}
}

func work(ctx *hf.Context, text any, opts ...hf.StepOpts) *hf.Future[int] {
	return hf.StartStep(ctx, "work", func(context.Context) (int, error) { return block(ctx.TaskID(), text) }, opts...)
}

func sagas(app *hf.App, slow *hf.Tool[none, int]) {
	type item struct {
		ID string `json:"id"`
	}
	release := hf.NewTool(app, "release", func(_ context.Context, _ *hf.Operation, it item) (int, error) {
		file, err := os.OpenFile(os.Getenv("D")+"/"+it.ID+".notes", os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			return 0, err
		}
		defer file.Close()
		return fmt.Fprintln(file, "released")
	})
	hf.NewTask(app, "undone", func(ctx *hf.Context, _ none) (int, error) {
		if _, err := hf.Call(ctx, "slow", slow, none{}, hf.CallOpts{Undo: hf.UndoWith(release, item{ctx.TaskID()})}); err != nil {
			return 0, err
		}
		return 0, ctx.Rollback()
	})
	hf.NewTask(app, "overdue", func(ctx *hf.Context, _ none) (int, error) {
		it := item{ctx.TaskID()}
		sibling := hf.StartStep(ctx, "sibling", func(context.Context) (int, error) {
			time.Sleep(1200 * time.Millisecond)
			return 0, nil
		})
		_, err := work(ctx, "step", hf.StepOpts{Attempts: 1, Timeout: 400 * time.Millisecond, Undo: hf.UndoWith(release, it)}).Wait()
		if err != nil && it.ID == "rollback" {
			err = ctx.Rollback()
		} else if err != nil {
			_, err = hf.Call(ctx, "release", release, it)
		}
		if err != nil {
			return 0, err
		}
		return sibling.Wait()
	})
	raced := hf.NewTask(app, "raced", func(ctx *hf.Context, it item) (int, error) {
		var opts hf.StepOpts
		if it.ID == "child" {
			opts.Undo = hf.UndoWith(release, it)
		}
		step := hf.StartStep(ctx, "work", func(context.Context) (int, error) { return block(it.ID, "step") }, opts)
		return hf.Race(ctx, step, hf.StartSignal[any](ctx, "enough"))
	})
	hf.NewTask(app, "parent", func(ctx *hf.Context, _ none) (int, error) {
		if _, err := hf.Child(ctx, "raced", raced, item{ctx.TaskID()}); err != nil {
			return 0, err
		}
		return 0, ctx.Rollback()
	})
}

func main() {
	app := hf.NewApp()
	slow := hf.NewTool(app, "slow", func(_ context.Context, op *hf.Operation, _ none) (int, error) {
		return block(op.TaskID, fmt.Sprint("call ", op.Attempt))
	})
	sagas(app, slow)
	pay := hf.NewTool(app, "pay", func(context.Context, *hf.Operation, none) (int, error) { return 1, nil },
		hf.ToolOpts{Options: object{"approval": "required"}})
	hook := hf.NewTask(app, "hook", func(_ *hf.Context, failed hf.FailedRun[object]) ([]any, error) {
		return []any{failed.TaskID, failed.Handler, failed.Input, failed.Failure.Reason}, nil
	})
	hf.NewTask(app, "job", func(ctx *hf.Context, _ object) (int, error) {
		return block(ctx.TaskID(), fmt.Sprint(ctx.Attempt(), ctx.IsLastAttempt()))
	}, hf.TaskOpts{Timeout: 2 * time.Second, MaxAttempts: 2, RetryDelay: 10 * time.Millisecond, OnFailure: hook.Name()})
	hf.NewTask(app, "hung", func(ctx *hf.Context, _ none) (int, error) {
		return work(ctx, os.Getpid(), hf.StepOpts{Attempts: 2, Delay: time.Millisecond, Timeout: time.Second}).Wait()
	})
	hf.NewTask(app, "neighbour", func(ctx *hf.Context, _ none) ([]int, error) {
		return hf.Collect(ctx, []*hf.Future[int]{hf.StartCall(ctx, "slow", slow, none{}), work(ctx, "step")})
	})
	hf.NewTask(app, "long", func(ctx *hf.Context, _ none) (int, error) { return work(ctx, "step").Wait() })
	hf.NewTask(app, "offer", func(ctx *hf.Context, _ none) (string, error) {
		direct := hf.StartCall(ctx, "direct", pay, none{})
		branch := hf.Go(ctx, func() (int, error) { return hf.Call(ctx, "branch", pay, none{}) })
		winner, err := hf.Race(ctx, branch, direct, hf.StartSignal[any](ctx, "enough"))
		if err != nil {
			return "", err
		}
		_, err = direct.Wait()
		return []string{"branch", "direct", "signal"}[winner], err
	})
	if len(os.Args) == 1 {
		app.Serve()
		return
	}
	worker, err := app.Connect("")
	if err != nil {
		panic(err)
	}
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, func() { fmt.Println("shutting down", worker.Stop(context.Background())) })
	fmt.Scanln()
	fmt.Println("connected:", worker.Err() == nil)
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	fmt.Println("worker stopped:", worker.Stop(ctx))
	fmt.Scanln()
}
