package holdfast

// A run must not succeed if work that its function never used has failed or is unfinished. Everything needs the run's lock.

import (
	"fmt"
	"slices"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const unusedAdvice = "call Wait to await it, or Detach to ignore its outcome"

// isOptional reports whether the node is detached or a notice.
func (r *run) isOptional(n *node) bool {
	if n.detached || n.intent == nil {
		return n.detached
	}
	tool := r.app.tools[n.intent.Tool]
	return r.operations[n.name].Notice || tool != nil && tool.options["notice"] == true
}

func (r *run) isForgotten(n *node) bool {
	return !n.used && !n.suspended && !r.isOptional(n)
}

// unusedWork returns the name and description of the first such problem, or empty strings.
func (r *run) unusedWork() (name, problem string) {
	for _, action := range r.actions {
		if !r.isForgotten(action) {
			continue
		}
		what := fmt.Sprintf("%s %q failed, and the task never used its future; %s", action.kind, action.name, unusedAdvice)
		if operation := r.operations[action.name]; action.intent != nil && operation.Settled() && operation.Status != "succeeded" {
			return action.name, fmt.Sprintf("%s. The failure: %.500s", what, operationError(operation))
		} else if action.err != nil && action.kind != "signal" {
			return action.name, fmt.Sprintf("%s. The failure: %.500s", what, action.err)
		}
	}
	for _, n := range r.refused {
		if r.isForgotten(n) {
			return "a future", fmt.Sprintf("work could not start, and the task never used its future; %s. The failure: %.500s", unusedAdvice, n.value)
		}
	}
	isNeeded := func(n *node) bool { return !n.done && !r.isOptional(n) }
	for _, b := range r.spawned {
		switch {
		case !r.isForgotten(&b.node):
		case !b.done && (b.pending == 0 || slices.ContainsFunc(b.awaiting, isNeeded)):
			return "a branch", "a branch had not finished when the task returned, and the task never used its future; " + unusedAdvice
		case b.err != nil && (b.cause == nil || !r.isOptional(b.cause)):
			return "a branch", fmt.Sprintf("a branch failed, and the task never used its future; %s. The failure: %.500s", unusedAdvice, b.value)
		}
	}
	return "", ""
}

// refuseUnused makes the run wait for other code, as a divergence does. It reports whether it did.
func (r *run) refuseUnused() bool {
	name, problem := r.unusedWork()
	if problem == "" || r.journal.format != 0 && r.journal.format < journalFormat {
		return false
	}
	r.journal.discard()
	r.divergence = jsonvalue.Must(Failure{Reason: reasonDiverged, Code: wire.UnusedWork, Step: name, Detail: storable(problem, 3000)})
	r.ending = &wire.Decision{Decision: "fail", Failure: r.divergence, Retry: true, Consume: []string{}}
	return true
}
