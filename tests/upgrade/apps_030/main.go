// app.py in Go, written for SDK 0.3.0. Do not adapt it to newer releases.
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

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func note(task, what string) string {
	effects := must(os.OpenFile(os.Getenv("EFFECTS"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
	defer effects.Close()
	must(fmt.Fprintf(effects, "%s %s\n", task, what))
	return what
}

func act(_ context.Context, op *hf.Operation, request object) (string, error) {
	return note(op.TaskID, request["what"]), nil
}

var (
	app    = hf.NewApp()
	refund = hf.NewTool(app, "go_refund", func(_ context.Context, op *hf.Operation, call hf.Compensation[object, string]) (string, error) {
		return note(op.TaskID, "refund "+call.Result), nil
	}, hf.ToolOpts{Timeout: time.Minute})
	pay  = hf.NewTool(app, "go_pay", act, hf.ToolOpts{Timeout: time.Minute, Compensate: refund})
	wire = hf.NewTool(app, "go_wire", act, hf.ToolOpts{Timeout: time.Minute, RequireApproval: true})
)

func order(ctx *hf.Context, request object) ([]string, error) {
	speak := func(what string) string {
		return must(hf.Step(ctx, what, func(step context.Context) (string, error) {
			return ctx.RunID(), hf.WriteChunk(step, note(ctx.TaskID(), what))
		}))
	}
	firstRun := speak("open")
	seen := []string{must(hf.Call(ctx, "pay", pay, object{"what": "pay"}))}
	must(0, ctx.SetState("paid"))
	switch request["park"] {
	case "signals", "backlog":
		for _, name := range []string{"item", "go", "item", "item", "item"} {
			seen = append(seen, must(hf.Signal[string](ctx, name)))
		}
	case "event":
		for _, key := range []string{"-late", "-early"} {
			seen = append(seen, must(hf.Event[object](ctx, "paid", ctx.TaskID()+key, hf.Timeout(720*time.Hour)))["n"])
		}
	case "approval":
		seen = append(seen, must(hf.Call(ctx, "wire", wire, object{"what": "wire"})))
	case "stream":
		question := must(hf.Receive[string](ctx, "ask"))
		must(0, question.Reply(question.Payload+"!"))
	case "failed":
		if ctx.RunID() == firstRun {
			return nil, hf.Fail(errors.New("not yet"))
		}
	case "rollback":
		must(hf.Signal[string](ctx, "go"))
		must(hf.Call(ctx, "ship", pay, object{"what": "ship"}))
		return nil, hf.Fail(errors.New("out of stock"))
	}
	speak("finish")
	return append(seen, must(hf.Call(ctx, "close", pay, object{"what": "close"}))), nil
}

func main() {
	hf.NewTask(app, "go_order", order)
	hf.NewTask(app, "go_saga", order, hf.TaskOpts{RollbackOn: hf.OnFailure})
	app.Serve()
}
