// The options that the runner does not model, and the request of a compensation.

package holdfasttest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// ErrNotModelled means that the result on a pod would depend on an option that the runner does not model.
// The runner panics with an error that wraps it.
var ErrNotModelled = errors.New("the test runner does not model the option")

// With these, one run of a task can delay or replace another.
var queueing = []string{"debounce_ms", "stop_on_failure", "ordered", "key_concurrency"}

const defaultCompensation = `{"operation_id":{"$ref":"/operation_id"},"key":{"$ref":"/key"},` +
	`"remote_id":{"$ref":"/remote_id"},"result":{"$ref":"/result"}}`

// IgnoreOptions lets the runner ignore these options of the configuration instead of panicking with [ErrNotModelled].
func (r *Runner) IgnoreOptions(options ...string) { r.ignored = append(r.ignored, options...) }

func (r *Runner) refuse(kind, name, option, context string) {
	if !slices.Contains(r.ignored, option) {
		panic(fmt.Errorf("holdfasttest: %w %s of %s %q; test it on a pod, or call IgnoreOptions(%q)%s",
			ErrNotModelled, option, kind, name, option, context))
	}
}

// checkQueue refuses a new run that an earlier run of its task could affect.
func (r *Runner) checkQueue(handler string, options wire.Options) {
	i := slices.IndexFunc(queueing, func(option string) bool { return options[option] == true || number(options, option, 0) > 0 })
	if i >= 0 && options["entity"] != true && slices.ContainsFunc(r.tasks, func(t *task) bool {
		return t.handler == handler && (t.status != "succeeded" || queueing[i] == "debounce_ms")
	}) {
		r.refuse("task", handler, queueing[i], " (it matters because the task has an earlier run)")
	}
}

// option returns an option of the call's tool as text, or "".
func (r *Runner) option(call *Call, name string) string {
	if options, _ := r.app.Tool(call.Tool); options[name] != nil {
		return fmt.Sprint(options[name])
	}
	return ""
}

func compensationRequest(template string, original map[string]any) (json.RawMessage, error) {
	request, err := fill(jsonvalue.Parse([]byte(cmp.Or(template, defaultCompensation))), jsonvalue.Parse(jsonvalue.Must(original)))
	return jsonvalue.Write(request), err
}

// remoteIDIn returns the service's ID in a result, or "". The pointer is the tool's option remote_id.
func remoteIDIn(result json.RawMessage, pointer string) string {
	if len(result) == 0 {
		return ""
	}
	switch found, _ := at(jsonvalue.Parse(result), cmp.Or(pointer, "/id")); found := found.(type) {
	case string:
		return found
	case json.Number:
		return found.String()
	}
	return ""
}

// fill replaces each {"$ref": POINTER} in place.
func fill(template, original any) (_ any, err error) {
	switch template := template.(type) {
	case []any:
		for i := 0; i < len(template) && err == nil; i++ {
			template[i], err = fill(template[i], original)
		}
	case map[string]any:
		if pointer, _ := template["$ref"].(string); strings.HasPrefix(pointer, "/") {
			if len(template) > 1 {
				return nil, errors.New("a reference must be an object whose only field is $ref")
			}
			return at(original, pointer)
		}
		for key, value := range template {
			if template[key], err = fill(value, original); err != nil {
				break
			}
		}
	}
	return template, err
}

func at(value any, pointer string) (any, error) {
	for _, token := range strings.Split(pointer, "/")[1:] {
		found := false
		switch parent := value.(type) {
		case map[string]any:
			value, found = parent[strings.NewReplacer("~1", "/", "~0", "~").Replace(token)]
		case []any:
			if i, err := strconv.Atoi(token); err == nil && i >= 0 && i < len(parent) {
				value, found = parent[i], true
			}
		}
		if !found {
			return nil, fmt.Errorf("the request refers to no value: %s", pointer)
		}
	}
	return value, nil
}
