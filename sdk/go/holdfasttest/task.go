package holdfasttest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

const (
	running      = "running"
	maxIdleWakes = 100             // a run that polls a detached call must still count as blocked
	grace        = 5 * time.Second // so that a busy machine does not fail a test
)

var cancelled = json.RawMessage(`{"reason":"cancelled"}`)

// task models what the database and a pod do for one task.
type task struct {
	runner      *Runner
	id, handler string
	options     wire.Options
	input       json.RawMessage
	kafkaRecord *wire.Record
	maxAttempts int
	key         string // of concurrency
	keyLimit    int
	deadlineMS  int64 // 0: none

	// Of an entity's event.
	queue    *keyQueue
	entity   *wire.Entity // once it has had its turn
	stopsKey bool
	applied  bool // to the state

	journal                []wire.Row
	signals                []wire.Signal
	consumed               map[string]bool
	earlierCalls           [][]*Call        // of each earlier run
	replayed               map[string]*Call // the calls up to a rollback request that the latest run keeps
	parent                 *task
	effects                []*Call // the calls and children that its runs have made, oldest first
	events                 []Event
	published              []Message
	executing, rollingBack bool
	guarded                bool // the rollback is automatic
	blockedByCall          bool
	decided                int // the sequence number of its latest decision
	earlier                earlierLinks

	// The latest run.
	runID, status                        string
	began                                int // a sequence number
	hook, hookOf                         *task
	afterHook, afterSuccess              bool
	diverged                             bool
	rolledBack                           bool
	hasSucceeded                         bool // and has not been rolled back since
	outcome                              json.RawMessage
	calls                                []*Call
	named                                map[string]*Call
	state                                json.RawMessage
	chunks                               []Chunk
	finishedSteps                        map[string]bool
	savedProgress                        map[string]json.RawMessage
	revision                             int64
	failures, idleWakes                  int
	wakeMS                               int64
	awaitedCalls, awaitedSignals, listen []string
}

func (t *task) begin() {
	t.began, t.rolledBack, t.diverged, t.hook = t.runner.next(), false, false, nil
	t.runID, t.status, t.outcome = names.UUID(), running, nil
	t.state, t.chunks, t.finishedSteps = nil, nil, map[string]bool{}
	t.savedProgress = map[string]json.RawMessage{}
	t.calls, t.named = nil, map[string]*Call{}
	t.revision, t.failures, t.idleWakes, t.wakeMS = 0, 0, 0, 0
	t.awaitedCalls, t.awaitedSignals, t.listen = nil, nil, nil
}

func (t *task) setDeadline(intent *wire.Intent) {
	if intent.DeadlineMS > 0 {
		t.deadlineMS = t.runner.nowMS + intent.DeadlineMS
	}
}

func (t *task) send(signal wire.Signal) {
	if t.status == running || t.status == "failed" {
		t.signals = append(t.signals, signal)
	}
	t.runner.settle()
}

func (t *task) end(status string, outcome json.RawMessage) {
	if t.status != running {
		return
	}
	t.status, t.outcome = status, jsonvalue.Ordered(outcome)
	if status == "succeeded" { // otherwise they wait for a retry
		t.signals = nil
	}
	if status == "succeeded" && t.queue != nil {
		t.queue.state, t.applied = t.outcome, true
	}
	if failure, _ := jsonvalue.Decode[holdfast.Failure](outcome); status == "failed" {
		t.stopsKey = t.queue != nil && failure.Reason != "invalid_input"
		t.diverged = failure.Reason == "replay_diverged" ||
			slices.ContainsFunc(t.calls, func(c *Call) bool { return c.child != nil && c.Status == "failed_final" && c.child.diverged })
	}
	for _, call := range t.calls {
		if call.Status == "prepared" && (call.Tool == rollbackTool || slices.Contains(t.effects, call)) {
			if call.Status = "cancelled"; call.Approval != "" {
				call.Approval = "withdrawn"
			}
		} else if call.child != nil && call.open() && status != "succeeded" && call.intent != nil { // not an undo
			call.child.diverged = call.child.diverged || t.diverged
			call.child.end("cancelled", cancelled)
			call.child.stopsKey = false
		} else if call.Status == "unknown" && status == "cancelled" && t.runner.option(call, "on_cancel") == "remote_cancel" {
			t.runner.refuse("tool", call.Tool, "remote_cancel_tool", "")
		}
	}
	cause := map[string]string{"cancelled": "cancel", "failed": "failure"}[status]
	wanted := strings.Contains(fmt.Sprint(t.options["rollback_on"]), cause) || t.hasUndos()
	t.hasSucceeded = t.hasSucceeded || status == "succeeded" && t.parent == nil
	t.guarded = t.guarded || !t.rollingBack
	t.rollingBack = t.rollingBack || cause != "" && wanted && !t.diverged && !t.hasSucceeded
	hooked := status == "failed" || status == "cancelled" && t.options["hook_on_cancel"] == true
	if hook := t.options["on_failure"]; hook != nil && hooked && !strings.HasPrefix(t.id, "failure:") {
		failed := map[string]any{"task_id": t.id, "run_id": t.runID, "handler": t.handler, "input": t.input, "failure": t.outcome}
		t.hook = t.runner.create(fmt.Sprint(hook), jsonvalue.Must(failed), "failure:"+t.runID, 0, nil)
		t.hook.hookOf = t
	}
}

// app returns the one that has the task's function.
func (t *task) app() wire.Harness { return cmp.Or(t.runner.children[t.handler], t.runner.app) }

// queued reports whether earlier runs hold the entity's key or the concurrency key.
func (t *task) queued() bool {
	if t.ahead() != nil {
		return true
	}
	if t.key == "" {
		return false
	}
	ahead := 0
	for _, other := range t.runner.tasks {
		if other.key == t.key && other.began < t.began && (other.status == running || other.sendingUndos()) {
			ahead++
		}
	}
	return ahead >= t.keyLimit
}

// refusal returns the failure with which the run ends instead of committing the decision, or nil.
func (t *task) refusal(d *wire.Decision) json.RawMessage {
	for _, intent := range d.Intents {
		if intent.Undo != nil && t.runner.option(&Call{Tool: intent.Tool}, "capability") == "safe_to_repeat" {
			return jsonvalue.Must(holdfast.Failure{Reason: "decision_refused", Detail: fmt.Sprintf(
				"call %q cannot have an undo, because a safe_to_repeat tool can fail after it has acted", intent.ID)})
		}
	}
	failure, _ := jsonvalue.Decode[holdfast.Failure](d.Failure)
	waits := t.options["on_diverged"] == "wait" || t.options["on_diverged"] == nil && failure.Code == wire.UnusedWork
	if failure.Reason == "replay_diverged" && waits {
		t.runner.refuse("task", t.handler, "on_diverged", " ("+failure.Detail+")")
	}
	if d.Decision == "succeed" {
		return t.checkOrder(d)
	}
	return nil
}

func (t *task) apply(d *wire.Decision) {
	if failure := t.refusal(d); failure != nil {
		t.end("failed", failure)
		return
	}
	t.revision++
	t.journal = append(t.journal, wire.Row{RunID: t.runID, Revision: t.revision, Entries: d.Journal})
	for _, entry := range d.Journal {
		if entry.Kind == "step" {
			t.noteStep(entry.Name)
		}
		if entry.Type == "done" {
			t.finishedSteps[entry.Name] = true
		} else if entry.Type == "attempt" {
			t.discardChunks(func(step string) bool { return step == entry.Name })
		}
	}
	t.noteErrors(d)
	maps.Copy(t.savedProgress, d.Progress)
	if d.Checkpoint != nil {
		t.state = jsonvalue.Ordered(d.Checkpoint.State)
	}
	for _, event := range d.Events {
		t.events = append(t.events, Event{event.Type, event.Body})
	}
	for _, message := range d.Publish {
		t.published = append(t.published, Message(message))
	}
	for _, id := range d.Consume {
		t.consumed[id] = true
	}
	t.signals = slices.DeleteFunc(t.signals, func(s wire.Signal) bool { return t.consumed[s.ID] })
	t.listen = d.Listen
	t.matchEvents()
	t.decided = t.runner.next()
	for _, undo := range d.Undos {
		t.registerUndo(undo)
	}
	for _, intent := range d.Intents {
		t.register(intent)
	}
	for _, name := range d.Cancel {
		if call := t.named[name]; call != nil && call.Status == "prepared" {
			call.Status, call.Approval = "cancelled", ""
		} else if call != nil && call.child != nil && call.open() {
			call.child.end("cancelled", cancelled)
			call.child.stopsKey = false
		}
	}
	for _, name := range d.Withdraw {
		if call := t.named[name]; call != nil && call.Approval == "pending" {
			call.Status, call.Approval = "cancelled", "withdrawn"
		}
	}
	t.wakeMS, t.awaitedCalls, t.awaitedSignals = 0, nil, d.Signals
	switch {
	case d.Decision == "succeed":
		t.end("succeeded", d.Output)
	case d.Decision == "continue_as_new":
		t.continueAsNew(d.Input)
	case d.Decision == "fail":
		delay := min(number(t.options, "retry_ms", 1000)<<min(t.failures, 30), number(t.options, "retry_max_ms", 3_600_000))
		if t.maxAttempts != wire.NoLimit || d.RetryAfterMS == nil {
			t.failures++
		}
		t.wakeMS = t.runner.nowMS + *cmp.Or(d.RetryAfterMS, &delay)
		if !d.Retry && d.RetryAfterMS == nil || t.failures >= t.maxAttempts {
			t.end("failed", d.Failure)
		}
	case d.Wait == "any":
		t.failures, t.wakeMS = 0, never
		if t.idleWakes++; len(d.Journal) > 0 {
			t.idleWakes = 0
		}
		if d.MS != nil && t.idleWakes < maxIdleWakes {
			t.wakeMS = t.runner.nowMS + *d.MS
		}
		for _, id := range d.Operations {
			t.awaitedCalls = append(t.awaitedCalls, strings.Split(id, "/")[2])
		}
		for _, intent := range d.Intents {
			t.awaitedCalls = append(t.awaitedCalls, intent.ID)
		}
	}
}

func (t *task) hasSignal(among ...string) bool {
	return slices.ContainsFunc(t.signals, func(s wire.Signal) bool { return slices.Contains(among, s.Name) })
}

func (t *task) matchEvents() {
	for _, event := range t.runner.events {
		wanted := slices.Contains(t.listen, event.signal.Name) && !t.hasSignal(event.signal.Name)
		if wanted && t.runner.nowMS <= event.expiresMS && !t.consumed[event.signal.ID] {
			t.signals = append(t.signals, event.signal)
		}
	}
}

func (t *task) due() bool {
	return t.status == running && !t.queued() && (t.wakeMS <= t.runner.nowMS || t.hasSignal(t.awaitedSignals...) ||
		slices.ContainsFunc(t.awaitedCalls, func(name string) bool { return !t.named[name].open() }))
}

func (t *task) context() *wire.Context {
	var earlier []wire.News
	for _, calls := range t.earlierCalls {
		earlier = append(earlier, wire.News{Operations: operationsOf(calls)})
	}
	return &wire.Context{
		TenantID: "default", TaskID: t.id, RunID: t.runID, Handler: t.handler, Epoch: 1, Revision: t.revision,
		Failures: t.failures, MaxAttempts: t.maxAttempts, Now: t.runner.Now(), Input: t.input, Journal: t.journal, News: *t.news(),
		Record: t.kafkaRecord, Entity: t.entity, Progress: t.savedProgress, Earlier: earlier,
	}
}

func (t *task) news() *wire.News {
	t.stamp()
	return &wire.News{Operations: operationsOf(t.calls), Signals: append([]wire.Signal{}, t.signals...), AsOf: t.runner.Now()}
}

func operationsOf(calls []*Call) (operations []wire.Operation) {
	for _, call := range slices.SortedStableFunc(slices.Values(calls), func(a, b *Call) int { return a.sequence - b.sequence }) {
		operations = append(operations,
			wire.Operation{StepID: call.Name, Status: call.Status, Result: call.Result, SettledAt: call.settledAt})
	}
	return operations
}

func (t *task) stamp() {
	for _, call := range t.calls {
		if !call.open() && call.sequence == 0 {
			call.settledAt, call.sequence = t.runner.Now(), t.runner.next()
		}
	}
}

// progress does what is possible without time passing, and returns whether there was anything.
func (t *task) progress() (changed bool) {
	for i := 0; i < len(t.calls); i++ { // compensations are added meanwhile
		call := t.calls[i]
		before, status := call.Status, t.status
		t.advance(call)
		changed = changed || call.Status != before || t.status != status
	}
	t.stamp()
	if !t.executing && t.due() {
		t.execute()
		return true
	}
	return t.rollingBack && t.advanceRollback() || changed
}

// inbox receives the worker's messages without ever blocking it.
type inbox struct {
	mu       sync.Mutex
	messages []message
	filled   chan struct{}
}

type message struct {
	verb string
	body json.RawMessage
}

func (in *inbox) send(verb string, body any) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.messages = append(in.messages, message{verb, jsonvalue.Must(body)})
	select {
	case in.filled <- struct{}{}:
	default:
	}
}

// receive fails the attempt, as a pod would, if nothing arrives in time.
func (in *inbox) receive(timeout time.Duration) message {
	for expired := time.After(timeout); ; {
		in.mu.Lock()
		if len(in.messages) > 0 {
			defer in.mu.Unlock()
			first := in.messages[0]
			in.messages = in.messages[1:]
			return first
		}
		in.mu.Unlock()
		select {
		case <-in.filled:
		case <-expired:
			const failure = `{"reason":"timeout","detail":"the task recorded nothing within its timeout"}`
			return message{"decide", jsonvalue.Must(wire.Decision{Decision: "fail", Retry: true, Failure: []byte(failure)})}
		}
	}
}

// execute plays the pod's part of one invocation.
func (t *task) execute() {
	if t.deadlineMS != 0 && t.deadlineMS <= t.runner.nowMS {
		t.deadlineMS = 0 // a retry drops it
		t.end("failed", json.RawMessage(`{"reason":"deadline_exceeded"}`))
		return
	}
	r, in := t.runner, &inbox{filled: make(chan struct{}, 1)}
	timeoutMS := number(t.options, "timeout_ms", 300_000)
	t.discardChunks(func(string) bool { return true })
	if t.queue != nil && t.entity == nil {
		t.entity = &wire.Entity{State: t.queue.state}
	}
	execution := t.app().Start(t.context(), timeoutMS, in.send)
	timer := time.NewTimer(never)
	t.executing = true
	defer func() {
		t.executing = false
		timer.Stop()
		select {
		case <-execution.Stop(): // the function's deferred calls must not race with the test
		case <-time.After(grace):
		}
		t.wakeMS = min(t.wakeMS, cmp.Or(t.deadlineMS, never))
		if t.hasUndos() || execution.HasCancelled() { // no cleanup may overtake a step that is still executing
			select {
			case <-execution.Stopped():
			case <-time.After(grace):
			}
		}
	}()
	for t.status == running {
		switch m := in.receive(time.Duration(timeoutMS)*time.Millisecond + grace); m.verb {
		case "timer": // time passes at its real speed while a step executes
			at := must(jsonvalue.Decode[wire.Timer](m.body))
			timer.Stop()
			timer = time.AfterFunc(time.UnixMilli(at.At).Sub(r.Now()), func() { in.send("expired", at) })
		case "chunk":
			chunk := must(jsonvalue.Decode[wire.Chunk](m.body))
			t.chunks = append(t.chunks, Chunk{chunk.Step, json.RawMessage(chunk.Data)})
		case "expired":
			r.nowMS = max(r.nowMS, must(jsonvalue.Decode[wire.Timer](m.body)).At)
			r.settle()
			execution.Deliver(t.news())
		case "save", "decide":
			decision := new(wire.Decision)
			must(decision, json.Unmarshal(m.body, decision))
			if r.crashes() {
				return
			}
			t.apply(decision)
			if m.verb == "decide" || t.status != running || r.crashes() {
				return
			}
			if len(decision.Listen) > 0 {
				execution.Deliver(t.news())
			}
			execution.Saved(false)
			if len(decision.Intents)+len(decision.Withdraw)+len(decision.Cancel) > 0 {
				r.settle()
				execution.Deliver(t.news())
			}
		}
	}
}
