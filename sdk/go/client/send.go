package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

// record is a message on the tasks or control topic (docs/reference/messages.md).
type record struct {
	Type             string            `json:"type,omitempty"`
	TenantID         string            `json:"tenant_id"`
	TaskID           string            `json:"task_id"`
	RunID            string            `json:"run_id,omitempty"`
	RequestID        string            `json:"request_id,omitempty"`
	Handler          string            `json:"handler,omitempty"`
	Input            json.RawMessage   `json:"input,omitempty"`
	Dedup            string            `json:"dedup,omitempty"`
	OnActive         string            `json:"on_active,omitempty"`
	Priority         int               `json:"priority,omitempty"`
	MaxAttempts      int               `json:"max_attempts,omitempty"`
	NotBefore        time.Time         `json:"not_before,omitzero"`
	Deadline         time.Time         `json:"deadline,omitzero"`
	ConcurrencyKey   string            `json:"concurrency_key,omitempty"`
	ConcurrencyLimit int               `json:"concurrency_limit,omitempty"`
	Labels           map[string]string `json:"labels,omitempty"`
	Name             string            `json:"name,omitempty"`
	Payload          json.RawMessage   `json:"payload,omitempty"`
	SignalID         string            `json:"signal_id,omitempty"`
	Reason           string            `json:"reason,omitempty"`
	Fresh            bool              `json:"fresh,omitempty"`
	AllowAfterHook   bool              `json:"allow_after_hook,omitempty"`
	AllowSucceeded   bool              `json:"allow_succeeded,omitempty"`
	Traceparent      string            `json:"-"`
	Ordered          bool              `json:"-"`
}

func (c *Client) send(ctx context.Context, r record) error {
	r.TenantID = c.config.TenantID
	value, err := jsonvalue.EncodeRequest("the record", r)
	if err = cmp.Or(names.ID("task ID", r.TaskID), err); err != nil {
		return err
	}
	if len(value) > maxRecordBytes {
		if value, err = c.api.upload(ctx, value); err != nil {
			return err
		}
	}
	message := &kgo.Record{Topic: c.config.ControlTopic, Key: []byte(r.TaskID), Value: value}
	if r.Type == "" { // submissions that share a concurrency key keep their order only within one partition
		message.Topic, message.Key = c.config.TasksTopic, []byte(cmp.Or(r.ConcurrencyKey, r.TaskID))
	}
	if r.Ordered {
		message.Key = []byte(r.Handler)
	}
	if r.Traceparent != "" {
		message.Headers = []kgo.RecordHeader{{Key: "traceparent", Value: []byte(r.Traceparent)}}
	}
	return c.request(ctx, func(ctx context.Context) error {
		stored := make(chan error, 1)
		// Cancelling a record's context would also fail the other records of its partition.
		go c.kafka.Produce(c.closed, message, func(_ *kgo.Record, err error) { stored <- err })
		select {
		case err := <-stored:
			if err != nil {
				return fmt.Errorf("cannot write to topic %s: %w", message.Topic, err)
			}
			if message.Offset < 0 {
				return fmt.Errorf("cannot write to topic %s: Kafka reported no offset for the record", message.Topic)
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// SubmitOpts are the options of a new run. A zero field has holdfast's default.
type SubmitOpts struct {
	// TaskID defaults to a new UUID. A second submission with the same ID joins the first, unless Dedup is "none".
	TaskID string
	// Dedup says whether a used task ID is a duplicate ("task_id") or runs again ("none"). With OnActive "reject", it is otherwise
	// a conflict.
	Dedup string
	// OnActive applies while a run of the task is active: "join" shares it, "cancel_previous" cancels it and "reject" refuses the
	// submission. Without an active run, the first two start a new one.
	OnActive            string
	Priority            int // -1000 to 1000, higher first
	MaxAttempts         int
	NotBefore, Deadline time.Time
	// ConcurrencyKey lets at most ConcurrencyLimit tasks with this key, by default one, be active at a time.
	ConcurrencyKey   string
	ConcurrencyLimit int
	Labels           map[string]string
	Traceparent      string // W3C trace context
	// Ordered sends the handler's tasks through one partition. It is implied by [holdfast.Task.Ordered].
	Ordered bool
}

func startRecord[In any](handler string, input In, o SubmitOpts) (record, error) {
	text, err := jsonvalue.EncodeObject("the input", input)
	return record{
		TaskID: o.TaskID, Handler: handler, Input: text, Dedup: o.Dedup, OnActive: o.OnActive, Priority: o.Priority, MaxAttempts: o.MaxAttempts,
		NotBefore: o.NotBefore.UTC(), Deadline: o.Deadline.UTC(), ConcurrencyKey: o.ConcurrencyKey,
		ConcurrencyLimit: o.ConcurrencyLimit, Labels: o.Labels, Traceparent: o.Traceparent,
	}, cmp.Or(names.Identifier("task", handler), err)
}

// defaultDedup is indexed by OnActive.
var defaultDedup = map[string]string{"": "task_id", "cancel_previous": "none", "join": "none"}

// Submit sends a task. For a task that this program does not register, pass [holdfast.TaskNamed].
func Submit[In, Out any](ctx context.Context, c *Client, task *holdfast.Task[In, Out], input In, opts ...SubmitOpts) (*Submission[Out], error) {
	r, err := startRecord(task.Name(), input, only(opts))
	if err != nil {
		return nil, err
	}
	r.RequestID = names.UUID()
	r.TaskID = cmp.Or(r.TaskID, r.RequestID)
	r.Ordered = task.Ordered() || only(opts).Ordered
	r.Dedup = cmp.Or(r.Dedup, defaultDedup[r.OnActive])
	return sendAndFollow[Out](ctx, c, r, time.Second)
}

// Call sends a task that makes one call of the tool. Its output is the tool's result.
func Call[Out any](ctx context.Context, c *Client, tool string, request any, opts ...SubmitOpts) (*Submission[Out], error) {
	text, err := jsonvalue.Encode("the request", request)
	if err = cmp.Or(names.Identifier("tool", tool), err); err != nil {
		return nil, err
	}
	if string(text) == "null" {
		text = []byte("{}")
	}
	input := map[string]any{"tool": tool, "request": json.RawMessage(text)}
	return Submit(ctx, c, holdfast.TaskNamed[map[string]any, Out]("holdfast.call"), input, opts...)
}

// RetryOpts are the options of [Retry].
type RetryOpts struct {
	// Fresh repeats every step and effect.
	Fresh bool
	// AllowAfterHook confirms that the failure hook undoes no work that the retry reuses.
	AllowAfterHook bool
	// AllowSucceeded executes the task again although it has succeeded.
	AllowSucceeded bool
}

// Retry continues an ended task from its recorded steps. If holdfast refuses, the result is a [*holdfast.TaskError]
// with the status "rejected", and for an unknown task also [ErrTaskNotFound].
// For an active task, the result is that of its current run.
func Retry[Out any](ctx context.Context, c *Client, taskID string, opts ...RetryOpts) (*Submission[Out], error) {
	o := only(opts)
	r := record{
		Type: "retry", TaskID: taskID, RequestID: names.UUID(),
		Fresh: o.Fresh, AllowAfterHook: o.AllowAfterHook, AllowSucceeded: o.AllowSucceeded,
	}
	return sendAndFollow[Out](ctx, c, r, 0)
}

// sendAndFollow notes where the results topics ended, at most maxAge ago. The events that r causes come later.
func sendAndFollow[Out any](ctx context.Context, c *Client, r record, maxAge time.Duration) (*Submission[Out], error) {
	if err := names.ID("task ID", r.TaskID); err != nil {
		return nil, err
	}
	s := &Submission[Out]{TaskID: r.TaskID, client: c, requestID: r.RequestID, replaces: r.Dedup == "none", handler: r.Handler}
	if r.Type == "retry" && c.api != nil { // a retry needs only Kafka, so it is also sent if the API fails
		if run, err := c.api.latest(ctx, r.TaskID); err == nil && run.Status != "pending" && run.Status != "running" {
			s.retried = run.RunID
		}
	}
	err := c.request(ctx, func(ctx context.Context) (err error) {
		s.start, err = c.topics.ends(ctx, maxAge, r.TaskID)
		return err
	})
	if err == nil {
		err = c.send(ctx, r)
	}
	if err == nil && s.replaces { // see wait.replaces
		err = c.send(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// SignalOpts are the options of [Client.Signal].
type SignalOpts struct {
	SignalID string // makes the signal safe to resend
	RunID    string // addresses only this run
}

func (r *record) setSignal(kind, name string, payload any, signalID string) (err error) {
	r.Type, r.Name, r.SignalID = kind, name, cmp.Or(signalID, names.UUID())
	r.Payload, err = jsonvalue.Encode("the payload", payload)
	return cmp.Or(names.Identifier("signal name", name), names.ID("SignalID", r.SignalID), err)
}

// Signal sends a signal to the task's active run.
func (c *Client) Signal(ctx context.Context, taskID, name string, payload any, opts ...SignalOpts) error {
	r := record{TaskID: taskID, RunID: only(opts).RunID}
	if err := r.setSignal("signal", name, payload, only(opts).SignalID); err != nil {
		return err
	}
	return c.send(ctx, r)
}

// StartSignal is the signal of [SignalOrStart].
type StartSignal struct {
	TaskID, Name string
	Payload      any
	SignalID     string // optional; makes the request safe to resend
}

// SignalOrStart signals the task's active run. If there is none, it atomically starts one with the input and the signal.
// The options apply to that run, and must not set TaskID, Dedup or OnActive.
func SignalOrStart[In, Out any](ctx context.Context, c *Client, signal StartSignal, task *holdfast.Task[In, Out], input In, opts ...SubmitOpts) error {
	r, err := startRecord(task.Name(), input, only(opts))
	if r.TaskID != "" || r.Dedup != "" || r.OnActive != "" {
		return fmt.Errorf("the options of SignalOrStart for task %q must not set TaskID, Dedup or OnActive", signal.TaskID)
	}
	r.TaskID = signal.TaskID
	if err = cmp.Or(err, r.setSignal("signal_or_start", signal.Name, signal.Payload, signal.SignalID)); err != nil {
		return err
	}
	return c.send(ctx, r)
}

// Cancel ends the task's active run at once. The reason may be empty.
func (c *Client) Cancel(ctx context.Context, taskID, reason string) error {
	return c.send(ctx, record{Type: "cancel", TaskID: taskID, Reason: reason})
}
