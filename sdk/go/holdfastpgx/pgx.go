// Package holdfastpgx connects transactional tools and Enqueue to PostgreSQL through pgx.
package holdfastpgx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/appdb"
)

// DB adapts pool for [holdfast.NewTransactionalTool]. The caller still owns it. DB panics unless pool comes from [New]
// or [NewWithConfig].
func DB(pool *pgxpool.Pool, opts ...pgx.TxOptions) holdfast.Database[pgx.Tx] {
	chosen := appdb.Only(opts)
	tracer, ok := pool.Config().ConnConfig.Tracer.(*guardTracer)
	if !ok {
		panic("holdfast: a transactional tool needs a pool that can refuse it a second connection; create it with holdfastpgx.New or NewWithConfig")
	}
	return holdfast.Database[pgx.Tx]{Guard: &tracer.guard, Begin: func(ctx context.Context) (pgx.Tx, appdb.Session, error) {
		tx, err := pool.BeginTx(ctx, chosen)
		if err != nil {
			return nil, appdb.Session{}, err
		}
		return tx, session(tx), nil
	}}
}

// Enqueue submits a task that starts if and only if tx commits. holdfast's schema must be in the same database, and tx
// must be READ COMMITTED. Without a TaskID it fails in a task function, where a replay would repeat it.
func Enqueue[In, Out any](ctx context.Context, tx pgx.Tx, task *holdfast.Task[In, Out], input In, opts ...holdfast.EnqueueOpts) (holdfast.Enqueued, error) {
	taskID, runID, err := appdb.Enqueue(ctx, session(tx), task.Name(), input, appdb.Options(appdb.Only(opts)))
	return holdfast.Enqueued{TaskID: taskID, RunID: runID}, err
}

func session(tx pgx.Tx) appdb.Session {
	return appdb.Session{
		Exec: func(ctx context.Context, statement string, args ...any) error {
			_, err := tx.Exec(ctx, statement, args...)
			return err
		},
		Text: func(ctx context.Context, query string, args ...any) (text string, err error) {
			err = tx.QueryRow(ctx, query, args...).Scan(&text)
			return text, err
		},
		Commit:   tx.Commit,
		Rollback: tx.Rollback,
		Ended:    pgx.ErrTxClosed,
	}
}
