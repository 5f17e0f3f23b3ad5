// Submits a task through the SQL function enqueue.

package appdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

// Options has the fields of holdfast.EnqueueOpts.
type Options struct {
	TaskID, TenantID    string
	Priority            int
	MaxAttempts         int
	NotBefore, Deadline time.Time
	ConcurrencyKey      string
	ConcurrencyLimit    int
	Labels              map[string]string
	Traceparent         string
	Schema              string
}

// InTaskFunction reports whether a replay would repeat the caller. Package holdfast sets it.
var InTaskFunction func(context.Context) bool

// Recorder takes the tasks of a test, and returns the run ID.
var Recorder atomic.Pointer[func(ctx context.Context, s Session, handler string, input []byte, o Options) (string, error)]

var schemaName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// Enqueue submits a task in the session's transaction.
func Enqueue[In any](ctx context.Context, s Session, handler string, input In, o Options) (taskID, runID string, err error) {
	schema := cmp.Or(o.Schema, "holdfast_v1")
	if o.TaskID == "" && InTaskFunction(ctx) {
		return "", "", errors.New("a replay would repeat Enqueue in a task function; use holdfast.Spawn, or enqueue in a transactional tool")
	}
	if !schemaName.MatchString(schema) {
		return "", "", fmt.Errorf("the schema %q must consist of lower-case letters, digits and _", schema)
	}
	taskID = cmp.Or(o.TaskID, names.UUID())
	text, err := jsonvalue.EncodeObject("the input", input)
	labels, labelsErr := jsonvalue.EncodeObject("the labels", o.Labels)
	if err = cmp.Or(names.Identifier("task", handler), names.ID("task ID", taskID), err, labelsErr); err != nil {
		return "", "", err
	}
	if record := Recorder.Load(); record != nil {
		o.TaskID = taskID
		runID, err = (*record)(ctx, s, handler, text, o)
		return taskID, runID, err
	}
	var parameters []string
	var args []any
	add := func(name, kind string, value any, given bool) {
		if given {
			args = append(args, fmt.Sprint(value))
			parameters = append(parameters, fmt.Sprintf("%s => $%d::text::%s", name, len(args), kind))
		}
	}
	add("handler", "text", handler, true)
	add("input", "jsonb", string(text), true)
	add("task_id", "text", taskID, true)
	add("tenant_id", "text", o.TenantID, o.TenantID != "")
	add("priority", "integer", o.Priority, o.Priority != 0)
	add("max_attempts", "integer", o.MaxAttempts, o.MaxAttempts != 0)
	add("not_before", "timestamptz", o.NotBefore.UTC().Format(time.RFC3339Nano), !o.NotBefore.IsZero())
	add("deadline", "timestamptz", o.Deadline.UTC().Format(time.RFC3339Nano), !o.Deadline.IsZero())
	add("concurrency_key", "text", o.ConcurrencyKey, o.ConcurrencyKey != "")
	add("concurrency_limit", "integer", o.ConcurrencyLimit, o.ConcurrencyLimit != 0)
	add("labels", "jsonb", string(labels), len(o.Labels) > 0)
	add("traceparent", "text", o.Traceparent, o.Traceparent != "")
	runID, err = s.Text(ctx, fmt.Sprintf(`SELECT concat("%s".enqueue(%s))`, schema, strings.Join(parameters, ", ")), args...)
	switch SQLState(err) {
	case "3F000", "42883":
		err = fmt.Errorf("holdfast is not installed in this database; Enqueue needs your tables and holdfast's schema in one database, "+
			"otherwise use client.Submit: %w", err)
	case "42501":
		err = fmt.Errorf("this login may not enqueue the task; it needs GRANT holdfast_submitter: %w", err)
	}
	return taskID, runID, err
}

// Only returns the one optional argument, or its zero value.
func Only[T any](opts []T) (chosen T) {
	if len(opts) > 1 {
		panic(fmt.Sprintf("holdfast: pass at most one %T", chosen))
	}
	return append(opts[:len(opts):len(opts)], chosen)[0]
}
