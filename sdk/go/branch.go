package holdfast

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"holdfast.local/holdfast/internal/wire"
)

// The task function and each function passed to Go is a branch with its own goroutine. Only one of them executes at a
// time, until it waits, and they take turns in a fixed order. Everything here needs the run's lock unless it takes it.

const stallTicks = 10

var (
	stallTick = time.Second

	errInsideStep = invalidUse(errors.New(
		"the task's Context and its futures cannot be used inside a step; move this to the task function"))
	errPanicking      = errors.New("a deferred function used the task's Context during a panic, so nothing was started")
	errWrongGoroutine = invalidUse(errors.New(
		"the task's Context or one of its futures was used from another goroutine; start branches with holdfast.Go"))
)

// order places a result in time.
type order struct {
	at       int64 // microseconds
	timer    int   // 1 for a timer, which loses a tie
	sequence int
}

func (a order) compareTime(b order) int { return cmp.Or(cmp.Compare(a.at, b.at), a.timer-b.timer) }
func (a order) compare(b order) int     { return cmp.Or(a.compareTime(b), a.sequence-b.sequence) }

// node is something that a branch can wait for: an action or another branch.
type node struct {
	name, kind string
	index      int // among the run's actions

	intent   *wire.Intent // of a call or child
	recorded bool         // its start was found in the journal
	signal   string
	replies  bool // to its signal
	signalID string
	record   *wire.Record // of its signal
	until    int64        // the deadline of a sleep or signal wait in Unix milliseconds, or 0
	branch   *branch
	owner    *branch // that started it, unless that is the task function

	waiters   []*branch
	lost      bool // a race, and nothing has waited for it since
	suspended bool // it is lost, or belongs to a lost branch
	detached  bool
	withdrawn bool // the pod was asked to cancel it if it waits for approval
	cancelled bool // by Cancel
	used      bool // something has waited for it or raced it
	observed  bool

	done     bool
	order    order
	position int // the number of actions when the function received the result
	value    string
	err      error
	cause    *node // the failed action behind err
}

func (n *node) awaited() bool {
	return slices.ContainsFunc(n.waiters, func(b *branch) bool { return !b.suspended })
}

// unwantedCall reports whether a losing branch started this call or child, and it is neither detached nor awaited.
// Once the function is leaving, by its return or a rollback, a future that lost a race counts too.
func (n *node) unwantedCall(leaving bool) bool {
	return n.intent != nil && (n.owner != nil && n.owner.suspended || leaving && n.suspended) && !n.awaited() && !n.detached
}

// unusedStep reports whether this is an unfinished step that was neither awaited, raced, cancelled nor detached.
func (n *node) unusedStep() bool {
	return n.kind == "step" && !n.done && len(n.waiters) == 0 && !n.suspended && !n.cancelled && !n.detached
}

type branch struct {
	node
	fn      func() error
	source  any           // the user's function, for tracebacks
	wake    chan struct{} // nil until the goroutine starts
	blocked bool

	started  []*node
	awaiting []*node
	pending  int
	racing   bool
	winner   *node
}

// enter takes the lock and returns the calling branch. It ends the goroutine if the execution is over.
// For any other goroutine it fails the step or the run. It returns an error without the lock.
func (r *run) enter() (*branch, error) {
	from := goroutineOrigin()
	if from != nil && from.run == r && from.branch == nil {
		panic(errInsideStep)
	}
	if from == nil || from.run != r {
		misuse := classify(errWrongGoroutine, nil)
		misuse.failure.Traceback = storable(stack(), 3400)
		r.update(func() { r.fail(misuse) })
		return nil, errWrongGoroutine
	}
	inPanic := panicking()
	r.mu.Lock()
	if r.closed || r.ending != nil {
		r.mu.Unlock()
		runtime.Goexit()
	}
	if inPanic { // the attempt will be replayed, and would not reach this work again
		r.mu.Unlock()
		warn(r.ctx, stack(), "%v", errPanicking)
		return nil, errPanicking
	}
	return from.branch, nil
}

// mustEnter is enter for methods that cannot return an error. They must not return a false value either.
func (r *run) mustEnter() *branch {
	b, err := r.enter()
	if err == errPanicking {
		panic(err)
	} else if err != nil {
		runtime.Goexit()
	}
	return b
}

// panicking reports whether a panic has called the caller's deferred function, also if that has recovered.
func panicking() bool {
	var callers [64]uintptr
	return slices.ContainsFunc(callers[:runtime.Callers(3, callers[:])], func(pc uintptr) bool {
		return runtime.FuncForPC(pc-1).Name() == "runtime.gopanic"
	})
}

// update takes the lock, applies a change from outside the function, and acts on it.
func (r *run) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	r.schedule()
	r.reportStop()
}

// schedule lets the next branch execute or, while the function is idle, applies the replay rules.
func (r *run) schedule() {
	for !r.closed {
		if r.ending == nil {
			if r.current != nil {
				return
			}
			if i := slices.IndexFunc(r.ready, func(b *branch) bool { return !b.suspended }); i >= 0 {
				next := r.ready[i]
				r.ready = slices.Delete(r.ready, i, i+1)
				r.switchTo(next)
				return
			}
		}
		if !r.advance() && !r.closed {
			return
		}
	}
	r.unwind()
}

// unwind ends the goroutines of a closed run one at a time, because their deferred functions may share variables.
func (r *run) unwind() {
	if r.current != nil {
		return
	}
	for _, b := range slices.Backward(r.branches) {
		if b.blocked {
			r.switchTo(b)
			return
		}
	}
	if len(r.branches) == 0 {
		r.unwound()
	}
}

func (r *run) switchTo(b *branch) {
	r.current, r.stalled, b.blocked = b, 0, false
	if b.wake != nil {
		b.wake <- struct{}{}
		return
	}
	b.wake = make(chan struct{}, 1)
	r.branches = append(r.branches, b)
	go func() {
		defer (&origin{invocation: &r.invocation, run: r, branch: b}).adoptGoroutine()()
		guard(b.fn, func(err error) { r.exited(b, err) })
	}()
}

// yield releases the lock until it is the branch's turn again.
func (r *run) yield(b *branch) {
	if r.current == b {
		r.current = nil
	}
	b.blocked = true
	r.schedule()
	r.mu.Unlock()
	<-b.wake
	r.mu.Lock()
	if r.closed {
		runtime.Goexit()
	}
}

// exited takes the lock.
func (r *run) exited(b *branch, err error) {
	var outcome verdict
	if err != nil {
		outcome = classify(err, b.source)
	}
	_, crashed := err.(*crashError)
	r.update(func() {
		if r.current == b {
			r.current = nil
		}
		r.branches = slices.DeleteFunc(r.branches, func(other *branch) bool { return other == b })
		b.fn = nil
		switch {
		case r.closed || r.ending != nil:
		case b != r.root && !crashed: // a panic is not a failure that the function could handle
			b.err, b.cause, b.order = err, outcome.cause, r.latest
			b.value = outcome.failure.Detail
			r.finish(&b.node)
		case err != nil:
			r.fail(outcome)
		default:
			r.succeed()
		}
	})
}

// spawn executes a new branch until it first waits, so that its actions start in the order of the code.
func (r *run) spawn(parent *branch, source any, fn func() error) *node {
	b := &branch{kind: "branch", fn: fn, source: source}
	b.branch = b
	r.own(parent, &b.node)
	r.spawned = append(r.spawned, b)
	r.ready = slices.Insert(r.ready, 0, b, parent)
	r.watch()
	r.yield(parent)
	return &b.node
}

func (r *run) own(b *branch, n *node) {
	if b != r.root {
		b.started, n.owner = append(b.started, n), b
	}
}

// await returns once all the nodes have finished, or in a race the first. None of a race's nodes may have finished.
func (r *run) await(b *branch, nodes []*node, racing bool) {
	b.awaiting, b.racing, b.winner, b.pending = nodes, racing, nil, 0
	for _, n := range nodes {
		n.lost, n.used = false, true
		r.resume(n)
		if !n.done {
			n.waiters = append(n.waiters, b)
			b.pending++
		}
	}
	if b.pending > 0 {
		r.yield(b)
	}
	b.awaiting = nil
}

func (r *run) finish(n *node) {
	r.sequence++
	n.done, n.position, n.order.sequence = true, len(r.actions), r.sequence
	waiters := n.waiters
	n.waiters = nil
	for _, b := range waiters {
		if b.pending--; b.racing && b.winner == nil {
			r.decideRace(b, b.awaiting, n) // at once, before a loser that waits for the same node has its turn
		} else if b.racing || b.pending > 0 {
			continue
		}
		r.ready = append(r.ready, b)
	}
}

func (r *run) decideRace(b *branch, nodes []*node, winner *node) {
	b.winner, b.awaiting = winner, nil
	for _, n := range nodes {
		n.waiters = slices.DeleteFunc(n.waiters, func(waiter *branch) bool { return waiter == b })
	}
	for _, n := range nodes {
		if n != winner && !n.awaited() {
			n.lost = true
			r.suspend(n)
		}
	}
}

// suspend stops a node, and all that it started or waits for, unless a branch that continues waits for it.
func (r *run) suspend(n *node) {
	if n.suspended || n.awaited() {
		return
	}
	n.suspended = true
	if n.branch != nil {
		for _, other := range slices.Concat(n.branch.started, n.branch.awaiting) {
			r.suspend(other)
		}
	}
}

func (r *run) resume(n *node) {
	if !n.suspended {
		return
	}
	n.suspended = false
	if n.kind == "sleep" || n.kind == "signal" {
		if i, found := slices.BinarySearchFunc(r.waits, n, byIndex); !found {
			r.waits = slices.Insert(r.waits, i, n)
		}
	}
	if n.branch != nil {
		for _, other := range slices.Concat(n.branch.started, n.branch.awaiting) {
			if !other.lost || slices.Contains(other.waiters, n.branch) {
				r.resume(other)
			}
		}
	}
}

func byIndex(a, b *node) int { return a.index - b.index }

// watch fails the attempt if a branch keeps its turn for long, because it may be waiting for another branch.
// It counts ticks, so that a frozen process does not look like a blocked branch.
func (r *run) watch() {
	if r.watchdog != nil {
		return
	}
	r.watchdog = time.AfterFunc(stallTick, func() {
		r.update(func() {
			r.watchdog = nil
			if r.send == nil || r.ending != nil || len(r.branches) < 2 {
				return
			}
			if r.stalled++; r.current == nil || r.stalled < stallTicks {
				r.watch()
				return
			}
			r.fail(verdict{failure: Failure{Reason: reasonInvalidUse, Traceback: location(r.current.source), Detail: fmt.Sprintf(
				"a branch was blocked for %v outside its Context; branches take turns, so they cannot share channels "+
					"or locks, and I/O belongs in a step", stallTicks*stallTick)}})
			r.current = nil // ending the others may release it
		})
	})
}
