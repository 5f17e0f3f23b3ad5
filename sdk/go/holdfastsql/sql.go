// Package holdfastsql connects transactional tools and Enqueue to PostgreSQL through database/sql.
package holdfastsql

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/appdb"
)

var otherDatabase = regexp.MustCompile(`(?i)mysql|sqlite|mssql|oracle|godror`)

// DB adapts db for [holdfast.NewTransactionalTool]. The caller still owns it. DB panics if the driver is known to be for
// another database than PostgreSQL, if db is limited to one connection, or unless it comes from [Open] or [OpenDB].
func DB(db *sql.DB, opts ...sql.TxOptions) holdfast.Database[*sql.Tx] {
	chosen := appdb.Only(opts)
	if driver := fmt.Sprintf("%T", db.Driver()); otherDatabase.MatchString(driver) {
		panic("holdfast: a transactional tool needs PostgreSQL, but the driver is " + driver)
	}
	found, ok := pools.Load(db)
	if !ok {
		panic("holdfast: a transactional tool needs a pool that can refuse it a second connection; open it with holdfastsql.Open or OpenDB")
	}
	if db.Stats().MaxOpenConnections == 1 {
		panic("holdfast: a transactional tool needs a pool of at least two connections; raise SetMaxOpenConns")
	}
	pool := found.(*connector)
	return holdfast.Database[*sql.Tx]{Guard: &pool.guard, Begin: func(ctx context.Context) (*sql.Tx, appdb.Session, error) {
		release := pool.reserve()
		tx, err := db.BeginTx(ctx, &chosen)
		if err != nil {
			release()
			return nil, appdb.Session{}, err
		}
		s := session(tx)
		s.Commit = func(context.Context) error { defer release(); return tx.Commit() }
		s.Rollback = func(context.Context) error { defer release(); return tx.Rollback() }
		return tx, s, nil
	}}
}

// Enqueue submits a task that starts if and only if tx commits. holdfast's schema must be in the same database, and tx
// must be READ COMMITTED. Without a TaskID it fails in a task function, where a replay would repeat it.
func Enqueue[In, Out any](ctx context.Context, tx *sql.Tx, task *holdfast.Task[In, Out], input In, opts ...holdfast.EnqueueOpts) (holdfast.Enqueued, error) {
	taskID, runID, err := appdb.Enqueue(ctx, session(tx), task.Name(), input, appdb.Options(appdb.Only(opts)))
	return holdfast.Enqueued{TaskID: taskID, RunID: runID}, err
}

func session(tx *sql.Tx) appdb.Session {
	return appdb.Session{
		Exec: func(ctx context.Context, statement string, args ...any) error {
			_, err := tx.ExecContext(ctx, statement, args...)
			return err
		},
		Text: func(ctx context.Context, query string, args ...any) (text string, err error) {
			err = tx.QueryRowContext(ctx, query, args...).Scan(&text)
			return text, err
		},
		Commit:   func(context.Context) error { return tx.Commit() },
		Rollback: func(context.Context) error { return tx.Rollback() },
		Ended:    sql.ErrTxDone,
	}
}
