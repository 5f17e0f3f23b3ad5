package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

const timeoutType = "TimeoutError"

// StepOpts control the attempts of a step.
type StepOpts struct {
	// Attempts is the number of attempts. Default: the limit of the run, usually none.
	Attempts int
	// Delay is the back-off after the first failure. It doubles up to MaxDelay, with jitter. Defaults: 1 s and 1 hour.
	Delay, MaxDelay time.Duration
	// Timeout limits each attempt. Default: the task's timeout.
	Timeout time.Duration
	// Undo is sent if the run fails, is cancelled or rolls back.
	Undo *Undo
}

// Step executes fn and records its result. Use it for reads and computation: fn executes again if a crash comes
// before the record. Names may repeat.
//
// fn has its own goroutine. Its context is cancelled after the timeout, and when the run ends or moves.
// A panic or an error other than a [FailError] is retried. The final failure is [ErrStepFailed].
func Step[T any](ctx *Context, name string, fn func(context.Context) (T, error), opts ...StepOpts) (T, error) {
	return StartStep(ctx, name, fn, opts...).Wait()
}

// StartStep is [Step] without waiting.
func StartStep[T any](ctx *Context, name string, fn func(context.Context) (T, error), opts ...StepOpts) *Future[T] {
	s := &step{opts: only(opts), name: name, ctx: ctx.ctx, source: fn}
	s.execute = func(stepCtx context.Context, invocation *Invocation) (string, error) {
		var value T
		err := ctx.run.app.around(stepCtx, invocation, func(stepCtx context.Context) (err error) {
			value, err = fn(stepCtx)
			return err
		})
		if err != nil {
			return "", err
		}
		text, err := jsonvalue.EncodeResult("the result", value)
		if err != nil {
			return "", &FailError{Reason: reasonInvalidResult, Err: err}
		}
		return string(text), nil
	}
	err := names.Action(name)
	if o := s.opts; o.Attempts < 0 || o.Delay < 0 || o.MaxDelay < 0 || o.Timeout < 0 || max(o.Delay, o.MaxDelay) > maxDelay {
		err = fmt.Errorf("the options of step %q must not be negative, and its delays at most 366 days", name)
	}
	if s.opts.Undo != nil {
		err = cmp.Or(err, s.opts.Undo.err)
	}
	return begin[T](ctx, err, func(r *run, b *branch) (*node, error) {
		s.action = r.create(b, "step", name)
		r.stepsSince++
		if s.opts.Undo != nil {
			if err := r.registerUndo(b, s.action, s.opts.Undo.call); err != nil {
				return nil, err
			}
		}
		if r.unanswered && !r.journal.replaying() {
			r.journal.add(work{entry: &wire.Entry{Type: "response", Name: s.action.name}})
		}
		r.unanswered = false
		r.steps.queued = append(r.steps.queued, s)
		return s.action, nil
	})
}

type step struct {
	action  *node
	name    string
	opts    StepOpts
	ctx     context.Context
	source  any
	execute func(context.Context, *Invocation) (string, error)
}

type attempt struct {
	*step
	ctx      context.Context
	cancel   context.CancelCauseFunc
	deadline atomic.Pointer[time.Time]
	timer    *time.Timer
	began    time.Time
	number   int // from 1

	returned   bool // its function has
	leftBehind bool // the task has succeeded without waiting for it
}

type steps struct {
	queued    []*step
	running   map[*attempt]bool
	unused    map[*node]bool    // the run has yet to finish these after the function has returned
	lingering map[*attempt]bool // abandoned, but still executing
}

// dueSteps returns the steps that may start now, and the time of the next retry or 0.
func (r *run) dueSteps() (due []*step, nextMS int64) {
	r.steps.queued = slices.DeleteFunc(r.steps.queued, func(s *step) bool { return s.action.done })
	now := r.nowMS()
	for _, s := range r.steps.queued {
		if last := r.journal.attempts[s.action.name]; s.action.suspended {
			continue
		} else if last != nil && last.Until > now && !s.action.cancelled {
			nextMS = earliest(nextMS, last.Until)
		} else {
			due = append(due, s)
		}
	}
	return due, nextMS
}

// startSteps takes a subsequence of the queue.
func (r *run) startSteps(due []*step) {
	r.steps.queued = slices.DeleteFunc(r.steps.queued, func(s *step) bool {
		if len(due) == 0 || due[0] != s {
			return false
		}
		due = due[1:]
		if s.action.cancelled {
			r.endCancelled(s)
		} else {
			r.startAttempt(s)
		}
		return true
	})
}

func (r *run) startAttempt(s *step) {
	invocation := *r.invocation.as("step", s.name)
	a := &attempt{step: s, began: time.Now(), number: 1}
	if last := r.journal.attempts[s.action.name]; last != nil {
		a.number += last.Failures
	}
	from := &origin{invocation: &invocation, step: s.action.name, run: r, attempt: a}
	if r.steps.running == nil {
		r.steps.running = map[*attempt]bool{}
	}
	r.steps.running[a] = true
	if s.opts.Timeout > 0 {
		a.ctx, a.cancel = withMovingDeadline(from.attach(s.ctx), &a.deadline)
	} else {
		a.ctx, a.cancel = context.WithCancelCause(from.attach(s.ctx))
	}
	r.restartTimeout(a)
	a.timer = time.AfterFunc(cmp.Or(s.opts.Timeout, r.timeout), func() {
		r.update(func() {
			if left := time.Until(*a.deadline.Load()); left > 0 && r.steps.running[a] {
				a.timer.Reset(left)
			} else {
				r.expire(a)
			}
		})
	})
	go func() {
		defer from.adoptGoroutine()()
		var value string
		guard(func() (err error) {
			value, err = s.execute(a.ctx, &invocation)
			return err
		}, func(err error) { r.attemptEnded(a, value, err) })
	}()
}

// restartTimeout returns false if the attempt is over.
func (r *run) restartTimeout(a *attempt) bool {
	if r.steps.running[a] {
		deadline := time.Now().Add(cmp.Or(a.opts.Timeout, r.timeout))
		a.deadline.Store(&deadline)
	}
	return r.steps.running[a]
}

// attemptEnded takes the lock.
func (r *run) attemptEnded(a *attempt, value string, err error) {
	var outcome verdict
	if err != nil {
		outcome = classify(err, a.source)
	}
	r.update(func() {
		a.returned = true
		delete(r.steps.lingering, a)
		switch {
		case err != nil && a.opts.Timeout > 0 && errors.Is(a.ctx.Err(), context.DeadlineExceeded):
			r.expire(a)
		case a.leftBehind && err == nil:
			r.warnOutlived(a)
		case !r.stopAttempt(a):
		case err != nil:
			r.attemptFailed(a, outcome)
		default:
			r.arrived(a.action, r.nowMS()*1000, r.measured(a, wire.Entry{Value: value}))
		}
	})
}

// stopAttempt returns false if the attempt was over already. It does not wait for a function that ignores its context.
func (r *run) stopAttempt(a *attempt) bool {
	running := r.steps.running[a]
	delete(r.steps.running, a)
	a.timer.Stop()
	a.cancel(nil)
	return running
}

func (r *run) cancelSteps() {
	for a := range r.steps.running {
		r.abandon(a)
	}
}

func (r *run) expire(a *attempt) {
	if !r.steps.running[a] {
		return
	}
	reason, limit := "exception", a.opts.Timeout.String()
	if a.opts.Timeout == 0 {
		if left := r.timeout - time.Since(r.progressedAt); left > 0 { // the task's timeout restarts with each record
			a.timer.Reset(left)
			return
		}
		reason, limit = "timeout", "the task's timeout of "+r.timeout.String()
	} else {
		a.cancel(context.DeadlineExceeded)
	}
	r.abandon(a)
	r.attemptFailed(a, verdict{failure: Failure{
		Reason: reason, Type: timeoutType, Detail: timeoutType + ": no result within " + limit, Traceback: location(a.source),
	}})
}

// measured adds what the journal keeps about an attempt for operators.
func (r *run) measured(a *attempt, entry wire.Entry) wire.Entry {
	ms := time.Since(a.began).Milliseconds()
	entry.MS = &ms
	if last := r.journal.attempts[a.action.name]; last != nil {
		entry.Failures = last.Failures
	}
	return entry
}

func (r *run) attemptLimit(s *step) int { return cmp.Or(s.opts.Attempts, r.maxAttempts) }

// isRequested reports whether the error asks for a retry that uses no attempt.
func (r *run) isRequested(v verdict, limit int) bool {
	counts := limit != wire.NoLimit && !r.shuttingDown.Load()
	return !counts && !v.final && v.delayMS != nil
}

// isReported reports whether a failed attempt goes to [App.OnError]: the last one or, without a limit, the third.
func isReported(attempt, limit int) bool {
	return attempt >= limit || limit == wire.NoLimit && attempt == 3
}

func (r *run) endBackoff() {
	for name, last := range r.journal.attempts {
		if !last.Requested {
			r.journal.attempts[name] = &wire.Entry{Failures: last.Failures}
		}
	}
}

func (r *run) attemptFailed(a *attempt, v verdict) {
	entry := r.measured(a, wire.Entry{})
	failures := entry.Failures + 1
	warn(a.ctx, v.failure.Traceback, "attempt %d of step %q failed: %s", failures, a.action.name, v.failure.Detail)
	attempts := r.attemptLimit(a.step)
	requested := r.isRequested(v, attempts)
	if v.final || isReported(failures, attempts) && !requested {
		r.app.report(*InvocationFrom(a.ctx), v)
	}
	if requested {
		entry.Requested = true
		failures--
	} else if v.final || failures >= attempts {
		entry.Error = string(jsonvalue.Must(v.failure))
		r.arrived(a.action, r.nowMS()*1000, entry)
		return
	}
	delay, limit := milliseconds(cmp.Or(a.opts.Delay, time.Second)), milliseconds(cmp.Or(a.opts.MaxDelay, max(time.Hour, a.opts.Delay)))
	entry.Probe = attempts == math.MaxInt32 && v.delayMS == nil && delay <= 2000 && limit == time.Hour.Milliseconds()
	for i := 1; i < failures && delay < limit; i++ {
		delay *= 2
	}
	delay = min(delay, limit)
	delay -= rand.Int64N(delay/2 + 1)
	if v.delayMS != nil {
		delay = *v.delayMS
	}
	entry.Type, entry.Name, entry.Failures, entry.Until = "attempt", a.action.name, failures, r.nowMS()+delay
	entry.Error = string(jsonvalue.Must(Failure{Reason: v.failure.Reason, Detail: v.failure.Detail})) // the log has the rest
	r.journal.attempts[entry.Name] = &entry
	r.journal.add(work{entry: &entry})
	r.steps.queued = append(r.steps.queued, a.step)
}
