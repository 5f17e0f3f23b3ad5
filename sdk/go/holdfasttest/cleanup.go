// Work by which a task or its failure hook may repeat an undo.

package holdfasttest

import (
	"bytes"
	"slices"

	"holdfast.local/holdfast/internal/names"
)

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
}

// repeatsUndo reports whether the call belongs to a failure hook, and a rollback of the failed run would make it too.
func (t *task) repeatsUndo(call *Call) bool {
	failed := t.root().hookOf
	return failed != nil && slices.ContainsFunc(failed.undoneBy(call.Tool), func(old *Call) bool {
		undo, _ := failed.compensation(old)
		return old.Tool != call.Tool || old.registered != nil && bytes.Equal(undo.Request, call.Request)
	})
}
