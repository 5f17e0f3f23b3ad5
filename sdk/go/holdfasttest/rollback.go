// Rollbacks and compensations.

package holdfasttest

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

// Rollback cancels the run if it is active, and undoes its effects, like "holdfast rollback".
func (t *task) Rollback() {
	if t.parent != nil && slices.ContainsFunc(t.parent.effects, func(c *Call) bool { return c.child == t && c.remains() && !c.detached }) {
		panic("holdfasttest: the parent task relies on this child; roll back the parent")
	}
	t.end("cancelled", cancelled)
	t.rollingBack, t.guarded = true, false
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

// family returns this task and the children that a rollback covers, which leaves out an applied event of an entity.
func (t *task) family() []*task {
	family := []*task{t}
	for _, call := range t.effects {
		if call.child != nil && !call.detached && !call.child.applied && !slices.Contains(family, call.child) {
			family = append(family, call.child.family()...)
		}
	}
	return family
}

// sendingUndos reports whether new work waits for its rollback. It does not wait for a blocked one that has no undos.
func (t *task) sendingUndos() bool {
	return t.rollingBack &&
		(slices.ContainsFunc(t.family(), (*task).hasUndos) || !slices.ContainsFunc(t.family(), (*task).rollbackBlocked))
}

func (t *task) rollbackBlocked() bool {
	return slices.ContainsFunc(t.calls, func(c *Call) bool { return c.Status == "unknown" || c.Approval == "pending" }) ||
		t.blockedByCall || slices.ContainsFunc(t.effects, (*Call).undoFailed)
}

// advanceRollback starts the next compensation, or ends the rollback. It returns false if it has to wait.
func (t *task) advanceRollback() bool {
	family, wasBlocked := t.family(), t.blockedByCall
	t.rolledBack, t.blockedByCall = false, false
	for _, child := range family[1:] { // this rollback takes over the compensations of one that has ended
		child.rollingBack = child.rollingBack && child.status == running || child.sendingUndos()
	}
	var pending []*Call
	owners := map[*Call]*task{}
	for _, member := range family {
		if member.unsettled() || member.status == running && member != t {
			return false
		}
		for _, call := range member.effects {
			if call.remains() && call.undo == nil {
				pending, owners[call] = append(pending, call), member
			}
		}
	}
	slices.SortFunc(pending, func(a, b *Call) int { return cmp.Or(a.created-b.created, a.nth-b.nth) })
	for i, call := range slices.Backward(pending) {
		if call.registered != nil || t.runner.option(call, "compensate_tool") != "" {
			if t.blockedByCall = owners[call].undoBlocked(call); t.blockedByCall {
				return !wasBlocked
			}
			owners[call].startUndo(call, pending[i+1:])
			return true
		}
	}
	for _, member := range slices.Backward(family) { // children first
		for _, call := range member.effects {
			if call.child != nil && !call.detached && call.child.rolledBack {
				call.gone, call.stoodUntil = true, cmp.Or(call.stoodUntil, t.runner.next())
			}
		}
		if !member.hasRequestedRollback() { // otherwise the retry does it
			member.rewind(member.undoneNames(), false)
		}
		member.rolledBack = member.rolledBack || member == t || len(member.undoneNames()) > 0
	}
	t.rollingBack, t.hasSucceeded = false, false
	for _, call := range t.calls {
		if call.Tool == rollbackTool && call.open() {
			call.Status = "succeeded"
		}
	}
	return true
}

// undoBlocked reports whether an automatic rollback stops before the call's undo, because a later call stands.
func (t *task) undoBlocked(call *Call) bool {
	line := []*task{t}
	for above := t.parent; above != nil && slices.Contains(above.family(), t); above = above.parent {
		line = append(line, above)
	}
	for !line[len(line)-1].rollingBack {
		line = line[:len(line)-1]
	}
	if slices.ContainsFunc(line, func(member *task) bool { return member.rollingBack && !member.guarded }) {
		return false
	}
	return slices.ContainsFunc(line, func(member *task) bool {
		return slices.ContainsFunc(member.effects, func(later *Call) bool {
			return later.decided > call.decided && member.blocksUndos(later)
		})
	})
}

func (t *task) blocksUndos(call *Call) bool {
	r := t.runner
	if call.registered != nil || r.option(call, "compensate_tool") != "" || r.option(call, "needs_no_undo") == "true" {
		return false
	}
	isCleanupOf := func(effect *Call) bool {
		undo := effect.registered
		return undo != nil && undo.Tool == call.Tool && bytes.Equal(jsonvalue.Ordered(undo.Request), call.Request) ||
			r.option(effect, "compensate_tool") == call.Tool
	}
	return call.remains() && !strings.HasPrefix(call.Tool, "holdfast.") && t.isEffect(call) &&
		!slices.ContainsFunc(t.effects, isCleanupOf)
}

func (t *task) undoneNames() (names []string) {
	for _, call := range t.effects {
		if call.undone() && !call.undoneBeforeRetry {
			names = append(names, call.Name)
		}
	}
	return names
}

// compensate undoes a call that succeeded after its run was cancelled.
func (t *task) compensate(call *Call) {
	if t.status == "cancelled" && call.Status == "succeeded" && call.undo == nil && slices.Contains(t.effects, call) &&
		call.registered == nil && t.runner.option(call, "on_cancel") == "compensate" {
		t.startUndo(call, nil)
	}
}

// startUndo adds the call that undoes an effect, unless the task has done that itself with one of the later calls.
func (t *task) startUndo(call *Call, later []*Call) {
	undo, err := t.compensation(call)
	call.stoodUntil = t.runner.next()
	failure := slices.IndexFunc(t.calls, func(other *Call) bool { return other.Status == "failed_final" })
	for _, own := range later {
		doubtful := call.Tool != undo.Tool
		if call.registered != nil {
			doubtful = failure >= 0 && slices.Index(t.calls, own) > failure
		}
		sameTool := cmp.Or(own.intent.Tool, wire.EventPrefix+own.intent.Handler) == undo.Tool
		if sameTool && bytes.Equal(own.Request, undo.Request) {
			call.gone, own.gone, call.stoodUntil = true, true, own.created
			return
		} else if sameTool && doubtful {
			err = fmt.Errorf("the task called %s itself, with another request", own.Tool)
		}
	}
	call.undo, t.calls, t.named[undo.Name] = undo, append(t.calls, undo), undo
	if err != nil {
		undo.Status, undo.Result = "failed_final", jsonvalue.Must(map[string]string{"detail": err.Error()})
	} else if entity, ok := strings.CutPrefix(undo.Tool, wire.EventPrefix); ok {
		undo.child = t.runner.create(entity, undo.Request, t.id+":"+undo.Name, 0, nil)
		undo.started()
	} else {
		t.runner.requestApproval(undo)
	}
}

func (t *task) compensation(call *Call) (undo *Call, err error) {
	remoteID := cmp.Or(remoteIDIn(call.Result, t.runner.option(call, "remote_id")), call.RemoteID)
	reverses := &wire.Undone{Request: call.Request, Result: call.Result, Key: call.Key, RemoteID: remoteID}
	if len(call.Result) == 0 || string(call.Result) == jsonvalue.Omitted {
		reverses.Result = []byte("null")
	}
	original := map[string]any{
		"operation_id": call.Key, "key": call.Key, "tenant_id": "default", "task_id": t.id, "run_id": call.runID,
		"step_id": call.Name, "request": call.Request, "result": call.Result,
	}
	if remoteID != "" {
		original["remote_id"] = remoteID
	}
	registered := call.registered
	if registered == nil {
		undo = newCall(call.Name+".compensate", t.runner.option(call, "compensate_tool"), call.runID, call.version)
		undo.reverses = reverses
		if remoteID == "" {
			original["remote_id"] = nil
		}
		undo.Request, err = compensationRequest(t.runner.option(call, "compensate_request"), original)
		return undo, err
	}
	name := call.Name + ".compensate"
	if call.Tool != undoTool {
		name = call.Name + ".undo.compensate"
	}
	undo = newCall(name, registered.Tool, call.runID, call.version)
	if call.Tool == undoTool || strings.HasPrefix(undo.Tool, wire.EventPrefix) {
		clear(original)
	} else {
		undo.reverses = reverses
	}
	undo.Request, err = compensationRequest(string(registered.Request), original)
	undo.Request = jsonvalue.Ordered(undo.Request)
	return undo, err
}
