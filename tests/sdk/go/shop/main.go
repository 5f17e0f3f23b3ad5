// The application of test_go_sdk.py. CODE selects a version.
package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	hf "holdfast.local/holdfast"
)

type object = map[string]any

func main() {
	app := hf.NewApp()
	undo := hf.NewTool(app, "undo", func(_ context.Context, _ *hf.Operation, c hf.Compensation[object, string]) (any, error) {
		slog.Info("undone", "result", c.Result)
		return nil, nil
	})
	pay := hf.NewTool(app, "pay", func(_ context.Context, _ *hf.Operation, order object) (string, error) {
		return order["card"].(string) + "\x00", nil
	}, hf.ToolOpts{Compensate: undo})

	hf.NewTask(app, "echo", func(_ *hf.Context, input object) (object, error) { return input, nil })
	hf.NewTask(app, "await", func(ctx *hf.Context, _ struct{}) (any, error) { return hf.Signal[any](ctx, "go") })
	hf.NewTask(app, "second_time", func(ctx *hf.Context, _ struct{}) (any, error) {
		first, err := hf.Step(ctx, "run", func(context.Context) (string, error) { return ctx.RunID(), nil })
		if first == ctx.RunID() {
			return nil, &hf.FailError{Err: errors.New("not yet"), Reason: "early", Data: object{"n": 1}}
		}
		return "done", err
	})
	hf.NewTask(app, "order", func(ctx *hf.Context, order object) (int, error) {
		slog.Warn("ordering", "items", 2)
		if _, err := hf.Step(ctx, cmp.Or(os.Getenv("CODE"), "quote"), func(context.Context) (object, error) {
			slog.Info("quoting")
			return order, nil
		}); err != nil {
			return 0, err
		}
		receipt, err := hf.Call(ctx, "pay", pay, order)
		if err == nil {
			_, err = hf.Signal[any](ctx, "go")
		}
		return len(receipt), err
	}, hf.TaskOpts{RollbackOn: hf.OnCancel})
	hf.NewTask(app, "chat", func(ctx *hf.Context, _ struct{}) (any, error) {
		question, err := hf.Receive[int64](ctx, "ask")
		if err != nil {
			return nil, err
		}
		_, err = hf.Step(ctx, "answer", func(ctx context.Context) (any, error) {
			return nil, errors.Join(hf.WriteChunk(ctx, "a\n"), hf.WriteChunk(ctx, question.Payload))
		})
		if err = errors.Join(err, ctx.SetState(question.Payload), question.Reply(question.Payload-1)); err != nil {
			return nil, err
		}
		return hf.Signal[any](ctx, "ask")
	})
	wire := hf.NewTool(app, "wire", func(_ context.Context, _ *hf.Operation, order object) (string, error) {
		return "wired", nil
	}, hf.ToolOpts{RequireApproval: true, ApprovalTimeout: time.Hour})
	hf.NewTask(app, "guarded", func(ctx *hf.Context, _ struct{}) (string, error) { return hf.Call(ctx, "c", wire, object{"cents": 5}) })
	app.Serve()
}
