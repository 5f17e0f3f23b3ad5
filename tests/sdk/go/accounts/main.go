// apps/accounts.py in Go. With a key as its argument, it is the client.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
)

type entry struct {
	Account string `json:"account"`
	Cents   int    `json:"cents"`
}

func (e entry) check(context.Context) (any, error) {
	if _, err := os.Stat(os.Getenv("D") + "/" + e.Account + ".down"); err == nil {
		return nil, holdfast.Fail(errors.New("unavailable"))
	}
	return nil, nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	app := holdfast.NewApp()
	account := holdfast.NewEntity(app, "account", 100, func(ctx *holdfast.Context, balance int, e entry) (int, error) {
		if _, err := holdfast.Step(ctx, "check", e.check); err != nil {
			return 0, err
		}
		ctx.Sleep(time.Millisecond)
		return balance + e.Cents, nil
	}, holdfast.TaskOpts{KeyBy: "/account"})
	if len(os.Args) == 1 {
		app.Serve()
		return
	}
	ctx, c, key := context.Background(), must(client.New(client.Config{})), os.Args[1]
	defer c.Close()
	booked := must(must(client.Submit(ctx, c, account, entry{key, 5})).Result(ctx))
	stored := must(client.EntityState(ctx, c, account, key))
	must(key, client.DeleteEntity(ctx, c, account, key))
	fmt.Println(booked, stored, must(client.EntityState(ctx, c, account, key)))
}
