package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// run is one execution of a task function. It outlives a lease if the worker keeps it.
// The application's code never executes under its lock, except a log handler.
type run struct {
	seed string // for UUIDs; empty if the pod sends none

	app         *App
	invocation  Invocation
	kafkaRecord *wire.Record
	entity      *wire.Entity
	batch       []*wire.Record  // the records of a batch's inputs; set before the function starts
	ctx         context.Context // cancelled when the run closes
	cancel      context.CancelFunc
	gone        chan struct{} // closed once the function's goroutines have ended
	unwound     func()
	throttle    func(context.Context) // waits while the pod is slow to read; may be nil
	virtual     bool                  // the clock moves only with as_of
	checking    *wire.Context         // for `holdfast replay`: stop where a real run would start work
	rehearsal   *rehearsal            // for the test runner; may be nil

	mu      sync.Mutex
	journal *journal
	closed  bool

	// Branches.
	root     *branch
	current  *branch
	ready    []*branch
	branches []*branch // those with a goroutine
	spawned  []*branch
	watchdog *time.Timer
	stalled  int

	// Actions.
	actions      []*node
	named        map[string]*node
	repeats      map[string]int
	races        int
	calls        map[string]*node // unfinished calls and children
	unregistered map[string]*node // those whose intent is needed
	waits        []*node          // sleeps and signal waits, oldest first
	steps        steps
	// The last operation of each call of earlier runs, if it has failed or was cancelled.
	earlierFailures map[string]wire.Operation
	undoable        []*node // steps with an undo
	lastEffect      string  // the name of the latest call, child or undo of a step
	stepsSince      int     // since lastEffect
	rollbacks       []*node
	cancelled       []*node
	unanswered      bool // the function has received a failure, and started no step since
	listener        listener
	refused         []*node       // futures that failed before they started
	unfollowed      []*wire.Entry // unsaved patch entries that lack next
	firstNew        int           // the index of the first start that was not in the journal, or -1

	// Results.
	operations map[string]wire.Operation
	signals    []wire.Signal
	more       []string // names of which the pod has signals beyond the list
	consumed   map[string]bool
	finished   []result // in order
	sequence   int
	latest     order // of the last result that was given
	caughtUp   bool  // the function has passed the code that an earlier execution logged

	// The ending.
	failedBefore bool // an earlier attempt ended with an error
	output       json.RawMessage
	continuing   bool            // the function has called ContinueAsNew
	nextInput    json.RawMessage // and has returned its error
	ending       *wire.Decision
	divergence   json.RawMessage

	// The invocation.
	send         wire.Send // set while the pod holds the lease
	epoch        int64
	attempt      int
	maxAttempts  int
	timeout      time.Duration
	saving       bool
	draining     bool
	shuttingDown atomic.Bool
	progress     progress
	stopped      func() // tells the pod that nothing lingers
	wideWait     int    // so many listed operations stand for all, or 0
	timerMS      int64  // the invocation's timer in the pod
	keepalive    *time.Timer
	savedAt      time.Time // when the pod last restarted the task's timeout
	progressedAt time.Time // when the journal last grew
	asOf         int64     // microseconds
	clockMS      int64     // the database's time at clockRead
	clockRead    time.Time
}

// result has yet to be given to the function.
type result struct {
	order  order
	action *node
	entry  wire.Entry
}

func newRun(app *App, task *taskHandler, start *wire.Context) *run {
	r := &run{
		app:        app,
		seed:       start.Seed,
		invocation: *Invocation{TenantID: start.TenantID, TaskID: start.TaskID, RunID: start.RunID, Traceparent: start.Traceparent}.as("task", start.Handler),
		gone:       make(chan struct{}),
		journal:    loadJournal(start),
		named:      map[string]*node{}, repeats: map[string]int{}, calls: map[string]*node{}, unregistered: map[string]*node{},
		operations: map[string]wire.Operation{}, consumed: map[string]bool{},
		firstNew: -1,
	}
	r.unwound = sync.OnceFunc(func() { close(r.gone) })
	r.ctx, r.cancel = context.WithCancel((&origin{invocation: &r.invocation, run: r}).attach(context.Background()))
	// After its last recorded result, the function has already run until it was next idle, unless it failed there.
	r.caughtUp = start.Failures > 0 || !slices.ContainsFunc(start.Journal, func(row wire.Row) bool { return row.RunID == start.RunID })
	for _, row := range start.Journal {
		ended := slices.ContainsFunc(row.Entries, func(e *wire.Entry) bool { return e != nil && e.Type == "reset" })
		r.failedBefore = r.failedBefore || ended
	}
	r.kafkaRecord, r.entity = start.Record, start.Entity
	r.earlierFailures = lastFailures(start.Earlier)
	input := start.Input
	r.root = &branch{source: task.source, fn: func() (err error) {
		r.output, err = task.execute(r.ctx, r, jsonvalue.Ordered(input))
		return err
	}}
	r.ready = []*branch{r.root}
	return r
}

// open begins an invocation. age is the time since the pod sent it.
func (r *run) open(start *wire.Context, timeout, age time.Duration, send wire.Send) {
	r.update(func() {
		r.send, r.epoch, r.timeout, r.timerMS, r.draining = send, start.Epoch, timeout, 0, false
		r.attempt, r.maxAttempts = start.Failures+1, cmp.Or(start.MaxAttempts, wire.NoLimit)
		r.wideWait = start.WideWait
		if start.WokeReason == "retry" {
			r.endBackoff()
		}
		clear(r.steps.lingering) // the pod has waited for them
		r.progress.load(start.Progress)
		r.shuttingDown.Store(false)
		r.clockMS, r.clockRead = start.Now.Add(age).UnixMilli(), time.Now()
		r.savedAt = r.clockRead.Add(-age)
		r.listener.committed(0)
		news := start.News
		if news.AsOf.IsZero() {
			news.AsOf = start.Now
		}
		r.merge(&news)
		if !start.Live() {
			for name, call := range r.calls {
				if _, known := r.operations[name]; !known {
					r.track(call)
				}
			}
		}
		if len(r.branches) > 1 {
			r.watch()
		}
	})
}

// continues reports whether a kept run can take the next invocation.
func (r *run) continues(start *wire.Context) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.closed && (start.SinceEpoch == nil || *start.SinceEpoch == r.epoch) && r.journal.catchUp(start)
}

func (r *run) Deliver(news *wire.News) { r.update(func() { r.merge(news) }) }

func (r *run) Saved(drain bool) {
	r.update(func() {
		r.saving, r.draining, r.savedAt = false, drain, time.Now()
		r.listener.committed(r.nowMS() * 1000)
		r.progress.settle(nil)
		r.savePlainJob()
	})
}

func (r *run) Stop() <-chan struct{} {
	r.update(r.close)
	return r.gone
}

func (r *run) close() {
	r.closed, r.send = true, nil
	for _, timer := range []*time.Timer{r.keepalive, r.watchdog} {
		if timer != nil {
			timer.Stop()
		}
	}
	r.cancelSteps()
	r.cancel()
	r.progress.settle(context.Canceled)
}

func (r *run) merge(news *wire.News) {
	r.asOf = max(r.asOf, news.AsOf.UnixMicro())
	if r.asOf/1000 > r.nowMS() {
		r.clockMS, r.clockRead = r.asOf/1000, time.Now()
	}
	if r.timerMS*1000 <= r.asOf {
		r.timerMS = 0
	}
	if news.Signals != nil {
		kept := r.signals
		r.signals = slices.DeleteFunc(slices.Clone(news.Signals), func(s wire.Signal) bool { return r.consumed[s.ID] })
		for i, signal := range r.signals {
			if signal.Kept {
				r.signals[i] = kept[slices.IndexFunc(kept, func(s wire.Signal) bool { return s.ID == signal.ID })]
			}
		}
		r.more = nil
		for _, signal := range news.Signals {
			if signal.More {
				r.more = append(r.more, signal.Name)
			}
		}
	}
	for _, operation := range news.Operations {
		if !r.operations[operation.StepID].Settled() {
			r.operations[operation.StepID] = operation
			if call := r.calls[operation.StepID]; call != nil {
				r.track(call)
			}
		}
	}
}

func (r *run) nowMS() int64 {
	if r.virtual {
		return r.asOf / 1000
	}
	return r.clockMS + time.Since(r.clockRead).Milliseconds()
}

// repeating takes the lock, and reports whether the function is executing code that it has executed before.
func (r *run) repeating() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.closed && (r.journal.replaying() || !r.caughtUp || r.rehearsal != nil)
}

// create adds an action. A name that is taken gets a number; the caller has made sure that an effect's is not.
func (r *run) create(b *branch, kind, name string) *node {
	for base := name; r.named[name] != nil; {
		r.repeats[base]++
		name = fmt.Sprintf("%s#%d", base, r.repeats[base]+1)
	}
	if !strings.HasPrefix(name, patchPrefix) {
		for _, patch := range r.unfollowed {
			patch.Next = name
		}
		r.unfollowed = nil
	}
	action := &node{name: name, kind: kind, index: len(r.actions)}
	r.actions, r.named[name] = append(r.actions, action), action
	r.own(b, action)
	return action
}

// recordedStart returns the action's start entry, or nil if the action is new.
func (r *run) recordedStart(action *node) *record {
	recorded := r.journal.starts[action.name]
	switch {
	case recorded == nil && r.firstNew < 0:
		r.firstNew = action.index
	case recorded != nil && recorded.Kind != action.kind:
		r.divergeHere(&recorded.Entry, "is now a "+action.kind)
	}
	delete(r.journal.starts, action.name)
	action.recorded = recorded != nil
	return recorded
}

func startEntry(action *node, value any) *wire.Entry {
	if value == nil {
		value = wire.Null
	}
	return &wire.Entry{Type: "start", Name: action.name, Kind: action.kind, Value: value, Digest: wire.Null}
}

// start records that the action started, together with along, and returns the value of its first execution.
func start[T any](r *run, action *node, value T, along work) T {
	if recorded := r.recordedStart(action); recorded != nil {
		value, _ = jsonvalue.Decode[T](jsonvalue.Must(recorded.Value))
		return value
	}
	along.entry = startEntry(action, value)
	r.journal.add(along)
	return value
}

func (r *run) addCall(action *node, intent *wire.Intent, sent request) {
	version := cmp.Or(intent.EffectVersion, 1)
	if recorded := r.recordedStart(action); recorded == nil {
		entry := startEntry(action, nil)
		sent.describe(entry)
		if version > 1 {
			entry.Version = version
		}
		r.journal.add(work{entry: entry})
	} else if !r.masked() && !sent.restore(intent, &recorded.Entry) {
		// In a retry, an unfinished call may change its request. The database refuses that if it had an effect.
		if !recorded.Inherited || recorded.finished && version <= cmp.Or(recorded.Version, 1) {
			r.divergeHere(&recorded.Entry, sent.difference(&recorded.Entry))
		}
	}
	action.intent, r.calls[action.name], r.lastEffect, r.stepsSince = intent, action, action.name, 0
	r.track(action)
}

func (r *run) masked() bool { return r.checking != nil && r.checking.Masked }

// addWait starts a sleep or signal wait. until is nil if it has no deadline.
func (r *run) addWait(action *node, until *int64) {
	if until = start(r, action, until, work{}); until != nil {
		action.until = max(*until, 1)
	}
	r.waits = append(r.waits, action)
}

func (r *run) patched(b *branch, name string) bool {
	if r.named[name] == nil {
		action := r.create(b, "value", name)
		action.recorded = r.journal.patches[name] != nil
		delete(r.journal.patches, name)
		if !action.recorded && !r.journal.replaying() {
			entry := startEntry(action, true)
			action.recorded, r.unfollowed = true, append(r.unfollowed, entry)
			r.journal.add(work{entry: entry})
		}
	}
	return r.named[name].recorded
}

// divergeHere is diverge for the branch that has the lock. It ends the goroutine.
func (r *run) divergeHere(entry *wire.Entry, problem string) {
	r.diverge(entry, problem, nil)
	runtime.Goexit()
}
