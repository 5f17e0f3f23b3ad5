package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

const (
	notFoundTime = 5 * time.Second // another process may have submitted the task a moment ago
	searchTime   = time.Minute
	queuedTime   = 24 * time.Hour
)

// errJoined ends the wait for a request that turned out to repeat an earlier one.
var errJoined = errors.New("the task existed already")

// Submission is a task that Kafka has accepted.
type Submission[Out any] struct {
	TaskID string

	client    *Client
	start     offsets
	requestID string
	replaces  bool
	handler   string
	retried   string
}

// Result waits for the task's output until ctx ends, also through an outage of Kafka. It may be called again.
// A task that failed, was cancelled or was rejected gives a [*holdfast.TaskError].
func (s *Submission[Out]) Result(ctx context.Context) (Out, error) {
	return result[Out](ctx, s.client, &wait{taskID: s.TaskID, requestID: s.requestID, replaces: s.replaces, handler: s.handler, retried: s.retried, next: maps.Clone(s.start)})
}

// Result is [Submission.Result] for a task that was submitted earlier.
//
// With the API, it returns [ErrTaskNotFound] if the task is not stored within five seconds. Without it, the results
// topic is searched; if ctx has no deadline, the search gives up after a minute without an event of the task.
func Result[Out any](ctx context.Context, c *Client, taskID string) (Out, error) {
	if err := names.ID("task ID", taskID); err != nil {
		return *new(Out), err
	}
	return result[Out](ctx, c, &wait{taskID: taskID})
}

func result[Out any](ctx context.Context, c *Client, w *wait) (output Out, err error) {
	ctx, release := c.bound(ctx)
	defer release()
	event, err := c.ending(ctx, w)
	if err != nil {
		return output, fmt.Errorf("waiting for task %q: %w", w.taskID, err)
	}
	_, status, _ := strings.Cut(event.Type, ".")
	problem := errors.New("this client has no HTTP API to read it from")
	if event.Omitted != nil && event.RunID != "" && c.api != nil {
		problem = errors.New("the API withholds it because of a mask, a viewer's token or a missing encryption key")
		if stored, err := c.api.ending(ctx, event.RunID, status); err != nil {
			problem = fmt.Errorf("the API request failed (%w)", err)
		} else if stored != nil {
			event = stored
		}
	}
	failed := &holdfast.TaskError{
		TaskID: w.taskID, Status: status, Failure: event.Failure, Calls: event.Calls, CallsTruncated: event.CallsTruncated,
	}
	switch {
	case event.Type != RunSucceeded && event.Omitted != nil:
		failed.Failure = holdfast.Failure{Raw: event.Omitted}
		return output, failed
	case event.Type == SubmissionRejected && event.Failure.Reason == "missing":
		return output, fmt.Errorf("%w: %w", ErrTaskNotFound, failed)
	case event.Type != RunSucceeded:
		return output, failed
	case event.Omitted != nil:
		return output, fmt.Errorf("%w: task %q succeeded, but its output is too large for Kafka, and %w; read it with holdfast show", ErrResultGone, w.taskID, problem)
	}
	if output, err = jsonvalue.Decode[Out](event.Output); err != nil {
		return output, fmt.Errorf("task %q succeeded, but its output does not fit %T: %w", w.taskID, output, err)
	}
	return output, nil
}

// ending returns the event that ends the task's latest run, or that rejects the request.
func (c *Client) ending(ctx context.Context, w *wait) (*Event, error) {
	if w.requestID != "" { // until the request proves to be a duplicate, the database may show the state before it
		event, err := c.readers.follow(ctx, w)
		if (err == nil || errors.Is(err, errJoined)) && w.runID != "" && !w.replaces {
			slog.WarnContext(ctx, "holdfast: the submission is a duplicate; the task already has a run", "task_id", w.taskID, "run_id", w.runID)
		}
		if !errors.Is(err, errJoined) {
			return event, err
		}
		w = &wait{taskID: w.taskID, runID: w.runID}
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		w.giveUp = fruitless(w.runID)
	}
	if c.api != nil {
		event, err := c.poll(ctx, w.taskID)
		switch {
		case event != nil || ctx.Err() != nil || errors.Is(err, ErrTaskNotFound):
			return event, err
		case err != nil:
			slog.WarnContext(ctx, "holdfast: reading the result from Kafka instead of the API", "task_id", w.taskID, "error", err)
		default:
			w.giveUp = fmt.Errorf("%w: the API withholds it (a mask or a viewer token), and Kafka no longer has it", ErrResultGone)
		}
	}
	return c.readers.follow(ctx, w)
}

// fruitless returns the error for a search that finds nothing. Kafka alone cannot tell a queued task from an unknown one.
func fruitless(runID string) error {
	const advice = "give the context a deadline to wait longer, or give the client the HTTP API"
	if runID == "" {
		return fmt.Errorf("%w: it has had no event in Kafka for a minute, so it is unknown, expired or still queued; %s", ErrTaskNotFound, advice)
	}
	createdMS, err := strconv.ParseInt(fmt.Sprintf("%.12s", strings.ReplaceAll(runID, "-", "")), 16, 64) // UUIDv7
	if err == nil && time.Since(time.UnixMilli(createdMS)) > queuedTime {
		return fmt.Errorf("%w: the task is over a day old and has no event in Kafka; %s", ErrResultGone, advice)
	}
	return nil
}

// poll asks the API until the task has ended. It returns neither an event nor an error if the API withholds the result.
func (c *Client) poll(ctx context.Context, taskID string) (*Event, error) {
	for began := time.Now(); ; {
		run, err := c.api.latest(ctx, taskID)
		switch {
		case errors.Is(err, ErrTaskNotFound) && time.Since(began) < notFoundTime:
			err = sleep(ctx, time.Until(nextPoll(began)))
		case err != nil:
		case run.isOpen():
			err = c.awaitRun(ctx, run.RunID, began) // a retry or continuation may follow it
		default:
			return c.api.ending(ctx, run.RunID, run.Status)
		}
		if err != nil {
			return nil, err
		}
	}
}
