package main

import (
	"os"
	"testing"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfastsql"
	"holdfast.local/holdfast/holdfasttest"
)

func TestOnlyACommittedOrderIsFulfilled(t *testing.T) {
	db, err := holdfastsql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err == nil {
		_, err = db.Exec("CREATE TABLE orders (sku text, units int UNIQUE INITIALLY DEFERRED); CREATE TABLE stock AS SELECT 'tea' sku, 5 units")
	}
	if err != nil {
		t.Fatal(err)
	}
	app := holdfast.NewApp()
	fulfil := register(app, db)
	recorder := holdfasttest.NewRecorderOn(holdfasttest.NewRunner(app), holdfastsql.DB(db))
	defer recorder.Stop()
	for _, commits := range []bool{true, false} {
		if _, err := placeOrder(t.Context(), db, fulfil, Order{"tea", 2}); (err == nil) != commits {
			t.Fatal(commits, err)
		}
	}
	runs, left := recorder.RunEnqueued(), 0
	if err := db.QueryRow("SELECT units FROM stock").Scan(&left); len(runs) != 1 || left != 3 || recorder.Enqueued() != nil {
		t.Fatal(len(runs), left, err)
	}
}
