package holdfast

// This file has the context of a step with a timeout. Unlike that of context.WithTimeout, its deadline can move.

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

type deadlineContext struct {
	context.Context
	deadline *atomic.Pointer[time.Time]
	done     chan struct{} // its own, so that derived contexts take their error from Err
}

// withMovingDeadline leaves it to the caller to cancel the context, with the cause DeadlineExceeded.
func withMovingDeadline(parent context.Context, deadline *atomic.Pointer[time.Time]) (context.Context, context.CancelCauseFunc) {
	inner, cancel := context.WithCancelCause(parent)
	c := &deadlineContext{inner, deadline, make(chan struct{})}
	finish := sync.OnceFunc(func() { close(c.done) })
	context.AfterFunc(inner, finish)
	return c, func(cause error) {
		cancel(cause)
		finish()
	}
}

func (c *deadlineContext) Deadline() (time.Time, bool) {
	own := *c.deadline.Load()
	if inherited, ok := c.Context.Deadline(); ok && inherited.Before(own) {
		return inherited, true
	}
	return own, true
}

func (c *deadlineContext) Done() <-chan struct{} { return c.done }

func (c *deadlineContext) Err() error {
	select {
	case <-c.done:
	default:
		return nil
	}
	if context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}
