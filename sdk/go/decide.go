package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// This file turns the state of an idle function into decisions. Everything needs the run's lock.

const (
	maxWaitedOperations = 1000
	maxWaitedSignals    = 100
	pollMS              = 5000 // for conditions that a decision cannot wait for
	maxKeepalive        = 30 * time.Second
	unfitResult         = "has a result that does not fit its type"
)

// advance applies the first replay rule that fits. It returns whether another may apply now.
func (r *run) advance() bool {
	r.caughtUp = r.caughtUp || !r.journal.replaying()
	if r.send == nil || r.saving {
		return false
	}
	if r.ending == nil && r.journal.replaying() {
		r.replayOne()
		return true
	}
	if patch := r.missingPatch(); patch != nil {
		r.diverge(&patch.Entry, "was not reached", nil)
	}
	switch {
	case r.checking != nil:
		r.decide(&wire.Decision{Decision: "continue"})
	case r.collectUnusedSteps():
		r.work()
	case r.ending != nil:
		r.end()
	case r.completeOne():
		return true
	default:
		r.work()
		return r.ending != nil || len(r.finished) > 0
	}
	return false
}

func (r *run) register() {
	r.keepFailuresOfLosers()
	for _, call := range inOrder(r.unregistered) {
		r.journal.add(work{intent: call.intent})
	}
	clear(r.unregistered)
}

// earliest treats 0 as no time.
func earliest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func (r *run) work() {
	if !r.lingers() { // a call may undo what that attempt has yet to do
		r.register()
	}
	r.announceEventWaits()
	due, wakeMS := r.dueSteps()
	var signals []string
	for _, wait := range r.waits {
		if wait.awaited() {
			wakeMS = earliest(wakeMS, wait.until)
			if wait.signal != "" {
				signals = append(signals, wait.signal)
			}
		}
	}
	idle := len(r.steps.running) == 0
	switch {
	case idle && len(due) == 0 && len(r.calls) == 0 && len(signals) == 0 && wakeMS == 0:
		r.fail(classify(invalidUse(errors.New("the branches of the task wait for each other")), nil))
	case idle && len(due) == 0 && len(r.unregistered) == 0:
		var calls []*node
		if r.ending == nil {
			calls = r.listedCalls()
		}
		r.park(calls, signals, wakeMS)
	case idle && r.draining:
		r.commit(&wire.Decision{Decision: "continue", Keep: true})
	case len(r.journal.unsaved) > 0:
		r.commit(nil) // earlier results are durable before another step starts
	case idle && r.lingers():
		r.commit(&wire.Decision{Decision: "continue", Keep: true}) // the pod resumes it once that attempt has stopped
	default:
		if !r.draining && !r.lingers() {
			r.startSteps(due)
		}
		if wakeMS != 0 && wakeMS != r.timerMS {
			r.timerMS = wakeMS
			r.send("timer", wire.Timer{At: wakeMS})
		}
		r.keepAlive()
		if r.progress.unsent != nil { // last, so that frequent saves hold back no other step
			r.commit(nil)
		}
	}
}

// keepAlive restarts the pod's timeout with empty saves, so that a step's timeout and attempts apply instead.
func (r *run) keepAlive() {
	if r.keepalive != nil {
		return
	}
	left := func() time.Duration { return min(maxKeepalive, r.timeout/3) - time.Since(r.savedAt) }
	r.keepalive = time.AfterFunc(left(), func() {
		r.update(func() {
			r.keepalive = nil
			if r.send != nil && len(r.steps.running) > 0 && !r.saving && left() <= 0 {
				r.journal.add(work{})
			}
		})
	})
}

func (r *run) operationID(call *node) string {
	if id := r.operations[call.name].ID; id != "" {
		return id
	}
	return fmt.Sprintf("%s/%s/%s/%d", r.invocation.TenantID, r.invocation.RunID, call.name, cmp.Or(call.intent.EffectVersion, 1))
}

// listedCalls returns the unfinished calls, or as many as make a wide wait.
func (r *run) listedCalls() (calls []*node) {
	for _, call := range r.calls {
		if calls = append(calls, call); len(calls) == r.wideWait {
			break
		}
	}
	slices.SortFunc(calls, byIndex)
	return calls
}

func (r *run) park(calls []*node, signals []string, wakeMS int64) {
	slices.Sort(signals)
	signals = slices.Compact(signals)
	if r.wideWait > 0 {
		calls = calls[:min(len(calls), r.wideWait)]
	}
	if len(calls) > maxWaitedOperations || len(signals) > maxWaitedSignals {
		wakeMS = earliest(wakeMS, r.nowMS()+pollMS)
		calls, signals = calls[:min(len(calls), maxWaitedOperations)], signals[:min(len(signals), maxWaitedSignals)]
	}
	decision := &wire.Decision{Decision: "plan", Wait: "any", Keep: true, Operations: []string{}, Signals: signals}
	implicit := map[*wire.Intent]bool{}
	for _, w := range r.journal.unsaved {
		implicit[w.intent] = true
	}
	for _, call := range calls {
		if !implicit[call.intent] {
			decision.Operations = append(decision.Operations, r.operationID(call))
		}
	}
	if wakeMS != 0 {
		ms := min(max(0, wakeMS-r.nowMS()), maxWaitMS)
		decision.MS = &ms
	}
	r.commit(decision)
}

func (r *run) end() {
	ending := *r.ending
	switch {
	case r.divergence != nil:
		r.decide(&ending)
	case ending.Decision == "fail":
		// A failed attempt takes neither consumed signals nor intents, so those are committed first.
		// A rejected signal must stay unconsumed in case another build accepts it.
		if slices.ContainsFunc(r.journal.unsaved, func(w work) bool {
			return w.intent != nil || w.consume != "" && !ending.Incompatible
		}) {
			r.commit(nil)
		} else {
			r.commit(&ending)
		}
	default:
		r.register()
		var blocking []*node
		var wakeMS int64
		for _, call := range inOrder(r.calls) {
			operation, known := r.operations[call.name]
			switch {
			case operation.Settled() || r.journal.failed[call.name]:
			case !call.detached:
				blocking = append(blocking, call)
			case !known || operation.Status == "prepared" || operation.Unsent:
				blocking, wakeMS = append(blocking, call), r.nowMS()+pollMS
			default:
				ending.Detach = append(ending.Detach, r.operationID(call))
			}
		}
		if len(blocking) > 0 {
			r.park(blocking, nil, wakeMS)
		} else if r.refuseUnused() {
			r.end()
		} else {
			r.commit(&ending)
		}
	}
}

// withdraw returns the calls of losing branches that the pod has not been told about.
func (r *run) withdraw() (names []string) {
	leaving := r.rollingBack() || r.ending != nil && r.ending.Decision != "fail"
	for name, call := range r.calls {
		if !call.withdrawn && r.unregistered[name] == nil && call.unwantedCall(leaving) && len(names) < maxWaitedOperations {
			call.withdrawn, names = true, append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// commit sends the decision, or only a save if it is nil or the unsaved work needs several commits.
func (r *run) commit(decision *wire.Decision) {
	r.unfollowed = nil
	batch := r.journal.take()
	batch.Listen = r.listen()
	batch.Progress, batch.Cancel = r.progress.take(), r.cancelledChildren()
	if r.races > 0 && len(r.journal.unsaved) == 0 {
		batch.Withdraw = r.withdraw()
	}
	if len(batch.Journal) > 0 {
		r.progressedAt = time.Now()
	}
	if decision == nil || len(r.journal.unsaved) > 0 {
		save := &wire.Decision{Decision: "continue", Batch: batch}
		if len(batch.Intents) > 0 {
			save.Decision, save.Wait = "plan", "none"
		}
		r.saving = true
		r.send("save", save)
		return
	}
	decision.Batch = batch
	r.decide(decision)
}

func (r *run) decide(decision *wire.Decision) {
	send := r.send
	r.send = nil
	r.progress.settle(context.Canceled)
	if decision.Decision == "succeed" || decision.Decision == "continue_as_new" {
		r.reportUnawaited()
	}
	if !decision.Keep {
		r.close()
	}
	send("decide", decision)
}

func (r *run) succeed() {
	if skipped := r.skipped(); skipped != nil {
		r.diverge(&skipped.Entry, "was not reached", nil)
		return
	}
	r.ending = &wire.Decision{Decision: "succeed", Output: r.output}
	if r.nextInput != nil {
		r.ending = &wire.Decision{Decision: "continue_as_new", Input: r.nextInput}
	}
	r.keepUnusedSteps()
	for a := range r.steps.running {
		if !r.steps.unused[a.action] {
			r.leaveBehind(a)
		}
	}
}

func (r *run) fail(v verdict) {
	if r.closed || r.ending != nil {
		return
	}
	if !v.final && r.checking == nil {
		warn(r.ctx, v.failure.Traceback, "an attempt of the task failed: %s", v.failure.Detail)
	}
	if skipped := r.skipped(); skipped != nil {
		r.diverge(&skipped.Entry, "was not reached, because the task failed with: "+v.failure.Detail, &v.failure)
		r.ending.Incompatible = v.incompatible
		return
	}
	reported := v.cause != nil && v.cause.kind == "step"
	if (v.final || isReported(r.attempt, r.maxAttempts) && !r.isRequested(v, r.maxAttempts)) && !reported && r.checking == nil {
		r.app.report(r.invocation, v)
	}
	r.ending = &wire.Decision{
		Decision: "fail", Failure: jsonvalue.Must(v.failure), Incompatible: v.incompatible,
		Retry: !v.final && v.delayMS == nil, RetryAfterMS: v.delayMS,
	}
	r.cancelSteps()
	if r.journal.replaying() {
		r.journal.discard()
		return
	}
	// A retry repeats the action that failed, unless the function responded with work such as a refund.
	cut := len(r.actions)
	if c := v.cause; c != nil && r.named[c.name] == c &&
		!slices.ContainsFunc(r.actions[c.position:], func(n *node) bool { return n.intent != nil || n.kind == "step" }) {
		cut = c.position
	}
	// The failure of a race's loser stands if a later action has succeeded.
	wentOn := 0
	for i, action := range r.actions[:cut] {
		if action.done && action.err == nil {
			wentOn = i
		}
	}
	reset := &wire.Entry{Type: "reset", Names: []string{}}
	for i, action := range r.actions {
		stands := i < wentOn && action != v.cause && action.unwantedCall(true)
		if i >= cut || action.err != nil && action.position >= cut && !stands {
			reset.Names = append(reset.Names, action.name)
		}
	}
	r.journal.add(work{entry: reset})
}

// diverge ends the attempt of a run that this code cannot replay. Another pod may have the right code.
func (r *run) diverge(entry *wire.Entry, problem string, cause *Failure) {
	if r.ending != nil {
		return
	}
	name, isPatch := strings.CutPrefix(entry.Name, patchPrefix)
	what := entry.Kind
	if isPatch {
		what = "patch"
	}
	advice := "the code changed or is not deterministic"
	if strings.HasPrefix(problem, unfitResult) {
		advice = "change the type, then retry the task"
	} else if r.failedBefore {
		advice += ", or an earlier attempt started this in response to an error that was not final, such as in a deferred function"
	}
	failure := Failure{Reason: reasonDiverged, Step: entry.Name, Detail: storable(fmt.Sprintf(
		"replay diverged: recorded %s %q %s; %s", what, name, problem, advice), 3000)}
	if cause != nil {
		failure.Cause = jsonvalue.Must(cause)
	}
	r.journal.discard()
	r.divergence = jsonvalue.Must(failure)
	r.ending = &wire.Decision{Decision: "fail", Failure: r.divergence, Retry: true, Consume: []string{}}
	r.cancelSteps()
}

func earlier(a, b *record) *record {
	if a == nil || b.index < a.index {
		return b
	}
	return a
}

// skipped returns the first recorded action that the function has not reached, or nil.
func (r *run) skipped() (first *record) {
	for _, recorded := range r.journal.starts {
		first = earlier(first, recorded)
	}
	for _, recorded := range r.journal.results {
		if r.named[recorded.Name] == nil {
			first = earlier(first, recorded)
		}
	}
	return cmp.Or(first, r.missingPatch())
}

// missingPatch returns a patch that this code predates. Code that only dropped the guard starts the same action next.
func (r *run) missingPatch() (first *record) {
	for _, patch := range r.journal.patches {
		next := r.named[patch.Next]
		if next == nil || r.firstNew >= 0 && r.firstNew < next.index && !patch.Inherited {
			first = earlier(first, patch)
		}
	}
	return first
}

func (r *run) reportUnawaited() {
	report := func(n *node, what, problem string) {
		if !n.observed && !n.detached {
			warn(r.ctx, "", "%s was not awaited and %.300s", what, problem)
		}
	}
	const unfinished = "had not finished when the task returned"
	for _, action := range r.actions {
		if action.observed {
			continue
		}
		what := fmt.Sprintf("%s %q", action.kind, action.name)
		switch operation := r.operations[action.name]; {
		case operation.Status == "cancelled" && action.unwantedCall(true):
		case action.intent != nil && operation.Settled() && operation.Status != "succeeded":
			report(action, what, "failed: "+operationError(operation))
		case action.kind == "step" && action.err != nil:
			report(action, what, "failed: "+action.err.Error())
		case action.kind == "step" && !action.done && !action.suspended:
			report(action, what, unfinished)
		}
	}
	for _, b := range r.spawned {
		if b.err != nil {
			report(&b.node, "a branch", "failed: "+b.value)
		} else if !b.done && !b.suspended {
			report(&b.node, "a branch", unfinished)
		}
	}
	for _, n := range r.refused {
		report(n, "a future", "could not start: "+n.value)
	}
}
