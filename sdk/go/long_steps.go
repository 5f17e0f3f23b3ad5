// The step attempts that a pong lists for operators.

package holdfast

import (
	"encoding/json"
	"maps"
	"time"
)

const (
	longAttemptTime = 3 * time.Second
	maxListedSteps  = 200
)

type longAttempt struct {
	ID      json.Number `json:"id"`
	Name    string      `json:"name"`
	Attempt int         `json:"attempt"`
	MS      int64       `json:"ms"`
}

// longAttempts leaves out a run that is locked, because a pong must not wait.
func (w *worker) longAttempts() []longAttempt {
	w.mu.Lock()
	active := maps.Clone(w.active)
	w.mu.Unlock()
	found := []longAttempt{}
	for id, r := range active {
		if !r.mu.TryLock() {
			continue
		}
		for a := range r.steps.running {
			if age := time.Since(a.began); age >= longAttemptTime && len(found) < maxListedSteps {
				found = append(found, longAttempt{json.Number(id), a.action.name, a.number, age.Milliseconds()})
			}
		}
		r.mu.Unlock()
	}
	return found
}
