// app.py in Go, written for SDK 0.9.0. Do not adapt it to newer releases.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	hf "holdfast.local/holdfast"
)

type object = map[string]string

type request struct {
	Task   string `json:"task"`
	Undo   bool   `json:"undo"`
	Cleans bool   `json:"cleans"`
	Waits  bool   `json:"waits"`
}

func act(task, what string) (string, error) {
	path := os.Getenv("EFFECTS")
	if _, err := os.Stat(path + "." + task + "." + what); err == nil {
		return "", errors.New("closed")
	}
	effects, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return "", err
	}
	defer effects.Close()
	_, err = fmt.Fprintf(effects, "%s %s\n", task, what)
	return what, err
}

func tool(_ context.Context, op *hf.Operation, call object) (string, error) {
	done, err := act(op.TaskID, call["what"])
	if err != nil {
		return "", hf.Reject(err)
	}
	return done, nil
}

var (
	app    = hf.NewApp()
	pay    = hf.NewTool(app, "go_pay", tool, hf.ToolOpts{Timeout: time.Minute})
	ship   = hf.NewTool(app, "go_ship", tool, hf.ToolOpts{Timeout: time.Minute})
	refund = hf.NewTool(app, "go_refund", tool, hf.ToolOpts{Timeout: time.Minute})
)

func order(ctx *hf.Context, input request) (string, error) {
	step := func(name, what string) error {
		_, err := hf.Step(ctx, name, func(context.Context) (string, error) { return act(input.Task, what) })
		return err
	}
	if err := step("draw", "draw"); err != nil {
		return "", err
	}
	var options hf.CallOpts
	if input.Undo {
		options.Undo = hf.UndoWith(refund, object{"what": "refund"})
	}
	if _, err := hf.Call(ctx, "pay", pay, object{"what": "pay"}, options); err != nil {
		return "", err
	}
	if err := step("pack", "pack"); err != nil {
		return "", err
	}
	shipped, failure := hf.Call(ctx, "ship", ship, object{"what": "ship"})
	if failure != nil && input.Cleans {
		if err := step("go_refund", "cleanup"); err != nil {
			return "", err
		}
	}
	if input.Waits {
		if _, err := hf.Signal[string](ctx, "go"); err != nil {
			return "", err
		}
	}
	return shipped, failure
}

func main() {
	hf.NewTask(app, "go_order", order)
	app.Serve()
}
