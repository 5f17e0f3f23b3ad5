// Interprets the programs of tests/sdk/programs/recovery.py. With the argument "runner", it serves commands for the test runner.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type (
	object = map[string]any
	node   struct {
		Op, Name, Tool, Task string
		Value, Version       int
		Keyed, Raced, Undo   bool
		Rethrow              bool
		Items                []node
		Body, Handler        *node
	}
	program struct {
		Bodies map[string]node
		Faults map[string]string
	}
	input struct {
		Case string `json:"case"`
		Body string `json:"body"`
	}
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func read[T any](name string) (value T) {
	decoder := json.NewDecoder(strings.NewReader(string(must(os.ReadFile(os.Getenv("D") + "/" + name + ".json")))))
	decoder.UseNumber()
	must(0, decoder.Decode(&value))
	return value
}

// log records an execution, and returns its fault.
func log(id, name string, details object) string {
	fault := read[program](id).Faults[name]
	line := object{"name": name, "fault": fault}
	maps.Copy(line, details)
	file := must(os.OpenFile(os.Getenv("D")+"/"+id+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644))
	defer file.Close()
	must(0, json.NewEncoder(file).Encode(line))
	return fault
}

func effect(_ context.Context, op *hf.Operation, request object) (string, error) {
	original, wrapped := request["request"].(object)
	if !wrapped {
		original = request
	}
	switch fault := log(original["case"].(string), strings.Split(op.ID, "/")[2], object{"key": op.Key, "request": request}); {
	case fault == "rejected":
		return "", hf.Reject(errors.New("declined"))
	case fault == "accepted":
		return "", hf.Accepted(op.Key)
	case fault == "lost" || fault == "lost_once" && op.Attempt == 1:
		return "", errors.New("connection reset")
	case fault == "large":
		return strings.Repeat(op.Key, 1000), nil
	}
	return op.Key, nil
}

func lookup(_ context.Context, op *hf.Operation, _ object) (string, error) {
	if op.RemoteID == "" {
		return "", hf.ErrAbsent
	}
	return op.RemoteID, nil
}

type interpreter struct {
	ctx  *hf.Context
	id   string
	seen []string
}

func (in *interpreter) see(key string, err error) error {
	if err == nil {
		in.seen = append(in.seen, key)
	}
	return err
}

func (in *interpreter) branches(items []node) (futures []hf.Awaitable) {
	for _, item := range items {
		futures = append(futures, hf.Go(in.ctx, func() (any, error) { return nil, in.run(item) }))
	}
	return futures
}

func (in *interpreter) run(n node) (err error) {
	ctx, task := in.ctx, hf.TaskNamed[input, []string](n.Task)
	var undo *hf.Undo
	if n.Undo {
		undo = hf.UndoWith(hf.ToolNamed[object, string]("undo"), object{"case": in.id, "value": n.Value})
	}
	switch n.Op {
	case "seq":
		for i := 0; i < len(n.Items) && err == nil; i++ {
			err = in.run(n.Items[i])
		}
	case "all":
		err = hf.All(ctx, in.branches(n.Items)...)
	case "race":
		_, err = hf.Race(ctx, in.branches(n.Items)...)
	case "start":
		call := hf.StartCall(ctx, n.Name, hf.ToolNamed[object, string](n.Name), object{"case": in.id, "value": n.Value})
		if n.Raced {
			_, err = hf.Race(ctx, call, hf.StartSignal[any](ctx, "late"))
		}
	case "try":
		if err = in.run(*n.Body); errors.As(err, new(*hf.ActionError)) {
			if own := in.run(*n.Handler); own != nil || !n.Rethrow {
				err = own
			}
		}
	case "step":
		err = in.see(hf.Step(ctx, n.Name, func(context.Context) (string, error) {
			key := fmt.Sprint(rand.Uint64())
			if log(in.id, n.Name, object{"key": key}) == "rejected" {
				return "", hf.Fail(errors.New("declined"))
			}
			return key, nil
		}, hf.StepOpts{Undo: undo}))
	case "call":
		request := object{"case": in.id, "value": n.Value}
		err = in.see(hf.Call(ctx, n.Name, hf.ToolNamed[object, string](n.Tool), request, hf.CallOpts{EffectVersion: n.Version, Undo: undo}))
	case "child":
		var opts hf.ChildOpts
		if n.Keyed {
			opts.ConcurrencyKey = in.id
		}
		keys, err := hf.Child(ctx, n.Name, task, input{in.id, n.Name}, opts)
		in.seen = append(in.seen, keys...)
		return err
	case "spawn":
		err = hf.Spawn(ctx, n.Name, task, input{in.id, n.Name})
	case "signal":
		_, err = hf.Signal[any](ctx, n.Name)
	case "rollback":
		in.seen, err = []string{}, ctx.Rollback()
	case "fail":
		err = &hf.FailError{Reason: "gave_up", Err: errors.New("gave up")}
	default:
		log(in.id, fmt.Sprint("throw", ctx.Attempt(), map[bool]string{true: "-last"}[ctx.IsLastAttempt()]), nil)
		err = errors.New("broken")
	}
	return err
}

func task(ctx *hf.Context, given input) ([]string, error) {
	in := &interpreter{ctx, given.Case, []string{}}
	err := in.run(read[program](given.Case).Bodies[given.Body])
	return in.seen, err
}

type (
	command struct {
		Case, Verb, Argument string
		Ignore               []string
	}
	testRun = holdfasttest.Run[json.RawMessage]
)

var (
	app     = hf.NewApp()
	runners = map[string]*holdfasttest.Runner{}
	runs    = map[string]*testRun{}
)

func obey(c command, reply object) {
	defer func() {
		switch problem := recover().(type) {
		case nil:
		case string:
			reply["refused"] = problem
		default:
			panic(problem)
		}
	}()
	target, path := runs[c.Case], strings.Split(c.Argument, "/")
	name := path[len(path)-1]
	for _, child := range path[:len(path)-1] {
		target = target.Call(child).Child()
	}
	switch c.Verb {
	case "start":
		runners[c.Case] = holdfasttest.NewRunner(app)
		runners[c.Case].IgnoreOptions(c.Ignore...)
		task := hf.TaskNamed[input, json.RawMessage](name)
		runs[c.Case] = holdfasttest.Start(runners[c.Case], task, input{c.Case, "main"}, holdfasttest.StartOpts{TaskID: c.Case})
	case "retry":
		target.AllowSucceeded()
		if name == "" {
			target.Retry()
		} else {
			target.RetryFrom(name)
		}
	case "retry_after_hook":
		target.AllowSucceeded()
		target.AllowAfterHook()
		target.Retry()
	case "cancel":
		target.Cancel()
	case "rollback":
		target.Rollback()
	case "signal":
		target.Signal(name, nil)
	case "resolve":
		target.Resolve(name, target.Call(name).Key)
	case "resolve_failed":
		target.ResolveFailed(name)
	case "approve":
		target.Approve(name)
	case "deny":
		target.Deny(name, "no")
	default:
		target.Undone(name, c.Verb == "gone")
	}
}

func answer(c command) (reply object) {
	defer func() {
		problem := recover()
		if err, ok := problem.(error); ok && errors.Is(err, holdfasttest.ErrNotModelled) {
			reply = object{"not_modelled": err.Error()}
		} else if problem != nil {
			panic(problem)
		}
	}()
	reply = object{}
	obey(c, reply)
	runners[c.Case].Advance(time.Minute)
	run := runs[c.Case]
	reply["status"], reply["rolled_back"] = run.Status(), run.RolledBack()
	if run.Status() != "running" {
		output, err := run.Result()
		if failed := (*hf.TaskError)(nil); errors.As(err, &failed) {
			reply["failure"] = failed.Failure
		} else {
			reply["output"] = must(output, err)
		}
	}
	return reply
}

func main() {
	hf.NewTask(app, "hook", func(ctx *hf.Context, failed hf.FailedRun[input]) ([]string, error) {
		_, err := hf.Step(ctx, "log", func(context.Context) (string, error) {
			return log(failed.Input.Case, "hook:"+failed.Handler+":"+failed.Failure.Reason, nil), nil
		})
		if err != nil {
			return nil, err
		}
		return task(ctx, input{Case: failed.Input.Case, Body: "hook"})
	})
	declared := read[struct{ Tasks, Tools map[string]object }]("declarations")
	for name, options := range declared.Tasks {
		hf.NewTask(app, name, task, hf.TaskOpts{Options: options})
	}
	for name, options := range declared.Tools {
		capability, _ := options["capability"].(string)
		tool := hf.NewTool(app, name, effect, hf.ToolOpts{Capability: hf.Capability(cmp.Or(capability, "none")), Options: options})
		if options["lookup"] == true {
			tool.WithLookup(lookup)
		}
	}
	if len(os.Args) == 1 {
		app.Serve()
	}
	for decoder := json.NewDecoder(os.Stdin); decoder.More(); {
		var c command
		must(0, decoder.Decode(&c))
		must(0, json.NewEncoder(os.Stdout).Encode(answer(c)))
	}
}
