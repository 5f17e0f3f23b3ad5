package holdfast

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

// Context is the first argument of a task function. Everything that it starts is recorded for replay.
//
// Only the task function and the branches of [Go] may start or wait for work. Inside a step, that fails the step.
// From any other goroutine it fails the run, with the reason invalid_use; a method that cannot return an error also ends
// that goroutine. The IDs and the methods of [context.Context] may be used anywhere. As a context.Context,
// it is done when this execution ends, is cancelled or leaves memory.
type Context struct {
	ctx context.Context
	run *run
}

// Deadline implements [context.Context].
func (c *Context) Deadline() (time.Time, bool) { return c.ctx.Deadline() }

// Done implements [context.Context].
func (c *Context) Done() <-chan struct{} { return c.ctx.Done() }

// Err implements [context.Context].
func (c *Context) Err() error { return c.ctx.Err() }

// Value implements [context.Context].
func (c *Context) Value(key any) any { return c.ctx.Value(key) }

// TenantID returns the task's tenant.
func (c *Context) TenantID() string { return c.run.invocation.TenantID }

// TaskID returns the ID that the task was submitted with.
func (c *Context) TaskID() string { return c.run.invocation.TaskID }

// RunID changes when the task is retried, so keep it out of tool requests.
func (c *Context) RunID() string { return c.run.invocation.RunID }

// Traceparent returns the submission's W3C trace context, or "".
func (c *Context) Traceparent() string { return c.run.invocation.Traceparent }

// Attempt returns 1, plus the attempts that have failed in a row: on a step's goroutine those of the step.
// It differs on replay, so it must not decide what to start.
func (c *Context) Attempt() int {
	c.run.mu.Lock()
	defer c.run.mu.Unlock()
	if from := goroutineOrigin(); from != nil && from.attempt != nil {
		return from.attempt.number
	}
	return c.run.attempt
}

// IsLastAttempt reports whether the step or run fails for good when this attempt fails. Like Attempt, it differs on replay.
func (c *Context) IsLastAttempt() bool {
	c.run.mu.Lock()
	defer c.run.mu.Unlock()
	if from := goroutineOrigin(); from != nil && from.attempt != nil {
		return from.attempt.number >= c.run.attemptLimit(from.attempt.step)
	}
	return c.run.attempt >= c.run.maxAttempts
}

// The ID of a manual firing ends with a version 7 UUID, which begins with the time.
var firing = regexp.MustCompile(`^schedule:.+:(?:(\d{8}T\d{6}Z)$|manual-([0-9a-f]{8})-([0-9a-f]{4})-7)`)

// ScheduledAt returns the time for which a schedule started the task, in UTC; after "schedule run", that command's.
// For other tasks it is the zero time.
func (c *Context) ScheduledAt() time.Time {
	found := firing.FindStringSubmatch(c.TaskID())
	if found == nil {
		return time.Time{}
	}
	if ms, err := strconv.ParseInt(found[2]+found[3], 16, 64); err == nil {
		return time.Unix(ms/1000, 0).UTC()
	}
	at, _ := time.Parse("20060102T150405Z", found[1])
	return at
}

// Replaying reports whether this code has executed before. Use it only to suppress repeated log lines or metrics.
func (c *Context) Replaying() bool { return c.run.repeating() }

// Now returns the database's time in UTC, to the millisecond. It is the same on every replay.
func (c *Context) Now() time.Time {
	r, b := c.run, c.run.mustEnter()
	defer r.mu.Unlock()
	return time.UnixMilli(start(r, r.create(b, "value", "$now"), r.nowMS(), work{})).UTC()
}

// UUID returns a random UUID. It is the same on every replay.
func (c *Context) UUID() string {
	r, b := c.run, c.run.mustEnter()
	defer r.mu.Unlock()
	action := r.create(b, "value", "$uuid")
	return start(r, action, names.HashedUUID(cmp.Or(r.seed, names.UUID())+action.name), work{})
}

// Patched guards a change of code. It returns false in runs that passed this point before the guard was added.
// It panics if the name is empty or cannot be stored.
func (c *Context) Patched(change string) bool {
	if err := names.Action(change); err != nil {
		panic("holdfast: " + err.Error())
	}
	r, b := c.run, c.run.mustEnter()
	defer r.mu.Unlock()
	return r.patched(b, patchPrefix+change)
}

// Sleep waits without occupying a worker.
func (c *Context) Sleep(d time.Duration) { c.sleep(c.StartSleep(d)) }

// SleepUntil waits until the database's clock reaches t.
func (c *Context) SleepUntil(t time.Time) { c.sleep(c.StartSleepUntil(t)) }

func (c *Context) sleep(timer *Future[struct{}]) {
	r, b := c.run, c.run.mustEnter()
	defer r.mu.Unlock()
	r.await(b, []*node{timer.node}, false)
}

// StartSleep is [Context.Sleep] without waiting.
func (c *Context) StartSleep(d time.Duration) *Future[struct{}] {
	return c.startSleep(func(nowMS int64) int64 { return nowMS + milliseconds(d) })
}

// StartSleepUntil is [Context.SleepUntil] without waiting.
func (c *Context) StartSleepUntil(t time.Time) *Future[struct{}] {
	const lastSecond = 253_402_300_799 // of the year 9999
	until := min(max(t.Unix(), 0), lastSecond)*1000 + milliseconds(time.Duration(t.Nanosecond()))
	return c.startSleep(func(int64) int64 { return until })
}

func (c *Context) startSleep(deadline func(nowMS int64) int64) *Future[struct{}] {
	return begin[struct{}](c, nil, func(r *run, b *branch) (*node, error) {
		action, until := r.create(b, "sleep", "$sleep"), deadline(r.nowMS())
		r.addWait(action, &until)
		return action, nil
	})
}

// Timeout limits a wait for a signal or event, as in holdfast.Timeout(time.Hour). Zero takes only what has arrived.
type Timeout time.Duration

// Signal returns the payload of the next signal with this name, which may have arrived already.
// Its errors are [ErrSignalTimeout] and [ErrInvalidSignal].
func Signal[T any](ctx *Context, name string, timeout ...Timeout) (T, error) {
	return StartSignal[T](ctx, name, timeout...).Wait()
}

// StartSignal is [Signal] without waiting. It consumes a signal only while something waits for the future.
func StartSignal[T any](ctx *Context, name string, timeout ...Timeout) *Future[T] {
	return startWait[T](ctx, name, false, timeout, names.Identifier("signal name", name))
}

// Event is like [Signal], for the next event from a source with this name and key. Write an integer key in decimal.
func Event[T any](ctx *Context, name, key string, timeout ...Timeout) (T, error) {
	return StartEvent[T](ctx, name, key, timeout...).Wait()
}

// StartEvent is [Event] without waiting.
func StartEvent[T any](ctx *Context, name, key string, timeout ...Timeout) *Future[T] {
	signal, err := names.Keyed(name, key)
	return startWait[T](ctx, signal, false, timeout, err)
}

func startWait[T any](ctx *Context, signal string, replies bool, timeout []Timeout, err error) *Future[T] {
	limit := milliseconds(time.Duration(only(timeout)))
	return begin[T](ctx, err, func(r *run, b *branch) (*node, error) {
		action := r.create(b, "signal", "$signal:"+signal)
		action.signal, action.replies = signal, replies
		if until := r.nowMS() + limit; len(timeout) > 0 {
			r.addWait(action, &until)
		} else {
			r.addWait(action, nil)
		}
		return action, nil
	})
}

// record starts an action that has no result.
func (c *Context) record(invalid error, add func(*run, *branch)) error {
	b, err := c.run.enter()
	if err != nil {
		return err
	}
	defer c.run.mu.Unlock()
	if invalid != nil {
		return invalidUse(invalid)
	}
	add(c.run, b)
	return nil
}

// Emit publishes an event on the results topic, once. data is a struct, a map or nil.
func (c *Context) Emit(eventType string, data any) error {
	body, err := jsonvalue.EncodeEvent(fmt.Sprintf("event %.80q", eventType), data)
	if family, _, dotted := strings.Cut(strings.ToLower(eventType), "."); dotted &&
		(family == "run" || family == "operation" || family == "submission") {
		err = fmt.Errorf("event type %q is reserved", eventType)
	}
	return c.record(cmp.Or(names.Identifier("event type", eventType), err), func(r *run, b *branch) {
		r.rehearsal.send(body)
		start[any](r, r.create(b, "event", "$event:"+eventType), nil, work{event: &wire.Event{Type: eventType, Body: body}})
	})
}

// Header is a header of a Kafka message.
type Header struct {
	Key   string
	Value []byte
}

// Publish sends a message to a topic of the pod's publish.topics, once. An empty key is no key. The value is sent as
// it is if it is a []byte, as a tombstone if it is nil, and otherwise as JSON.
// Key, value and up to 50 headers may have 450,000 bytes together.
func (c *Context) Publish(topic, key string, value any, headers ...Header) error {
	message, err := newMessage(topic, key, value, headers)
	return c.record(err, func(r *run, b *branch) {
		action, sum := r.create(b, "event", publishPrefix+topic), digest(jsonvalue.Must(message))
		r.rehearsal.send(sum)
		if r.journal.published[sum] > 0 { // by an earlier run; each such message answers one call
			r.journal.published[sum]--
			start[any](r, action, nil, work{})
		} else {
			start[any](r, action, sum, work{message: message})
		}
	})
}

var topicName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)

func newMessage(topic, key string, value any, headers []Header) (*wire.Message, error) {
	const maxBytes, maxHeaders = 450_000, 50
	if !topicName.MatchString(topic) {
		return nil, fmt.Errorf("%.260q is not a valid Kafka topic name", topic)
	}
	what := fmt.Sprintf("the message for %q", topic)
	message := &wire.Message{Topic: topic, Headers: map[string][]byte{}}
	if key != "" {
		message.Key = []byte(key)
	}
	if raw, ok := value.([]byte); ok {
		message.Value = append(raw[:0:0], raw...)
	} else if value != nil {
		text, err := jsonvalue.Encode(what, value)
		if err != nil {
			return nil, err
		}
		message.Value = text
	}
	size := len(message.Key) + len(message.Value)
	for _, h := range headers {
		if h.Key == "" || h.Key == "holdfast-message-id" || !utf8.ValidString(h.Key) || strings.Contains(h.Key, "\x00") ||
			message.Headers[h.Key] != nil {
			return nil, fmt.Errorf("the header name %.80q of %s is invalid, reserved or repeated", h.Key, what)
		}
		message.Headers[h.Key], size = append([]byte{}, h.Value...), size+len(h.Key)+len(h.Value)
	}
	if size > maxBytes || len(headers) > maxHeaders {
		return nil, fmt.Errorf("%s has %d bytes and %d headers; the limits are %d and %d", what, size, len(headers), maxBytes, maxHeaders)
	}
	return message, nil
}
