// Tools whose result commits together with their writes to the application's database.

package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"holdfast.local/holdfast/internal/appdb"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	resultMarginMS       = 86_400_000 // a row outlives the time in which the ledger resends its key
	maxClaimDelayMS      = 3_600_000  // less than the margin, so that a frozen process cannot outlive the row
	minIdleMS            = 60_000
	defaultResponseBytes = jsonvalue.MaxBytes
)

// Database is a PostgreSQL database whose transactions have the type Tx. Get one from holdfastsql.DB or holdfastpgx.DB.
type Database[Tx any] = appdb.Database[Tx]

// NewTransactionalTool registers a tool whose writes through tx are applied exactly once. The result commits with them,
// in the table holdfast_tool_results, and a call that is sent again returns it. fn must not commit or roll back,
// use the pool, or pass its context to another pool.
//
// An error or panic rolls the writes back. [Reject] fails the call at once, and any other error does after
// [ToolOpts.MaxAttempts] attempts, by default those of the run.
// [NotSent], deadlocks and serialization failures are always retried.
// [ToolOpts.Retention] is how long the result is kept, by default 7 days. [ToolOpts.MaxInFlight] defaults to 8.
//
// It panics as [NewTool] does, and if opts sets a capability or the form of the key.
func NewTransactionalTool[Tx, Req, Res any](app *App, name string, db Database[Tx],
	fn func(ctx context.Context, op *Operation, tx Tx, request Req) (Res, error), opts ...ToolOpts) *Tool[Req, Res] {
	chosen := only(opts)
	for option := range declare(chosen, chosen.Options) {
		isBudget := option == "key_by" || option == "key_budget"
		if strings.HasPrefix(option, "key_") && !isBudget || strings.HasPrefix(option, "query") || option == "capability" ||
			option == "replays_errors" || option == "absent_is_final_after_ms" {
			panic(fmt.Sprintf("holdfast: the option %s does not apply to the transactional tool %s", option, name))
		}
	}
	t := &transactional[Tx]{app: app, db: db.Begin, maxAttempts: chosen.MaxAttempts, idleMS: max(milliseconds(chosen.Timeout), minIdleMS)}
	if t.maxAttempts < 0 || t.maxAttempts > 1000 {
		panic(fmt.Sprintf("holdfast: MaxAttempts of tool %s must be from 1 to 1000", name))
	}
	chosen.Capability, chosen.ReplaysErrors = IdempotencyKey, true
	chosen.Retention = cmp.Or(chosen.Retention, 7*24*time.Hour)
	t.retentionMS = milliseconds(chosen.Retention)
	tool := NewTool[Req, Res](app, name, nil, chosen)
	t.maxBytes, _ = tool.handler.options["max_response_bytes"].(int)
	tool.handler.transactional = true
	tool.handler.options["fixed_retention"] = true
	if tool.handler.options["max_in_flight"] == nil {
		tool.handler.options["max_in_flight"] = 8 // leaves the application some of its pool
	}
	tool.handler.invoke = bind(name, nil, func(ctx context.Context, op *Operation, request Req) (struct{}, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return struct{}{}, t.attempt(ctx, op, func(tx Tx) (json.RawMessage, error) {
			var result Res
			var err error
			if db.Guard.Confine(ctx, func(ctx context.Context) { result, err = fn(ctx, op, tx, request) }) {
				err = invalidUse(appdb.ErrSecondConnection)
			}
			if err != nil {
				return nil, err
			}
			text, err := jsonvalue.EncodeResult("the result of "+name, result)
			if limit := t.limit(op); err == nil && len(text) > limit {
				err = &jsonvalue.SizeError{What: "the result of " + name, Limit: limit}
			}
			if err != nil {
				return nil, &FailError{Reason: reasonInvalidResult, Err: err}
			}
			return text, nil
		})
	})
	return tool
}

// exchange is a call and, for a transactional tool, the reply that its database proves. Middleware cannot change that.
type exchange struct {
	call       *wire.Call
	invocation *Invocation
	proven     atomic.Pointer[toolReply]
}

type toolReply struct {
	verb string
	body any
}

type transactional[Tx any] struct {
	app                   *App
	db                    appdb.Begin[Tx]
	maxAttempts, maxBytes int
	retentionMS, idleMS   int64
	hasTable              atomic.Bool
	cleanAt               atomic.Int64
}

func (t *transactional[Tx]) limit(op *Operation) int {
	return cmp.Or(op.exchange.call.MaxResponseBytes, t.maxBytes, defaultResponseBytes)
}

// attempt sets the reply, and returns the error that middleware sees.
func (t *transactional[Tx]) attempt(ctx context.Context, op *Operation, fn func(Tx) (json.RawMessage, error)) (err error) {
	op.exchange.proven.Store(&toolReply{"unknown", wire.Pending{Detail: "the transaction has not ended"}})
	var stored *appdb.Stored
	entered := false
	guard(func() (err error) {
		stored, err = t.apply(ctx, op, func(tx Tx) (json.RawMessage, error) {
			entered = true
			return fn(tx)
		})
		return err
	}, func(failure error) { err = failure })

	var reply *toolReply
	switch {
	case err == nil:
		reply = storedReply(stored)
	case entered:
		reply = t.resolve(context.WithoutCancel(ctx), op, err)
	default:
		t.hasTable.Store(false)
		reply = notSentReply(err)
	}
	op.exchange.proven.Store(reply)
	if err != nil && statement(err) == nil {
		v, fate := classify(err, nil), map[string]string{"succeeded": "is committed", "rejected_again": "has failed"}[reply.verb]
		warn(ctx, v.failure.Traceback, "the call %s after an error: %s", cmp.Or(fate, "will be sent again"), v.failure.Detail)
		if fate != "" || t.attempts(op) == wire.NoLimit && isReported(op.Attempt, wire.NoLimit) {
			t.app.report(*op.exchange.invocation, v)
		}
	}
	if reply.verb != "succeeded" {
		return cmp.Or(err, Reject(errors.New("an earlier attempt was rejected")))
	}
	if err := t.db.DeleteExpired(ctx, &t.cleanAt); err != nil {
		warn(ctx, "", "cannot delete expired rows of holdfast_tool_results: %v", err)
	}
	return nil
}

func (t *transactional[Tx]) apply(ctx context.Context, op *Operation, fn func(Tx) (json.RawMessage, error)) (stored *appdb.Stored, err error) {
	if !t.hasTable.Load() {
		if err := t.db.WithTable(ctx, func(_ Tx, s appdb.Table) error { return s.CreateTable(ctx) }); err != nil {
			return nil, fmt.Errorf("cannot find or create the PostgreSQL table holdfast_tool_results: %w", err)
		}
		t.hasTable.Store(true)
	}
	err = t.db.WithTable(ctx, func(tx Tx, s appdb.Table) (err error) {
		if stored, err = t.claim(ctx, op, s); stored != nil || err != nil {
			return err
		}
		if err := s.ForbidCommit(ctx, func() error {
			result, err := fn(tx)
			stored = &appdb.Stored{Outcome: "succeeded", Result: string(result)}
			return err
		}); err != nil {
			return err
		}
		return s.Store(ctx, op.exchange.call.Key, *stored)
	})
	if err == appdb.ErrEnded {
		err = invalidUse(err)
	}
	return stored, err
}

func (t *transactional[Tx]) claim(ctx context.Context, op *Operation, s appdb.Table) (*appdb.Stored, error) {
	call := op.exchange.call
	stored, err := s.Claim(ctx, call.Key, max(call.RetentionMS, t.retentionMS)+resultMarginMS, t.idleMS)
	if stored == nil && time.Now().UnixMilli()-call.StartBeforeMS > maxClaimDelayMS {
		return nil, errors.New("the call reached the database long after its deadline")
	}
	return stored, err
}

// resolve finds out whether a commit that failed has happened. A stored failure keeps other attempts from applying the call.
func (t *transactional[Tx]) resolve(ctx context.Context, op *Operation, cause error) *toolReply {
	failure, final := t.failure(ctx, op, cause)
	retry := errors.New("not final")
	var stored *appdb.Stored
	switch err := t.db.WithTable(ctx, func(_ Tx, s appdb.Table) (err error) {
		if stored, err = t.claim(ctx, op, s); stored != nil || err != nil {
			return err
		}
		if !final {
			return retry
		}
		stored = &appdb.Stored{Outcome: "rejected", Result: string(jsonvalue.Must(failure))}
		return s.Store(ctx, op.exchange.call.Key, *stored)
	}); err {
	case nil:
		return storedReply(stored)
	case retry:
		return notSentReply(cause)
	default:
		return &toolReply{"unknown", wire.Pending{Detail: storable(err.Error(), 1000)}}
	}
}

func (t *transactional[Tx]) attempts(op *Operation) int {
	return cmp.Or(t.maxAttempts, op.exchange.call.MaxAttempts)
}

func (t *transactional[Tx]) failure(ctx context.Context, op *Operation, err error) (failure Failure, final bool) {
	switch statement(err).(type) {
	case *NotSentError:
	case *RejectedError:
		_, body := failureReply(ctx, false, true, err)
		failure, final = body.(Failure), true
	default:
		v := classify(err, nil)
		conflict := v.failure.Code == "40001" || v.failure.Code == "40P01"
		failure, final = v.failure, v.final || !conflict && op.Attempt >= t.attempts(op)
	}
	if limit := t.limit(op); len(jsonvalue.Must(failure)) > limit {
		failure = Failure{Reason: failure.Reason, Detail: storable(failure.Detail, limit/10), Wraps: failure.Wraps}
	}
	return failure, final
}

func storedReply(stored *appdb.Stored) *toolReply {
	switch stored.Outcome {
	case "succeeded":
		return &toolReply{"succeeded", json.RawMessage(stored.Result)}
	case "rejected":
		return &toolReply{"rejected_again", json.RawMessage(stored.Result)}
	}
	return &toolReply{"rejected_again", Failure{Reason: reasonInvalidUse, Detail: "the tool ended its own transaction; some of its writes may be committed"}}
}

func notSentReply(err error) *toolReply {
	pending := wire.Pending{Detail: classify(err, nil).failure.Detail}
	if stated, ok := statement(err).(*NotSentError); ok {
		pending.RetryAfterMS = min(milliseconds(stated.RetryAfter), maxWaitMS)
	}
	return &toolReply{"not_sent", pending}
}
