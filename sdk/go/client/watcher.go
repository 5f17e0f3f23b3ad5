package client

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	minPause          = 125 * time.Millisecond
	maxPause          = 8 * time.Second
	maxRunsPerRequest = 50
)

// pollEpoch has a monotonic reading, which [time.Time.Truncate] would drop.
var pollEpoch = time.Now()

// nextPoll returns when a wait asks the API again. The pause doubles with the wait's age. Each pause is a multiple of
// the shorter ones, so waits fall due together.
func nextPoll(began time.Time) time.Time {
	pause := minPause
	for pause < maxPause && 2*pause <= time.Since(began)/4 {
		pause *= 2
	}
	return pollEpoch.Add(time.Since(pollEpoch).Truncate(pause) + pause)
}

// runWatcher lets the waits that are due at the same time share their requests.
type runWatcher struct {
	mu     sync.Mutex
	rounds map[time.Time]*round
}

// round asks about several runs at one time. Its outcome may be read once done is closed.
type round struct {
	waits map[string]int // by run ID; the lock of runWatcher guards it
	done  chan struct{}
	open  map[string]bool
	err   error
}

func (run *RunInfo) isOpen() bool { return run.Status == "pending" || run.Status == "running" }

// awaitRun returns nil once the run has ended or no longer exists.
func (c *Client) awaitRun(ctx context.Context, runID string, began time.Time) error {
	for {
		r := c.joinRound(nextPoll(began), runID)
		select {
		case <-r.done:
			if r.err != nil || !r.open[runID] {
				return r.err
			}
		case <-ctx.Done():
			c.watcher.leave(r, runID)
			return context.Cause(ctx)
		}
	}
}

func (c *Client) joinRound(at time.Time, runID string) *round {
	w := &c.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rounds == nil {
		w.rounds = map[time.Time]*round{}
	}
	r := w.rounds[at]
	if r == nil {
		r = &round{waits: map[string]int{}, done: make(chan struct{}), open: map[string]bool{}}
		w.rounds[at] = r
		time.AfterFunc(time.Until(at), func() { c.ask(at, r) })
	}
	r.waits[runID]++
	return r
}

func (w *runWatcher) leave(r *round, runID string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.waits[runID]--; r.waits[runID] == 0 {
		delete(r.waits, runID)
	}
}

func (c *Client) ask(at time.Time, r *round) {
	defer close(r.done)
	c.watcher.mu.Lock()
	delete(c.watcher.rounds, at)
	runIDs := slices.Collect(maps.Keys(r.waits))
	c.watcher.mu.Unlock()
	ctx, release := c.bound(context.Background())
	defer release()
	for part := range slices.Chunk(runIDs, maxRunsPerRequest) {
		var runs []RunInfo
		if runs, r.err = list[RunInfo](ctx, c.api, "runs", url.Values{"run": part}, len(part)); r.err != nil {
			return
		}
		for _, run := range runs {
			r.open[run.RunID] = run.isOpen()
		}
	}
}
