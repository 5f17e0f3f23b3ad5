package holdfast

import (
	"context"
	"encoding/json"
	"errors"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

const maxLiveBytes = 250_000

func encodeLive(what string, value any, encode func(string, any) (json.RawMessage, error)) (json.RawMessage, error) {
	text, err := encode(what, value)
	if errors.As(err, new(*jsonvalue.SizeError)) || err == nil && len(text) > maxLiveBytes {
		err = &jsonvalue.SizeError{What: what, Limit: maxLiveBytes}
	}
	return text, err
}

// WriteChunk sends a value of up to 250,000 bytes, such as a model's token, to the readers of the run's stream.
// ctx is a step's context, and any goroutine may use it. It never waits for a reader.
//
// If the step is retried, readers are told to discard its chunks. Once the attempt has ended, chunks are dropped.
// In a tool, a chunk is dropped with a warning.
func WriteChunk(ctx context.Context, value any) error {
	from, _ := ctx.Value(originKey{}).(*origin)
	if from != nil && from.invocation.Operation != nil { // an error would make the call's outcome unknown
		warn(ctx, "", "a chunk was dropped, because only a step can write one")
		return nil
	}
	if from == nil || from.attempt == nil {
		return invalidUse(errors.New("WriteChunk needs the context of a step"))
	}
	text, err := encodeLive("the chunk", value, jsonvalue.EncodeResult)
	if err != nil {
		return invalidUse(err)
	}
	r := from.run
	if r.throttle != nil {
		r.throttle(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.steps.running[from.attempt] && r.send != nil {
		r.send("chunk", wire.Chunk{Step: from.step, Data: string(text)})
	}
	return nil
}

// SetState shows a value of up to 250,000 bytes to clients, from the next commit on. It replaces the previous one.
func (c *Context) SetState(value any) error {
	text, err := encodeLive("the state", value, jsonvalue.Encode)
	return c.record(err, func(r *run, _ *branch) {
		if r.journal.state == nil {
			r.journal.add(work{})
		}
		r.journal.state = text
	})
}

// Request is a signal whose sender may be waiting for a reply.
type Request[T any] struct {
	Payload T
	// Record is the Kafka record whose value is the payload, or nil unless a source sent the signal.
	Record *KafkaRecord

	ctx      *Context
	signalID string
}

// Reply answers the sender with a value of up to 250,000 bytes, at the next commit. Only the first reply counts.
func (q *Request[T]) Reply(value any) error {
	text, err := encodeLive("the reply", value, jsonvalue.EncodeResult)
	return q.ctx.record(err, func(r *run, b *branch) {
		start(r, r.create(b, "value", "$reply:"+q.signalID), string(text), work{})
	})
}

// Receive is like [Signal], for a signal that the task replies to, or whose Kafka record it reads.
func Receive[T any](ctx *Context, name string, timeout ...Timeout) (*Request[T], error) {
	return StartReceive[T](ctx, name, timeout...).Wait()
}

// StartReceive is [Receive] without waiting.
func StartReceive[T any](ctx *Context, name string, timeout ...Timeout) *Future[*Request[T]] {
	return startReceive[T](ctx, name, timeout, names.Identifier("signal name", name))
}

// ReceiveEvent is like [Event], and also returns the event's Kafka record.
func ReceiveEvent[T any](ctx *Context, name, key string, timeout ...Timeout) (*Request[T], error) {
	return StartReceiveEvent[T](ctx, name, key, timeout...).Wait()
}

// StartReceiveEvent is [ReceiveEvent] without waiting.
func StartReceiveEvent[T any](ctx *Context, name, key string, timeout ...Timeout) *Future[*Request[T]] {
	signal, err := names.Keyed(name, key)
	return startReceive[T](ctx, signal, timeout, err)
}

func startReceive[T any](ctx *Context, signal string, timeout []Timeout, invalid error) *Future[*Request[T]] {
	future := startWait[*Request[T]](ctx, signal, true, timeout, invalid)
	future.decode = func(text json.RawMessage) (*Request[T], error) {
		payload, err := jsonvalue.Accept[T](text)
		return &Request[T]{payload, kafkaRecord(future.node.record), ctx, future.node.signalID}, err
	}
	return future
}
