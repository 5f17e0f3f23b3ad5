package holdfast

// This file tracks the code of a run that was told to stop and is still executing. Everything needs the run's lock.

import (
	"slices"
	"sync"
)

var warnedOutlived sync.Map // task names

// leaveBehind ends an attempt when the task succeeds. It lingers only if it has an undo, which must not overtake it.
func (r *run) leaveBehind(a *attempt) {
	if slices.Contains(r.undoable, a.action) {
		r.abandon(a)
	} else {
		a.leftBehind = r.stopAttempt(a)
	}
}

func (r *run) warnOutlived(a *attempt) {
	if _, warned := warnedOutlived.LoadOrStore(r.invocation.Name, true); !warned {
		warn(a.ctx, "", "step %q kept executing after the task had returned, so no concurrency key covered it; "+
			"to limit a step, use its timeout option instead of a race", a.action.name)
	}
}

// abandon cancels an attempt whose function may go on, and holds back further work until that has returned.
func (r *run) abandon(a *attempt) {
	r.stopAttempt(a)
	if a.returned {
		return
	}
	if r.steps.lingering == nil {
		r.steps.lingering = map[*attempt]bool{}
	}
	r.steps.lingering[a] = true
}

// lingers reports whether an abandoned attempt, or the function of a run that has not succeeded, is still executing.
func (r *run) lingers() bool {
	succeeded := r.ending != nil && (r.ending.Decision == "succeed" || r.ending.Decision == "continue_as_new")
	return len(r.steps.lingering) > 0 || r.closed && !succeeded && len(r.branches) > 0
}

// whenStopped calls report, with the lock, once nothing lingers.
func (r *run) whenStopped(report func()) {
	r.stopped = report
	r.reportStop()
}

func (r *run) reportStop() {
	if report := r.stopped; report != nil && !r.lingers() {
		r.stopped = nil
		report()
	}
}
