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
// another database than PostgreSQL.
func DB(db *sql.DB, opts ...sql.TxOptions) holdfast.Database[*sql.Tx] {
	chosen := appdb.Only(opts)
	if driver := fmt.Sprintf("%T", db.Driver()); otherDatabase.MatchString(driver) {
		panic("holdfast: a transactional tool needs PostgreSQL, but the driver is " + driver)
	}
	return func(ctx context.Context) (*sql.Tx, appdb.Session, error) {
		tx, err := db.BeginTx(ctx, &chosen)
		return tx, session(tx), err
	}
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
