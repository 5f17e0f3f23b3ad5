package holdfast

import (
	"slices"
	"strings"

	"holdfast.local/holdfast/internal/wire"
)

// listener tracks which waits for keyed events the pod knows. Times are in microseconds.
type listener struct {
	sent       []string // sorted
	unanswered bool     // the pod has yet to look for events that came before a wait
	answeredAt int64
}

// committed notes a commit. The signals that it caused are included in news as of visibleAt.
func (l *listener) committed(visibleAt int64) {
	if l.unanswered {
		l.unanswered, l.answeredAt = false, visibleAt
	}
}

func (r *run) eventWaits() (waits []*node) {
	for _, wait := range r.waits {
		if !wait.done && !wait.suspended && strings.Contains(wait.signal, "@") {
			waits = append(waits, wait)
		}
	}
	return waits
}

// announceEventWaits makes sure that a commit follows if the pod does not know one of the waits.
func (r *run) announceEventWaits() {
	for _, wait := range r.eventWaits() {
		if !r.journal.listening[wait.name] {
			r.journal.listening[wait.name], r.listener.unanswered = true, true
			r.journal.add(work{entry: &wire.Entry{Type: "listen", Name: wait.name}})
		} else if _, sent := slices.BinarySearch(r.listener.sent, wait.signal); !sent && len(r.journal.unsaved) == 0 {
			r.journal.add(work{})
		}
	}
}

// listen returns the names for a commit.
func (r *run) listen() []string {
	var names []string
	if r.ending == nil {
		for _, wait := range r.eventWaits() {
			names = append(names, wait.signal)
		}
	}
	slices.Sort(names)
	r.listener.sent = slices.Compact(names)
	return r.listener.sent
}

// timersMayFire returns false while an event that came first may be unknown to the run.
func (r *run) timersMayFire() bool {
	unknown := slices.ContainsFunc(r.eventWaits(), func(wait *node) bool { return !r.journal.listening[wait.name] })
	return !unknown && !r.listener.unanswered && r.asOf >= r.listener.answeredAt
}
