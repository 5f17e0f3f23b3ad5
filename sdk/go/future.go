package holdfast

import (
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// Future is work that has started. Like its [Context], it belongs to the task function and its branches.
type Future[T any] struct {
	run     *run
	node    *node
	decode  func(json.RawMessage) (T, error) // if the node's kind does not say how
	decoded bool
	value   T
}

// Awaitable is a [Future] of any type.
type Awaitable interface {
	target() (*run, *node)
	result() error
}

// begin starts an action under the lock, unless invalid is set.
func begin[T any](ctx *Context, invalid error, add func(*run, *branch) (*node, error)) *Future[T] {
	r := ctx.run
	r.checkCallers()
	if invalid != nil {
		invalid = errors.New(invalid.Error()) // the application's methods must not execute under the lock
	}
	b, err := r.enter()
	if err != nil {
		return &Future[T]{run: r, node: &node{done: true, err: err}}
	}
	defer r.mu.Unlock()
	var n *node
	if invalid == nil {
		n, invalid = add(r, b)
	}
	if invalid != nil {
		n = &node{err: invalidUse(invalid), value: invalid.Error(), order: r.latest}
		r.refused = append(r.refused, n)
		r.finish(n)
	}
	return &Future[T]{run: r, node: n}
}

// Wait returns the result once it is available. It may be called any number of times.
func (f *Future[T]) Wait() (T, error) {
	var zero T
	if err := f.run.wait([]*node{f.node}); err != nil {
		return zero, err
	}
	if err := f.result(); err != nil && f.node.branch == nil {
		return zero, err
	}
	return f.value, f.node.err
}

// Detach lets the run succeed while this call is in flight or its outcome is unknown, and returns f.
// It also lets the run succeed without a step or branch, and although the work has failed.
func (f *Future[T]) Detach() *Future[T] {
	if _, err := f.run.enter(); err == nil {
		f.node.detached = true
		f.run.mu.Unlock()
	}
	return f
}

func (f *Future[T]) target() (*run, *node) { return f.run, f.node }

// result decodes the value of a finished future, on the branch's goroutine and without the lock.
func (f *Future[T]) result() error {
	r, n := f.run, f.node
	var err error
	switch {
	case f.decoded || n.err != nil || n.branch != nil:
	case f.decode != nil:
		f.value, err = f.decode([]byte(n.value))
	case n.kind == "signal":
		f.value, err = jsonvalue.Accept[T]([]byte(n.value))
	default:
		f.value, err = jsonvalue.Decode[T]([]byte(n.value))
	}
	f.decoded = true
	var problem string
	if err != nil {
		problem = storable(err.Error(), 1000)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n.observed = true
	switch {
	case err == nil:
	case n.kind == "signal":
		n.failWith(ErrInvalidSignal, parseFailure(string(jsonvalue.Must(map[string]string{"detail": problem}))))
	case r.masked(): // the mask replaced the value, so the check ends here
		r.ending = &wire.Decision{}
		runtime.Goexit()
	default: // the work is done, so an error would make the function handle a failure that did not happen
		r.divergeHere(&wire.Entry{Name: n.name, Kind: n.kind}, fmt.Sprintf("%s (%s)", unfitResult, problem))
	}
	return n.err
}

// wait takes the lock.
func (r *run) wait(nodes []*node) error {
	b, err := r.enter()
	if err != nil {
		return err
	}
	defer r.mu.Unlock()
	r.await(b, nodes, false)
	return nil
}

// Go starts fn as a branch of the task function. Use it instead of the go statement.
//
// Branches share ctx and take turns: one executes until it waits for a future, so they may share variables without
// locks, but must not wait for each other through channels or locks. Go returns when fn first waits.
// A panic in fn fails the attempt of the whole task. Branches end when the task function returns,
// so wait for the future, race it or detach it. Otherwise a run with an unfinished branch waits for a deploy.
func Go[T any](ctx *Context, fn func() (T, error)) *Future[T] {
	future := &Future[T]{run: ctx.run}
	future.node = begin[T](ctx, nil, func(r *run, b *branch) (*node, error) {
		return r.spawn(b, fn, func() (err error) {
			future.value, err = fn()
			return err
		}), nil
	}).node
	return future
}

func nodesOf(ctx *Context, futures []Awaitable) []*node {
	nodes := make([]*node, len(futures))
	for i, future := range futures {
		var owner *run
		if owner, nodes[i] = future.target(); owner != ctx.run {
			panic("holdfast: a future belongs to another run, or to an earlier execution of this one")
		}
	}
	return nodes
}

// All waits until every future has finished, and returns the error that came first.
// After it, [Future.Wait] returns at once.
func All(ctx *Context, futures ...Awaitable) error {
	r, nodes := ctx.run, nodesOf(ctx, futures)
	if err := r.waitForAll(nodes); err != nil {
		return err
	}
	var first *node
	for i, future := range futures {
		if future.result() != nil && (first == nil || nodes[i].order.sequence < first.order.sequence) {
			first = nodes[i]
		}
	}
	if first == nil {
		return nil
	}
	return first.err
}

func (r *run) waitForAll(nodes []*node) error {
	b, err := r.enter()
	if err != nil {
		return err
	}
	defer r.mu.Unlock()
	before := len(r.actions)
	r.await(b, nodes, false)
	for _, n := range nodes {
		// What other branches did meanwhile was no response to the failure, so a retry may repeat the action.
		if n.cause != nil && n.cause.position == max(n.position, before) {
			n.cause.position = len(r.actions)
		}
	}
	return nil
}

// Collect is [All] for futures of one type. It returns their values in the same order, or nil and the first error.
func Collect[T any](ctx *Context, futures []*Future[T]) ([]T, error) {
	awaitables := make([]Awaitable, len(futures))
	for i, future := range futures {
		awaitables[i] = future
	}
	if err := All(ctx, awaitables...); err != nil {
		return nil, err
	}
	values := make([]T, len(futures))
	for i, future := range futures {
		values[i] = future.value
	}
	return values, nil
}

// Race waits until one future has finished, and returns its index and its error. Read its value with [Future.Wait].
// The index is -1 only if Race was used incorrectly.
//
// The others are suspended, with everything that they started: they start nothing more and consume no signal.
// Their calls, children and running steps continue. Waiting for a loser again resumes it.
func Race(ctx *Context, futures ...Awaitable) (int, error) {
	if len(futures) == 0 {
		return -1, invalidUse(errors.New("a race needs at least one future"))
	}
	winner, err := ctx.run.race(nodesOf(ctx, futures))
	if err != nil {
		return -1, err
	}
	return winner, futures[winner].result()
}

func (r *run) race(nodes []*node) (int, error) {
	b, err := r.enter()
	if err != nil {
		return -1, err
	}
	defer r.mu.Unlock()
	r.races++
	for _, n := range nodes {
		n.used = true
	}
	contenders := r.contenders(b, nodes)
	if i := slices.IndexFunc(contenders, func(n *node) bool { return n.done }); i >= 0 {
		r.decideRace(b, nodes, contenders[i])
	} else {
		r.await(b, contenders, true)
	}
	return slices.Index(nodes, b.winner), nil
}

// contenders leaves out futures that have finished, unless theirs is the earliest result.
func (r *run) contenders(b *branch, nodes []*node) []*node {
	var done []int
	for i, n := range nodes {
		if n.done {
			done = append(done, i)
		}
	}
	if len(done) == 0 {
		return nodes
	}
	name, late := fmt.Sprintf("$race:%d", r.races), done
	if r.journal.starts[name] == nil {
		if r.journal.replaying() {
			return nodes
		}
		first := slices.MinFunc(done, func(i, j int) int { return nodes[i].order.compare(nodes[j].order) })
		overtaken := slices.ContainsFunc(nodes, func(n *node) bool {
			when, _, known := r.due(n)
			return !n.done && known && when.compareTime(nodes[first].order) < 0
		})
		if !overtaken && first == done[0] {
			return nodes
		} else if !overtaken {
			late = slices.DeleteFunc(done, func(i int) bool { return i == first })
		}
	}
	late = start(r, r.create(b, "value", name), late, work{})
	var contenders []*node
	for i, n := range nodes {
		if _, isLate := slices.BinarySearch(late, i); !isLate {
			contenders = append(contenders, n)
		}
	}
	if len(contenders) == 0 {
		return nodes
	}
	return contenders
}
