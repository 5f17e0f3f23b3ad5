// Keeps the function of a transactional tool from taking a second connection.

package appdb

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
)

// ErrSecondConnection means that a tool's function passed its context to a pool.
var ErrSecondConnection = errors.New("a transactional tool cannot use a second connection, because each attempt would " +
	"repeat those writes; use its transaction, or context.WithoutCancel(ctx) to read another database")

// Neither database/sql nor pgxpool accepts a hook once it is open. Both call Done before they give out a connection,
// so the context recognizes them by the caller's name.
type confined struct {
	context.Context
	over, refused atomic.Bool
	cancel        context.CancelCauseFunc
}

func (c *confined) Done() <-chan struct{} {
	var caller [1]uintptr
	if !c.over.Load() && runtime.Callers(2, caller[:]) == 1 {
		frame, _ := runtime.CallersFrames(caller[:]).Next()
		if name := frame.Function; name == "database/sql.(*DB).conn" ||
			strings.HasPrefix(name, "github.com/jackc/puddle") && strings.HasSuffix(name, ".Acquire") {
			c.refused.Store(true)
			c.cancel(ErrSecondConnection)
		}
	}
	return c.Context.Done()
}

// Confine returns the context for a tool's function. Call end once that has returned: it reports whether a pool was
// refused. The caller must cancel parent after the transaction.
func Confine(parent context.Context) (ctx context.Context, end func() (refused bool)) {
	c := &confined{}
	c.Context, c.cancel = context.WithCancelCause(parent)
	return c, func() bool {
		c.over.Store(true)
		return c.refused.Load()
	}
}
