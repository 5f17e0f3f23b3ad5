package holdfast

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast.local/holdfast/internal/wire"
)

// SetStallTick shortens the wait for a blocked branch in tests.
func SetStallTick(d time.Duration) (restore func()) {
	before := stallTick
	stallTick = d
	return func() { stallTick = before }
}

// pod speaks the protocol to a worker.
type pod struct {
	t      *testing.T
	input  io.WriteCloser
	output *bufio.Reader
	ended  chan error
}

func connect(t *testing.T, app *App) *pod {
	workerInput, input := io.Pipe()
	output, workerOutput := io.Pipe()
	p := &pod{t, input, bufio.NewReader(output), make(chan error, 1)}
	go func() {
		w, err := app.startWorker("test")
		if err == nil {
			err = w.servePipes(workerInput, workerOutput)
		}
		p.ended <- err
	}()
	t.Cleanup(func() { input.Close(); output.Close() })
	p.expect("0 hello")
	return p
}

func (p *pod) expect(parts ...string) string {
	p.t.Helper()
	line, err := p.output.ReadString('\n')
	for _, part := range parts {
		if err != nil || !strings.Contains(line, part) {
			p.t.Fatalf("got %q, %v; want %q", line, err, part)
		}
	}
	return line
}

func (p *pod) start(id, run int, fields string) {
	fmt.Fprintf(p.input, `%d start {"sent_ms":%d,"timeout_ms":300000,"context":{"handler":"task","run_id":"r%d",`+
		`"now":"2030-01-01T00:00:00Z","input":{},"epoch":1%s}}`+"\n", id, time.Now().UnixMilli(), run, fields)
}

func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out:", what)
		}
	}
}

func TestEvictedRunsLeaveNoGoroutine(t *testing.T) {
	app, before := NewApp(), runtime.NumGoroutine()
	NewTask(app, "task", func(ctx *Context, _ struct{}) (any, error) {
		unwound := 0 // the race detector checks that the branches end one at a time
		wait := func() (any, error) {
			defer func() { unwound++ }()
			return Signal[any](ctx, "go")
		}
		_, _ = Race(ctx, Go(ctx, func() (any, error) { return nil, nil }), Go(ctx, wait))
		return Go(ctx, wait).Wait()
	})
	p := connect(t, app)
	for run := range maxKeptRuns + 200 {
		p.start(run+1, run, "")
		p.expect("decide", `"keep":true`)
	}
	waitUntil(t, "the oldest runs end", func() bool { return runtime.NumGoroutine() <= before+3*maxKeptRuns+2 })
	p.start(5000, 0, `,"since_epoch":1`)
	p.expect(`5000 decide {"decision":"reload"}`)
	p.start(5001, 200, `,"since_epoch":1,"signals":[{"signal_id":"s","name":"go","payload":7,"at":"2030-01-01T00:00:00Z"}]`)
	p.expect("5001 decide", `"output":7`)
	p.input.Close()
	waitUntil(t, "every run ends", func() bool { return runtime.NumGoroutine() <= before })
}

func TestAKeptRunNeedsItsEntriesCommitted(t *testing.T) {
	app, entered := NewApp(), 0
	NewTask(app, "task", func(ctx *Context, _ struct{}) (any, error) {
		entered++
		ctx.UUID()
		return Signal[any](ctx, "go", Timeout(time.Hour))
	})
	p := connect(t, app)
	p.start(1, 1, "")
	var decision wire.Decision
	if err := json.Unmarshal([]byte(strings.TrimPrefix(p.expect("1 decide"), "1 decide")), &decision); err != nil {
		t.Fatal(err)
	}
	entries, _ := json.Marshal(decision.Journal)
	p.start(2, 1, fmt.Sprintf(`,"revision":1,"journal":[{"run_id":"r1","revision":1,"entries":%s}]`, entries))
	if p.expect("2 decide"); entered != 1 {
		t.Error("the kept run was not used")
	}
	p.start(3, 1, `,"revision":1`) // the last commit was refused
	if p.expect("3 decide"); entered != 2 {
		t.Error("the kept run was used")
	}
}

func TestOneBadMessageFailsOnlyItsID(t *testing.T) {
	app := NewApp()
	NewTool(app, "tool", func(_ context.Context, _ *Operation, r struct{ N int }) (int, error) { return r.N, nil })
	p := connect(t, app)
	const call = `invoke {"tool":"tool","operation_id":"o","can_defer":true,"start_before_ms":`
	for _, exchange := range [][2]string{
		{`1 start {"context":7}`, `1 decide {"decision":"fail"`},
		{`2 start {"context":{"handler":"other"}}`, `no task \"other\"`},
		{"3 later {}\n4 saved {}\n0 ping {}", `0 pong`},
		{`5 ` + call + `1,"request":{"N":1}}`, `5 not_sent`},
		{`6 ` + call + `9999999999999,"request":{"N":"1"}}`, `6 incompatible`},
		{`7 ` + call + `9999999999999,"request":{"N":1,"M":2}}`, `"deferred":true`},
		{`8 ` + call + `9999999999999,"request":{"N":1,"M":2}}`, `8 succeeded 1`},
	} {
		fmt.Fprintln(p.input, exchange[0])
		p.expect(exchange[1])
	}
}

func TestHooksRunInOrder(t *testing.T) {
	app, seen := NewApp(), []string{}
	for _, name := range []string{"a", "b"} {
		app.OnStart(func(context.Context) error { seen = append(seen, "start "+name); return nil })
		app.OnStop(func(context.Context) error { seen = append(seen, "stop "+name); return errors.New("ignored") })
	}
	p := connect(t, app)
	p.input.Close()
	if err := <-p.ended; err != nil || !slices.Equal(seen, []string{"start a", "start b", "stop b", "stop a"}) {
		t.Error(err, seen)
	}
	app.OnStart(func(context.Context) error { return errors.New("no database") })
	if _, err := app.startWorker(""); err == nil || !strings.Contains(err.Error(), "no database") {
		t.Error(err)
	}
}

func TestAJumpOfTheHostsClockDoesNotMoveTheRuns(t *testing.T) {
	app := NewApp()
	NewTask(app, "task", func(ctx *Context, _ struct{}) (string, error) { return ctx.Now().Format("2006-01-02T15"), nil })
	p := connect(t, app)
	for _, jump := range []time.Duration{-48 * time.Hour, 48 * time.Hour} {
		fmt.Fprintf(p.input, `1 start {"sent_ms":%d,"timeout_ms":300000,"context":{"handler":"task","now":"2030-01-01T00:00:00Z","input":{}}}`+"\n",
			time.Now().Add(jump).UnixMilli())
		p.expect(`"output":"2030-01-01T00"`)
	}
}
