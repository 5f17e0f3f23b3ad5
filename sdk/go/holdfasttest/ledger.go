package holdfasttest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	undoTool, rollbackTool = "holdfast.undo", "holdfast.rollback" // built in

	maxSends      = 10
	maxLookups    = 100                // before a run counts as blocked
	responseBytes = jsonvalue.MaxBytes // the default of tool.NAME.max_response_bytes
)

// Call is a tool call or child task in the simulated ledger. Do not modify it.
type Call struct {
	Name       string
	Tool       string // "holdfast.task" for a child
	Key        string
	Request    json.RawMessage
	Status     string // "prepared", "dispatching", "unknown", "succeeded", "failed_final" or "cancelled"
	Result     json.RawMessage
	Executions int // of the tool function
	Lookups    int
	RemoteID   string
	// Approval is "" if the tool needs none, or else "pending", "approved", "denied", "expired" or "withdrawn".
	Approval string

	owner       *task
	child       *task
	lookupMS    int64
	lastError   string
	lookupsLeft int
	approvalMS  int64
	settledAt   time.Time
	sequence    int
	created     int // a sequence number
	decided     int // that of its decision
	runID       string
	version     int
	intent      *wire.Intent
	held        bool // because it may repeat an earlier effect
	detached    bool
	registered  *wire.Undo   // by the task
	nth         int          // orders the undos that new code has added after one effect
	step        string       // of an undo: its step, if that last executed before the undo was sent
	undo        *Call        // its compensation
	reverses    *wire.Undone // of a compensation: what its function is told about the call
	// Decided by an operator after the compensation failed. A child is gone once it was rolled back.
	gone, stands bool

	undoneBeforeRetry bool
	stoodUntil        int  // a sequence number: when it was undone
	left              bool // it holds nothing, because a changed request was sent as well
}

// Child returns the run of a child task, or nil for a tool call.
func (c *Call) Child() *Run[json.RawMessage] {
	if c.child == nil {
		return nil
	}
	return &Run[json.RawMessage]{c.child}
}

func (c *Call) open() bool {
	return c.Status == "prepared" || c.Status == "dispatching" || c.Status == "unknown"
}

func newCall(name, tool, runID string, version int) *Call {
	return &Call{
		Name: name, Tool: tool, Key: fmt.Sprintf("default/%s/%s/%d", runID, name, version), Status: "prepared",
		runID: runID, version: version, lookupMS: never, lookupsLeft: maxLookups,
	}
}

func (t *task) register(intent *wire.Intent) {
	r, call := t.runner, t.planned(intent)
	t.calls, t.named[call.Name] = append(t.calls, call), call
	call.left = false
	call.registered = cmp.Or(intent.Undo, call.registered) // new code may add one to an adopted call
	if intent.Undo != nil && call.stands {                 // it replaces an undo that failed
		call.undo, call.stands = nil, false
	}
	t.rollingBack = t.rollingBack || call.Tool == rollbackTool && call.open()
	t.guarded = false
	if call.Status != "prepared" || call.Tool == rollbackTool {
		return
	}
	call.owner, call.created, call.intent, t.effects = t, r.next(), intent, append(t.effects, call)
	call.decided = t.decided
	switch {
	case call.Tool == undoTool:
		call.Status = "succeeded"
	case t.hasRival(call):
		call.held, call.Approval, call.approvalMS = true, "pending", never
	default:
		t.admit(call)
	}
}

func (t *task) admit(call *Call) {
	r, intent := t.runner, call.intent
	var earlier *task
	for _, old := range t.effects {
		if old.child != nil && old.Name == call.Name && old.version == call.version {
			if earlier = old.child; old.isEvent() && !old.hasEffects() {
				earlier = nil
			}
		}
	}
	for _, old := range t.effects {
		if call.changes(old) {
			old.left, earlier = true, nil
		}
	}
	if call.held = false; call.Approval == "pending" {
		call.Approval = ""
	}
	switch {
	case call.Tool == wire.ControlTool:
		r.control(call)
	case intent.Handler == "" && call.Approval == "":
		r.requestApproval(call)
	case intent.Handler == "":
	case earlier != nil:
		call.child = earlier
	default:
		call.child = r.create(intent.Handler, call.Request, t.id+":"+call.Name, intent.MaxAttempts, nil)
		call.child.parent = t
		call.child.key, call.child.keyLimit = intent.ConcurrencyKey, cmp.Or(intent.ConcurrencyLimit, 1)
		call.child.setDeadline(intent)
		call.started()
	}
}

func (t *task) registerUndo(undo *wire.Undo) {
	if undo.Call != "" {
		t.named[undo.Call].registered = undo
		return
	}
	t.register(&wire.Intent{ID: undo.ID, Tool: undoTool, Request: undo.Request, Undo: undo})
	if late := t.named[undo.ID]; undo.After != nil {
		late.created, late.decided, late.nth = 0, 0, undo.Nth
		for _, call := range t.effects {
			if call.Name == *undo.After {
				late.created, late.decided, late.nth = call.created, call.decided, call.nth+undo.Nth
			}
		}
	}
}

// started notes that the child exists.
func (c *Call) started() {
	if c.Status = "dispatching"; c.detached {
		c.Status = "succeeded"
	}
}

func (t *task) advance(call *Call) {
	if call.held && call.Status == "prepared" && (call.Approval == "approved" || !t.hasRival(call)) {
		t.admit(call)
	}
	switch {
	case call.Tool == rollbackTool:
	case call.Approval == "pending":
		if call.approvalMS <= t.runner.nowMS {
			call.refuse("expired", "approval_timeout", "the call was not approved in time")
		}
	case call.Status == "prepared" && call.child != nil:
		call.child.setDeadline(call.intent)
		call.rejoin()
	case call.Status == "prepared":
		t.dispatch(call)
	case call.Status == "unknown" && call.lookupMS <= t.runner.nowMS:
		t.lookUp(call)
		t.compensate(call)
	case call.child != nil && call.open() && call.child.status == "succeeded":
		call.Status, call.Result = "succeeded", call.child.outcome
	case call.child != nil && call.open() && call.child.status != running && !call.child.stopsKey &&
		!slices.ContainsFunc(call.child.family(), (*task).sendingUndos): // the response to a failure must not overtake an undo
		call.Status, call.Result = "failed_final", call.child.outcome
	}
	if string(call.Result) == jsonvalue.Omitted {
		detail := "call " + call.Name + " succeeded, but its result is too large or too deeply nested"
		t.end("failed", jsonvalue.Must(map[string]string{"reason": "result_too_large", "detail": detail}))
	}
}

func (t *task) invocation(call *Call, attempt int) *wire.Call {
	return &wire.Call{
		Tool: call.Tool, Request: call.Request, OperationID: call.Key, Key: call.Key, Attempt: attempt, TenantID: "default",
		TaskID: t.id, RunID: t.runID, Epoch: 1, RemoteID: call.RemoteID, StartBeforeMS: never, MaxAttempts: t.attemptsOf(call),
		Undone: call.reverses,
	}
}

func (t *task) attemptsOf(call *Call) int {
	options, _ := t.runner.app.Tool(call.Tool)
	return cmp.Or(int(number(options, "max_attempts", 0)), t.maxAttempts)
}

// lookupOf returns the app that has the tool's lookup function, or nil.
func (r *Runner) lookupOf(tool string) wire.Harness {
	if options, _ := r.app.Tool(tool); r.lookups[tool] == nil && r.tools[tool] == nil && options["lookup"] == true {
		return r.app
	}
	return r.lookups[tool]
}

func (t *task) scheduleLookup(call *Call, accepted json.RawMessage) {
	pending := must(jsonvalue.Decode[wire.Pending](accepted))
	call.RemoteID = cmp.Or(pending.RemoteID, call.RemoteID)
	if t.runner.lookupOf(call.Tool) != nil {
		call.lookupMS = t.runner.nowMS + max(pending.RetryAfterMS, min(int64(1000)<<min(call.Lookups, 20), 3_600_000))
		call.lookupsLeft--
	} else if t.runner.option(call, "query_url") != "" {
		t.runner.refuse("tool", call.Tool, "query_url", "")
	}
}

func (t *task) lookUp(call *Call) {
	call.Lookups++
	switch reply, body := t.runner.lookupOf(call.Tool).Answer("lookup", t.invocation(call, call.Executions)); reply {
	case "found":
		call.Status, call.Result = "succeeded", body
	case "rejected":
		call.Status, call.Result = "failed_final", body
	default:
		if options, _ := t.runner.app.Tool(call.Tool); reply == "absent" && number(options, "absent_is_final_after_ms", 0) > 0 {
			t.runner.refuse("tool", call.Tool, "absent_is_final_after_ms", "")
		}
		t.scheduleLookup(call, body)
	}
}

func (t *task) dispatch(call *Call) {
	r := t.runner
	options, registered := r.app.Tool(call.Tool)
	if !registered && r.tools[call.Tool] == nil {
		panic(fmt.Sprintf("holdfasttest: the app has no tool %q; supply it with holdfasttest.Replace", call.Tool))
	}
	safe := fmt.Sprint(options["capability"]) == "safe_to_repeat"
	repeatable := safe || fmt.Sprint(options["capability"]) == "idempotency_key"
	inDoubt := false
	call.Status = "unknown"
sending:
	for attempt := 1; attempt <= max(maxSends, int(number(options, "max_attempts", 0))) && call.Status == "unknown"; attempt++ {
		executed, lost := r.lose[call.Name]
		delete(r.lose, call.Name)
		reply, body := "unknown", json.RawMessage(nil)
		if executed || !lost {
			call.Executions++
			reply, body = cmp.Or(r.tools[call.Tool], r.app).Answer("invoke", t.invocation(call, attempt))
			if reply == "unknown" || reply == "not_sent" {
				call.lastError = " after " + detailOf(body)
			}
		}
		switch {
		case string(body) == jsonvalue.Omitted || int64(len(body)) > number(options, "max_response_bytes", responseBytes):
			if safe {
				call.Status, call.Result = "failed_final", fmt.Appendf(nil, `{"error":"response_too_large","attempts":%d}`, attempt)
			} else if reply == "succeeded" {
				call.Status, call.Result = reply, json.RawMessage(jsonvalue.Omitted)
			}
			break sending
		case reply == "accepted" && !lost:
			t.scheduleLookup(call, body)
			return
		case lost || reply == "unknown" || repeatable && r.crashes():
			inDoubt = !safe
			if !repeatable {
				break sending
			} else if safe && attempt >= t.attemptsOf(call) && !strings.HasSuffix(call.Name, ".undo.compensate") {
				call.Status, call.Result = "failed_final", fmt.Appendf(nil, `{"error":"attempts_exhausted","attempts":%d}`, attempt)
			} else if r.lookupOf(call.Tool) != nil { // a lookup precedes each repeat
				t.lookUp(call)
			}
		case reply == "not_sent":
		case reply == "succeeded":
			call.Status, call.Result = "succeeded", body
		case !inDoubt || reply == "rejected_again" && options["replays_errors"] == true:
			call.Status, call.Result = "failed_final", body
		default:
			break sending
		}
	}
	if call.Status == "unknown" {
		t.scheduleLookup(call, nil)
	}
}

func (r *Runner) control(call *Call) {
	request := must(jsonvalue.Decode[wire.Control](call.Request))
	var other *task
	for _, t := range r.tasks {
		if t.id == request.TaskID {
			other = t
		}
	}
	switch call.Status = "succeeded"; {
	case other == nil:
		call.Status, call.Result = "failed_final", []byte(`{"reason":"missing"}`)
	case request.Type == "cancel":
		other.end("cancelled", cancelled)
	case other.status == running:
		other.signals = append(other.signals, r.signal(request.Name, request.Payload))
	default:
		call.Status, call.Result = "failed_final", []byte(`{"reason":"terminal"}`)
	}
}
