package holdfast

import (
	"encoding/json"
	"errors"
	"fmt"

	"holdfast.local/holdfast/internal/jsonvalue"
)

// This file ends a run with a request for the next one.

type continuation struct{ input json.RawMessage }

func (*continuation) Error() string { return "the task continues as new" }

// ContinueAsNew returns an error for the task function to return. The run then ends as if it had succeeded, and the
// task starts again with this input and an empty history. It keeps its ID, waiting signals, state and stream.
//
//	return Output{}, ctx.ContinueAsNew(Input{Total: total})
func (c *Context) ContinueAsNew(input any) error {
	if err := c.record(nil, func(r *run, _ *branch) { r.continuing = true }); err != nil {
		return err
	}
	text, err := jsonvalue.EncodeObject("the input", input)
	if err != nil {
		return &FailError{Reason: reasonInvalidResult, Err: fmt.Errorf("cannot continue as new: %w", err)}
	}
	return &continuation{text}
}

// noteContinuation returns the task function's error, or nil if that error asks to continue as new. One that is
// joined with another error does not, because that would hide the failure.
func (r *run) noteContinuation(err error) (result error) {
	if err == nil && r.continuing {
		return invalidUse(errors.New("the task called ContinueAsNew but did not return its error"))
	}
	result = err
	defer func() { _ = recover() }() // such as a nil pointer in an error, which classify reports
	for depth := 0; err != nil && depth < maxCauses; err, depth = errors.Unwrap(err), depth+1 {
		if next, ok := err.(*continuation); ok {
			r.nextInput = next.input
			return nil
		}
	}
	return result
}
