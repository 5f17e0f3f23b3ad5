// Keeps the function of a transactional tool from taking a second connection.

package appdb

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"holdfast.local/holdfast/internal/goroutine"
)

// ErrSecondConnection means that a tool's function used a pool.
var ErrSecondConnection = errors.New("a transactional tool cannot use a second connection, because each attempt would " +
	"repeat those writes; use its transaction, or context.WithoutCancel(ctx) to read another database")

// Guard is the check that a pool makes before it gives out a connection. It is safe for concurrent use.
type Guard struct {
	running atomic.Int64
	tools   sync.Map // *confined by goroutine ID
}

// Check fails the tool on this pool whose function is the caller, or is the origin of ctx.
func (g *Guard) Check(ctx context.Context) error {
	if g.running.Load() == 0 {
		return nil
	}
	found, _ := g.tools.Load(goroutine.ID())
	if found == nil {
		found = ctx.Value(g)
	}
	if c, ok := found.(*confined); ok && !c.over.Load() {
		c.refused.Store(true)
		return ErrSecondConnection
	}
	return nil
}

// Other pools have no Guard, and a full pool would wait before its check. database/sql and pgxpool both call Done
// first, so the context also recognizes them by the caller's name.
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

// Confine runs a tool's function, and reports whether a pool has refused it. The caller must cancel parent after the
// transaction.
func (g *Guard) Confine(parent context.Context, fn func(context.Context)) (refused bool) {
	c, id := &confined{}, goroutine.ID()
	c.Context, c.cancel = context.WithCancelCause(context.WithValue(parent, g, c))
	g.tools.Store(id, c)
	g.running.Add(1)
	defer func() {
		c.over.Store(true)
		g.tools.Delete(id)
		g.running.Add(-1)
	}()
	fn(c)
	return c.refused.Load()
}

// Database is a guarded pool.
type Database[Tx any] struct {
	Begin Begin[Tx]
	Guard *Guard
}
