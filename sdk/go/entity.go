// Entities. The pod stores the state of a key as the output of its last successful run.

package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"holdfast.local/holdfast/internal/jsonvalue"
)

// NewEntity registers a function from the state of a key and one event to the next state. Submit each event like the
// input of a task. It panics as [NewTask] does, if opts has no KeyBy, and if initial is nil or cannot be stored.
//
// A key starts with a copy of initial, and handles its events in order. fn may modify and return its state, but must not
// return a nil pointer, map or slice. A failure keeps the state and stops the key, unless it is a [FailError] with the
// reason "invalid_input". Like an input, the state is checked by its Validate method, if it has one.
func NewEntity[Event, State any](app *App, name string, initial State, fn func(*Context, State, Event) (State, error), opts TaskOpts) *Task[Event, State] {
	first, err := jsonvalue.EncodeState(initial)
	if err != nil {
		panic(fmt.Sprintf("holdfast: entity %s has an invalid initial state: %v", name, err))
	}
	task := NewTask[Event, State](app, name, nil, opts)
	handler := app.tasks[name]
	if handler.options["key_by"] == nil {
		panic(fmt.Sprintf("holdfast: entity %s needs KeyBy", name))
	}
	task.ordered, task.initial = true, string(first)
	handler.options["entity"], handler.source = true, fn
	handler.checkState = func(text json.RawMessage) error {
		_, err := wholeState[State](name, text)
		return err
	}
	handler.execute = func(ctx context.Context, r *run, text json.RawMessage) (json.RawMessage, error) {
		event, err := acceptInput[Event](r, text) // first, so that a malformed event never stops its key
		if err != nil {
			return nil, err
		}
		state, err := currentState[State](r, first)
		if err != nil {
			return nil, &FailError{Reason: "invalid_state", Err: err, incompatible: true}
		}
		err = app.around(ctx, &r.invocation, func(ctx context.Context) (err error) {
			if state, err = fn(&Context{ctx, r}, state, event); r.continuing {
				return invalidUse(errors.New("an entity cannot continue as new; return the next state"))
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if text, err = jsonvalue.EncodeState(state); err != nil {
			return nil, &FailError{Reason: reasonInvalidResult, Err: fmt.Errorf("%w; return the next state", err)}
		}
		return text, nil
	}
	return task
}

// Initial returns a copy of an entity's initial state, or the zero value unless [NewEntity] has returned the task.
func (t *Task[In, Out]) Initial() (state Out, err error) {
	if t.initial == "" {
		return state, nil
	}
	return jsonvalue.Decode[Out](json.RawMessage(t.initial))
}

func currentState[State any](r *run, initial json.RawMessage) (state State, err error) {
	if r.entity == nil { // the initial state could overwrite a stored one
		return state, fmt.Errorf("the run has no state, because the pod did not start %s as an entity", r.invocation.Name)
	}
	text := r.entity.State
	if text == nil {
		text = initial
	}
	return wholeState[State](r.invocation.Name, text)
}

// wholeState decodes a state, and refuses to drop a field.
func wholeState[State any](name string, text json.RawMessage) (State, error) {
	state, err := jsonvalue.Accept[State](jsonvalue.Ordered(text))
	if err != nil {
		return state, fmt.Errorf("the state of %s does not match its type: %w", name, err)
	}
	again, err := jsonvalue.EncodeState(state)
	if err != nil {
		return state, err
	}
	if path, lost := jsonvalue.LostField(jsonvalue.Parse(text), jsonvalue.Parse(again)); lost {
		return state, fmt.Errorf("the state of %s would lose its field %q; keep it in the type", name, path)
	}
	return state, nil
}
