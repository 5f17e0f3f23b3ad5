// app.py in Go, written for SDK 0.4.0. Do not adapt it to newer releases.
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

func act(_ context.Context, op *hf.Operation, request object) (string, error) {
	path, what := os.Getenv("EFFECTS"), request["what"]
	if _, err := os.Stat(path + "." + op.TaskID + "." + what); err == nil {
		return "", hf.Reject(errors.New("closed"))
	}
	effects, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return "", err
	}
	defer effects.Close()
	_, err = fmt.Fprintf(effects, "%s %s\n", op.TaskID, what)
	return what, err
}

var (
	app  = hf.NewApp()
	pay  = hf.NewTool(app, "go_pay", act, hf.ToolOpts{Timeout: time.Minute})
	ship = hf.NewTool(app, "go_ship", act, hf.ToolOpts{Timeout: time.Minute})
	undo = hf.NewTool(app, "go_undo", act, hf.ToolOpts{Timeout: time.Minute})
)

func order(ctx *hf.Context, request object) (string, error) {
	park := request["park"]
	if park == "waiting" {
		if _, err := hf.Signal[string](ctx, "go"); err != nil {
			return "", err
		}
	}
	name, err := hf.Step(ctx, "name", func(context.Context) (string, error) { return "pay-" + ctx.RunID(), nil })
	if err != nil {
		return "", err
	}
	var options hf.CallOpts
	if park == "undoing" {
		release := hf.CallOpts{Undo: hf.UndoWith(undo, object{"what": "release"})}
		if _, err := hf.Call(ctx, "reserve", pay, object{"what": "reserve"}, release); err != nil {
			return "", err
		}
		options.Undo = hf.UndoWith(undo, object{"what": "refund"})
	}
	if _, err := hf.Call(ctx, name, pay, object{"what": "pay"}, options); err != nil {
		return "", err
	}
	if park == "continued" {
		return "", ctx.ContinueAsNew(object{"park": "waiting"})
	}
	return hf.Call(ctx, "ship", ship, object{"what": "ship"})
}

func main() {
	hf.NewTask(app, "go_order", order)
	hf.NewTask(app, "go_queue", order, hf.TaskOpts{KeyBy: "/key", Ordered: true})
	app.Serve()
}
