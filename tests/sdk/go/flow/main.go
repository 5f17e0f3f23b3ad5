// The tasks of apps/flow.py in Go.
package main

import (
	"context"
	"errors"
	"time"

	"holdfast.local/holdfast"
)

type Product struct {
	ID    string `json:"id"`
	Cents int    `json:"cents"`
}

type Products struct {
	Products []Product `json:"products"`
}

var app = holdfast.NewApp()

var save = holdfast.NewTool(app, "save", func(_ context.Context, _ *holdfast.Operation, p Product) (int, error) {
	return p.Cents, nil
})

var saveAll = holdfast.NewTool(app, "save_all", func(_ context.Context, _ *holdfast.Operation, all Products) (int, error) {
	return len(all.Products), nil
})

var Update = holdfast.NewTask(app, "update", func(ctx *holdfast.Context, p Product) (int, error) {
	return holdfast.Call(ctx, "save", save, p)
}, holdfast.TaskOpts{KeyBy: "/id", StopOnFailure: true})

var Announce = holdfast.NewTask(app, "announce", func(ctx *holdfast.Context, p Product) (int, error) {
	return holdfast.Call(ctx, "save", save, p)
}, holdfast.TaskOpts{KeyBy: "/id", KeyRateLimit: 30, KeyRatePeriod: time.Minute})

var Reindex = holdfast.NewTask(app, "reindex", func(ctx *holdfast.Context, p Product) (int, error) {
	return holdfast.Call(ctx, "save", save, p)
}, holdfast.TaskOpts{KeyBy: "/id", Debounce: 2 * time.Second, DebounceMax: time.Minute})

var Load = holdfast.NewBatch(app, "load", 100, func(ctx *holdfast.Context, products []Product) ([]holdfast.BatchResult[string], error) {
	results := make([]holdfast.BatchResult[string], len(products))
	var priced []Product
	for i, p := range products {
		if p.Cents > 0 {
			priced, results[i].Output = append(priced, p), p.ID
		} else {
			results[i].Err = holdfast.Fail(errors.New("no price"))
		}
	}
	_, err := holdfast.Call(ctx, "save", saveAll, Products{priced})
	return results, err
}, holdfast.TaskOpts{BatchWait: 500 * time.Millisecond})

var Offsets = holdfast.NewBatch(app, "offsets", 3, func(ctx *holdfast.Context, _ []Product) (all []holdfast.BatchResult[int64], _ error) {
	for _, record := range ctx.Records() {
		all = append(all, holdfast.BatchResult[int64]{Output: record.Offset})
	}
	return all, nil
}, holdfast.TaskOpts{BatchWait: 10 * time.Minute})

func main() { app.Serve() }
