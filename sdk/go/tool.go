package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// Capability says what holdfast may do when the outcome of a call is unknown.
type Capability string

const (
	// NoCapability is the default: the call waits for "holdfast op resolve".
	NoCapability Capability = "none"
	// IdempotencyKey sends the call again with the same [Operation.Key]. It needs [ToolOpts.Retention].
	IdempotencyKey Capability = "idempotency_key"
	// SafeToRepeat sends the call up to [ToolOpts.MaxAttempts] times, and then fails it.
	SafeToRepeat Capability = "safe_to_repeat"
	// Query calls the lookup function; see [Tool.WithLookup].
	Query Capability = "query"
	// DeterministicID is like Query, for a remote resource that is named after the key.
	DeterministicID Capability = "deterministic_id"
)

// Operation identifies the call that a tool or lookup function is serving.
type Operation struct {
	ID string
	// Key is the same in every attempt. Pass it to the remote system as the idempotency key.
	Key         string
	Attempt     int
	TenantID    string
	TaskID      string
	RunID       string
	Traceparent string
	// Epoch is the run's lease epoch. A remote system can refuse a lower one than it has seen for this RunID.
	Epoch int64
	// RequestDigest must be quoted by a later completion, with ID and RunID.
	RequestDigest string
	// RemoteID is, in a lookup, the ID that the tool reported with [Accepted].
	RemoteID string

	exchange *exchange
}

// ToolOpts are options of the section [tool.NAME]. A zero field has the pod's default.
type ToolOpts struct {
	Capability Capability `option:"capability"`
	// Retention is how long the remote system remembers an idempotency key.
	Retention time.Duration `option:"retention_ms"`
	// Timeout is when the outcome becomes unknown; a later result still settles the call. Default: 10 seconds.
	Timeout time.Duration `option:"timeout_ms"`
	// ReplaysErrors says that the remote system answers a repeated key with its first response, even a refusal.
	ReplaysErrors bool `option:"replays_errors"`
	// Notice declares that the tool only notifies. In a retry, its calls hold nothing and are never held.
	Notice bool `option:"notice"`
	// MaxAttempts applies to [SafeToRepeat] and to [NewTransactionalTool].
	MaxAttempts int `option:"max_attempts"`
	// MaxInFlight limits the concurrent calls of one pod, and MaxInFlightTotal those of all pods.
	MaxInFlight      int `option:"max_in_flight"`
	MaxInFlightTotal int `option:"max_in_flight_total"`
	// RatePerSecond limits the calls of all pods.
	RatePerSecond int `option:"rate_per_s"`
	RateBurst     int `option:"rate_burst"`
	// KeyBy is a JSON pointer to the key of a request, such as "/account". KeyRateLimit limits the calls of one key in
	// each KeyRatePeriod (default: one second), across all pods.
	KeyBy         string        `option:"key_by"`
	KeyRateLimit  int           `option:"key_rate_limit"`
	KeyRatePeriod time.Duration `option:"key_rate_period_ms"`
	KeyRateBurst  int           `option:"key_rate_burst"`
	// EscalateAfter is how long an outcome may be unknown before it raises an alert.
	EscalateAfter time.Duration `option:"escalate_after_ms"`
	// AbsentIsFinalAfter is the time from which [ErrAbsent] lets the call be sent again. Default: never.
	AbsentIsFinalAfter time.Duration `option:"absent_is_final_after_ms"`
	// RequireApproval holds each call until an operator approves it. A call that is denied, or not approved within
	// ApprovalTimeout if that is set, fails with the reason approval_denied or approval_timeout.
	RequireApproval bool
	ApprovalTimeout time.Duration `option:"approval_timeout_ms"`
	// Compensate is a [Tool] whose request is this tool's [Compensation]. It undoes a call in a rollback, or if the
	// call succeeds after its run was cancelled.
	Compensate AnyTool
	// Options holds any others, by their names in the configuration.
	Options map[string]any
}

// Compensation is the request of a tool that undoes a call of another.
type Compensation[Req, Res any] struct {
	Request Req `json:"request"`
	Result  Res `json:"result"`
}

// ToolFunc is a tool or its lookup. The context has no deadline, because a late result is better than an unknown one:
// give network requests their own timeouts.
type ToolFunc[Req, Res any] func(ctx context.Context, op *Operation, request Req) (Res, error)

// Tool refers to a side effect with its request and result types. Pass it to [Call].
type Tool[Req, Res any] struct {
	name    string
	handler *toolHandler
}

// AnyTool is a [Tool] of any types.
type AnyTool interface {
	Name() string
	requestType() reflect.Type
}

// Name returns the tool's name.
func (t *Tool[Req, Res]) Name() string { return t.name }

func (*Tool[Req, Res]) requestType() reflect.Type { return reflect.TypeFor[Req]() }

// ToolNamed refers to a configured HTTP, MCP or exec tool, or to one that is registered elsewhere.
func ToolNamed[Req, Res any](name string) *Tool[Req, Res] { return &Tool[Req, Res]{name: name} }

// NewTool registers fn as the tool name. It panics if the name is invalid or taken, or if JSON cannot hold a Res.
//
// The call succeeds if fn returns no error. Parts of the result that JSON cannot hold are left out, with a warning.
// [Reject], [NotSent] and [Accepted] state what happened to the request;
// they may be wrapped, but not joined with other errors. After any other error or a panic, the outcome is unknown.
func NewTool[Req, Res any](app *App, name string, fn ToolFunc[Req, Res], opts ...ToolOpts) *Tool[Req, Res] {
	chosen := only(opts)
	if err := jsonvalue.Decodable(reflect.TypeFor[Res]()); err != nil { // otherwise this would show only after an effect
		panic(fmt.Sprintf("holdfast: the result of tool %s cannot be stored: %v", name, err))
	}
	options := declare(chosen, chosen.Options)
	if schema := jsonvalue.Schema(reflect.TypeFor[Res]()); schema != "" && options["result_schema"] == nil {
		options["result_schema"] = schema
	}
	if chosen.RequireApproval {
		options["approval"] = "required"
	}
	if undo := chosen.Compensate; undo != nil {
		if want := reflect.TypeFor[Compensation[Req, Res]](); undo.requestType() != want {
			panic(fmt.Sprintf("holdfast: %s compensates %s, so its request must be %s", undo.Name(), name, want))
		}
		options["on_cancel"], options["compensate_tool"] = "compensate", undo.Name()
		options["compensate_request"] = `{"request":{"$ref":"/request"},"result":{"$ref":"/result"}}`
	}
	handler := &toolHandler{options: options, invoke: bind(name, fn), unknownField: jsonvalue.UnknownField[Req]}
	register(app.tools, name, handler)
	return &Tool[Req, Res]{name, handler}
}

// WithLookup registers the function that finds out what became of a call whose outcome is unknown, and returns t.
// It panics unless the capability is [Query], [DeterministicID] or [IdempotencyKey].
//
// The function has no side effects. It returns the call's result, or [Reject] if the call definitely failed.
// After [ErrAbsent], [Accepted] or any other error it is called again later.
func (t *Tool[Req, Res]) WithLookup(fn ToolFunc[Req, Res]) *Tool[Req, Res] {
	if t.handler == nil || t.handler.lookup != nil {
		panic(fmt.Sprintf("holdfast: tool %s is not registered here, or already has a lookup", t.name))
	}
	if t.handler.transactional {
		panic(fmt.Sprintf("holdfast: the transactional tool %s needs no lookup", t.name))
	}
	switch Capability(fmt.Sprint(t.handler.options["capability"])) {
	case Query, DeterministicID:
	case IdempotencyKey:
		t.handler.options["query"] = true
	default:
		panic(fmt.Sprintf("holdfast: tool %s would never be looked up; set Capability to holdfast.Query", t.name))
	}
	t.handler.options["lookup"], t.handler.lookup = true, bind(t.name, fn)
	return t
}

type toolHandler struct {
	options        wire.Options
	invoke, lookup binder
	transactional  bool
	unknownField   func(request json.RawMessage) string
}

// binder decodes a request, and returns the function that serves it.
type binder func(request json.RawMessage) (func(context.Context, *Operation) (json.RawMessage, error), error)

func bind[Req, Res any](name string, fn ToolFunc[Req, Res]) binder {
	return func(text json.RawMessage) (func(context.Context, *Operation) (json.RawMessage, error), error) {
		request, err := jsonvalue.Accept[Req](jsonvalue.Restored(text))
		return func(ctx context.Context, op *Operation) (json.RawMessage, error) {
			result, err := fn(ctx, op, request)
			if err != nil {
				return nil, err
			}
			text, err := jsonvalue.EncodeResult("the result of "+name, result)
			if errors.As(err, new(*jsonvalue.SizeError)) {
				return json.RawMessage(jsonvalue.Omitted), nil
			}
			if text == nil {
				text = jsonvalue.Salvage(result)
			}
			if err != nil && text != nil { // the effect has happened, so an imperfect result is better than none
				warn(ctx, "", "a result was stored although it is not exact: %v", err)
				err = nil
			}
			return text, err
		}, err
	}
}
