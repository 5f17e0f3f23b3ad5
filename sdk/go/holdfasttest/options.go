// Which options of tasks and tools the runner accepts, and the request of a compensation.

package holdfasttest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// ErrNotModelled means that the result on a pod would depend on an option that the runner does not model.
// The runner panics with an error that wraps it.
var ErrNotModelled = errors.New("the test runner does not model the option")

// Each of these is modelled, cannot change a result, or is refused at the point where it would.
var accepted = map[string][]string{
	// BEGIN scripts/sdk-tables: accepted
	"task": strings.Fields(`
		max_in_flight max_concurrency max_per_worker rate_limit rate_period_ms rate_burst key_rate_limit
		key_rate_period_ms key_rate_burst debounce_max_ms batch_size batch_wait_ms timeout_ms max_attempts
		on_failure hook_on_cancel schedule schedule_time_zone schedule_input schedule_name schedule_renamed_from
		schedule_tenant schedule_missed schedule_overlap schedule_expire_ms schedule_jitter_ms retry_ms
		retry_max_ms signals on_diverged rollback_on mask
	`),
	"tool": strings.Fields(`
		capability max_attempts hold_on_failure retention_ms fixed_retention scope key_scope key_length
		key_secret_env key_secret_file notice replays_errors query_url poll_max_ms job_timeout_ms lookup query
		query_found query_absent state state_succeeded state_failed absent_is_final_after_ms escalate_after_ms
		tag owner owner_is spec spec_is timeout_ms max_response_bytes max_in_flight max_in_flight_total
		rate_per_s rate_burst key_by key_rate_limit key_rate_period_ms key_rate_burst approval
		approval_timeout_ms budget_of budget_default budget_of_result budget_period_ms on_cancel compensate_tool
		compensate_request remote_id remote_cancel_tool remote_cancel_request result_schema allow_private mask
	`),
	// END scripts/sdk-tables
}

var ofEntities = []string{"entity", "key_by", "ordered", "stop_on_failure"}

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

func (r *Runner) checkOptions(kind, name string, options wire.Options) {
	for _, option := range slices.Sorted(maps.Keys(options)) {
		if !slices.Contains(accepted[kind], option) && (options["entity"] != true || !slices.Contains(ofEntities, option)) {
			r.refuse(kind, name, option, "")
		}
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

// fill replaces each {"$ref": POINTER} in place.
func fill(template, original any) (_ any, err error) {
	switch template := template.(type) {
	case []any:
		for i := 0; i < len(template) && err == nil; i++ {
			template[i], err = fill(template[i], original)
		}
	case map[string]any:
		if pointer, _ := template["$ref"].(string); len(template) == 1 && strings.HasPrefix(pointer, "/") {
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
			return nil, fmt.Errorf("compensate_request refers to no value: %s", pointer)
		}
	}
	return value, nil
}
