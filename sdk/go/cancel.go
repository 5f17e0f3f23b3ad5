package holdfast

// This file lets a task cancel its own steps and children.

import (
	"errors"
	"slices"

	"holdfast.local/holdfast/internal/wire"
)

// Cancel cancels steps and children, and waits until they have stopped.
// Each future then has a failure with the reason "cancelled", unless its work had finished.
func Cancel(ctx *Context, futures ...Awaitable) error {
	r, nodes := ctx.run, nodesOf(ctx, futures)
	b, err := r.enter()
	if err != nil {
		return err
	}
	defer r.mu.Unlock()
	if slices.ContainsFunc(nodes, func(n *node) bool { return n.kind != "step" && n.kind != "child" }) {
		return invalidUse(errors.New("only steps and children that have started can be cancelled"))
	}
	for _, n := range nodes {
		if n.observed = true; !n.done {
			n.cancelled, r.cancelled = true, append(r.cancelled, n)
			r.journal.add(work{})
		}
	}
	for a := range r.steps.running {
		if a.action.cancelled {
			r.abandon(a)
			r.steps.queued = append(r.steps.queued, a.step)
		}
	}
	r.await(b, nodes, false)
	return nil
}

// endCancelled takes the place of a step's next attempt, for which nothing may linger either.
func (r *run) endCancelled(s *step) {
	r.arrived(s.action, r.nowMS()*1000, wire.Entry{Error: `{"reason":"cancelled","detail":"the task cancelled it"}`, MS: new(int64)})
}

func (r *run) cancelledChildren() (names []string) {
	for _, n := range r.cancelled {
		if n.intent != nil && !n.done && len(names) < maxWaitedOperations {
			names = append(names, n.name)
		}
	}
	return names
}

// HasCancelled implements wire.Execution.
func (r *run) HasCancelled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.cancelled) > 0
}
