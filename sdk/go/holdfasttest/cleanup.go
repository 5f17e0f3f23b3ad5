// Work by which a task or its failure hook may repeat an undo.

package holdfasttest

import (
	"bytes"
	"slices"
	"strings"

	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

func stem(name string) string { return name[:strings.IndexAny(name+":", ":#")] }

func (t *task) root() *task {
	if t.parent == nil {
		return t
	}
	return t.parent.root()
}

// undoneBy returns the effects for which a rollback of this task calls the tool.
func (t *task) undoneBy(tool string) (effects []*Call) {
	for _, member := range t.family() {
		for _, call := range member.effects {
			undoing := t.runner.option(call, "compensate_tool")
			if call.registered != nil {
				undoing = call.registered.Tool
			}
			if undoing == tool && tool != "" && (call.Status == "succeeded" || call.Status == "unknown") {
				effects = append(effects, call)
			}
		}
	}
	return effects
}

func (t *task) noteStep(name string) {
	undo := names.Operation(name + ".undo")
	for _, call := range t.effects {
		if call.Name == undo && call.remains() {
			call.step = name
		} else if call.Name == undo {
			call.step = ""
		}
	}
	if t.named[undo] == nil {
		for _, call := range t.root().undoneBy(stem(name)) {
			call.cleanedUp = true
		}
	}
}

// repeatsUndo reports whether the call belongs to a failure hook, and a rollback of the failed run would make it too.
func (t *task) repeatsUndo(call *Call) bool {
	failed := t.root().hookOf
	return failed != nil && slices.ContainsFunc(failed.undoneBy(call.Tool), func(old *Call) bool {
		undo, _ := failed.compensation(old)
		return old.Tool != call.Tool || old.registered != nil && bytes.Equal(undo.Request, call.Request)
	})
}

// undoWasAdded reports whether a retry has added an undo to this work of an earlier run.
func (t *task) undoWasAdded(call *Call) bool {
	isUndo := func(e *wire.Entry) bool { return e.Kind == "undo" && (e.Name == call.Name || e.Value == call.Name) }
	first := t.runID
	if i := slices.IndexFunc(t.journal, func(row wire.Row) bool { return slices.ContainsFunc(row.Entries, isUndo) }); i >= 0 {
		first = t.journal[i].RunID
	}
	for _, row := range t.journal {
		if call.registered == nil || row.RunID == first {
			break
		} else if call.registered.After != nil || row.RunID == call.runID {
			return true
		}
	}
	return false
}

// skipsWork reports whether a retry has diverged, or has forgotten work of an earlier run and not done it again.
func (t *task) skipsWork() bool {
	forgotten := map[string]bool{}
	for _, row := range t.journal {
		for _, e := range row.Entries {
			delete(forgotten, e.Name)
			isWork := e.Type == "response" || slices.Contains([]string{"step", "call", "child", "event"}, e.Kind)
			if isWork && e.Error == "" && row.RunID != t.runID {
				forgotten[e.Name] = true
			}
		}
	}
	for _, e := range inherited(t.journal) {
		delete(forgotten, e.Name)
	}
	return t.diverged || len(forgotten) > 0
}
