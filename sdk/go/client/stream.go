package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

const (
	reconnectTime = time.Minute
	retryPause    = 250 * time.Millisecond
	maxEventBytes = 4 << 20
	replyWait     = 10 * time.Second // of one request for a reply
)

// ErrNoReply means that the run ended without replying to a request.
var ErrNoReply = errors.New("the run ended without a reply")

var errInvalidEvent = errors.New("the stream has an invalid event")

// StreamEvent is an item of a run's stream.
type StreamEvent struct {
	// Type is "chunk", "reset" (discard the chunks of Step), "gap" (something may be missing), "state", "log" or "end".
	Type string
	// Position lets a later [Client.Stream] continue after this event.
	Position string
	Step     string
	Index    int // of a chunk, from 0 in each attempt
	// Data is the value of a chunk or state, and otherwise the event's object.
	Data json.RawMessage
}

// StreamOpts are the options of [Client.Stream].
type StreamOpts struct {
	After string // a [StreamEvent.Position]
	Logs  bool   // includes the run's log lines
}

// Stream yields the stream of the task's latest run, up to its "end" event or an error. It needs the API, and
// reconnects for up to a minute. The error is [ErrTaskNotFound] if the task is not stored within five seconds.
func (c *Client) Stream(ctx context.Context, taskID string, opts ...StreamOpts) iter.Seq2[*StreamEvent, error] {
	chosen := only(opts)
	return func(yield func(*StreamEvent, error) bool) {
		ctx, release := c.bound(ctx)
		defer release()
		s := &stream{api: c.api, taskID: taskID, opts: chosen, yield: yield}
		err := c.needAPI(taskID)
		for began := time.Now(); err == nil && !s.ended; {
			err = s.read(ctx)
			err = retry(ctx, err, began, s.heard)
		}
		if err != nil && !s.ended {
			yield(nil, notFound(err))
		}
	}
}

func (c *Client) needAPI(taskID string) error {
	if c.api == nil {
		return ErrNoAPI
	}
	return names.ID("task ID", taskID)
}

// retry returns nil, after a pause, if a request that failed with err should be repeated. heard is the time of the
// API's last answer. An address that has never answered is more likely wrong than restarting.
func retry(ctx context.Context, err error, began, heard time.Time) error {
	transient := !heard.IsZero() && !errors.Is(err, errInvalidEvent) && !errors.Is(err, bufio.ErrTooLong)
	if refusal := (*APIError)(nil); errors.As(err, &refusal) {
		transient = refusal.Status >= http.StatusBadGateway && refusal.Status <= http.StatusGatewayTimeout
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !transient || min(time.Since(began), time.Since(heard)) > reconnectTime:
		return err
	}
	return sleep(ctx, retryPause)
}

type stream struct {
	api    *api
	taskID string
	opts   StreamOpts
	yield  func(*StreamEvent, error) bool
	heard  time.Time
	ended  bool
}

// read follows one connection. It returns nil only once the stream has ended.
func (s *stream) read(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(apiTimeout, cancel) // the server sends a line every five seconds
	defer silence.Stop()
	query := url.Values{"after": {s.opts.After}, "logs": {fmt.Sprint(s.opts.Logs)}}
	response, err := s.api.open(ctx, s.api.target(query, "tasks", s.taskID, "stream"), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	s.ended = response.StatusCode == http.StatusNoContent
	lines, event := bufio.NewScanner(response.Body), new(StreamEvent)
	lines.Buffer(nil, maxEventBytes)
	for !s.ended && lines.Scan() {
		silence.Stop() // the loop's body may take any time
		field, value, isField := bytes.Cut(lines.Bytes(), []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "id":
			event.Position = string(value)
		case "event":
			event.Type = string(value)
		case "data":
			event.Data = bytes.Clone(value)
		case "":
			if !isField && event.Data != nil {
				if err := s.dispatch(event); err != nil {
					return err
				}
				event = new(StreamEvent)
			}
			s.heard = time.Now()
		}
		silence.Reset(apiTimeout)
	}
	if s.ended {
		return nil
	}
	return fmt.Errorf("the stream of task %q was interrupted: %w", s.taskID, cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
}

func (s *stream) dispatch(event *StreamEvent) error {
	var body struct {
		Step        string
		Index       int
		Data, State json.RawMessage
	}
	if err := json.Unmarshal(event.Data, &body); err != nil {
		return fmt.Errorf("task %q: %w: %w", s.taskID, errInvalidEvent, err)
	}
	s.opts.After, event.Step, event.Index = cmp.Or(event.Position, s.opts.After), body.Step, body.Index
	switch event.Type {
	case "chunk":
		event.Data = body.Data
	case "state":
		event.Data = body.State
	case "reset", "gap", "log", "end":
	default:
		return nil
	}
	s.ended = !s.yield(event, nil) || event.Type == "end"
	return nil
}

// State returns the last committed state of the task's latest run, or the zero value if it has set none. It needs the API.
func State[T any](ctx context.Context, c *Client, taskID string) (state T, err error) {
	if _, err := c.Status(ctx, taskID); err != nil { // it waits for a submission that is still in Kafka
		return state, err
	}
	var answer struct{ State json.RawMessage }
	if err := c.api.request(ctx, c.api.target(nil, "tasks", taskID, "state"), nil, &answer); err != nil {
		return state, notFound(err)
	}
	return jsonvalue.Decode[T](answer.State)
}

// Progress returns what each unfinished step of the task has saved; a plain job's key is "$task". It needs the API.
func Progress[T any](ctx context.Context, c *Client, taskID string) (map[string]T, error) {
	if _, err := c.Status(ctx, taskID); err != nil { // it waits for a submission that is still in Kafka
		return nil, err
	}
	answer := struct{ Progress json.RawMessage }{json.RawMessage("{}")}
	if err := c.api.request(ctx, c.api.target(nil, "tasks", taskID, "state"), nil, &answer); err != nil {
		return nil, notFound(err)
	}
	return jsonvalue.Decode[map[string]T](answer.Progress)
}

// RequestOpts are the options of [Request].
type RequestOpts struct {
	// SignalID lets the caller repeat a request: the signal is delivered once, and the reply is fetched again.
	SignalID string
}

// Request sends a signal through the API, and waits for the task's reply until ctx ends.
// It returns [ErrNoReply] if the run ends first.
func Request[T any](ctx context.Context, c *Client, taskID, name string, payload any, opts ...RequestOpts) (reply T, err error) {
	var signal record
	if err := cmp.Or(c.needAPI(taskID), signal.setSignal("signal", name, payload, only(opts).SignalID)); err != nil {
		return reply, err
	}
	ctx, release := c.bound(ctx)
	defer release()
	body := map[string]any{
		"name": name, "payload": signal.Payload, "signal_id": signal.SignalID, "reason": defaultReason, "timeout_ms": replyWait.Milliseconds(),
	}
	for began, heard := time.Now(), (time.Time{}); ; {
		var answer struct {
			Outcome string
			Reply   json.RawMessage
		}
		var refusal *APIError
		switch err := c.api.exchange(ctx, replyWait+apiTimeout, c.api.target(nil, "tasks", taskID, "request"), body, &answer); {
		case err == nil && answer.Outcome == "replied":
			return jsonvalue.Decode[T](answer.Reply)
		case err == nil:
			heard = time.Now()
			_ = sleep(ctx, retryPause) // a server that is full answers at once
		case errors.As(err, &refusal) && refusal.Code == "terminal":
			return reply, fmt.Errorf("task %q: %w", taskID, ErrNoReply)
		case refusal != nil && refusal.Status == http.StatusNotFound && time.Since(began) < notFoundTime:
			_ = sleep(ctx, 100*time.Millisecond) // the submission may still be in Kafka
		default:
			if err = retry(ctx, err, began, heard); err != nil {
				return reply, notFound(err)
			}
		}
	}
}
