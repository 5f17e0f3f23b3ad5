// The worker of test_transactions_go_java.py. The task's ID selects a fault, and DRIVER the library.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfastpgx"
	"holdfast.local/holdfast/holdfastsql"
)

type none = struct{}

var later = hf.TaskNamed[map[string]any, any]("write")

var (
	pool *pgxpool.Pool
	db   *sql.DB
)

const insert = "INSERT INTO entries VALUES ($1)"

func escape(ctx context.Context, fault string, throughPool func(context.Context)) {
	switch {
	case fault == "escapes":
		throughPool(ctx)
	case strings.HasPrefix(fault, "no-context"):
		throughPool(context.Background())
	case fault == "goroutine":
		derived, cancel := context.WithTimeout(ctx, time.Minute)
		go func() { throughPool(derived); cancel() }()
		<-derived.Done()
	}
}

type transaction struct {
	exec    func(string) error
	commit  func() error
	enqueue func(map[string]any, hf.EnqueueOpts) (hf.Enqueued, error)
}

func write(op *hf.Operation, tx transaction) (any, error) {
	if err := tx.exec("INSERT INTO entries VALUES ('" + op.TaskID + "')"); err != nil {
		return nil, err
	}
	start := time.Date(2090, 1, 1, 0, 0, 0, 0, time.UTC)
	if _, err := tx.enqueue(map[string]any{"from": op.TaskID, "id": 1<<53 + 1}, hf.EnqueueOpts{
		TenantID: "other", Priority: 7, MaxAttempts: 4, NotBefore: start, Deadline: start.Add(time.Hour), ConcurrencyKey: "k",
		ConcurrencyLimit: 2, Labels: map[string]string{"a": "b"},
	}); err != nil {
		return nil, err
	}
	switch fault := op.TaskID; {
	case fault == "dies-before" && op.Attempt == 1:
		os.Exit(1)
	case fault == "throws" || fault == "throws-once" && op.Attempt == 1:
		panic("broken")
	case fault == "conflicts" && op.Attempt < 4:
		return nil, tx.exec("DO $$ BEGIN RAISE serialization_failure; END $$")
	case strings.HasPrefix(fault, "rejects") && op.Attempt == 1:
		return nil, hf.Reject(errors.New("no"))
	case fault == "settings":
		return op.Attempt, tx.exec("SET LOCAL search_path = pg_catalog; SET LOCAL ROLE pg_monitor")
	case fault == "legacy-dies-after":
		return op.Attempt, tx.exec("CREATE TABLE holdfast_tool_results (LIKE holdfast_sdk.holdfast_tool_results INCLUDING ALL)")
	case fault == "commits":
		_ = tx.commit()
	case fault == "commits-in-sql":
		return nil, tx.exec("COMMIT")
	case fault == "rolls-back":
		return nil, tx.exec("ROLLBACK")
	case fault == "swallows":
		_ = tx.exec("SELECT 1 / 0")
	case fault == "violates":
		return nil, tx.exec("INSERT INTO deferred VALUES (1), (1)")
	case fault == "too-large":
		return strings.Repeat("x", 17_000_000), nil
	}
	return op.Attempt, nil
}

func writeSQL(ctx context.Context, op *hf.Operation, tx *sql.Tx, _ none) (any, error) {
	escape(ctx, op.TaskID, func(ctx context.Context) { _, _ = db.ExecContext(ctx, insert, op.TaskID) })
	return write(op, transaction{
		func(statement string) error { _, err := tx.ExecContext(ctx, statement); return err },
		tx.Commit,
		func(in map[string]any, o hf.EnqueueOpts) (hf.Enqueued, error) {
			return holdfastsql.Enqueue(ctx, tx, later, in, o)
		},
	})
}

func writePgx(ctx context.Context, op *hf.Operation, tx pgx.Tx, _ none) (any, error) {
	escape(ctx, op.TaskID, func(ctx context.Context) { _, _ = pool.Exec(ctx, insert, op.TaskID) })
	return write(op, transaction{
		func(statement string) error { _, err := tx.Exec(ctx, statement); return err },
		func() error { return tx.Commit(ctx) },
		func(in map[string]any, o hf.EnqueueOpts) (hf.Enqueued, error) {
			return holdfastpgx.Enqueue(ctx, tx, later, in, o)
		},
	})
}

func main() {
	var err error
	pool, err = holdfastpgx.New(context.Background(), os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	if db, err = holdfastsql.Open("pgx", os.Getenv("DATABASE_URL")); err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(3)
	app, opts := hf.NewApp(), hf.ToolOpts{MaxAttempts: 2, Timeout: 2 * time.Minute}
	fulfil := register(app, db)
	tools := map[string]*hf.Tool[none, any]{
		"sql": hf.NewTransactionalTool(app, "sql", holdfastsql.DB(db), writeSQL, opts),
		"pgx": hf.NewTransactionalTool(app, "pgx", holdfastpgx.DB(pool), writePgx, opts),
	}
	hf.NewTask(app, "write", func(ctx *hf.Context, _ none) (any, error) {
		return hf.Call(ctx, "write", tools[os.Getenv("DRIVER")], none{})
	})
	hf.NewTask(app, "place", func(ctx *hf.Context, order Order) (string, error) {
		if ctx.TaskID() == "in-task" {
			return placeOrder(context.Background(), db, fulfil, order)
		}
		return hf.Step(ctx, "place", func(ctx context.Context) (string, error) { return placeOrder(ctx, db, fulfil, order) })
	})
	app.Use(func(ctx context.Context, in *hf.Invocation, next func(context.Context) error) error {
		err := next(ctx)
		if in.Kind == "tool" && strings.HasSuffix(in.TaskID, "dies-after") && in.Operation.Attempt == 1 {
			os.Exit(1)
		}
		if in.Kind == "tool" && in.TaskID == "middleware-rejects" {
			return hf.Reject(errors.New("too late"))
		}
		return err
	})
	app.Serve()
}
