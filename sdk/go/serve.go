package holdfast

// This file starts and stops a worker process: its hooks, its signals and the pipes of a pod that started it.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const inputFD, outputFD = 3, 4

const defaultSlots = 100

// A pod refuses a task or tool that does not declare this value.
const declaredDefaults = "0.7"

const retireMargin = 10 * time.Second

// Serve executes the app's tasks and tools until the pod that started this process stops it. If no pod started it, Serve
// connects like [App.Connect] and returns after SIGTERM or SIGINT. Call it last in main. It ends the process with
// status 2 if it has neither a pod nor the path of a socket, if a start hook fails, or if the pod refuses the app.
// If task code does not stop, it may drain and exit with status 75 (worker.NAME.on_stuck).
//
// In a process that a pod started, and unless the application has set a default logger, Serve installs one that passes
// the output of log/slog and log to the pod, with the IDs of the task and step and without the lines that a replay repeats.
func (a *App) Serve() {
	if err := a.serveForeground(); err != nil {
		fmt.Fprintln(os.Stderr, "holdfast:", err)
		os.Exit(2)
	}
}

func (a *App) serveForeground() error {
	w, err := a.launch("", true)
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	if !w.piped {
		signal.Notify(signals, syscall.SIGINT)
	}
	select {
	case <-signals:
	case why := <-w.retired:
		slog.Error("holdfast: " + why)
		endSubprocessesAtExit()
		// A stop hook may wait for the stuck code.
		time.AfterFunc(time.Duration(w.grace.Load())+retireMargin, func() { os.Exit(stuckStatus) })
		defer os.Exit(stuckStatus)
	case <-w.ended:
		err = w.fatal
	}
	if !w.piped {
		signal.Stop(signals) // a second one ends the process at once
	}
	_ = w.Stop(context.Background()) // what is still running ends with the process
	return err
}

// claimPipes reports whether a pod started this process, at most once.
func claimPipes() (bool, error) {
	if os.Getenv("HOLDFAST_WORKER_PROTOCOL") == "" {
		return false, nil
	}
	// Programs that the application starts are not workers.
	os.Unsetenv("HOLDFAST_WORKER_PROTOCOL")
	syscall.CloseOnExec(inputFD)
	syscall.CloseOnExec(outputFD)
	if err := errors.Join(syscall.SetNonblock(inputFD, true), syscall.SetNonblock(outputFD, true)); err != nil {
		return false, fmt.Errorf("the pod's descriptors are missing; start the built program directly: %w", err)
	}
	installLogger()
	return true, nil
}

// terminate asks this process to shut down. It has no effect on Windows.
func terminate() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Signal(syscall.SIGTERM)
	}
}

// buildID returns a digest of the executable.
func buildID() (string, error) {
	file, err := os.Open("/proc/self/exe") // still the running program after a deploy has replaced the file
	if path, unknown := os.Executable(); err != nil && unknown == nil {
		file, err = os.Open(path)
	}
	if err != nil {
		return "", err
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return fmt.Sprintf("%.6x", sum.Sum(nil)), err
}

// launch runs the start hooks, and serves on a new goroutine.
func (a *App) launch(socket string, foreground bool) (*Worker, error) {
	piped, err := claimPipes()
	if err != nil {
		return nil, err
	}
	if foreground && !piped && findSocket() == "" {
		return nil, errors.New(`a pod must start this program or listen for it: run "holdfast up PACKAGE", ` +
			`start "holdfast up" in this folder first, or set HOLDFAST_WORKER_SOCKET`)
	}
	build, err := buildID()
	if err != nil {
		return nil, fmt.Errorf("cannot derive the build ID: %w", err)
	}
	w, err := a.startWorker(build)
	if err != nil {
		return nil, err
	}
	w.piped = piped
	if !piped {
		w.lasting = w.newRouter()
		w.lasting.tickets = &tickets{kept: map[string]*keptWork{}}
	}
	go func() {
		defer close(w.ended)
		if !piped {
			w.stayConnected(socket, foreground)
			return
		}
		w.fatal = w.servePipes(os.NewFile(inputFD, "pod input"), os.NewFile(outputFD, "pod output"))
		if running := w.use(nil); running && !foreground {
			terminate() // the pod has stopped this process
		}
	}()
	return w, nil
}

func (a *App) startWorker(build string) (w *Worker, err error) {
	w = newWorker(a)
	for _, hook := range a.onStart {
		if err := hook(w.ctx); err != nil {
			w.cancel()
			return nil, fmt.Errorf("a start hook failed: %w", err)
		}
	}
	if info, ok := debug.ReadBuildInfo(); ok && a.missesSentry(info) {
		slog.Warn("holdfast: task failures do not reach Sentry; call holdfastsentry.Install(app)")
	}
	if w.hello, err = a.hello(build); err != nil {
		w.runStopHooks()
		return nil, fmt.Errorf("an option of a task or tool is invalid: %w", err)
	}
	return w, nil
}

func (a *App) hello(build string) (json.RawMessage, error) {
	tasks, tools := map[string]wire.Options{}, map[string]wire.Options{}
	for name, task := range a.tasks {
		tasks[name] = wire.Options{"defaults": declaredDefaults, "signal_window": signalWindow}
		maps.Copy(tasks[name], task.options)
	}
	for name, tool := range a.tools {
		tools[name] = wire.Options{"defaults": declaredDefaults}
		maps.Copy(tools[name], tool.options)
	}
	readings := map[string]any{}
	for name, tool := range a.tools {
		if tool.keyType != "" {
			readings[name] = map[string]string{"budget_key_type": tool.keyType}
		}
	}
	return jsonvalue.Marshal(a.identify(map[string]any{
		"protocol": protocol, "build": build, "started_ms": time.Now().UnixMilli(), "tasks": tasks, "tools": tools,
		"readings": readings,
	}))
}

// identify adds the service, slots and name of the process, and the build if that has a name.
func (a *App) identify(hello map[string]any) map[string]any {
	host, _ := os.Hostname()
	hello["process"] = fmt.Sprintf("%s:%d", host, os.Getpid())
	hello["slots"] = defaultSlots
	if selection := cmp.Or(a.selection, strings.TrimSpace(os.Getenv("HOLDFAST_WORKER_ONLY"))); selection != "" {
		hello["only"] = selection
	}
	if build := cmp.Or(a.build, strings.TrimSpace(os.Getenv("HOLDFAST_WORKER_BUILD"))); build != "" {
		hello["build"], hello["build_named"] = build, true
	}
	if service := cmp.Or(a.service, strings.TrimSpace(os.Getenv("HOLDFAST_WORKER_SERVICE"))); service != "" {
		hello["service"] = service
	}
	if text := strings.TrimSpace(os.Getenv("HOLDFAST_WORKER_SLOTS")); a.slots != 0 {
		hello["slots"] = a.slots
	} else if text != "" {
		hello["slots"], _ = strconv.Atoi(text) // the pod refuses 0, and explains it
	}
	return hello
}

func (w *Worker) servePipes(input io.Reader, output io.Writer) error {
	defer w.runStopHooks()
	router := w.newRouter()
	if !w.use(router) {
		return nil
	}
	w.setProblem("")
	return router.serve(input, output)
}

func (w *Worker) runStopHooks() {
	w.hooksRun.Do(func() {
		defer w.cancel()
		ctx, cancel := context.WithTimeout(context.Background(), max(time.Duration(w.grace.Load()), time.Second))
		defer cancel()
		for _, hook := range slices.Backward(w.app.onStop) {
			if err := hook(ctx); err != nil {
				slog.Error("a stop hook failed", "error", err)
			}
		}
	})
}
