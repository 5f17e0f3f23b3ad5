// Interprets the programs of tests/sdk/programs. With the argument "runner", it executes cases in the test runner.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type (
	object = map[string]any
	node   struct {
		Op        string `json:"op"`
		ID        string `json:"id"`
		Outcome   string `json:"outcome"`
		Name      string `json:"name"`
		MS        int64  `json:"ms"`
		TimeoutMS *int64 `json:"timeout_ms"`
		Times     int    `json:"times"`
		Style     int    `json:"style"`
		Detach    bool   `json:"detach"`
		Items     []node `json:"items"`
		Body      *node  `json:"body"`
		Handler   *node  `json:"handler"`
	}
	input struct {
		Case    string `json:"case"`
		Path    string `json:"path"`
		Program node   `json:"program"`
	}
	request struct {
		Case, Name, Outcome string
		After               *string
	}
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var logLock sync.Mutex

// log appends a line to the case's log, and returns whether it is the first such line.
func log(id string, line object) bool {
	logLock.Lock()
	defer logLock.Unlock()
	path, text := os.Getenv("D")+"/"+id+".log", append(must(json.Marshal(line)), '\n')
	before, _ := os.ReadFile(path)
	file := must(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644))
	defer file.Close()
	must(file.Write(text))
	return !bytes.Contains(before, text)
}

func resultOf(name string) json.RawMessage { return fmt.Appendf(nil, `{"aa":%q,"c":0,"b":0}`, name) }

var (
	app    = hf.NewApp()
	effect = hf.NewTool(app, "effect", func(_ context.Context, op *hf.Operation, r request) (json.RawMessage, error) {
		switch first := log(r.Case, object{"call": r.Name, "after": r.After, "key": op.Key}); {
		case r.Outcome == "fails":
			return nil, &hf.RejectedError{Err: errors.New("declined"), Replayed: true}
		case r.Outcome == "accepted":
			return nil, hf.Accepted(r.Name)
		case first && r.Outcome == "unsent":
			return nil, hf.NotSent(nil)
		case first && r.Outcome == "lost":
			return nil, errors.New("connection reset")
		}
		return resultOf(r.Name), nil
	}, hf.ToolOpts{
		Capability: hf.IdempotencyKey, Retention: time.Hour, Timeout: 20 * time.Second, ReplaysErrors: true,
	}).WithLookup(func(_ context.Context, op *hf.Operation, _ request) (json.RawMessage, error) {
		if op.RemoteID == "" {
			return nil, hf.ErrAbsent
		}
		return resultOf(op.RemoteID), nil
	})
	programTask = hf.TaskNamed[input, any]("program")
	keyPattern  = regexp.MustCompile(`"(\w+)":`)
)

func label(err error) string {
	var failed *hf.ActionError
	switch {
	case errors.Is(err, hf.ErrSignalTimeout):
		return "signal_timeout"
	case errors.As(err, &failed):
		return fmt.Sprint(failed.Unwrap(), " ", failed.Name)
	}
	return err.Error()
}

type interpreter struct {
	ctx     *hf.Context
	id      string
	trace   []string
	started []hf.Awaitable
}

// leaf is an action that has started. wait adds it to the trace.
type leaf struct {
	hf.Awaitable
	detach func()
	wait   func() (any, error)
}

func traced[T any](in *interpreter, name string, future *hf.Future[T], convert func(T) any) leaf {
	return leaf{future, func() { future.Detach() }, func() (any, error) {
		value, err := future.Wait()
		if err != nil {
			in.trace = append(in.trace, name+"!")
			return nil, err
		}
		in.trace = append(in.trace, name)
		return convert(value), nil
	}}
}

func (in *interpreter) start(n node, path string) (started leaf) {
	ctx, name, same := in.ctx, n.ID+path, func(value any) any { return value }
	switch n.Op {
	case "step":
		return traced(in, name, hf.StartStep(ctx, name, func(context.Context) (any, error) {
			if first := log(in.id, object{"step": name}); n.Outcome == "fails" || first && n.Outcome == "flaky" {
				return nil, errors.New("broken")
			}
			return name, nil
		}, hf.StepOpts{Attempts: 2, Delay: 10 * time.Millisecond}), same)
	case "sleep":
		return traced(in, name, ctx.StartSleep(time.Duration(n.MS)*time.Millisecond), func(struct{}) any { return nil })
	case "signal":
		var timeout []hf.Timeout
		if n.TimeoutMS != nil {
			timeout = append(timeout, hf.Timeout(time.Duration(*n.TimeoutMS)*time.Millisecond))
		}
		return traced(in, name, hf.StartSignal[any](ctx, n.Name, timeout...), same)
	case "call":
		r := request{Case: in.id, Name: name, Outcome: n.Outcome}
		if len(in.trace) > 0 {
			r.After = &in.trace[len(in.trace)-1]
		}
		started = traced(in, name, hf.StartCall(ctx, name, effect, r), func(text json.RawMessage) any {
			var keys []string
			for _, match := range keyPattern.FindAllSubmatch(text, -1) {
				keys = append(keys, string(match[1]))
			}
			var result object
			must(0, json.Unmarshal(text, &result))
			return []any{result["aa"], strings.Join(keys, ",")}
		})
	default:
		child := hf.StartChild(ctx, name, programTask, input{in.id, "_" + name, *n.Body}, hf.ChildOpts{MaxAttempts: 100})
		started = traced(in, name, child, same)
	}
	in.started = append(in.started, started.Awaitable)
	return started
}

func isLeaf(n node) bool { return n.ID != "" && n.Op != "emit" && n.Op != "fail" }

func (in *interpreter) branch(n node, path string) *hf.Future[any] {
	return hf.Go(in.ctx, func() (any, error) { return in.run(n, path) })
}

// race has three styles: plain futures where possible, branches, and branches that wait for another branch.
func (in *interpreter) race(n node, path string) (any, error) {
	var futures []hf.Awaitable
	var waits []func() (any, error)
	for _, item := range n.Items {
		var contender leaf
		if n.Style%3 == 0 && isLeaf(item) {
			contender = in.start(item, path)
		} else {
			branch := in.branch(item, path)
			if n.Style%3 == 2 {
				branch = hf.Go(in.ctx, branch.Wait)
			}
			contender = leaf{Awaitable: branch, wait: branch.Wait}
		}
		futures, waits = append(futures, contender.Awaitable), append(waits, contender.wait)
	}
	winner, _ := hf.Race(in.ctx, futures...)
	value, err := waits[winner]()
	return []any{winner, value}, err
}

func (in *interpreter) run(n node, path string) (any, error) {
	switch n.Op {
	case "emit":
		return nil, in.ctx.Emit("mark", object{"name": n.ID + path})
	case "unused":
		started := in.start(*n.Body, path)
		in.started = nil
		if n.Detach {
			started.detach()
		}
		return nil, nil
	case "fail":
		return nil, hf.Fail(errors.New("failed"))
	case "seq", "loop":
		var values []any
		for i := range len(n.Items) + n.Times {
			item, itemPath := n.Body, fmt.Sprint(path, ".", i)
			if n.Op == "seq" {
				item, itemPath = &n.Items[i], path
			}
			value, err := in.run(*item, itemPath)
			if err != nil {
				return nil, err
			}
			values = append(values, value)
		}
		return values, nil
	case "all":
		var branches []*hf.Future[any]
		for _, item := range n.Items {
			branches = append(branches, in.branch(item, path))
		}
		return hf.Collect(in.ctx, branches)
	case "race":
		return in.race(n, path)
	case "try":
		value, failure := in.run(*n.Body, path)
		if failure == nil {
			return value, nil
		}
		value, err := in.run(*n.Handler, path)
		return []any{label(failure), value}, err
	}
	return in.start(n, path).wait()
}

func program(ctx *hf.Context, given input) (any, error) {
	in := &interpreter{ctx: ctx, id: given.Case}
	value, failure := in.run(given.Program, given.Path)
	_ = hf.All(ctx, in.started...)
	var left map[string][]any
	if given.Path == "" {
		must(hf.Signal[any](ctx, "end"))
		left = map[string][]any{"a": {}, "b": {}}
		for _, name := range []string{"a", "b"} {
			for payload, err := hf.Signal[any](ctx, name, 0); err == nil; payload, err = hf.Signal[any](ctx, name, 0) {
				left[name] = append(left[name], payload)
			}
		}
	}
	must(hf.Step(ctx, "report", func(context.Context) (bool, error) {
		return log(in.id, object{"report": given.Path, "trace": in.trace, "left": left}), nil
	}))
	if failure != nil {
		return nil, hf.Fail(errors.New(label(failure)))
	}
	return value, nil
}

// play returns the runner's panic as an error.
func play(runner *holdfasttest.Runner, run *holdfasttest.Run[any], rounds [][][2]any) (value any, err error) {
	defer func() {
		if refusal := recover(); refusal != nil {
			err = refusal.(error)
		}
	}()
	for _, signals := range rounds {
		runner.Advance(time.Minute)
		for _, signal := range signals {
			run.Signal(signal[0].(string), signal[1])
		}
	}
	return run.Result()
}

func executeCases() {
	for decoder := json.NewDecoder(os.Stdin); decoder.More(); {
		var given struct {
			ID      string
			Program node
			Rounds  [][][2]any
			CrashAt *int `json:"crash_at"`
		}
		must(0, decoder.Decode(&given))
		runner := holdfasttest.NewRunner(app)
		if given.CrashAt != nil {
			runner.CrashAt(*given.CrashAt)
		}
		run := holdfasttest.Start(runner, programTask, input{given.ID, "", given.Program})
		value, err := play(runner, run, given.Rounds)
		outcome, events := []any{"ok", value}, []any{}
		if failed := (*hf.TaskError)(nil); errors.As(err, &failed) {
			outcome = []any{"error", failed.Failure.Detail}
		} else if errors.Is(err, holdfasttest.ErrNotModelled) {
			outcome = []any{"waits", err.Error()}
		} else if err != nil {
			outcome = []any{"blocked", err.Error()}
		}
		for _, event := range run.Events() {
			var data object
			must(0, json.Unmarshal(event.Data, &data))
			events = append(events, data["name"])
		}
		must(0, json.NewEncoder(os.Stdout).Encode(object{"outcome": outcome, "events": events}))
	}
}

func main() {
	hf.NewTask(app, "program", program, hf.TaskOpts{RetryDelay: 50 * time.Millisecond})
	hf.NewTask(app, "broken", func(*hf.Context, struct{}) (any, error) {
		return nil, errors.New("broken")
	}, hf.TaskOpts{RetryDelay: 2 * time.Second})
	if len(os.Args) > 1 {
		executeCases()
	} else {
		app.Serve()
	}
}
