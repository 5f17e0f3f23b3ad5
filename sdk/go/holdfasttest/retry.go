// Retries: which recorded actions and earlier effects a new run keeps.

package holdfasttest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"holdfast.local/holdfast/internal/jsonvalue"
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

func (t *task) retry(steps []string) {
	if !t.canRetry() {
		panic("holdfasttest: only a run that has ended without unknown outcomes or unfinished undos can be retried")
	}
	t.restart(steps)
	t.runner.settle()
}

func (t *task) canRetry() bool { return t.status != running && !t.rollingBack && !t.unsettled() }

func (t *task) unsettled() bool {
	return slices.ContainsFunc(t.calls, func(c *Call) bool { return c.open() && c.Tool != rollbackTool }) ||
		slices.ContainsFunc(t.effects, (*Call).undoFailed)
}

func (t *task) restart(steps []string) {
	for _, call := range t.calls {
		if call.Tool == rollbackTool {
			steps = append(append(steps, call.Name), t.undoneNames()...)
		}
	}
	t.rewind(steps, t.status == "cancelled")
	t.earlierCalls = append(t.earlierCalls, t.named)
	t.begin()
}

func (t *task) recordedNames() map[string]bool {
	names := map[string]bool{}
	for _, row := range t.journal {
		for _, entry := range row.Entries {
			names[entry.Name] = true
		}
	}
	delete(names, "")
	return names
}

// inherited returns the entries that a retry of the last run keeps, and that run's marks of a response to a failure.
func (t *task) inherited() (kept []*wire.Entry) {
	for i, row := range t.journal {
		kept = append(kept, row.Entries...)
		if len(kept) > 0 && (i+1 == len(t.journal) || t.journal[i+1].RunID != row.RunID) {
			reset := kept[len(kept)-1].Names
			kept = slices.DeleteFunc(kept, func(e *wire.Entry) bool {
				marks := e.Type == "response" && i+1 == len(t.journal)
				return e.Type != "start" && e.Type != "done" && !marks || slices.Contains(reset, e.Name)
			})
		}
	}
	return kept
}

// rewind makes a retry forget the earliest of the steps and every action that began later, as the pod does.
// If the run was interrupted, it also forgets the failures after which the function began nothing.
func (t *task) rewind(steps []string, interrupted bool) {
	if len(steps) == 0 && !interrupted {
		return
	}
	entries, forgotten := t.inherited(), t.recordedNames()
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
	reset := &wire.Entry{Type: "reset", Names: slices.Sorted(maps.Keys(forgotten))}
	t.revision++
	t.journal = append(t.journal, wire.Row{RunID: t.runID, Revision: t.revision, Entries: []*wire.Entry{reset}})
}

func (c *Call) sameRequest(other *Call) bool {
	return c.Tool == other.Tool && bytes.Equal(c.Request, other.Request)
}

// planned returns the earlier effect that answers the intent, or else a new call.
func (t *task) planned(intent *wire.Intent) *Call {
	call := newCall(intent.ID, intent.Tool, t.runID, cmp.Or(intent.EffectVersion, 1))
	call.Request, call.detached = jsonvalue.Ordered(intent.Request), intent.Detached
	if intent.Handler != "" {
		call.Tool, call.Request = "holdfast.task", jsonvalue.Ordered(intent.Input)
	}
	for _, earlier := range slices.Backward(t.effects) {
		if earlier.Name != call.Name {
			continue
		} else if earlier.remains() && earlier.sameRequest(call) {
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
	if len(t.earlierCalls) == 0 || t.runner.option(call, "capability") == "safe_to_repeat" {
		return false
	}
	return slices.ContainsFunc(t.effects, func(old *Call) bool {
		if t.named[old.Name] != nil || old.Tool != call.Tool || old.intent.Handler != call.intent.Handler {
			return false
		}
		distinct := slices.ContainsFunc(t.earlierCalls, func(calls map[string]*Call) bool {
			return calls[old.Name] != nil && calls[call.Name] != nil && (!old.sameRequest(call) || calls[call.Name].sameRequest(call))
		})
		replaced := slices.ContainsFunc(t.effects, func(c *Call) bool {
			return c.Name == old.Name && c.version > old.version && c.Status == "succeeded"
		})
		return !distinct && !replaced && (old.remains() || old.child != nil && old.child.hasEffects())
	})
}

func (t *task) hasEffects() bool {
	return slices.ContainsFunc(t.family(), func(member *task) bool {
		return slices.ContainsFunc(member.effects, func(c *Call) bool { return c.child == nil && c.remains() })
	})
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
