// A driver's connection that consults the guard before its first statement for each borrower.

package holdfastsql

import (
	"context"
	"database/sql/driver"

	"holdfast.local/holdfast/internal/appdb"
)

type contextConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ExecerContext
	driver.QueryerContext
}

// database/sql serializes the calls of a connection.
type conn struct {
	contextConn
	guard *appdb.Guard
	used  bool
}

// firstUse covers a new connection, which the pool may have opened on its own goroutine and does not reset.
func (c *conn) firstUse(ctx context.Context) error {
	if c.used {
		return nil
	}
	err := c.guard.Check(ctx)
	c.used = err == nil
	return err
}

// ResetSession covers a reused connection, with its prepared statements. The pool heeds only ErrBadConn, and in the end
// opens a new connection.
func (c *conn) ResetSession(ctx context.Context) error {
	if c.guard.Check(ctx) != nil {
		return driver.ErrBadConn
	}
	if resetter, ok := c.contextConn.(driver.SessionResetter); ok {
		return resetter.ResetSession(ctx)
	}
	return nil
}

func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if err := c.firstUse(ctx); err != nil {
		return nil, err
	}
	return c.contextConn.BeginTx(ctx, opts)
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if err := c.firstUse(ctx); err != nil {
		return nil, err
	}
	return c.contextConn.ExecContext(ctx, query, args)
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.firstUse(ctx); err != nil {
		return nil, err
	}
	return c.contextConn.QueryContext(ctx, query, args)
}

func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if err := c.firstUse(ctx); err != nil {
		return nil, err
	}
	if preparer, ok := c.contextConn.(driver.ConnPrepareContext); ok {
		return preparer.PrepareContext(ctx, query)
	}
	return c.Prepare(query)
}

func (c *conn) Ping(ctx context.Context) error {
	if pinger, ok := c.contextConn.(driver.Pinger); ok {
		return pinger.Ping(ctx)
	}
	return nil
}

func (c *conn) IsValid() bool {
	validator, ok := c.contextConn.(driver.Validator)
	return !ok || validator.IsValid()
}

func (c *conn) CheckNamedValue(value *driver.NamedValue) error {
	if checker, ok := c.contextConn.(driver.NamedValueChecker); ok {
		return checker.CheckNamedValue(value)
	}
	return driver.ErrSkip
}

func (c *conn) Unwrap() driver.Conn { return c.contextConn }
