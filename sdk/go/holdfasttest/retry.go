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

// Retry continues an ended task from its recorded steps. It panics with [ErrNotModelled] if that goes back to before
// a consumed signal, for which "holdfast retry" needs a decision.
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

// AllowSucceeded lets the next retry execute the task again although it has succeeded.
func (t *task) AllowSucceeded() { t.afterSuccess = true }

func (t *task) retry(steps []string) {
	if t.applied {
		panic("holdfasttest: the entity has already applied this event; to apply it twice, start it again")
	}
	if !t.canRetry() {
		panic("holdfasttest: only a run that has ended without unknown outcomes or unfinished undos can be retried")
	}
	if t.status == "succeeded" && !t.afterSuccess {
		panic("holdfasttest: the task has succeeded; to execute it again, call AllowSucceeded")
	}
	for _, member := range t.family() {
		if member.hook != nil && member.hook.mayUndo() && !t.afterHook && slices.ContainsFunc(member.journal, hasAction) {
			panic("holdfasttest: the failure hook may undo work that this retry would reuse; call AllowAfterHook")
		}
	}
	t.afterHook, t.afterSuccess = false, false
	t.restart(steps)
	t.runner.settle()
}

func (t *task) mayUndo() bool {
	notified := slices.ContainsFunc(t.family(), func(member *task) bool { return slices.ContainsFunc(member.effects, t.isNotice) })
	return t.status == running || !notified || len(t.unreached(nil)) > 0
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
	for _, member := range t.family() {
		member.checkSignals()
	}
	t.begin()
	t.joinKey()
	if name := t.standingStep(); name != "" && isPlain {
		detail := fmt.Sprintf("%q was not undone; retry from that step to repeat it", name)
		t.end("failed", jsonvalue.Must(map[string]string{"reason": "step_not_undone", "detail": detail}))
	}
}

// checkSignals refuses a retry that does not keep a signal which the function has received.
func (t *task) checkSignals() {
	_, kept := t.lastReplay()
	for _, row := range t.journal {
		for _, e := range row.Entries {
			if signal, ok := strings.CutPrefix(e.Name, "$signal:"); ok && e.Type == "done" && e.Error == "" && !kept[e.Name] {
				t.runner.refuse("task", t.handler, "reuse_signals",
					fmt.Sprintf(" (the retry goes back to before the signal %q, and would then wait for a new one)", signal))
			}
		}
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
		} else if e.Kind == "step" && succeeded && (undo == nil || undo.remains()) || call != nil && call.hasEffects() && !t.isNotice(call) {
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

// reportedFailures returns the failures after which only notices began, and what began after them.
func (t *task) reportedFailures(notices map[string]bool) []*wire.Entry {
	entries, _ := t.lastReplay()
	cut, reported := len(entries), false
	for i, e := range slices.Backward(entries) {
		isWork := e.Type == "response" || e.Kind == "step" || e.Type == "start" && e.Kind != "event" && e.Kind != "value"
		if notices[e.Name] {
			reported = reported || e.Type == "start"
		} else if e.Error != "" && reported {
			cut = i
		} else if e.Error == "" && isWork {
			break
		}
	}
	return slices.DeleteFunc(entries[cut:], func(e *wire.Entry) bool { return e.Type == "done" && e.Error == "" })
}

// rewind makes a retry forget the earliest of the steps and every action that began later, as the pod does.
// If the run was interrupted, it also forgets the failures after which the function began nothing.
func (t *task) rewind(steps []string, interrupted bool) {
	notices := map[string]bool{}
	for _, call := range t.effects {
		if t.isNotice(call) && t.status != "succeeded" {
			notices[call.Name] = true
		}
	}
	if len(steps) == 0 && len(notices) == 0 && !interrupted && !t.hasUndos() {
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
	for _, entry := range t.reportedFailures(notices) {
		forgotten[entry.Name] = true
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

// changes reports whether old is an effect that has the call's name and another request.
func (c *Call) changes(old *Call) bool {
	return old.Name == c.Name && old.version == c.version && old.remains() && !old.sameRequest(c)
}

func (t *task) isNotice(call *Call) bool { return t.runner.option(call, "notice") == "true" }

func (t *task) isEffect(call *Call) bool {
	return call.Tool != undoTool && t.runner.option(call, "capability") != "safe_to_repeat" && !t.isNotice(call)
}

// hasRival reports whether the call or child must wait for an earlier effect.
func (t *task) hasRival(call *Call) bool {
	since := 0
	for _, old := range t.effects {
		if old.Name == call.Name && old.sameRequest(call) && old.undone() {
			since = max(since, old.stoodUntil)
		}
	}
	return t.isEffect(call) && (slices.ContainsFunc(t.effects, call.changes) || t.repeatsUndo(call) || t.passesOver(call, since))
}

// passesOver reports whether this retry, or for a call one above it, has not reached an effect that began after since.
func (t *task) passesOver(call *Call, since int) bool {
	holds := func(old *Call) bool {
		sameTarget := func(c *Call) bool { return old.Tool == c.Tool && old.intent.Handler == c.intent.Handler }
		approved := slices.ContainsFunc(t.effects, func(c *Call) bool { return c.created > t.began && c.Approval == "approved" && sameTarget(c) })
		return since < old.created && old.created < t.began && (sameTarget(call) || !approved)
	}
	isRetry := len(t.earlierCalls) > 0
	if call.intent.Handler != "" {
		passes := isRetry && slices.ContainsFunc(t.effects, func(old *Call) bool {
			return old.child != nil && old.hasEffects() && !old.reached(t.named) && holds(old)
		})
		if passes || !call.isEvent() { // an event also waits like a call
			return passes
		}
	}
	return isRetry && slices.ContainsFunc(t.unreached(t.named), holds) || t.queue == nil && t.parent != nil && t.parent.passesOver(call, since)
}

// reached reports whether a run with these calls has made this earlier call or child again, or need not.
func (c *Call) reached(calls map[string]*Call) bool {
	again := calls[c.Name]
	if again == nil || c.left {
		return c.left
	}
	sameChild := c.child != nil && again.Tool == c.Tool && (again.sameRequest(c) || c.Status != "succeeded")
	return again == c || again.version > c.version || sameChild
}

// unreached returns the standing calls of this task and its children that a run with these calls has not reached.
func (t *task) unreached(calls map[string]*Call) (found []*Call) {
	latest := map[*task]*Call{}
	for _, old := range t.effects {
		if old.child != nil && (len(calls) == 0 || old.created < t.began) {
			latest[old.child] = old
		}
		if old.single() && (old.remains() || old.Status == "unknown") && t.isEffect(old) && !old.reached(calls) {
			found = append(found, old)
		}
	}
	for child, old := range latest {
		again := calls[old.Name]
		if old.left || old.single() || again != nil && (again.version > old.version || again.open() && bytes.Equal(again.Request, old.Request)) {
			continue
		}
		var made map[string]*Call
		if again != nil && again.child == child && again.Status != "prepared" {
			made = child.named
		}
		below := child.unreached(made)
		if len(below) > 0 && old.detached {
			below = []*Call{old}
		}
		found = append(found, below...)
	}
	return found
}

// toolCalls returns the call itself or, for a child, the calls that it and the tasks below it have made.
func (c *Call) toolCalls() (calls []*Call) {
	if c.child == nil || c.child.applied {
		return []*Call{c}
	}
	for _, member := range c.child.family() {
		calls = append(calls, member.effects...)
	}
	return slices.DeleteFunc(calls, func(other *Call) bool { return !other.single() })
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
