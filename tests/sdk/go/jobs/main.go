// tests/sdk/apps/jobs.py in Go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type none struct{}

var (
	app   = hf.NewApp(hf.AppOpts{Defaults: "0.7"})
	tasks = map[string]*hf.Task[none, string]{}
)

func task(name string, fn func(*hf.Context) (string, error), opts ...hf.TaskOpts) {
	tasks[name] = hf.NewTask(app, name, func(ctx *hf.Context, _ none) (string, error) { return fn(ctx) }, opts...)
}

func note(taskID string, words ...any) {
	notes, err := os.OpenFile(filepath.Join(os.Getenv("D"), taskID+".notes"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	defer notes.Close()
	fmt.Fprintln(notes, words...)
}

func deliver(ctx *hf.Context) (string, error) {
	note(ctx.TaskID(), ctx.Attempt(), ctx.IsLastAttempt())
	return "", hf.RetryAfter(time.Millisecond, errors.New("503"))
}

func main() {
	task("deliver", deliver, hf.TaskOpts{MaxAttempts: 3})
	task("deliver_step", func(ctx *hf.Context) (string, error) {
		return hf.Step(ctx, "post", func(context.Context) (string, error) { return deliver(ctx) }, hf.StepOpts{Attempts: 3})
	})
	if len(os.Args) == 1 {
		app.Serve()
	}
	for _, name := range os.Args[1:] {
		run := holdfasttest.Start(holdfasttest.NewRunner(app), tasks[name], none{}, holdfasttest.StartOpts{TaskID: name})
		if result, err := run.Result(); err != nil {
			fmt.Println(run.Status())
		} else {
			fmt.Println(result)
		}
	}
}
