package holdfast_test

import (
	"context"
	"fmt"
	"testing"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func TestAnUndoGetsItsCallAndResolvesReferences(t *testing.T) {
	type object = map[string]any
	const call = ` {"cents":500} {"id":7} 7 true`
	for pointer, want := range map[string]string{"/result/id": "7" + call, "/request/cents": "500" + call, "/result/other": ""} {
		app, key, got := hf.NewApp(), "", ""
		pay := hf.NewTool(app, "pay", func(_ context.Context, op *hf.Operation, _ object) (object, error) {
			key = op.Key
			return object{"id": 7}, nil
		})
		repay := hf.NewTool(app, "repay", func(_ context.Context, op *hf.Operation, request object) (bool, error) {
			undone := op.Undone
			got = fmt.Sprintf("%v %s %s %s %t", request["value"], undone.Request, undone.Result, undone.RemoteID, undone.Key == key)
			return true, nil
		})
		order := hf.NewTask(app, "order", func(ctx *hf.Context, _ struct{}) (object, error) {
			undo := hf.UndoWith(repay, object{"value": object{"$ref": pointer}})
			return hf.Call(ctx, "pay", pay, object{"cents": 500}, hf.CallOpts{Undo: undo})
		})
		run := holdfasttest.Start(holdfasttest.NewRunner(app), order, struct{}{})
		run.Rollback()
		if got != want || run.RolledBack() != (want != "") {
			t.Errorf("%s: the undo got %q, want %q", pointer, got, want)
		}
	}
}
