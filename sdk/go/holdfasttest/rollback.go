// Rollbacks and compensations.

package holdfasttest

import (
	"fmt"
	"slices"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

// Rollback cancels the run if it is active, and undoes its effects, like "holdfast rollback".
func (t *task) Rollback() {
	t.end("cancelled", cancelled)
	t.rollingBack = true
	t.runner.settle()
}

// RolledBack reports whether a rollback of the latest run has ended.
func (t *task) RolledBack() bool { return t.rolledBack }

// Undone records whether an effect is gone after its compensation has failed, like "holdfast op undone".
func (t *task) Undone(call string, gone bool) {
	i := slices.IndexFunc(t.effects, func(c *Call) bool { return c.Name == names.Operation(call) && c.undoFailed() })
	if i < 0 {
		panic(fmt.Sprintf("holdfasttest: the run has no call %q with a failed compensation", call))
	}
	t.effects[i].gone, t.effects[i].stands = gone, !gone
	t.runner.settle()
}

func (c *Call) undone() bool { return c.gone || c.undo != nil && c.undo.Status == "succeeded" }

func (c *Call) remains() bool { return c.Status == "succeeded" && !c.undone() }

func (c *Call) undoFailed() bool {
	return c.undo != nil && !c.undo.open() && !c.undone() && !c.stands
}

// family returns this task and the children that a rollback covers.
func (t *task) family() []*task {
	family := []*task{t}
	for _, call := range t.effects {
		if call.child != nil && !call.detached && !slices.Contains(family, call.child) {
			family = append(family, call.child.family()...)
		}
	}
	return family
}

// advanceRollback starts the next compensation, or ends the rollback. It returns false if it has to wait.
func (t *task) advanceRollback() bool {
	family := t.family()
	for _, child := range family[1:] {
		child.rollingBack = false // this rollback covers it
	}
	var owner *task
	var newest *Call
	for _, member := range family {
		if member.status == running || member.unsettled() {
			return false
		}
		for _, call := range member.effects {
			pending := call.remains() && call.undo == nil && t.runner.option(call, "compensate_tool") != ""
			if pending && (newest == nil || call.created > newest.created) {
				owner, newest = member, call
			}
		}
	}
	if newest != nil {
		owner.startUndo(newest)
		return true
	}
	for _, member := range slices.Backward(family) { // children first
		var undone []string
		for _, call := range member.effects {
			call.gone = call.gone || call.child != nil && !call.detached && call.child.rolledBack
			if call.undone() {
				undone = append(undone, call.Name)
			}
		}
		member.rewind(undone, false)
		member.rolledBack = member.rolledBack || member == t || len(undone) > 0
	}
	t.rollingBack = false
	return true
}

// compensate undoes a call that succeeded after its run was cancelled.
func (t *task) compensate(call *Call) {
	if t.status == "cancelled" && call.Status == "succeeded" && call.undo == nil && slices.Contains(t.effects, call) &&
		t.runner.option(call, "on_cancel") == "compensate" {
		t.startUndo(call)
	}
}

func (t *task) startUndo(call *Call) {
	undo := newCall(call.Name+".compensate", t.runner.option(call, "compensate_tool"), call.runID, call.version)
	call.undo, t.calls, t.named[undo.Name] = undo, append(t.calls, undo), undo
	original := map[string]any{
		"operation_id": call.Key, "key": call.Key, "tenant_id": "default", "task_id": t.id, "run_id": call.runID,
		"step_id": call.Name, "remote_id": nil, "request": call.Request, "result": call.Result,
	}
	if call.RemoteID != "" {
		original["remote_id"] = call.RemoteID
	}
	var err error
	if undo.Request, err = compensationRequest(t.runner.option(call, "compensate_request"), original); err != nil {
		undo.Status, undo.Result = "failed_final", jsonvalue.Must(map[string]string{"detail": err.Error()})
	} else {
		t.runner.requestApproval(undo)
	}
}
