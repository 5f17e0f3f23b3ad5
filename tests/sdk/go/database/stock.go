// The example of docs/guides/database.md.

package main

import (
	"context"
	"database/sql"
	"errors"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfastsql"
)

type Order struct {
	SKU   string `json:"sku"`
	Units int    `json:"units"`
}

func reserveStock(ctx context.Context, _ *holdfast.Operation, tx *sql.Tx, order Order) (left int, err error) {
	const update = "UPDATE stock SET units = units - $1 WHERE sku = $2 AND units >= $1 RETURNING units"
	err = tx.QueryRowContext(ctx, update, order.Units, order.SKU).Scan(&left)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, holdfast.Reject(errors.New("out of stock"))
	}
	return left, err
}

func register(app *holdfast.App, db *sql.DB) *holdfast.Task[Order, int] {
	reserve := holdfast.NewTransactionalTool(app, "reserve", holdfastsql.DB(db), reserveStock)
	return holdfast.NewTask(app, "fulfil", func(ctx *holdfast.Context, order Order) (int, error) {
		return holdfast.Call(ctx, "reserve", reserve, order)
	})
}

func placeOrder(ctx context.Context, db *sql.DB, fulfil *holdfast.Task[Order, int], order Order) (string, error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders (sku, units) VALUES ($1, $2)", order.SKU, order.Units); err != nil {
		return "", err
	}
	enqueued, err := holdfastsql.Enqueue(ctx, tx, fulfil, order)
	if err != nil {
		return "", err
	}
	return enqueued.TaskID, tx.Commit()
}
