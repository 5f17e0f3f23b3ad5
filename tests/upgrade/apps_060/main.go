// app.py in Go, written for SDK 0.6.0. Do not adapt it to newer releases.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	hf "holdfast.local/holdfast"
)

type object = map[string]int

func act(task string) (string, error) {
	path := os.Getenv("EFFECTS")
	if _, err := os.Stat(path + ".outage"); err == nil {
		return "", errors.New("unavailable")
	}
	effects, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return "", err
	}
	defer effects.Close()
	_, err = fmt.Fprintln(effects, task)
	return task, err
}

func main() {
	//lint:ignore SA1019 Release 0.6.0 runs this program too.
	app := hf.NewApp(hf.AppOpts{Defaults: "0.6"})
	pay := hf.NewTool(app, "go_pay", func(_ context.Context, op *hf.Operation, _ object) (string, error) {
		return act(op.TaskID)
	}, hf.ToolOpts{Capability: hf.IdempotencyKey, Retention: 23 * time.Hour, Timeout: time.Minute})
	photo := hf.NewTask(app, "go_photo", func(ctx *hf.Context, request object) (int, error) {
		_, err := hf.Signal[string](ctx, "go")
		return request["n"], err
	})
	hf.NewTask(app, "go_failing", func(ctx *hf.Context, _ object) (string, error) {
		task := ctx.TaskID()
		return hf.Step(ctx, "act", func(context.Context) (string, error) { return act(task) })
	})
	hf.NewTask(app, "go_paying", func(ctx *hf.Context, request object) (string, error) {
		return hf.Call(ctx, "pay", pay, request)
	})
	hf.NewTask(app, "go_album", func(ctx *hf.Context, _ object) ([]int, error) {
		var children []*hf.Future[int]
		for n := 0; n < 20; n++ {
			children = append(children, hf.StartChild(ctx, fmt.Sprint("photo:", n), photo, object{"n": n}))
		}
		return hf.Collect(ctx, children)
	})
	app.Serve()
}
