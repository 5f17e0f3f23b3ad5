package holdfast

import (
	"bufio"
	"bytes"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	protocol          = 3
	inputFD, outputFD = 3, 4
	signalWindow      = 100 // how many signals of one name the pod shows at a time
	maxKeptRuns       = 1000
	maxQueuedBytes    = 1 << 20
	maxKeptTime       = 10 * time.Minute
	stopTime          = time.Second
)

// Serve executes the app's tasks and tools for the pod that started this process, and returns when the pod stops it.
// Call it last in main. It ends the process with status 2 if no pod started it, or if a start hook fails.
//
// Unless the application has set a default logger, Serve installs one that passes the output of log/slog and log to
// the pod, with the IDs of the task and step and without the lines that a replay repeats.
func (a *App) Serve() {
	if err := a.servePod(); err != nil {
		fmt.Fprintln(os.Stderr, "holdfast:", err)
		os.Exit(2)
	}
}

func (a *App) servePod() error {
	if os.Getenv("HOLDFAST_WORKER_PROTOCOL") == "" {
		return errors.New(`a pod must start this program: run "holdfast up PACKAGE", or set it as the command of a [worker.NAME] section`)
	}
	if highest, _ := strconv.Atoi(os.Getenv("HOLDFAST_WORKER_PROTOCOL_MAX")); highest < protocol {
		return errors.New("this SDK needs holdfast 0.4.0 or later; upgrade the pod")
	}
	// Programs that the application starts are not workers.
	os.Unsetenv("HOLDFAST_WORKER_PROTOCOL")
	syscall.CloseOnExec(inputFD)
	syscall.CloseOnExec(outputFD)
	if err := errors.Join(syscall.SetNonblock(inputFD, true), syscall.SetNonblock(outputFD, true)); err != nil {
		return fmt.Errorf("the pod's descriptors are missing; start the built program directly: %w", err)
	}
	installLogger()
	build, err := buildID()
	if err != nil {
		return fmt.Errorf("cannot derive the build ID: %w", err)
	}
	return a.serve(os.NewFile(inputFD, "pod input"), os.NewFile(outputFD, "pod output"), build)
}

// buildID returns a digest of the executable.
func buildID() (string, error) {
	file, err := os.Open("/proc/self/exe") // still the running program after a deploy has replaced the file
	if err != nil {
		return "", err
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return fmt.Sprintf("%.6x", sum.Sum(nil)), err
}

func (a *App) serve(input io.Reader, output io.Writer, build string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, hook := range a.onStart {
		if err := hook(ctx); err != nil {
			return fmt.Errorf("a start hook failed: %w", err)
		}
	}
	defer a.runStopHooks()
	w := &worker{app: a, ctx: ctx, active: map[string]*run{}, kept: map[string]*list.Element{}, pending: make(chan struct{}, 1)}
	defer w.close()
	go w.write(output)

	tasks, tools := map[string]wire.Options{}, map[string]wire.Options{}
	for name, task := range a.tasks {
		tasks[name] = wire.Options{"signal_window": signalWindow}
		maps.Copy(tasks[name], task.options)
	}
	for name, tool := range a.tools {
		tools[name] = tool.options
	}
	hello, err := jsonvalue.Marshal(map[string]any{"protocol": protocol, "build": build, "tasks": tasks, "tools": tools})
	if err != nil {
		return fmt.Errorf("an option of a task or tool is invalid: %w", err)
	}
	w.send("0", "hello", hello)
	for reader := bufio.NewReaderSize(input, 1<<16); ; {
		line, err := reader.ReadBytes('\n')
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		parts := bytes.SplitN(line, []byte(" "), 3)
		if len(parts) < 3 {
			return fmt.Errorf("the pod sent an invalid frame of %d bytes", len(line))
		}
		id, verb := string(parts[0]), string(parts[1])
		if err := w.receive(id, verb, parts[2]); err != nil {
			w.refuse(id, verb, err)
		}
	}
}

func (a *App) runStopHooks() {
	ctx, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	for _, hook := range slices.Backward(a.onStop) {
		if err := hook(ctx); err != nil {
			slog.Error("a stop hook failed", "error", err)
		}
	}
}

// worker is the connection to the pod. A run may take its lock while holding its own, but not the reverse.
type worker struct {
	app     *App
	ctx     context.Context
	pending chan struct{} // output is waiting

	mu     sync.Mutex
	output []byte
	active map[string]*run          // by invocation
	kept   map[string]*list.Element // by run ID
	byAge  list.List                // of keptRun
}

type keptRun struct {
	run   *run
	since time.Time
}

func (w *worker) send(id, verb string, body any) {
	text := jsonvalue.Must(body)
	w.mu.Lock()
	w.output = fmt.Appendf(w.output, "%s %s %s\n", id, verb, text)
	w.mu.Unlock()
	select {
	case w.pending <- struct{}{}:
	default:
	}
}

// throttle keeps steps from writing chunks faster than the pod reads them.
func (w *worker) throttle(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		queued := len(w.output)
		w.mu.Unlock()
		if queued < maxQueuedBytes {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// write has its own goroutine, so that reading never waits for the pod to read.
func (w *worker) write(output io.Writer) {
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-w.pending:
		}
		w.mu.Lock()
		lines := w.output
		w.output = nil
		w.mu.Unlock()
		if _, err := output.Write(lines); err != nil {
			return // the pod has gone, so the input ends too
		}
	}
}

func (w *worker) receive(id, verb string, body []byte) error {
	var message struct {
		Context   *wire.Context `json:"context"`
		SentMS    int64         `json:"sent_ms"`
		TimeoutMS int64         `json:"timeout_ms"`
		Drain     bool          `json:"drain"`
		wire.News
	}
	switch verb {
	case "ping":
		w.send("0", "pong", struct{}{})
		w.evict()
		return nil
	case "invoke", "lookup":
		call := new(wire.Call)
		if err := json.Unmarshal(body, call); err != nil {
			return err
		}
		go w.app.answer(w.ctx, verb, call, func(reply string, body any) { w.send(id, reply, body) })
		return nil
	case "start", "check", "saved", "deliver", "stop":
		if err := json.Unmarshal(body, &message); err != nil {
			return err
		}
	default:
		return nil
	}
	w.mu.Lock()
	r := w.active[id]
	if verb == "stop" {
		delete(w.active, id)
	}
	w.mu.Unlock()
	switch {
	case (verb == "start" || verb == "check") && message.Context == nil:
		return errors.New("it has no context")
	case verb == "start":
		age, timeout := time.Since(time.UnixMilli(message.SentMS)), time.Duration(message.TimeoutMS)*time.Millisecond
		if age < 0 || age > timeout { // the host's clock has jumped
			age = 0
		}
		return w.start(id, message.Context, timeout, age)
	case verb == "check":
		go func() { w.send(id, "checked", map[string]any{"failure": w.app.check(message.Context)}) }()
	case r == nil:
	case verb == "saved":
		r.Saved(message.Drain)
	case verb == "deliver":
		r.Deliver(&message.News)
	default:
		r.update(func() {
			if r.send != nil { // otherwise its decision has crossed the stop
				r.close()
				r.whenStopped(func() { w.send(id, "stopped", struct{}{}) })
			}
		})
	}
	return nil
}

// refuse answers a message that cannot be served, so that only its own ID fails.
func (w *worker) refuse(id, verb string, err error) {
	failure := Failure{Reason: "exception", Detail: storable(fmt.Sprintf("the worker cannot serve %s: %v", verb, err), 1000)}
	w.mu.Lock()
	r := w.active[id]
	delete(w.active, id)
	w.mu.Unlock()
	switch {
	case verb == "invoke":
		w.send(id, "not_sent", wire.Pending{Detail: failure.Detail})
	case verb == "lookup":
		w.send(id, "unknown", wire.Pending{Detail: failure.Detail})
	case verb == "check":
		w.send(id, "checked", map[string]any{"failure": failure})
	case verb == "start" || r != nil:
		if r != nil {
			r.Stop()
		}
		w.send(id, "decide", wire.Decision{Decision: "fail", Failure: jsonvalue.Must(failure), Retry: true})
	}
}

func (w *worker) start(id string, start *wire.Context, timeout, age time.Duration) error {
	task := w.app.tasks[start.Handler]
	if task == nil {
		return fmt.Errorf("it has no task %q", start.Handler)
	}
	w.mu.Lock()
	r := w.takeKept(start.RunID)
	w.mu.Unlock()
	if r != nil && !r.continues(start) {
		r.Stop()
		r = nil
	}
	if r == nil && start.SinceEpoch != nil {
		w.send(id, "decide", wire.Decision{Decision: "reload"})
		return nil
	} else if r == nil {
		r = newRun(w.app, task, start)
		r.throttle = w.throttle
	}
	w.mu.Lock()
	w.active[id] = r
	w.mu.Unlock()
	r.open(start, timeout, age, func(verb string, body any) {
		if verb == "decide" {
			w.release(id, r, body.(*wire.Decision).Keep)
			if r.lingers() {
				w.send(id, "lingering", struct{}{})
				defer r.whenStopped(func() { w.send(id, "stopped", struct{}{}) })
			}
		}
		w.send(id, verb, body)
	})
	return nil
}

// takeKept needs the lock.
func (w *worker) takeKept(runID string) *run {
	element := w.kept[runID]
	if element == nil {
		return nil
	}
	delete(w.kept, runID)
	return w.byAge.Remove(element).(keptRun).run
}

// release ends an invocation. The caller has the run's lock.
func (w *worker) release(id string, r *run, keep bool) {
	w.mu.Lock()
	delete(w.active, id)
	if keep {
		if replaced := w.takeKept(r.invocation.RunID); replaced != nil {
			go replaced.Stop()
		}
		w.kept[r.invocation.RunID] = w.byAge.PushBack(keptRun{r, time.Now()})
	}
	w.mu.Unlock()
	w.evict()
}

func (w *worker) evict() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.byAge.Len() > 0 {
		oldest := w.byAge.Front().Value.(keptRun)
		if w.byAge.Len() <= maxKeptRuns && time.Since(oldest.since) < maxKeptTime {
			return
		}
		go w.takeKept(oldest.run.invocation.RunID).Stop()
	}
}

func (w *worker) close() {
	w.mu.Lock()
	var runs []*run
	for _, r := range w.active {
		runs = append(runs, r)
	}
	for runID := range w.kept {
		runs = append(runs, w.takeKept(runID))
	}
	w.mu.Unlock()
	for _, r := range runs {
		r.Stop()
	}
}
