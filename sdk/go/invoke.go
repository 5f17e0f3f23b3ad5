package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	maxRemoteID      = 1000
	maxDeferredCalls = 10_000
)

// incompatibleError says that the function was not entered, because this build cannot accept the request.
type incompatibleError struct {
	Reason   string `json:"reason"`
	Detail   string `json:"detail"`
	Deferred bool   `json:"deferred,omitempty"`
}

func (e *incompatibleError) Error() string { return e.Detail }

// deferredCalls remembers the calls that were given back. One returns only if no other live build takes it.
type deferredCalls struct {
	mu          sync.Mutex
	recent, old map[string]bool
}

func (d *deferredCalls) first(operationID string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.recent[operationID] || d.old[operationID] {
		return false
	}
	if d.recent == nil || len(d.recent) >= maxDeferredCalls {
		d.old, d.recent = d.recent, map[string]bool{}
	}
	d.recent[operationID] = true
	return true
}

// answer serves invoke or lookup and calls reply once. Call it on a new goroutine, which the tool may end.
func (a *App) answer(ctx context.Context, verb string, call *wire.Call, reply wire.Send) {
	op := &Operation{
		ID: call.OperationID, Key: call.Key, Attempt: call.Attempt, TenantID: call.TenantID, TaskID: call.TaskID,
		RunID: call.RunID, Traceparent: call.Traceparent, Epoch: call.Epoch, RequestDigest: call.RequestDigest,
		RemoteID: call.RemoteID,
	}
	if undone := call.Undone; undone != nil {
		op.Undone = &UndoneCall{jsonvalue.Restored(undone.Request), jsonvalue.Restored(undone.Result), undone.Key, undone.RemoteID}
	}
	ids := Invocation{TenantID: op.TenantID, TaskID: op.TaskID, RunID: op.RunID, Traceparent: op.Traceparent, Operation: op}
	from := &origin{invocation: ids.as("tool", call.Tool)}
	op.exchange = &exchange{call: call, invocation: from.invocation}
	_, rest, _ := strings.Cut(op.ID, "/"+op.RunID+"/")
	from.step, _, _ = strings.Cut(rest, "/")
	if verb == "lookup" {
		from.invocation.Kind = verb
	}
	ctx = from.attach(ctx)
	defer from.adoptGoroutine()()

	var result json.RawMessage
	var entered, over atomic.Bool
	guard(func() error {
		execute, err := a.prepare(ctx, verb, call)
		if err != nil {
			return err
		}
		return a.around(ctx, from.invocation, func(inner context.Context) (err error) {
			if verb == "invoke" && time.Now().UnixMilli() >= call.StartBeforeMS {
				return NotSent(errors.New("the call reached the function after its deadline"))
			}
			if lostPod(ctx) {
				return NotSent(errors.New("the worker has lost its pod"))
			}
			entered.Store(true)
			if over.Load() { // a middleware kept next, and the pod was told that nothing was sent
				return errors.New("the call has been answered")
			}
			result, err = execute(inner, op)
			return err
		})
	}, func(err error) {
		over.Store(true)
		switch proven := op.exchange.proven.Load(); {
		case proven != nil:
			reply(proven.verb, proven.body)
		case err != nil:
			outcome, body := failureReply(ctx, verb == "lookup", entered.Load(), err)
			if outcome == "unknown" && verb == "invoke" {
				a.report(*from.invocation, classify(err, nil))
			}
			reply(outcome, body)
		case verb == "lookup":
			reply("found", result)
		default:
			reply("succeeded", result)
		}
	})
}

func (a *App) prepare(ctx context.Context, verb string, call *wire.Call) (func(context.Context, *Operation) (json.RawMessage, error), error) {
	tool := a.tools[call.Tool]
	if tool == nil || verb == "lookup" && tool.lookup == nil {
		return nil, fmt.Errorf("this build has no %s function for tool %s", verb, call.Tool)
	}
	if verb == "lookup" {
		return tool.lookup(call.Request)
	}
	execute, err := tool.invoke(call.Request)
	if err != nil {
		return nil, &incompatibleError{Reason: "rejected", Detail: storable("invalid request: "+err.Error(), 1000)}
	}
	if field := tool.unknownField(call.Request); field != "" && call.CanDefer {
		if a.deferred.first(call.OperationID) {
			return nil, &incompatibleError{"rejected", storable("this build does not know the field "+field, 1000), true}
		}
		warn(ctx, "", "tool %s ignores the field %s of %s: no live build knows it", call.Tool, field, call.OperationID)
	}
	return execute, nil
}

// statement returns the outermost error that states an outcome, or nil. It does not enter joined errors,
// because another of them may concern a request that was sent.
func statement(err error) (found error) {
	defer func() { _ = recover() }()
	for i := 0; err != nil && i < maxCauses; i, err = i+1, errors.Unwrap(err) {
		switch e := err.(type) {
		case *RejectedError, *NotSentError, *incompatibleError:
			_ = e.Error() // panics for a nil pointer
			return e
		case *AcceptedError:
			if utf8.RuneCountInString(e.RemoteID) <= maxRemoteID && storable(e.RemoteID, maxRemoteID) == e.RemoteID {
				return e
			}
			return &crashError{text: fmt.Sprintf("RemoteID must be at most %d characters of UTF-8", maxRemoteID)}
		}
		if err == ErrAbsent {
			return err
		}
	}
	return nil
}

func failureReply(ctx context.Context, lookup, entered bool, err error) (string, any) {
	stated := statement(err)
	if invalid, ok := stated.(*crashError); ok {
		err = invalid
	}
	failure := classify(err, nil).failure
	switch e := stated.(type) {
	case *incompatibleError:
		return "incompatible", e
	case *AcceptedError:
		return "accepted", wire.Pending{RemoteID: e.RemoteID, RetryAfterMS: min(milliseconds(e.RetryAfter), maxWaitMS)}
	case *RejectedError:
		rejection := Failure{Reason: "rejected", Detail: failure.Detail, Code: failure.Code, Wraps: failure.Wraps}
		if e.Err != nil {
			rejection.Type = classify(e.Err, nil).failure.Type
		}
		rejection.setData(e.Data)
		if e.Replayed && !lookup {
			return "rejected_again", rejection
		}
		return "rejected", rejection
	case *NotSentError:
		if !lookup {
			return "not_sent", wire.Pending{Detail: failure.Detail, RetryAfterMS: min(milliseconds(e.RetryAfter), maxWaitMS)}
		}
	}
	switch {
	case lookup && stated == ErrAbsent:
		return "absent", struct{}{}
	case lookup:
		warn(ctx, failure.Traceback, "the lookup failed: %s", failure.Detail)
	case !entered:
		warn(ctx, failure.Traceback, "the tool was not entered, so the call will be sent again: %s", failure.Detail)
		return "not_sent", wire.Pending{Detail: failure.Detail}
	default:
		warn(ctx, failure.Traceback, "the tool failed, so the outcome of the call is unknown: %s", failure.Detail)
	}
	return "unknown", wire.Pending{Detail: failure.Detail}
}
