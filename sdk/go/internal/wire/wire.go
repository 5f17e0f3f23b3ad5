// Package wire defines the messages of the worker protocol (sdk/worker-protocol.md).
package wire

import (
	"encoding/json"
	"time"
)

// Context describes a run that the pod has leased.
type Context struct {
	TenantID    string          `json:"tenant_id"`
	TaskID      string          `json:"task_id"`
	RunID       string          `json:"run_id"`
	Seed        string          `json:"seed,omitempty"`
	Handler     string          `json:"handler"`
	Epoch       int64           `json:"epoch"`
	Revision    int64           `json:"revision"`
	Failures    int             `json:"failures"`
	MaxAttempts int             `json:"max_attempts,omitempty"`
	WideWait    int             `json:"wide_wait,omitempty"`
	WokeReason  string          `json:"woke_reason,omitempty"`
	Now         time.Time       `json:"now"`
	SinceEpoch  *int64          `json:"since_epoch,omitempty"`
	Input       json.RawMessage `json:"input"`
	Record      *Record         `json:"record,omitempty"`
	Entity      *Entity         `json:"entity,omitempty"`
	StateOnly   bool            `json:"state_only,omitempty"`
	Journal     []Row           `json:"journal"`
	Traceparent string          `json:"traceparent,omitempty"`
	Masked      bool            `json:"masked,omitempty"`
	Earlier     []News          `json:"earlier,omitempty"`
	Undos       []StoredUndo    `json:"undos,omitempty"`
	News

	Progress map[string]json.RawMessage `json:"progress,omitempty"`
}

// NoLimit is the MaxAttempts of a run or call that has no limit.
const NoLimit = 1<<31 - 1

// EventPrefix precedes the name of an entity in the tool of an undo that is an event.
const EventPrefix = "holdfast.task/"

// Entity has the state to which an event applies, or nil if the key has none.
type Entity struct {
	State json.RawMessage `json:"state,omitempty"`
}

// StoredUndo is an undo that a rollback of a checked run would send.
type StoredUndo struct {
	Name    string          `json:"name"`
	Tool    string          `json:"tool"`
	Request json.RawMessage `json:"undo_request"`
}

// Live reports whether the run has kept its lease since its last decision.
func (c *Context) Live() bool { return c.SinceEpoch != nil && *c.SinceEpoch == c.Epoch }

// News is the body of deliver. Signals is nil if the message does not list them.
type News struct {
	Operations []Operation `json:"operations"`
	Signals    []Signal    `json:"signals"`
	AsOf       time.Time   `json:"as_of,omitzero"`
}

// Operation is the ledger's record of a call or child.
type Operation struct {
	ID        string          `json:"operation_id"`
	StepID    string          `json:"step_id"`
	Tool      string          `json:"tool_name,omitempty"`
	Status    string          `json:"status"`
	Result    json.RawMessage `json:"result"`
	SettledAt time.Time       `json:"settled_at,omitzero"`
	Unsent    bool            `json:"unsent"`
	Notice    bool            `json:"notice,omitzero"`
}

// Settled reports whether the status is final.
func (o Operation) Settled() bool {
	return o.Status == "succeeded" || o.Status == "failed_final" || o.Status == "cancelled"
}

// Signal is an unconsumed signal or keyed event.
type Signal struct {
	ID      string          `json:"signal_id"`
	Name    string          `json:"name"`
	Payload json.RawMessage `json:"payload"`
	Record  *Record         `json:"kafka_record,omitempty"`
	At      time.Time       `json:"at"`
	More    bool            `json:"more,omitempty"` // the pod has later signals of this name
	Kept    bool            `json:"kept,omitempty"` // the payload is left out, because the previous list had this signal
}

// Row holds the journal entries of one commit.
type Row struct {
	RunID    string   `json:"run_id"`
	Revision int64    `json:"revision"`
	Entries  []*Entry `json:"entries"`
}

// Entry is a journal entry.
type Entry struct {
	Type      string   `json:"type"`
	Requested bool     `json:"requested,omitempty"` // of an attempt that does not count
	Probe     bool     `json:"probe,omitempty"`     // of an attempt whose backoff the pod may end early
	Format    int      `json:"format,omitempty"`
	Name      string   `json:"name,omitempty"`
	Kind      string   `json:"kind,omitempty"`
	Value     any      `json:"value,omitempty"` // Null, not nil, in a start entry without one
	Digest    any      `json:"digest,omitempty"`
	Fields    string   `json:"fields,omitempty"`
	Defaults  string   `json:"defaults,omitempty"`
	Version   int      `json:"version,omitempty"`
	Next      string   `json:"next,omitempty"`
	At        int64    `json:"at,omitempty"`
	Error     string   `json:"error,omitempty"`
	MS        *int64   `json:"ms,omitempty"`
	Failures  int      `json:"failures,omitempty"`
	Until     int64    `json:"until,omitempty"`
	SignalID  string   `json:"signal_id,omitempty"`
	Record    *Record  `json:"record,omitempty"`
	Names     []string `json:"names,omitzero"`

	Inherited bool `json:"inherited,omitempty"` // from an earlier run of the task, or marked so by the pod
}

// Null is the JSON value null.
var Null = json.RawMessage("null")

// Intent asks the ledger for a call or a child.
type Intent struct {
	ID               string          `json:"id"`
	Tool             string          `json:"tool,omitempty"`
	Request          json.RawMessage `json:"request,omitempty"`
	Handler          string          `json:"handler,omitempty"`
	Input            json.RawMessage `json:"input,omitempty"`
	EffectVersion    int             `json:"effect_version,omitempty"`
	Priority         int             `json:"priority,omitempty"`
	MaxAttempts      int             `json:"max_attempts,omitempty"`
	ConcurrencyKey   string          `json:"concurrency_key,omitempty"`
	ConcurrencyLimit int             `json:"concurrency_limit,omitempty"`
	Detached         bool            `json:"detached,omitempty"`
	Undo             *Undo           `json:"undo,omitempty"`

	Labels     map[string]string `json:"labels,omitempty"`
	DeadlineMS int64             `json:"deadline_ms,omitempty"`
}

// Undo is the call that undoes a step (with ID), an earlier call (with Call), or the intent that has it.
type Undo struct {
	Call    string          `json:"call,omitempty"`
	After   *string         `json:"after,omitempty"` // for a finished step, the operation that preceded it
	Nth     int             `json:"nth,omitempty"`   // the step's number since that operation
	ID      string          `json:"id,omitempty"`
	Tool    string          `json:"tool"`
	Request json.RawMessage `json:"request"`
}

// Event goes to the results topic.
type Event struct {
	Type string          `json:"type"`
	Body json.RawMessage `json:"body"`
}

// Message goes to one of the application's topics.
type Message struct {
	Topic   string            `json:"topic"`
	Key     []byte            `json:"key_base64"`
	Value   []byte            `json:"value_base64"`
	Headers map[string][]byte `json:"headers_base64"`
}

// Decision is the body of save and decide.
type Decision struct {
	Decision     string          `json:"decision"`
	Wait         string          `json:"wait,omitempty"`
	Keep         bool            `json:"keep,omitempty"`
	Operations   []string        `json:"operations,omitzero"`
	Signals      []string        `json:"signals,omitempty"`
	MS           *int64          `json:"ms,omitempty"`
	Output       json.RawMessage `json:"output,omitempty"`
	Input        json.RawMessage `json:"input,omitempty"`
	Detach       []string        `json:"detach,omitempty"`
	Failure      json.RawMessage `json:"failure,omitempty"`
	Retry        bool            `json:"retry,omitempty"`
	RetryAfterMS *int64          `json:"retry_after_ms,omitempty"`
	Incompatible bool            `json:"incompatible,omitempty"`
	Batch
}

// Batch is the work that a decision commits.
type Batch struct {
	Journal  []*Entry  `json:"journal,omitempty"`
	Intents  []*Intent `json:"intents,omitempty"`
	Undos    []*Undo   `json:"undos,omitempty"`
	Events   []Event   `json:"events,omitempty"`
	Publish  []Message `json:"publish,omitempty"`
	Consume  []string  `json:"consume,omitzero"`
	Listen   []string  `json:"listen,omitempty"`
	Withdraw []string  `json:"withdraw,omitempty"`
	Cancel   []string  `json:"cancel,omitempty"`

	Checkpoint *Checkpoint                `json:"checkpoint,omitempty"`
	Progress   map[string]json.RawMessage `json:"progress,omitempty"`
}

// Checkpoint holds the state that clients can read.
type Checkpoint struct {
	State json.RawMessage `json:"$state"`
}

// Chunk is the body of chunk. Data is JSON text.
type Chunk struct {
	Step string `json:"step"`
	Data string `json:"data"`
}

// Timer is the body of timer.
type Timer struct {
	At int64 `json:"at"`
}

// Call is the body of invoke and lookup.
type Call struct {
	Tool          string          `json:"tool"`
	Request       json.RawMessage `json:"request"`
	OperationID   string          `json:"operation_id"`
	Key           string          `json:"key"`
	Attempt       int             `json:"attempt"`
	TenantID      string          `json:"tenant_id"`
	TaskID        string          `json:"task_id"`
	RunID         string          `json:"run_id"`
	Epoch         int64           `json:"epoch"`
	RequestDigest string          `json:"request_digest"`
	Traceparent   string          `json:"traceparent"`
	RemoteID      string          `json:"remote_id"`
	StartBeforeMS int64           `json:"start_before_ms"`
	CanDefer      bool            `json:"can_defer"`
	Undone        *Undone         `json:"undone,omitempty"`

	RetentionMS      int64 `json:"retention_ms"`
	MaxAttempts      int   `json:"max_attempts,omitempty"`
	MaxResponseBytes int   `json:"max_response_bytes"`
}

// Undone is the call that a Call undoes.
type Undone struct {
	Request  json.RawMessage `json:"request"`
	Result   json.RawMessage `json:"result"`
	Key      string          `json:"key"`
	RemoteID string          `json:"remote_id"`
}

// Pending is the body of the replies that leave a call open: not_sent, accepted and unknown.
type Pending struct {
	Detail       string `json:"detail,omitempty"`
	RemoteID     string `json:"remote_id,omitempty"`
	RetryAfterMS int64  `json:"retry_after_ms,omitempty"`
}

// ControlTool signals or cancels another task.
const ControlTool = "holdfast.control"

// Control is the request of ControlTool.
type Control struct {
	Type    string          `json:"type"`
	TaskID  string          `json:"task_id"`
	Name    string          `json:"name,omitempty"`
	Payload json.RawMessage `json:"payload,omitempty"`
}
