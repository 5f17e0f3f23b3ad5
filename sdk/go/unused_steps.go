package holdfast

// A run does not succeed before the steps whose futures were never used have finished. Everything needs the run's lock.

import "slices"

// keepUnusedSteps drops all other work when the function has returned.
func (r *run) keepUnusedSteps() {
	r.steps.unused = map[*node]bool{}
	for _, action := range r.actions {
		if action.unusedStep() {
			r.steps.unused[action] = true
		}
	}
	if len(r.steps.unused) > 0 {
		r.steps.queued = slices.DeleteFunc(r.steps.queued, func(s *step) bool { return !r.steps.unused[s.action] })
		r.waits = nil
	}
}

// collectUnusedSteps takes their results, and reports whether any is unfinished.
func (r *run) collectUnusedSteps() bool {
	if len(r.steps.unused) == 0 {
		return false
	}
	for _, recorded := range r.journal.results {
		if action := r.named[recorded.Name]; r.steps.unused[action] {
			delete(r.steps.unused, action)
			r.give(action, &recorded.Entry)
		}
	}
	for _, finished := range r.finished {
		if r.steps.unused[finished.action] {
			delete(r.steps.unused, finished.action)
			r.complete(finished, work{})
		}
	}
	r.journal.results, r.finished = nil, nil
	return len(r.steps.unused) > 0
}
