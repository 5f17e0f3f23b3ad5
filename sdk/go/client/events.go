package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"
	"github.com/twmb/franz-go/pkg/kgo"

	"holdfast.local/holdfast"
)

// Common values of [Event.Type]. Types that do not start with "run.", "operation." or "submission." were emitted by a task.
const (
	RunStarted             = "run.started"
	RunSucceeded           = "run.succeeded"
	RunContinued           = "run.continued"
	RunFailed              = "run.failed"
	RunCancelled           = "run.cancelled"
	OperationSucceeded     = "operation.succeeded"
	OperationFailed        = "operation.failed"
	OperationUnknown       = "operation.unknown"
	OperationNeedsDecision = "operation.needs_decision"
	SubmissionDuplicate    = "submission.duplicate"
	SubmissionRejected     = "submission.rejected"
	RolledBack             = "submission.rolled_back"
)

// Event is a record of the results topic. Its type determines which body is set.
type Event struct {
	Type     string    `json:"type"`
	ID       string    `json:"event_id"`
	TenantID string    `json:"tenant_id"`
	TaskID   string    `json:"task_id"`
	RunID    string    `json:"run_id"`
	Time     time.Time `json:"time"`

	Output     json.RawMessage  `json:"output"`
	Failure    holdfast.Failure `json:"failure"`
	Data       json.RawMessage  `json:"data"` // of [holdfast.Context.Emit]
	Operation  json.RawMessage  `json:"operation"`
	Submission json.RawMessage  `json:"submission"`
	Rollback   json.RawMessage  `json:"rollback"`
	// Calls are those of a run that has failed or was cancelled. With CallsTruncated, there are more.
	Calls          []holdfast.CallOutcome `json:"calls"`
	CallsTruncated bool                   `json:"calls_truncated"`
	// ContinuedAs is the run that follows one that ended with ContinueAsNew.
	ContinuedAs string `json:"continued_as"`
	// Omitted replaces a body that was too large for Kafka. "holdfast show" has it. [Event.Body] then returns an error,
	// and the body's own field holds a message that is not JSON, so that it cannot be decoded as an empty value.
	Omitted json.RawMessage `json:"omitted"`
	// Raw is the whole event as JSON, also if the topic holds MessagePack.
	Raw json.RawMessage `json:"-"`
}

// Body returns the output, failure, operation, rollback or emitted data, or nil if the event has none.
// The error is [ErrResultGone] if it was too large for Kafka.
func (e *Event) Body() (json.RawMessage, error) {
	if e.Omitted != nil {
		var omitted struct{ Fetch string }
		_ = json.Unmarshal(e.Omitted, &omitted) // the error is returned without the command
		return nil, fmt.Errorf("%w: the body of this event is too large for Kafka; read it with: %s", ErrResultGone, omitted.Fetch)
	}
	if field := e.bodyField(); field != nil {
		return *field, nil
	}
	return nil, nil
}

func (e *Event) bodyField() *json.RawMessage {
	switch family, _, _ := strings.Cut(e.Type, "."); {
	case e.Type == RunSucceeded:
		return &e.Output
	case e.Type == RunFailed || e.Type == RunCancelled || e.Type == SubmissionRejected:
		return &e.Failure.Raw
	case e.Type == RolledBack:
		return &e.Rollback
	case e.Type == SubmissionDuplicate:
		return &e.Submission
	case strings.HasPrefix(e.Type, "operation."):
		return &e.Operation
	case family != e.Type && (family == "run" || family == "submission"):
		return nil
	}
	return &e.Data
}

func (e *Event) ofRun() bool { return strings.HasPrefix(e.Type, "run.") }

func (e *Event) endsRun() bool {
	return e.Type == RunSucceeded || e.Type == RunFailed || e.Type == RunCancelled
}

func parseEvent(value []byte) (*Event, error) {
	event := &Event{Raw: value}
	var err error
	if !bytes.HasPrefix(value, []byte("{")) {
		var text bytes.Buffer
		_, err = msgp.UnmarshalAsJSON(&text, value)
		event.Raw = text.Bytes()
	}
	if err != nil || json.Unmarshal(event.Raw, event) != nil || event.Type == "" {
		return nil, errors.New("the record is not a result event")
	}
	if _, gone := event.Body(); gone != nil && event.bodyField() != nil {
		*event.bodyField() = json.RawMessage("<" + gone.Error() + ">")
	}
	return event, nil
}

// EventsOpts are the options of [Client.Events].
type EventsOpts struct {
	// TaskID selects the events of one task.
	TaskID string
	// Group continues where that consumer group stopped. An event counts as handled once the loop asks for the next.
	Group string
}

// Events yields the tenant's events, from the oldest that Kafka retains, also through an outage of Kafka.
// It ends only after it has yielded an error, such as that of ctx.
func (c *Client) Events(ctx context.Context, opts ...EventsOpts) iter.Seq2[*Event, error] {
	chosen := only(opts)
	return func(yield func(*Event, error) bool) {
		ctx, release := c.bound(ctx)
		defer release()
		if err := c.events(ctx, chosen, yield); err != nil {
			yield(nil, err)
		}
	}
}

// events returns nil if the loop has ended.
func (c *Client) events(ctx context.Context, opts EventsOpts, yield func(*Event, error) bool) error {
	var topics []string
	if err := c.request(ctx, func(ctx context.Context) error {
		partitions, err := c.topics.partitions(ctx)
		topics = topicsOf(partitions)
		return err
	}); err != nil {
		return err
	}
	options := []kgo.Opt{kgo.ConsumeTopics(topics...)}
	if opts.Group != "" {
		options = append(options, kgo.ConsumerGroup(opts.Group), kgo.AutoCommitMarks())
	}
	consumer, err := c.connect(options...)
	if err != nil {
		return err
	}
	defer consumer.Close() // which commits the marked offsets
	for refreshed := time.Now(); ctx.Err() == nil; {
		limited, cancel := context.WithTimeout(ctx, refreshInterval)
		if time.Since(refreshed) > refreshInterval {
			partitions, _ := c.topics.partitions(limited) // an outage only delays new topics
			for _, topic := range topicsOf(partitions) {
				if !slices.Contains(topics, topic) {
					topics = append(topics, topic)
					consumer.AddConsumeTopics(topic)
				}
			}
			refreshed = time.Now()
		}
		fetches := consumer.PollFetches(limited)
		cancel()
		for record := range fetches.RecordsAll() {
			event, err := parseEvent(record.Value)
			if err != nil {
				return fmt.Errorf("offset %d of partition %d of %s: %w", record.Offset, record.Partition, record.Topic, err)
			}
			wanted := event.TenantID == c.config.TenantID && (opts.TaskID == "" || opts.TaskID == event.TaskID)
			if ctx.Err() != nil {
				break
			} else if wanted && !yield(event, nil) {
				return nil
			}
			consumer.MarkCommitRecords(record)
		}
		if err := fetchError(fetches); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
