package holdfast

// This file keeps the progress that steps and plain jobs save for their next attempt.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"

	"holdfast.local/holdfast/internal/jsonvalue"
)

const plainJob = "$task"

var errNoProgress = invalidUse(errors.New("progress belongs to a step or a plain job; pass the context of one"))

// progress needs the run's lock.
type progress struct {
	values, unsent      map[string]json.RawMessage
	waiting, committing []chan error
}

func (p *progress) add(step string, text json.RawMessage, saved chan error) {
	if p.unsent == nil {
		p.unsent = map[string]json.RawMessage{}
	}
	p.values[step], p.unsent[step], p.waiting = text, text, append(p.waiting, saved)
}

func (p *progress) load(saved map[string]json.RawMessage) {
	p.values = map[string]json.RawMessage{}
	maps.Copy(p.values, saved)
}

func (p *progress) take() map[string]json.RawMessage {
	taken := p.unsent
	p.unsent, p.waiting, p.committing = nil, nil, append(p.committing, p.waiting...)
	return taken
}

// settle answers the saves of the last commit or, with an error, all of them.
func (p *progress) settle(err error) {
	if err != nil {
		p.take()
	}
	for _, saved := range p.committing {
		saved <- err
	}
	p.committing = nil
}

// progressOwner returns nil unless a step or plain job is calling.
func progressOwner(ctx context.Context) *origin {
	from := originOf(ctx)
	if from == nil || from.run == nil {
		return nil
	}
	from.run.mu.Lock()
	defer from.run.mu.Unlock()
	if from.attempt == nil && len(from.run.actions) > 0 {
		return nil
	}
	return from
}

// Progress returns what a step or plain job last saved, in any of its attempts, or else the zero value.
func Progress[T any](ctx context.Context) (value T, err error) {
	from := progressOwner(ctx)
	if from == nil {
		return value, errNoProgress
	}
	from.run.mu.Lock()
	text := from.run.progress.values[cmp.Or(from.step, plainJob)]
	from.run.mu.Unlock()
	if text == nil {
		return value, nil
	}
	return jsonvalue.Decode[T](text)
}

// SaveProgress replaces the progress of a step or plain job with a value of up to 250,000 bytes, and restarts its
// timeout, which moves the deadline of a step's context. It returns once the value is durable, or with
// [context.Canceled] if the attempt has ended. Any goroutine may call it.
func SaveProgress(ctx context.Context, value any) error {
	from := progressOwner(ctx)
	if from == nil {
		return errNoProgress
	}
	text, err := encodeLive("the progress", value, jsonvalue.Encode)
	if err != nil {
		return invalidUse(err)
	}
	r, saved := from.run, make(chan error, 1)
	r.update(func() {
		switch {
		case r.closed || from.attempt == nil && r.ending != nil || from.attempt != nil && !r.restartTimeout(from.attempt):
			saved <- context.Canceled
		case r.journal.replaying(): // the function has passed this point before
			saved <- nil
		default:
			r.progress.add(cmp.Or(from.step, plainJob), text, saved)
			r.savePlainJob()
		}
	})
	return <-saved
}

// savePlainJob commits at once, because a plain job is never idle.
func (r *run) savePlainJob() {
	if r.progress.unsent != nil && len(r.actions) == 0 && r.send != nil && !r.saving && r.ending == nil {
		r.commit(nil)
	}
}

// ShuttingDown reports whether the worker's grace period has begun. To continue on another worker, a step or plain job
// saves its progress and returns [RetryAfter] without a delay.
func ShuttingDown(ctx context.Context) bool {
	from := originOf(ctx)
	return from != nil && from.run != nil && from.run.shuttingDown.Load()
}
