package holdfast

// This file keeps an application connected to a pod's socket.

import (
	"cmp"
	"container/list"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	retryDelay   = 250 * time.Millisecond
	refusedDelay = 10 * time.Second
	answerTime   = 5 * time.Second
	maxGrace     = time.Hour // a pod enforces its grace period on a process that it started
	stuckStatus  = 75        // EX_TEMPFAIL
)

// Worker is an app that is served in the background. It is safe for concurrent use.
type Worker struct {
	app      *App
	hello    json.RawMessage
	piped    bool
	lasting  *worker         // serves all connections to a socket; nil if piped
	ctx      context.Context // of the start hooks and tools
	cancel   context.CancelFunc
	hooksRun sync.Once
	grace    atomic.Int64  // nanoseconds
	changed  chan struct{} // problem was set
	ended    chan struct{}
	retired  chan string // the pod has asked a dedicated worker to exit
	fatal    error       // belongs to the serving goroutine until ended is closed

	mu       sync.Mutex
	problem  string
	stopping bool
	stopAt   time.Time
	router   *worker // nil between connections
}

// Connect runs the start hooks, and serves the app in the background until [Worker.Stop]. An empty socket means
// $HOLDFAST_WORKER_SOCKET, or else that of "holdfast up" in this folder. Connect waits up to five seconds for a pod
// that is listening. An absent pod is no error: the worker waits for it, and reconnects.
// The socket is a path, or tls://HOST:PORT or tcp://HOST:PORT with $HOLDFAST_WORKER_TOKEN.
//
// A process that a pod started uses its pipes instead, and receives SIGTERM when the pod stops it.
func (a *App) Connect(socket string) (*Worker, error) {
	w, err := a.launch(socket, false)
	if err != nil {
		return nil, err
	}
	select {
	case <-w.changed: // from now on, the pod knows the names of the tasks
	case <-time.After(answerTime):
	}
	return w, nil
}

// Err returns why the pod is not giving this process work, or nil. It is meant for health checks.
func (w *Worker) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.problem == "" {
		return nil
	}
	return errors.New(w.problem)
}

// Stop takes no more work, waits for running steps and tools, and runs the stop hooks. Steps are cancelled at the
// deadline of ctx or, without one, after the pod's pool.grace_ms. Stop returns an error if code is still running; its
// run stays with this process until that code or the process has ended.
func (w *Worker) Stop(ctx context.Context) error {
	defer w.runStopHooks()
	timeout := time.Duration(w.grace.Load())
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), 0)
	} else if w.piped {
		timeout = maxGrace
	}
	w.mu.Lock()
	w.stopping, w.problem, w.stopAt = true, "stopped", time.Now().Add(timeout)
	router := w.router
	w.mu.Unlock()
	if router != nil {
		router.send("0", "drain", map[string]int64{"timeout_ms": timeout.Milliseconds()})
	} else if !w.lasting.hasTickets() {
		return nil
	}
	select {
	case <-w.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(timeout + time.Second):
		return context.DeadlineExceeded
	}
}

func newWorker(a *App) *Worker {
	w := &Worker{app: a, problem: "not connected yet", changed: make(chan struct{}, 1), ended: make(chan struct{})}
	w.retired = make(chan string, 1)
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

func (w *Worker) newRouter() *worker {
	return &worker{
		app: w.app, ctx: w.ctx, onStatus: w.onStatus, active: map[string]*run{}, kept: map[string]*list.Element{},
	}
}

// setProblem reports whether the problem is a new one.
func (w *Worker) setProblem(problem string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopping || problem == w.problem {
		return false
	}
	w.problem = problem
	select {
	case w.changed <- struct{}{}:
	default:
	}
	return true
}

func (w *Worker) report(level slog.Level, problem string) {
	if w.setProblem(problem) {
		slog.Log(w.ctx, level, "holdfast: "+problem)
	}
}

func (w *Worker) onStatus(verb string, body []byte) {
	var status struct {
		Detail  string `json:"detail"`
		GraceMS int64  `json:"grace_ms"`
	}
	if json.Unmarshal(body, &status) != nil {
		return
	}
	if status.GraceMS > 0 {
		w.grace.Store(status.GraceMS * int64(time.Millisecond))
	}
	switch verb {
	case "standby":
		w.report(slog.LevelWarn, status.Detail)
	case "refused":
		w.fatal = errors.New("the pod has refused this application")
		w.report(slog.LevelError, status.Detail)
	case "warning":
		slog.Warn("holdfast: " + status.Detail)
	case "retire":
		select {
		case w.retired <- status.Detail:
		default:
		}
	case "serving":
		w.setProblem("")
		slog.Info("holdfast: " + status.Detail)
	}
}

// use greets the pod on a new connection, or notes that there is none. It reports whether a pod is still needed.
func (w *Worker) use(router *worker) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopping && !w.lasting.hasTickets() {
		return false
	}
	if w.router = router; router != nil {
		router.greet(w.hello)
		if w.stopping {
			router.send("0", "drain", map[string]int64{"timeout_ms": time.Until(w.stopAt).Milliseconds()})
		}
	}
	return true
}

func (w *Worker) stayConnected(socket string, foreground bool) {
	defer w.lasting.close()
	for {
		w.fatal = nil
		if err := w.connectOnce(cmp.Or(socket, findSocket())); err != nil {
			w.report(slog.LevelWarn, "waiting for a pod: "+err.Error())
		}
		if !w.use(nil) || w.fatal != nil && foreground {
			return
		}
		delay := retryDelay
		if w.fatal != nil {
			delay = refusedDelay
		}
		select {
		case <-w.ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

func (w *Worker) connectOnce(path string) error {
	if path == "" && testing.Testing() {
		return errors.New("a test connects to a pod only if it passes a socket or sets HOLDFAST_WORKER_SOCKET")
	}
	if path == "" {
		folder, _ := os.Getwd()
		return fmt.Errorf(`run "holdfast up" without an application in %s, or set HOLDFAST_WORKER_SOCKET`, folder)
	}
	connection, err := dial(path)
	if err != nil {
		return err
	}
	defer connection.Close()
	if !w.use(w.lasting) {
		return nil
	}
	_ = w.lasting.serve(connection, connection) // reported below, like the end of the input
	if w.fatal == nil {
		w.report(slog.LevelWarn, "lost the pod; reconnecting")
	}
	return nil
}

func findSocket() string { return cmp.Or(os.Getenv("HOLDFAST_WORKER_SOCKET"), socketOfStack()) }

func socketOfStack() string {
	if testing.Testing() {
		return ""
	}
	var stack struct {
		Socket string `json:"worker_socket"`
	}
	if text, err := os.ReadFile(".holdfast/stack.json"); err != nil || json.Unmarshal(text, &stack) != nil {
		return ""
	}
	return stack.Socket
}
