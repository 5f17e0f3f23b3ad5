package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const checkTimeout = 30 * time.Second

// check replays a history without executing a step or tool. It returns the divergence, or nil.
func (a *App) check(history *wire.Context) json.RawMessage {
	if task := a.tasks[history.Handler]; history.StateOnly && task != nil && task.checkState != nil {
		if err := task.checkState(history.Entity.State); err != nil {
			return jsonvalue.Must(Failure{Reason: reasonDiverged, Step: "$state", Detail: storable(err.Error(), 1000)})
		}
	}
	if failure := a.rehearse(history, nil); failure != nil {
		return failure
	}
	for _, undo := range history.Undos {
		if tool := a.tools[undo.Tool]; tool != nil {
			if _, err := tool.invoke(undo.Request); err != nil { // only decodes the request
				detail := fmt.Sprintf("its tool no longer accepts the stored undo %q: %s", undo.Name, storable(err.Error(), 1000))
				return jsonvalue.Must(Failure{Reason: reasonDiverged, Step: undo.Name, Detail: detail})
			}
		}
	}
	return nil
}

// rehearsal receives what the function of a checked run has produced.
type rehearsal struct {
	output json.RawMessage
	sent   []json.RawMessage
}

func (h *rehearsal) send(value any) {
	if h != nil {
		h.sent = append(h.sent, jsonvalue.Must(value))
	}
}

func (a *App) rehearse(history *wire.Context, produced *rehearsal) json.RawMessage {
	divergence := func(format string, args ...any) json.RawMessage {
		return jsonvalue.Must(Failure{Reason: reasonDiverged, Detail: fmt.Sprintf(format, args...)})
	}
	task := a.tasks[history.Handler]
	if task == nil {
		return divergence("the application has no task %q", history.Handler)
	}
	if !slices.ContainsFunc(history.Journal, func(row wire.Row) bool { return len(row.Entries) > 0 }) {
		return nil // nothing can diverge, and a plain job must not execute
	}
	r, verdict := newRun(a, task, history), make(chan json.RawMessage, 1)
	defer r.Stop()
	r.checking, r.rehearsal = history, produced
	r.open(history, checkTimeout, 0, func(string, any) {
		if produced != nil {
			produced.output = r.output
		}
		verdict <- r.divergence
	})
	select {
	case failure := <-verdict:
		return failure
	case <-time.After(checkTimeout):
		return divergence("the replay did not finish within %v", checkTimeout)
	}
}

// harness implements wire.Harness.
type harness struct{ app *App }

func init() { wire.Open = func(app any) wire.Harness { return harness{app.(*App)} } }

func (h harness) Task(name string) (wire.Options, bool) {
	if task := h.app.tasks[name]; task != nil {
		return task.options, true
	}
	return nil, false
}

func (h harness) Tool(name string) (wire.Options, bool) {
	if tool := h.app.tools[name]; tool != nil {
		return tool.options, true
	}
	return nil, false
}

func (h harness) Start(start *wire.Context, timeoutMS int64, send wire.Send) wire.Execution {
	r := newRun(h.app, h.app.tasks[start.Handler], start)
	r.virtual = true
	r.open(start, time.Duration(timeoutMS)*time.Millisecond, 0, send)
	return r
}

func (h harness) Answer(verb string, call *wire.Call) (reply string, body json.RawMessage) {
	done := make(chan struct{})
	go h.app.answer(context.Background(), verb, call, func(verb string, value any) {
		reply, body = verb, jsonvalue.Must(value)
		close(done)
	})
	<-done
	return reply, body
}

func (h harness) Check(history *wire.Context) json.RawMessage { return h.app.check(history) }

func (h harness) Rehearse(history *wire.Context) (json.RawMessage, []json.RawMessage, json.RawMessage) {
	var produced rehearsal
	if divergence := h.app.rehearse(history, &produced); divergence != nil {
		return nil, nil, divergence
	}
	return produced.output, produced.sent, nil
}

func (h harness) Scratch() any {
	app := NewApp()
	app.middleware = h.app.middleware
	return app
}

// Stopped implements wire.Execution.
func (r *run) Stopped() <-chan struct{} {
	stopped := make(chan struct{})
	r.update(func() { r.whenStopped(func() { close(stopped) }) })
	return stopped
}
