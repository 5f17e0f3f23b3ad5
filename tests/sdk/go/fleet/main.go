// tests/sdk/apps/fleet.py in Go.
package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	hf "holdfast.local/holdfast"
)

func hold(taskID string) (int, error) {
	path := filepath.Join(os.Getenv("D"), taskID)
	notes, err := os.OpenFile(path+".notes", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	defer notes.Close()
	if _, err := notes.WriteString("began\n"); err != nil {
		return 0, err
	}
	for _, err := os.Stat(path + ".go"); err != nil; _, err = os.Stat(path + ".go") {
		time.Sleep(50 * time.Millisecond)
	}
	_, err = notes.WriteString("returned\n")
	return os.Getpid(), err
}

func main() {
	app, prefix := hf.NewApp(), os.Getenv("PREFIX")
	send := hf.NewTool(app, prefix+"_send", func(_ context.Context, op *hf.Operation, _ struct{}) (int, error) {
		return hold(op.TaskID)
	}, hf.ToolOpts{Timeout: 2 * time.Minute})
	hf.NewTask(app, prefix+"_step", func(ctx *hf.Context, _ struct{}) (int, error) {
		if _, err := hf.Step(ctx, "first", func(context.Context) (int, error) { return 1, nil }); err != nil {
			return 0, err
		}
		return hf.Step(ctx, "hold", func(context.Context) (int, error) { return hold(ctx.TaskID()) })
	})
	hf.NewTask(app, prefix+"_call", func(ctx *hf.Context, _ struct{}) (int, error) {
		return hf.Call(ctx, "send", send, struct{}{})
	})
	app.Serve()
}
