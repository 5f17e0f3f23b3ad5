package holdfast

// This file tracks the code of a run that was told to stop and is still executing. Everything needs the run's lock.

// abandon cancels an attempt whose function may go on, and holds back further steps until that has returned.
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
