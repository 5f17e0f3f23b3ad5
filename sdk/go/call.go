package holdfast

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

// CallOpts are the options of a call.
type CallOpts struct {
	// EffectVersion is 1 by default. A higher one lets a retried task send a changed request under the same name.
	EffectVersion int
	// Undo is sent if the call has succeeded and the run fails, is cancelled or rolls back.
	Undo *Undo
}

// Call causes a side effect through the ledger. It waits while the outcome is unknown, because a fallback could pay
// twice; [ErrCallFailed] means that there was no effect.
//
// The name identifies the effect and must be unique in the run, so add a key in loops: "mail:" + user.ID.
func Call[Req, Res any](ctx *Context, name string, tool *Tool[Req, Res], request Req, opts ...CallOpts) (Res, error) {
	return StartCall(ctx, name, tool, request, opts...).Wait()
}

// StartCall is [Call] without waiting. The run succeeds only once the call has settled, unless it is detached.
func StartCall[Req, Res any](ctx *Context, name string, tool *Tool[Req, Res], request Req, opts ...CallOpts) *Future[Res] {
	text, err := jsonvalue.Encode(fmt.Sprintf("the request of %.80q", name), request)
	intent := &wire.Intent{Tool: tool.name, Request: text, EffectVersion: only(opts).EffectVersion}
	if undo := only(opts).Undo; undo != nil {
		intent.Undo, err = &undo.call, cmp.Or(err, undo.err)
	}
	return startEffect[Res](ctx, "call", name, intent, cmp.Or(err, names.Identifier("tool", tool.name)))
}

// Labels are those of a child task. [ChildOpts] has a pointer to them, so that it can be compared.
type Labels map[string]string

// ChildOpts are the options of a child task. A zero field has the default of a submission.
type ChildOpts struct {
	Priority    int // -1000 to 1000, higher first
	MaxAttempts int
	// ConcurrencyKey lets at most ConcurrencyLimit tasks with this key, by default one, be active at a time.
	ConcurrencyKey   string
	ConcurrencyLimit int
	// Labels are added to those of the parent.
	Labels *Labels
	// Deadline fails the child if it has not ended this long after it was created.
	Deadline time.Duration
	// EffectVersion is as in [CallOpts].
	EffectVersion int
	// Undo is only for an event that [Child] sends to an entity. A rollback sends it if the event was applied.
	Undo *Undo
}

// Child runs another task exactly once and returns its output, or [ErrChildFailed].
// The child is cancelled if this run fails or is cancelled. The name must be unique in the run.
func Child[In, Out any](ctx *Context, name string, task *Task[In, Out], input In, opts ...ChildOpts) (Out, error) {
	return StartChild(ctx, name, task, input, opts...).Wait()
}

// StartChild is [Child] without waiting.
func StartChild[In, Out any](ctx *Context, name string, task *Task[In, Out], input In, opts ...ChildOpts) *Future[Out] {
	intent, err := childIntent(name, task.name, input, only(opts))
	if undo := only(opts).Undo; undo != nil {
		intent.Undo, err = &undo.call, cmp.Or(err, undo.err)
	}
	return startEffect[Out](ctx, "child", name, intent, err)
}

// Spawn starts a task that outlives this run. It returns once the task exists.
func Spawn[In, Out any](ctx *Context, name string, task *Task[In, Out], input In, opts ...ChildOpts) error {
	intent, err := childIntent(name, task.name, input, only(opts))
	intent.Detached = true
	if only(opts).Undo != nil {
		err = fmt.Errorf("%q cannot have an undo; only Child with an entity takes one", name)
	}
	_, err = startEffect[any](ctx, "child", name, intent, err).Wait()
	return err
}

func childIntent[In any](name, handler string, input In, opts ChildOpts) (*wire.Intent, error) {
	text, err := jsonvalue.EncodeObject(fmt.Sprintf("the input of %.80q", name), input)
	if opts.ConcurrencyKey != "" {
		err = cmp.Or(err, names.ID("ConcurrencyKey", opts.ConcurrencyKey))
	}
	if opts.Deadline < 0 || opts.Deadline > maxDelay {
		err = fmt.Errorf("the deadline of %.80q must be from 0 to 366 days", name)
	}
	return &wire.Intent{
		Labels: maps.Clone(*cmp.Or(opts.Labels, &Labels{})), DeadlineMS: milliseconds(opts.Deadline),
		Handler: handler, Input: text, Priority: opts.Priority, MaxAttempts: opts.MaxAttempts,
		ConcurrencyKey: opts.ConcurrencyKey, ConcurrencyLimit: opts.ConcurrencyLimit, EffectVersion: opts.EffectVersion,
	}, cmp.Or(err, names.Identifier("task", handler), within("Priority", opts.Priority, -1000, 1000),
		within("MaxAttempts", opts.MaxAttempts, 0, 1000), within("ConcurrencyLimit", opts.ConcurrencyLimit, 0, 1_000_000))
}

func within(option string, value, least, most int) error {
	if value < least || value > most {
		return fmt.Errorf("%s must be from %d to %d, not %d", option, least, most, value)
	}
	return nil
}

func startEffect[T any](ctx *Context, kind, name string, intent *wire.Intent, err error) *Future[T] {
	err = cmp.Or(err, names.Action(name), within("EffectVersion", intent.EffectVersion, 0, 1_000_000))
	intent.ID = names.Operation(name)
	sent := requestOf(intent)
	return begin[T](ctx, err, func(r *run, b *branch) (*node, error) {
		if err := r.mayStartEffect(name, intent.ID); err != nil {
			return nil, err
		}
		action := r.create(b, kind, intent.ID)
		r.addCall(action, intent, sent)
		if intent.Undo != nil {
			return action, r.attachUndo(b, action, *intent.Undo)
		}
		if r.operations[intent.ID+".undo"].Tool == "holdfast.undo" { // an adoption registers an undo before its entry
			r.divergeHere(startEntry(action, nil), "now has no undo")
		}
		return action, nil
	})
}

// SignalTask sends a signal to another task of the tenant, once. The name is that of the call.
// It returns [ErrCallFailed] if the task does not exist or has ended.
func SignalTask(ctx *Context, name, taskID, signal string, payload any) error {
	text, err := jsonvalue.Encode("the payload", payload)
	request := wire.Control{Type: "signal", TaskID: taskID, Name: signal, Payload: text}
	return control(ctx, name, request, cmp.Or(err, names.Identifier("signal name", signal)))
}

// CancelTask cancels another task of the tenant, without waiting for its code.
// It returns [ErrCallFailed] if the task does not exist.
func CancelTask(ctx *Context, name, taskID string) error {
	return control(ctx, name, wire.Control{Type: "cancel", TaskID: taskID}, nil)
}

func control(ctx *Context, name string, request wire.Control, invalid error) error {
	intent := &wire.Intent{Tool: wire.ControlTool, Request: jsonvalue.Must(request)}
	_, err := startEffect[any](ctx, "call", name, intent, cmp.Or(invalid, names.ID("task ID", request.TaskID))).Wait()
	return err
}
