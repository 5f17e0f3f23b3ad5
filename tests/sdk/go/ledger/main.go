// The tasks of ../../apps/ledger.py in Go. Half a surrogate pair can exist only in raw JSON.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	hf "holdfast.local/holdfast"
)

type (
	none   = struct{}
	object = map[string]any
	raw    = json.RawMessage
)

const text, echoed = `"a\u0000\"\ud83d"`, `{"\u0000":"\\\"\ud83d😀"}`

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var (
	app   = hf.NewApp()
	query = hf.ToolOpts{Capability: hf.Query}

	order = hf.NewTool(app, "order", func(_ context.Context, _ *hf.Operation, account int64) (raw, error) {
		return nil, hf.Accepted(fmt.Sprint("r", account))
	}, query).WithLookup(func(_ context.Context, op *hf.Operation, account int64) (raw, error) {
		return json.Marshal(object{"remote": op.RemoteID, "account": account, "epoch": op.Epoch > 0, "text": raw(text)})
	})
	echo   = hf.NewTool(app, "echo", func(context.Context, *hf.Operation, none) (raw, error) { return raw(echoed), nil })
	broken = hf.NewTool(app, "broken", func(context.Context, *hf.Operation, none) (none, error) {
		return none{}, errors.New("boom")
	}, hf.ToolOpts{Capability: hf.SafeToRepeat, MaxAttempts: 1})
	empty = hf.NewTool(app, "empty", func(context.Context, *hf.Operation, object) (any, error) {
		return nil, hf.Accepted("")
	}, query).WithLookup(func(_ context.Context, _ *hf.Operation, request object) (any, error) { return request["value"], nil })

	stuck = hf.NewTool(app, "stuck", func(_ context.Context, op *hf.Operation, _ none) (object, error) {
		first := os.Getenv("D") + "/first"
		if op.Attempt == 1 {
			must(0, os.WriteFile(first, fmt.Append(nil, os.Getpid()), 0o644))
			time.Sleep(10 * time.Minute)
		}
		_, err := os.Stat("/proc/" + string(must(os.ReadFile(first))))
		return object{"first_is_alive": err == nil}, nil
	}, hf.ToolOpts{
		Capability: hf.Query, Timeout: time.Second, AbsentIsFinalAfter: time.Millisecond,
	}).WithLookup(func(context.Context, *hf.Operation, none) (object, error) { return nil, hf.ErrAbsent })

	seenLock sync.Mutex
	seen     = map[string]bool{}
)

func see(kind string) []string {
	seenLock.Lock()
	defer seenLock.Unlock()
	seen[kind] = true
	return slices.Sorted(maps.Keys(seen))
}

func ledger(ctx *hf.Context, input struct{ Account int64 }) (object, error) {
	account := must(hf.Step(ctx, "keep", func(context.Context) (int64, error) { return input.Account, nil }))
	var found map[string]raw
	must(0, json.Unmarshal(must(hf.Call(ctx, "order", order, account)), &found))
	same := bytes.EqualFold(found["text"], raw(text)) && bytes.EqualFold(must(hf.Call(ctx, "echo", echo, none{})), raw(echoed))
	delete(found, "text")
	_, err := hf.Call(ctx, "broken", broken, none{})
	return object{"found": found, "same": same, "boom": strings.Contains(fmt.Sprint(err), "boom"), "seen": see("task")}, nil
}

func main() {
	app.OnStart(func(context.Context) error { see("start"); return nil })
	app.OnStop(func(context.Context) error { return os.WriteFile(os.Getenv("D")+"/stopped", nil, 0o644) })
	app.Use(func(ctx context.Context, invocation *hf.Invocation, next func(context.Context) error) error {
		see(invocation.Kind)
		return next(ctx)
	})
	hf.NewTask(app, "ledger", ledger)
	hf.NewTask(app, "absent", func(ctx *hf.Context, _ none) (object, error) { return hf.Call(ctx, "stuck", stuck, none{}) })
	hf.NewTask(app, "empties", func(ctx *hf.Context, _ none) ([]any, error) {
		var calls []*hf.Future[any]
		for n, value := range []any{[]any{}, false, object{}, "", 0} {
			calls = append(calls, hf.StartCall(ctx, fmt.Sprint("c", n), empty, object{"value": value}))
		}
		return hf.Collect(ctx, calls)
	})
	app.Serve()
}
