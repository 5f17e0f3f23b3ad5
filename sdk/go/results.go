package holdfast

import (
	"maps"
	"slices"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// This file gives recorded and new results to the function. Everything needs the run's lock.

var errorKinds = map[string]error{
	"step": ErrStepFailed, "call": ErrCallFailed, "child": ErrChildFailed, "signal": ErrSignalTimeout,
}

// track notes what the ledger says about an unfinished call or child.
func (r *run) track(call *node) {
	operation, known := r.operations[call.name]
	if !known {
		if !call.recorded && !r.journal.replaying() { // it follows the cut, so it is tried again
			delete(r.earlierFailures, call.name)
		}
		if !r.journal.failed[call.name] {
			r.unregistered[call.name] = call
		}
		return
	}
	delete(r.unregistered, call.name)
	if operation.Settled() {
		r.arrived(call, max(operation.SettledAt.UnixMicro(), 0), wire.Entry{Error: operationError(operation)})
	}
}

func lastFailures(earlier []wire.News) map[string]wire.Operation {
	failures := map[string]wire.Operation{}
	for _, run := range earlier {
		for _, operation := range run.Operations {
			if operation.Settled() && operation.Status != "succeeded" {
				failures[operation.StepID] = operation
			} else {
				delete(failures, operation.StepID)
			}
		}
	}
	return failures
}

// keepFailuresOfLosers gives each call that has lost a race its failure of an earlier run, because later work may replace it.
func (r *run) keepFailuresOfLosers() {
	if len(r.earlierFailures) == 0 {
		return
	}
	for _, call := range inOrder(r.unregistered) {
		if failure, found := r.earlierFailures[call.name]; found && call.unwantedCall(true) {
			r.operations[call.name], call.withdrawn = failure, true
			r.track(call)
		}
	}
}

func operationError(operation wire.Operation) string {
	if operation.Status == "succeeded" {
		return ""
	}
	if failure := string(jsonvalue.Ordered(operation.Result)); failure != "null" {
		return failure
	}
	return `{"reason":"` + operation.Status + `"}`
}

// arrived queues the result of a step, call or child. at is in microseconds.
func (r *run) arrived(action *node, at int64, entry wire.Entry) {
	r.sequence++
	added := result{order{at: at, sequence: r.sequence}, action, entry}
	i, _ := slices.BinarySearchFunc(r.finished, added, func(a, b result) int { return a.order.compare(b.order) })
	r.finished = slices.Insert(r.finished, i, added)
}

func (r *run) give(action *node, entry *wire.Entry) {
	action.order = order{at: entry.At}
	if action.kind == "sleep" || action.kind == "signal" && entry.Error != "" {
		action.order.timer = 1
	}
	delete(r.calls, action.name)
	delete(r.unregistered, action.name)
	switch {
	case entry.Error != "":
		r.unanswered = true
		action.failWith(errorKinds[action.kind], parseFailure(entry.Error))
	case action.kind == "call":
		action.value = string(jsonvalue.Restored(r.operations[action.name].Result))
	case action.kind == "child":
		action.value = string(jsonvalue.Ordered(r.operations[action.name].Result))
	default:
		action.value, _ = entry.Value.(string)
		action.signalID, action.record = entry.SignalID, entry.Record
	}
	r.latest = action.order
	r.finish(action)
}

func (n *node) failWith(kind error, failure Failure) {
	n.err, n.cause = &ActionError{Name: n.name, Failure: failure, kind: kind, action: n}, n
}

// replayOne gives the next recorded result.
func (r *run) replayOne() {
	if len(r.journal.results) == 0 {
		r.diverge(&r.skipped().Entry, "was not reached", nil)
		return
	}
	entry := r.journal.results[0].Entry
	action := r.named[entry.Name]
	if action == nil || action.kind != entry.Kind || action.done {
		r.diverge(&entry, "was not reached", nil)
		return
	}
	if action.intent != nil && entry.Error == "" {
		if !r.operations[action.name].Settled() {
			r.adopt(action)
			return
		}
		entry.Error = operationError(r.operations[action.name])
	}
	r.journal.results = r.journal.results[1:]
	r.give(action, &entry)
}

// adopt lets the database adopt or repeat the calls of an earlier run. Nothing new is committed.
func (r *run) adopt(action *node) {
	if r.checking != nil {
		for _, earlier := range slices.Backward(r.checking.Earlier) {
			for _, operation := range earlier.Operations {
				if operation.StepID == action.name && operation.Status == "succeeded" {
					r.operations[action.name] = operation
					return
				}
			}
		}
		r.decide(&wire.Decision{Decision: "continue"})
		return
	}
	decision := &wire.Decision{Decision: "plan", Wait: "any", Keep: true, Operations: []string{}}
	decision.Consume = []string{}
	size := 0
	for _, call := range inOrder(r.unregistered) {
		_, mayLose := r.earlierFailures[call.name] // a race that is yet to be replayed
		if !call.recorded || mayLose && call != action {
			continue
		}
		size += len(jsonvalue.Must(call.intent))
		if len(decision.Intents) == maxIntents || len(decision.Intents) > 0 && size > maxBatchBytes {
			break
		}
		decision.Intents = append(decision.Intents, call.intent)
		delete(r.unregistered, call.name)
	}
	if _, known := r.operations[action.name]; known {
		decision.Operations = append(decision.Operations, r.operationID(action))
	}
	r.decide(decision)
}

func inOrder(actions map[string]*node) []*node {
	return slices.SortedFunc(maps.Values(actions), byIndex)
}

// due returns when a sleep or signal wait ends, as far as is known, and the index of its signal or -1.
func (r *run) due(wait *node) (when order, signal int, known bool) {
	if wait.kind == "signal" {
		if i := slices.IndexFunc(r.signals, func(s wire.Signal) bool { return s.Name == wait.signal }); i >= 0 {
			if at := r.signals[i].At.UnixMicro(); wait.until == 0 || at <= wait.until*1000 {
				return order{at: at, sequence: i}, i, true
			}
		}
	}
	return order{at: wait.until * 1000, timer: 1}, -1, wait.until != 0
}

// awaitsUnseenSignal reports whether the pod has yet to show a signal that may precede every other signal and timer.
func (r *run) awaitsUnseenSignal() bool {
	return slices.ContainsFunc(r.more, func(name string) bool {
		return !slices.ContainsFunc(r.signals, func(s wire.Signal) bool { return s.Name == name }) &&
			slices.ContainsFunc(r.waits, func(wait *node) bool { return wait.signal == name && wait.awaited() })
	})
}

// completeOne records and gives the earliest new result. It returns false if there is none.
func (r *run) completeOne() bool {
	r.keepFailuresOfLosers()
	for len(r.finished) > 0 && r.finished[0].action.done {
		r.finished = r.finished[1:]
	}
	r.waits = slices.DeleteFunc(r.waits, func(n *node) bool { return n.done || n.suspended })
	timersMayFire, unseen := r.timersMayFire(), r.awaitsUnseenSignal()
	first, firstSignal := result{}, -1
	for _, wait := range r.waits {
		when, signal, known := r.due(wait)
		available := known && !unseen && wait.awaited() && (signal >= 0 || timersMayFire && when.at <= r.asOf)
		if available && (first.action == nil || when.compare(first.order) < 0) {
			first, firstSignal = result{order: when, action: wait}, signal
		}
	}
	var along work
	switch {
	case len(r.finished) > 0 && (first.action == nil || r.finished[0].order.compareTime(first.order) <= 0):
		first, r.finished = r.finished[0], r.finished[1:]
	case first.action == nil:
		return false
	case firstSignal >= 0:
		signal := r.signals[firstSignal]
		r.signals, r.consumed[signal.ID] = slices.Delete(r.signals, firstSignal, firstSignal+1), true
		first.entry.Value, along.consume = string(jsonvalue.Ordered(signal.Payload)), signal.ID
		if first.action.replies {
			first.entry.SignalID, first.entry.Record = signal.ID, signal.Record
		}
	case first.action.kind == "signal":
		first.entry.Error = `{"detail":"no signal arrived in time"}`
	}
	r.complete(first, along)
	return true
}

func (r *run) complete(finished result, along work) {
	entry := &finished.entry
	entry.Type, entry.Name, entry.Kind, entry.At = "done", finished.action.name, finished.action.kind, finished.order.at
	along.entry = entry
	r.journal.add(along)
	r.give(finished.action, entry)
}
