package holdfast

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// These errors are the kinds of [ActionError]. Test for them with [errors.Is].
var (
	// ErrStepFailed means that a step returned a [FailError] or used all its attempts.
	ErrStepFailed = errors.New("step_failed")
	// ErrStepTimeout is an ErrStepFailed whose last attempt reached the step's or the task's timeout.
	ErrStepTimeout = errors.New("step_timeout")
	// ErrCallFailed means that a call had no effect, or was [SafeToRepeat] and used all its attempts.
	// An unknown outcome is never an error.
	ErrCallFailed = errors.New("call_failed")
	// ErrChildFailed means that a child task failed or was cancelled.
	ErrChildFailed = errors.New("child_failed")
	// ErrSignalTimeout means that no signal or event arrived in time.
	ErrSignalTimeout = errors.New("signal_timeout")
	// ErrInvalidSignal means that a payload does not fit the expected type. The signal is consumed.
	ErrInvalidSignal = errors.New("invalid_signal")
)

// ErrAbsent is returned by a lookup function if the remote system does not know the call.
var ErrAbsent = errors.New("the remote system does not know the call")

const (
	reasonInvalidUse    = "invalid_use"
	reasonInvalidInput  = "invalid_input"
	reasonInvalidResult = "invalid_result"
	reasonDiverged      = "replay_diverged"
)

// Failure is the stored form of an error.
type Failure struct {
	Reason    string          `json:"reason"`
	Detail    string          `json:"detail"`
	Type      string          `json:"type,omitempty"` // of the original error
	Code      any             `json:"code,omitempty"` // its SQLSTATE, errno or similar
	Step      string          `json:"step,omitempty"` // the action that failed
	Data      json.RawMessage `json:"data,omitempty"`
	Cause     json.RawMessage `json:"cause,omitempty"`
	Traceback string          `json:"traceback,omitempty"`
	Wraps     []string        `json:"wraps,omitempty"` // the names from [RegisterError]
	// Raw is the whole failure. An HTTP tool or an operator may store any JSON value.
	Raw json.RawMessage `json:"-"`
}

// UnmarshalJSON accepts any JSON value, and sets the fields that it has.
func (f *Failure) UnmarshalJSON(text []byte) error {
	type fields Failure
	*f = Failure{Raw: append(json.RawMessage(nil), text...)}
	if err := json.Unmarshal(text, (*fields)(f)); !errors.As(err, new(*json.UnmarshalTypeError)) {
		return err
	}
	return nil
}

// String returns the detail, or else the reason or the JSON.
func (f Failure) String() string { return cmp.Or(f.Detail, f.Reason, string(f.Raw)) }

// ActionError is the recorded failure of a step, call, child or wait. Every replay gets the same one, so it has the
// [Failure] and not the original error value. If the task function returns it, also wrapped, the run fails.
type ActionError struct {
	Name    string
	Failure Failure

	kind   error
	action *node
}

func (e *ActionError) Error() string { return fmt.Sprintf("%q: %s", e.Name, e.Failure) }

// Unwrap returns the kind, such as [ErrCallFailed].
func (e *ActionError) Unwrap() error { return e.kind }

// Is matches [ErrStepTimeout], and the errors of [RegisterError] that the original error wrapped.
func (e *ActionError) Is(target error) bool {
	return target == ErrStepTimeout && e.kind == ErrStepFailed && e.Failure.Type == timeoutType || e.Failure.wraps(target)
}

// FailError ends a task or step without further attempts. Only Err is required.
type FailError struct {
	Err    error
	Reason string // a stable code; default "failed"
	Data   any    // stored as JSON

	incompatible bool
}

// Fail marks an error of a task or step as final. Fail(nil) is nil.
func Fail(err error) error {
	if err == nil {
		return nil
	}
	return &FailError{Err: err}
}

func (e *FailError) Error() string { return message(e.Err, cmp.Or(e.Reason, "failed")) }
func (e *FailError) Unwrap() error { return e.Err }

func invalidUse(err error) error { return &FailError{Reason: reasonInvalidUse, Err: err} }

// RetryAfterError chooses the delay before the next attempt of a task or step.
// It counts towards an attempt limit, except during a shutdown.
type RetryAfterError struct {
	Err   error
	Delay time.Duration // at most 366 days
}

// RetryAfter returns a [RetryAfterError].
func RetryAfter(delay time.Duration, err error) error {
	return &RetryAfterError{Err: err, Delay: delay}
}

func (e *RetryAfterError) Error() string { return message(e.Err, "retry requested") }
func (e *RetryAfterError) Unwrap() error { return e.Err }

// RejectedError is returned by a tool or lookup if the remote system definitely refused the request.
type RejectedError struct {
	Err  error
	Data any // stored as JSON
	// Replayed says that the refusal also covers earlier attempts with this key. It needs [ToolOpts.ReplaysErrors].
	Replayed bool
}

// Reject returns a [RejectedError] for this attempt.
func Reject(err error) error { return &RejectedError{Err: err} }

func (e *RejectedError) Error() string { return message(e.Err, "rejected") }
func (e *RejectedError) Unwrap() error { return e.Err }

// NotSentError is returned by a tool if this attempt definitely had no effect. The call is sent again.
type NotSentError struct {
	Err        error
	RetryAfter time.Duration
}

// NotSent returns a [NotSentError].
func NotSent(err error) error { return &NotSentError{Err: err} }

func (e *NotSentError) Error() string { return message(e.Err, "not sent") }
func (e *NotSentError) Unwrap() error { return e.Err }

// AcceptedError is returned by a tool or lookup if the remote system has the request and has not finished it.
// The call stays unknown until a lookup, a completion or an operator settles it.
type AcceptedError struct {
	RemoteID   string        // up to 1,000 characters; later lookups receive it
	RetryAfter time.Duration // the least time until the next lookup
}

// Accepted returns an [AcceptedError].
func Accepted(remoteID string) error { return &AcceptedError{RemoteID: remoteID} }

func (e *AcceptedError) Error() string { return "accepted" }

// TaskError tells a client or test that a task has no output.
type TaskError struct {
	TaskID  string
	Status  string // "failed", "cancelled" or "rejected"
	Failure Failure
	// Calls is nil if the task's calls are not known, as in a test runner. With CallsTruncated, there are more.
	Calls          []CallOutcome
	CallsTruncated bool
}

// CallOutcome is a call of a task that has failed or was cancelled.
type CallOutcome struct {
	OperationID string `json:"operation_id"`
	StepID      string `json:"step_id"`
	ToolName    string `json:"tool_name"`
	ChildTaskID string `json:"child_task_id"`
	Outcome     string `json:"outcome"` // "succeeded", "in_doubt", "refused", "not_sent" or "undone"
}

func (e *TaskError) Error() string {
	return fmt.Sprintf("task %q %s: %s", e.TaskID, e.Status, e.Failure)
}

// Is matches the errors of [RegisterError] that the task's error wrapped.
func (e *TaskError) Is(target error) bool { return e.Failure.wraps(target) }

func message(err error, otherwise string) string {
	if err == nil {
		return otherwise
	}
	return err.Error()
}
