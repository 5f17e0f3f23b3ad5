// The state and the queue of each key of an entity.

package holdfasttest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
)

type keyQueue struct {
	state  json.RawMessage // or nil
	events []*task
}

// EntityState returns the state of a key, or the initial state if it has none.
func EntityState[In, State any](r *Runner, entity *holdfast.Task[In, State], key any) State {
	if state := r.keyQueue(entity.Name(), key).state; state != nil {
		return must(jsonvalue.Decode[State](state))
	}
	return must(entity.Initial())
}

// SetEntityState sets the state that the key's next event receives.
func SetEntityState[In, State any](r *Runner, entity *holdfast.Task[In, State], key any, state State) {
	r.keyQueue(entity.Name(), key).state = must(jsonvalue.EncodeState(state))
}

// Skip lets an entity's key go on without this failed event, like "holdfast skip".
func (t *task) Skip() {
	if !t.stopsKey {
		panic(fmt.Sprintf("holdfasttest: %s stops no key", t.id))
	}
	t.stopsKey = false
	t.runner.settle()
}

func (r *Runner) keyQueue(handler string, key any) *keyQueue {
	id := handler + "/" + must(jsonvalue.KeyText(key))
	if r.keys[id] == nil {
		r.keys[id] = new(keyQueue)
	}
	return r.keys[id]
}

// joinKey queues the task if it is an entity's event. A retry keeps its place.
func (t *task) joinKey() {
	if t.queue != nil {
		later := t.queue.events[slices.Index(t.queue.events, t)+1:]
		if t.applied {
			t.end("failed", []byte(`{"reason":"superseded","detail":"the entity has already applied this event"}`))
		} else if slices.ContainsFunc(later, func(other *task) bool { return other.entity != nil }) {
			t.end("failed", []byte(`{"reason":"superseded","detail":"a later event of the key has started"}`))
		}
		t.stopsKey = false
	} else if t.options["entity"] == true {
		switch key := t.selectKey().(type) {
		case string, bool, json.Number:
			t.queue = t.runner.keyQueue(t.handler, fmt.Sprint(key))
			t.queue.events = append(t.queue.events, t)
		default:
			t.end("failed", []byte(`{"reason":"invalid_key","detail":"key_by finds no string, number or boolean"}`))
		}
	}
}

func (t *task) selectKey() (key any) {
	switch keyBy := fmt.Sprint(t.options["key_by"]); {
	case strings.HasPrefix(keyBy, "/"):
		key, _ = at(jsonvalue.Parse(t.input), keyBy)
	case keyBy != "key" && !strings.HasPrefix(keyBy, "key:/"):
		t.runner.refuse("task", t.handler, "key_by", ` (all events then have the key "")`)
		return ""
	case t.kafkaRecord != nil:
		key = jsonvalue.Parse(t.kafkaRecord.Key)
		if text := []byte(fmt.Sprint(key)); keyBy != "key" && json.Valid(text) {
			key = jsonvalue.Parse(text)
		}
		key, _ = at(key, keyBy)
	}
	return key
}

// ahead returns the earlier event that holds or stops the entity's key, or nil.
func (t *task) ahead() *task {
	for i := 0; t.queue != nil && t.queue.events[i] != t; i++ {
		if other := t.queue.events[i]; other.stopsKey || other.status == running || other.sendingUndos() {
			return other
		}
	}
	return nil
}

func (c *Call) isEvent() bool {
	options, _ := c.owner.runner.app.Task(c.intent.Handler)
	return options["entity"] == true
}

// single reports whether it is one effect: a call, or an event that an entity has taken.
func (c *Call) single() bool { return c.child == nil || c.isEvent() && c.Status == "succeeded" }
