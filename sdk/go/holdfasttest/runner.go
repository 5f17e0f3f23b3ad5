// Package holdfasttest runs tasks in unit tests, without a pod or any service.
//
// A [Runner] replaces the database with a model, uses the real worker code and skips time. It replays the function
// after every wait, so code that is not deterministic fails here first. Steps and tools really execute, unless a tool
// is replaced. A mistake in the test itself, such as an unknown tool or a value that cannot be stored, panics.
package holdfasttest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"strconv"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

const never = math.MaxInt64

// Runner executes an app's tasks. Each method returns once all runs have ended or are waiting.
// Use it from one goroutine.
type Runner struct {
	app      wire.Harness
	tools    map[string]wire.Harness // replacements
	lookups  map[string]wire.Harness
	guarded  map[string]bool         // configured tools that need approval
	ignored  []string                // options
	children map[string]wire.Harness // replacements
	nowMS    int64
	tasks    []*task
	keys     map[string]*keyQueue
	events   []keyedEvent
	errors   attemptErrors
	lose     map[string]bool // by call: whether it is executed first

	sequence        int
	crashAt, points int
}

type keyedEvent struct {
	signal    wire.Signal
	expiresMS int64
}

// NewRunner returns a Runner whose clock starts at the current time.
func NewRunner(app *holdfast.App) *Runner {
	return &Runner{
		app: wire.Open(app), tools: map[string]wire.Harness{}, lookups: map[string]wire.Harness{}, keys: map[string]*keyQueue{},
		children: map[string]wire.Harness{}, guarded: map[string]bool{}, lose: map[string]bool{}, nowMS: time.Now().UnixMilli(), crashAt: -1,
	}
}

// EachCrash yields a Runner for each point at which the loop's body can crash, and last one that does not crash.
// The points are before and after each commit, and after each execution of a tool that may be resent.
func EachCrash(app *holdfast.App) iter.Seq[*Runner] {
	return func(yield func(*Runner) bool) {
		for point := 0; ; point++ {
			runner := NewRunner(app)
			runner.CrashAt(point)
			if !yield(runner) || runner.points <= point {
				return
			}
		}
	}
}

// CrashAt simulates one crash, at the point of [EachCrash] with this index.
func (r *Runner) CrashAt(point int) { r.crashAt = point }

func (r *Runner) crashes() bool {
	r.points++
	return r.points-1 == r.crashAt
}

// Replace makes the runner call fn instead of a tool. It also supplies tools of [holdfast.ToolNamed].
// The tool keeps its options, but has a lookup only after [ReplaceLookup].
func Replace[Req, Res any](r *Runner, tool *holdfast.Tool[Req, Res], fn holdfast.ToolFunc[Req, Res]) {
	scratch := r.app.Scratch().(*holdfast.App)
	holdfast.NewTool(scratch, tool.Name(), fn)
	r.tools[tool.Name()] = wire.Open(scratch)
}

// ReplaceLookup makes the runner call fn instead of a tool's lookup function. Lookups repeat as time passes.
func ReplaceLookup[Req, Res any](r *Runner, tool *holdfast.Tool[Req, Res], fn holdfast.ToolFunc[Req, Res]) {
	scratch := r.app.Scratch().(*holdfast.App)
	holdfast.NewTool(scratch, tool.Name(), fn, holdfast.ToolOpts{Capability: holdfast.Query}).WithLookup(fn)
	r.lookups[tool.Name()] = wire.Open(scratch)
}

// ReplaceTask makes the runner execute fn instead of a task, usually a child. It also supplies tasks of
// [holdfast.TaskNamed]. A registered task keeps its options.
func ReplaceTask[In, Out any](r *Runner, task *holdfast.Task[In, Out], fn func(*holdfast.Context, In) (Out, error)) {
	scratch := r.app.Scratch().(*holdfast.App)
	holdfast.NewTask(scratch, task.Name(), fn)
	r.children[task.Name()] = wire.Open(scratch)
}

// StartOpts are the options of [Start].
type StartOpts struct {
	TaskID      string // default: task-1, task-2 and so on
	MaxAttempts int    // default: the task's
	// Record is what the task's context returns, as if a source had started it.
	Record *holdfast.KafkaRecord
}

// Start executes a task until it ends or waits.
func Start[In, Out any](r *Runner, task *holdfast.Task[In, Out], input In, opts ...StartOpts) *Run[Out] {
	var chosen StartOpts
	for _, chosen = range opts {
	}
	id := cmp.Or(chosen.TaskID, fmt.Sprintf("task-%d", len(r.tasks)+1))
	run := &Run[Out]{r.create(task.Name(), must(jsonvalue.EncodeObject("the input", input)), id, chosen.MaxAttempts, wireRecord(chosen.Record))}
	r.settle()
	return run
}

// Now returns the simulated time.
func (r *Runner) Now() time.Time { return time.UnixMilli(r.nowMS).UTC() }

// Advance lets time pass.
func (r *Runner) Advance(d time.Duration) {
	end := r.nowMS + d.Milliseconds()
	r.renewLookups()
	for r.skip(end + 1) {
	}
	r.nowMS = max(r.nowMS, end)
}

// SendEvent delivers an event to the runs that wait for its name and key, now or within a day, as a source would.
func (r *Runner) SendEvent(name, key string, payload any) {
	r.SendEventWithRecord(name, key, payload, nil)
}

// SendEventWithRecord is [Runner.SendEvent] with the event's Kafka record.
func (r *Runner) SendEventWithRecord(name, key string, payload any, record *holdfast.KafkaRecord) {
	signal := r.signal(must(names.Keyed(name, key)), payload)
	signal.Record = wireRecord(record)
	r.events = append(r.events, keyedEvent{signal, r.nowMS + 86_400_000})
	for _, t := range r.tasks {
		if t.status == running {
			t.matchEvents()
		}
	}
	r.settle()
}

// LoseResponse makes the outcome of the next call with this name unknown, after the tool has executed.
func (r *Runner) LoseResponse(call string) { r.lose[names.Operation(call)] = true }

// LoseRequest makes the outcome of the next call with this name unknown, without executing the tool.
func (r *Runner) LoseRequest(call string) { r.lose[names.Operation(call)] = false }

func (r *Runner) signal(name string, payload any) wire.Signal {
	return wire.Signal{ID: names.UUID(), Name: name, Payload: must(jsonvalue.Encode("the payload", payload)), At: r.Now()}
}

func (r *Runner) create(handler string, input json.RawMessage, id string, maxAttempts int, record *wire.Record) *task {
	options, ok := r.app.Task(handler)
	if !ok && r.children[handler] == nil {
		panic(fmt.Sprintf("holdfasttest: the app has no task %q; supply it with holdfasttest.ReplaceTask", handler))
	}
	r.checkQueue(handler, options)
	t := &task{
		runner: r, id: id, handler: handler, options: options, input: input, kafkaRecord: record, consumed: map[string]bool{},
		maxAttempts: cmp.Or(maxAttempts, int(number(options, "max_attempts", wire.NoLimit))),
	}
	t.begin()
	t.joinKey()
	r.tasks = append(r.tasks, t)
	return t
}

// skip moves the clock to the next time before limitMS at which something happens, and returns whether there is one.
func (r *Runner) skip(limitMS int64) bool {
	wakeMS := int64(never)
	for _, t := range r.tasks {
		if t.status == running && !t.queued() {
			wakeMS = min(wakeMS, t.wakeMS)
		}
		for _, call := range t.calls {
			if call.Status == "unknown" && call.lookupsLeft > 0 {
				wakeMS = min(wakeMS, call.lookupMS)
			} else if call.Approval == "pending" {
				wakeMS = min(wakeMS, call.approvalMS)
			}
		}
	}
	if wakeMS >= limitMS {
		return false
	}
	r.nowMS = max(r.nowMS, wakeMS)
	r.settle()
	return true
}

// settle does what is possible without time passing.
func (r *Runner) settle() {
	for changed := true; changed; {
		changed = false
		for i := 0; i < len(r.tasks); i++ { // children are added meanwhile
			changed = r.tasks[i].progress() || changed
		}
	}
}

// renewLookups lets lookups repeat, because the test may have changed what they find.
func (r *Runner) renewLookups() {
	for _, t := range r.tasks {
		for _, call := range t.calls {
			call.lookupsLeft = maxLookups
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic("holdfasttest: " + err.Error())
	}
	return value
}

func number(options wire.Options, name string, otherwise int64) int64 {
	if value, err := strconv.ParseInt(fmt.Sprint(options[name]), 10, 64); err == nil {
		return value
	}
	return otherwise
}

// next returns a new sequence number.
func (r *Runner) next() int {
	r.sequence++
	return r.sequence
}
