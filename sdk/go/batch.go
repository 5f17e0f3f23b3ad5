// Batch tasks. Inputs are decoded and outputs encoded one by one, so that a bad one fails alone.

package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// BatchResult is the outcome of one input of a batch. If Err is set, that input's task fails without further attempts.
type BatchResult[Out any] struct {
	Output Out
	Err    error
}

// Records returns, in a batch task, the [Context.Record] of each input, in the same order.
// It may be called from any goroutine.
func (c *Context) Records() []*KafkaRecord {
	records := make([]*KafkaRecord, len(c.run.batch))
	for i, record := range c.run.batch {
		records[i] = kafkaRecord(record)
	}
	return records
}

type batchEntry struct {
	Input   json.RawMessage `json:"input,omitempty"`
	Record  *wire.Record    `json:"record,omitempty"`
	Output  json.RawMessage `json:"output,omitempty"`
	Failure *Failure        `json:"failure,omitempty"`
}

type batchValue struct {
	Entries []batchEntry `json:"$batch"`
}

func (e *batchEntry) fail(err error) {
	failure := classify(err, nil).failure
	failure.Traceback = "" // all results share the size limit of one output
	*e = batchEntry{Failure: &failure}
}

func readBatch(text json.RawMessage) (batch batchValue, ok bool) {
	ok = json.Unmarshal(text, &batch) == nil && batch.Entries != nil
	return batch, ok
}

// refuseBatch keeps a batch from an ordinary task, as when a deployment changes its kind.
func refuseBatch(r *run, text json.RawMessage) error {
	if strings.HasPrefix(r.invocation.TaskID, "batch:") {
		if _, ok := readBatch(text); ok {
			err := errors.New("the input is a batch; register the task with NewBatch")
			return &FailError{Reason: reasonInvalidInput, Err: err, incompatible: true}
		}
	}
	return nil
}

// NewBatch registers a task that is submitted with one input, and whose function receives up to size of them.
// It panics as [NewTask] does, and if size is not positive.
//
// fn returns one result for each input, in order, or nil if all succeed with null. An error that it returns applies to
// the whole batch, as in [NewTask]. An input that does not match In fails alone and is not passed to fn.
func NewBatch[In, Out any](app *App, name string, size int, fn func(*Context, []In) ([]BatchResult[Out], error), opts ...TaskOpts) *Task[In, Out] {
	if size < 1 {
		panic(fmt.Sprintf("holdfast: the batch size of task %s must be positive", name))
	}
	task := NewTask[In, Out](app, name, nil, opts...)
	handler := app.tasks[name]
	handler.options["batch_size"], handler.source = size, fn
	handler.execute = func(ctx context.Context, r *run, text json.RawMessage) (json.RawMessage, error) {
		batch, isBatch := readBatch(text)
		if !isBatch { // as in the test runner
			batch.Entries = []batchEntry{{Input: text, Record: r.kafkaRecord}}
		}
		err := executeBatch(r, batch.Entries, func(inputs []In) (results []BatchResult[Out], err error) {
			err = app.around(ctx, &r.invocation, func(ctx context.Context) (err error) {
				results, err = fn(&Context{ctx, r}, inputs)
				return r.noteContinuation(err)
			})
			return results, err
		})
		if err != nil || r.nextInput != nil {
			return nil, err
		}
		if isBatch {
			return jsonvalue.Must(batch), nil
		}
		if f := batch.Entries[0].Failure; f != nil {
			return nil, &FailError{Reason: f.Reason, Err: errors.New(f.Detail), Data: f.Data}
		}
		return batch.Entries[0].Output, nil
	}
	return task
}

// executeBatch replaces the input of each entry with its result.
func executeBatch[In, Out any](r *run, entries []batchEntry, call func([]In) ([]BatchResult[Out], error)) error {
	var inputs []In
	var valid []*batchEntry
	for i := range entries {
		if input, err := jsonvalue.Accept[In](entries[i].Input); err != nil {
			entries[i].fail(&FailError{Reason: reasonInvalidInput, Err: err})
		} else {
			r.batch = append(r.batch, entries[i].Record)
			entries[i] = batchEntry{Output: json.RawMessage("null")}
			inputs, valid = append(inputs, input), append(valid, &entries[i])
		}
	}
	if len(valid) == 0 {
		return nil
	}
	results, err := call(inputs)
	if err != nil || results == nil {
		return err
	}
	if len(results) != len(valid) {
		err = fmt.Errorf("a batch task must return nil, or one result for each of its %d inputs", len(valid))
		return &FailError{Reason: reasonInvalidResult, Err: err}
	}
	for i, result := range results {
		if result.Err != nil {
			valid[i].fail(result.Err)
		} else if valid[i].Output, err = jsonvalue.Encode("the task's output", result.Output); err != nil {
			valid[i].fail(&FailError{Reason: reasonInvalidResult, Err: err})
		}
	}
	return nil
}
