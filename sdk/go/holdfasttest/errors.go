// Notices an error that a pod would keep retrying, so that a test reports it instead of waiting.

package holdfasttest

import (
	"encoding/json"
	"fmt"

	"holdfast.local/holdfast/internal/wire"
)

const maxErrors, maxRequested = 20, 1000

// attemptErrors has the failed attempts since the test began to wait.
type attemptErrors struct {
	lasting error
	counts  map[string]int
}

func (t *task) noteErrors(d *wire.Decision) {
	for _, entry := range d.Journal {
		if entry.Type == "attempt" {
			t.noteError(fmt.Sprintf("step %q of %s", entry.Name, t.id), []byte(entry.Error), entry.Requested)
		}
	}
	if d.Retry || d.RetryAfterMS != nil {
		t.noteError(t.id, d.Failure, !d.Retry)
	}
}

func (t *task) noteError(subject string, failure []byte, requested bool) {
	seen, key := &t.runner.errors, fmt.Sprint(requested, t.runID, subject)
	if seen.counts == nil {
		seen.counts = map[string]int{}
	}
	if seen.counts[key]++; seen.counts[key] >= maxRequested || !requested && seen.counts[key] >= maxErrors {
		seen.lasting = fmt.Errorf("%w: %s keeps failing: %s", ErrBlocked, subject, detailOf(failure))
	}
}

func detailOf(failure []byte) string {
	var fields struct{ Detail string }
	if json.Unmarshal(failure, &fields) != nil {
		return string(failure)
	}
	return fields.Detail
}

func (r *Runner) beginWait() {
	r.renewLookups()
	r.errors = attemptErrors{}
}

// wait skips to the next time at which something happens, or says why the task cannot go on.
func (t *task) wait() error {
	if lasting := t.runner.errors.lasting; lasting != nil || t.runner.skip(never) {
		return lasting
	}
	return t.blocked()
}
