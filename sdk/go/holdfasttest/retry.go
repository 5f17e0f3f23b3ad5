// Retries: which recorded actions and earlier effects a new run keeps.

package holdfasttest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

// Retry continues an ended task from its recorded steps, like "holdfast retry".
func (t *task) Retry() { t.retry(nil) }

// RetryFrom is Retry, except that this step and all later work are executed again.
func (t *task) RetryFrom(step string) {
	if !t.recordedNames()[step] {
		panic(fmt.Sprintf("holdfasttest: the run has recorded no step %q", step))
	}
	t.retry([]string{step})
}

// AllowAfterHook confirms for the next retry that the failure hook undoes no work that it reuses.
func (t *task) AllowAfterHook() { t.afterHook = true }

func (t *task) retry(steps []string) {
	if !t.canRetry() {
		panic("holdfasttest: only a run that has ended without unknown outcomes or unfinished undos can be retried")
	}
	for _, member := range t.family() {
		if member.hook != nil && !t.afterHook && slices.ContainsFunc(member.journal, hasAction) {
			panic("holdfasttest: the failure hook may undo work that this retry would reuse; call AllowAfterHook")
		}
	}
	t.afterHook = false
	t.restart(steps)
	t.runner.settle()
}

func hasAction(row wire.Row) bool {
	return slices.ContainsFunc(row.Entries, func(e *wire.Entry) bool { return e.Name != "" })
}

func (t *task) canRetry() bool { return t.status != running && !t.rollingBack && !t.unsettled() }

func (t *task) unsettled() bool {
	return slices.ContainsFunc(t.calls, func(c *Call) bool { return c.open() && c.Tool != rollbackTool }) ||
		slices.ContainsFunc(t.effects, (*Call).undoFailed)
}

func (t *task) restart(steps []string) {
	isPlain := len(steps) == 0
	for _, call := range t.effects {
		call.undoneBeforeRetry = call.undone()
	}
	t.earlierCalls, t.replayed = append(t.earlierCalls, t.calls), map[string]*Call{}
	if t.hasRequestedRollback() {
		latest := map[string]*Call{}
		for _, call := range slices.Concat(t.earlierCalls...) {
			latest[call.Name] = call
		}
		kept := t.beforeKeptRollback(steps, latest)
		for name, call := range latest {
			if kept[name] && call.Status == "succeeded" {
				t.replayed[name] = call
			} else if !kept[name] && !kept[call.step] && (call.Tool == rollbackTool || call.undone()) {
				steps = append(steps, name)
			}
		}
	}
	t.rewind(steps, t.status == "cancelled")
	t.begin()
	if name := t.skippedCleanup(); name != "" && isPlain && t.hasUndos() {
		detail := fmt.Sprintf("%q followed a failure and may have undone earlier work; retry from a step", name)
		t.end("failed", jsonvalue.Must(map[string]string{"reason": "skipped_cleanup", "detail": detail}))
	} else if name := t.standingStep(); name != "" && isPlain {
		detail := fmt.Sprintf("%q was not undone; retry from that step to repeat it", name)
		t.end("failed", jsonvalue.Must(map[string]string{"reason": "step_not_undone", "detail": detail}))
	}
}

// lastReplay returns the entries that the function last had, and the names that a retry keeps.
func (t *task) lastReplay() (entries []*wire.Entry, kept map[string]bool) {
	for i, row := range slices.Backward(t.journal) {
		if row.Entries = slices.DeleteFunc(slices.Clone(row.Entries), func(e *wire.Entry) bool { return e.Name == "" }); len(row.Entries) > 0 {
			entries = inherited(append(t.journal[:i:i], row))
			break
		}
	}
	kept = map[string]bool{}
	for _, e := range inherited(t.journal) {
		kept[e.Name] = e.Type != "response"
	}
	return entries, kept
}

// standingStep returns a forgotten step that has succeeded, and whose undo remains in the ledger.
func (t *task) standingStep() string {
	entries, kept := t.lastReplay()
	remains, standing := map[string]bool{}, map[string]bool{}
	for _, call := range t.effects {
		remains[call.Name] = call.remains()
	}
	for _, e := range entries {
		if step, ok := e.Value.(string); ok && e.Kind == "undo" {
			standing[step] = remains[e.Name]
		}
	}
	for _, e := range entries {
		if e.Kind == "step" && e.Error == "" && !kept[e.Name] && standing[e.Name] {
			return e.Name
		}
	}
	return ""
}

// skippedCleanup returns a forgotten step or message that followed a failure, and may have undone work that the retry keeps.
func (t *task) skippedCleanup() string {
	entries, kept := t.lastReplay()
	standing, undos := map[string]bool{}, map[string]bool{}
	for _, call := range t.effects {
		if call.Tool == undoTool {
			undos[call.Name] = true
		} else if call.remains() && t.runner.option(call, "capability") != "safe_to_repeat" {
			standing[call.Name] = true
		}
	}
	var builds, failed bool
	for _, e := range entries {
		isStep := e.Type == "response" || e.Kind == "step" && e.Error == ""
		isWork := strings.HasPrefix(e.Name, "$publish:") || isStep && !strings.HasPrefix(e.Name, "$") && !undos[names.Operation(e.Name+".undo")]
		if isWork && failed && !kept[e.Name] {
			return e.Name
		}
		builds = builds || isWork && kept[e.Name] || standing[e.Name]
		failed = failed || builds && e.Error != "" && !kept[e.Name]
	}
	return ""
}

func (t *task) hasUndos() bool {
	return slices.ContainsFunc(t.effects, func(c *Call) bool { return c.registered != nil })
}

func (t *task) hasRequestedRollback() bool {
	return slices.ContainsFunc(append(slices.Concat(t.earlierCalls...), t.calls...), func(c *Call) bool { return c.Tool == rollbackTool })
}

// beforeKeptRollback returns the actions up to the last rollback request that precedes the steps and is followed by work that stands.
func (t *task) beforeKeptRollback(steps []string, latest map[string]*Call) map[string]bool {
	entries := slices.DeleteFunc(inherited(t.journal), func(e *wire.Entry) bool { return e.Type == "response" })
	requestEnd, keptEnd, forgotten := 0, 0, false
	for i, e := range entries {
		succeeded, call, undo := e.Type == "done" && e.Error == "", latest[e.Name], latest[names.Operation(e.Name+".undo")]
		forgotten = forgotten || slices.Contains(steps, e.Name)
		if strings.HasPrefix(e.Name, rollbackTool+":") {
			if succeeded && !forgotten {
				requestEnd = i + 1
			}
		} else if e.Kind == "step" && succeeded && (undo == nil || undo.remains()) || call != nil && call.hasEffects() {
			keptEnd = requestEnd
		}
	}
	kept := map[string]bool{}
	for _, e := range entries[:keptEnd] {
		kept[e.Name] = true
	}
	return kept
}

func (t *task) recordedNames() map[string]bool {
	recorded := map[string]bool{}
	for _, row := range t.journal {
		for _, entry := range row.Entries {
			recorded[entry.Name] = true
		}
	}
	delete(recorded, "")
	return recorded
}

// inherited returns the entries that a retry of the last run keeps, and that run's marks of a response to a failure.
func inherited(journal []wire.Row) (kept []*wire.Entry) {
	for i, row := range journal {
		kept = append(kept, row.Entries...)
		if len(kept) > 0 && (i+1 == len(journal) || journal[i+1].RunID != row.RunID) {
			reset := kept[len(kept)-1].Names
			kept = slices.DeleteFunc(kept, func(e *wire.Entry) bool {
				marks := e.Type == "response" && i+1 == len(journal)
				return e.Type != "start" && e.Type != "done" && !marks || slices.Contains(reset, e.Name)
			})
		}
	}
	return kept
}

// rewind makes a retry forget the earliest of the steps and every action that began later, as the pod does.
// If the run was interrupted, it also forgets the failures after which the function began nothing.
func (t *task) rewind(steps []string, interrupted bool) {
	if len(steps) == 0 && !interrupted && !t.hasUndos() {
		return
	}
	for _, call := range t.effects {
		if call.step != "" && slices.Contains(steps, call.Name) {
			steps = append(steps, call.step)
		}
	}
	entries, recorded, forgotten := inherited(t.journal), t.recordedNames(), t.recordedNames()
	for _, entry := range entries {
		if step, ok := entry.Value.(string); ok && entry.Kind == "undo" && slices.Contains(steps, entry.Name) {
			steps = append(steps, step)
		}
	}
	for _, entry := range entries {
		if entry.Type == "response" {
			continue
		} else if slices.Contains(steps, entry.Name) {
			break
		}
		delete(forgotten, entry.Name)
	}
	for _, entry := range slices.Backward(entries) {
		if !interrupted || entry.Type != "done" || entry.Kind == "step" && entry.Error == "" {
			break
		} else if entry.Error != "" {
			forgotten[entry.Name] = true
		}
	}
	for _, entry := range entries {
		if step, ok := entry.Value.(string); ok && entry.Kind == "undo" && forgotten[step] {
			forgotten[entry.Name] = true
		} else if entry.Kind == "undo" && recorded[step] {
			delete(forgotten, entry.Name)
		}
	}
	reset := &wire.Entry{Type: "reset", Names: slices.Sorted(maps.Keys(forgotten))}
	t.revision++
	t.journal = append(t.journal, wire.Row{RunID: t.runID, Revision: t.revision, Entries: []*wire.Entry{reset}})
}

func (c *Call) sameRequest(other *Call) bool {
	return c.Tool == other.Tool && bytes.Equal(c.Request, other.Request)
}

// planned returns the earlier effect that answers the intent, or else a new call.
func (t *task) planned(intent *wire.Intent) *Call {
	if call := t.replayed[intent.ID]; call != nil {
		return call
	}
	call := newCall(intent.ID, intent.Tool, t.runID, cmp.Or(intent.EffectVersion, 1))
	call.Request, call.detached = jsonvalue.Ordered(intent.Request), intent.Detached
	if intent.Handler != "" {
		call.Tool, call.Request = "holdfast.task", jsonvalue.Ordered(intent.Input)
	}
	for _, earlier := range slices.Backward(t.effects) {
		if earlier.Name != call.Name || call.Tool == undoTool {
			continue
		} else if earlier.remains() && earlier.sameRequest(call) && earlier.detached == call.detached {
			return earlier
		} else if earlier.Status == "succeeded" && earlier.version > 1 { // it has replaced the lower versions
			break
		}
	}
	return call
}

// conflicts reports whether the intent would repeat an earlier effect with another request.
func (t *task) conflicts(intent *wire.Intent) bool {
	call := t.planned(intent)
	return call.Status == "prepared" && slices.ContainsFunc(t.effects, func(earlier *Call) bool {
		return earlier.Name == call.Name && earlier.version == call.version && earlier.remains() && !earlier.sameRequest(call)
	})
}

// hasRival reports whether the call may repeat an effect of an earlier run under another name.
func (t *task) hasRival(call *Call) bool {
	if t.runner.option(call, "capability") == "safe_to_repeat" {
		return false
	}
	return t.repeatsUndo(call) || t.hasMoved(call, t, call) || t.skipsCleanup(call) || len(t.earlierCalls) > 0 && slices.ContainsFunc(t.effects, func(old *Call) bool {
		if t.named[old.Name] != nil || old.Tool != call.Tool || old.intent.Handler != call.intent.Handler {
			return false
		}
		distinct := slices.ContainsFunc(t.beside(old, call), func(c *Call) bool { return !old.sameRequest(call) || c.sameRequest(call) })
		replaced := slices.ContainsFunc(t.effects, func(c *Call) bool {
			return c.Name == old.Name && c.version > old.version && c.Status == "succeeded"
		})
		return !distinct && !replaced && old.hasEffects()
	})
}

// skipsCleanup reports whether the retry has passed over a call that may have undone an effect that it has adopted.
func (t *task) skipsCleanup(call *Call) (skips bool) {
	for _, calls := range t.earlierCalls {
		var kept, failed bool
		for _, old := range calls {
			if old.Name == call.Name && old.Status == "succeeded" {
				return false
			}
			failed = failed || old.undone() || old.Name == call.Name && old.Status == "failed_final"
			if !old.remains() || old.Tool == undoTool || !slices.Contains(t.effects, old) || t.runner.option(old, "capability") == "safe_to_repeat" {
				continue
			}
			reached := t.named[old.Name] != nil
			skips = skips || kept && failed && !reached
			kept = kept || reached && (old.Tool != call.Tool || old.intent.Handler != call.intent.Handler)
		}
	}
	return skips
}

// beside returns the call as made by each earlier run that also made old, and did not then request a rollback.
func (t *task) beside(old, call *Call) (found []*Call) {
	for _, calls := range t.earlierCalls {
		for _, other := range slices.Backward(calls) {
			if other.Tool == rollbackTool {
				break
			} else if other.Name == call.Name && slices.ContainsFunc(calls, func(c *Call) bool { return c.Name == old.Name }) {
				found = append(found, other)
			}
		}
	}
	return found
}

// hasMoved reports whether another task made the call before a retry. via is the call, or the child that leads to it.
func (t *task) hasMoved(call *Call, caller *task, via *Call) bool {
	moved := len(t.earlierCalls) > 0 && slices.ContainsFunc(t.effects, func(old *Call) bool {
		reached := t.named[old.Name] != nil
		if old.Tool == via.Tool && old.intent.Handler == via.intent.Handler || reached && old.child == nil {
			return false
		}
		known := slices.ContainsFunc(caller.effects, func(c *Call) bool { return c.Name == call.Name && c != call && !c.held })
		return slices.ContainsFunc(old.toolCalls(), func(e *Call) bool {
			same := !known && e.Name == call.Name && e.sameRequest(call)
			return e.Tool == call.Tool && e.remains() && e.created < t.began && (same || !reached && t.beside(old, via) == nil)
		})
	})
	return moved || t.parent != nil && t.parent.hasMoved(call, caller, t.via)
}

// toolCalls returns the call itself or, for a child, the calls that it and the tasks below it have made.
func (c *Call) toolCalls() (calls []*Call) {
	if c.child == nil {
		return []*Call{c}
	}
	for _, member := range c.child.family() {
		calls = append(calls, member.effects...)
	}
	return slices.DeleteFunc(calls, func(other *Call) bool { return other.child != nil })
}

func (c *Call) hasEffects() bool {
	return c.remains() || slices.ContainsFunc(c.toolCalls(), (*Call).remains)
}

// rejoin takes the child of an earlier run, or retries it, so that its effects are not repeated.
func (c *Call) rejoin() {
	child := c.child
	changed := !bytes.Equal(child.firstInput(), c.Request)
	if changed || child.status == "failed" || child.status == "cancelled" || child.rolledBack {
		if !child.canRetry() {
			return
		} else if changed && child.earlier.count > 0 {
			c.Status, c.Result = "failed_final", childContinued
			return
		} else if changed {
			child.input = c.Request
		}
		child.restart(nil)
	}
	c.started()
}
