// Tests of package client against the pods of ../shop that test_go_sdk.py starts.
// The environment, or the stack in the current folder, says where they are.
package clienttest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"reflect"
	"sync"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
)

type (
	none  = struct{}
	value struct {
		N     int64
		Ratio float64
		Bytes []byte
		At    time.Time
	}
)

var (
	echo       = hf.TaskNamed[value, value]("echo")
	await      = hf.TaskNamed[none, string]("await")
	secondTime = hf.TaskNamed[none, string]("second_time")
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func connect(t *testing.T, config client.Config) (context.Context, *client.Client) {
	t.Parallel()
	if os.Getenv("SHOP_IS_RUNNING") == "" {
		t.Skip("test_go_sdk.py runs these tests")
	}
	c := must(client.New(config))
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	t.Cleanup(c.Close)
	t.Cleanup(cancel)
	return ctx, c
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func failure[T any](_ T, err error) (failed *hf.TaskError) {
	if !errors.As(err, &failed) {
		panic(fmt.Sprint("not a TaskError: ", err))
	}
	return failed
}

func TestConcurrentWaitsGetExactValues(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	var group sync.WaitGroup
	for n := range int64(30) {
		group.Go(func() {
			sent := value{math.MaxInt64 - n, 0.1, []byte{0, 255}, time.Unix(n, 1).UTC()}
			equal(t, must(must(client.Submit(ctx, c, echo, sent)).Result(ctx)), sent)
		})
	}
	group.Wait()
}

func TestASecondSubmissionJoinsTheFirst(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	opts := client.SubmitOpts{TaskID: "é/ +?" + rand.Text()}
	first := must(client.Submit(ctx, c, echo, value{N: 1}, opts))
	equal(t, must(first.Result(ctx)).N, int64(1))
	other := must(client.New(client.Config{}))
	defer other.Close()
	equal(t, must(must(client.Submit(ctx, other, echo, value{N: 1}, opts)).Result(ctx)).N, int64(1))
	equal(t, failure(must(client.Submit(ctx, other, echo, value{N: 2}, opts)).Result(ctx)).Failure.Reason, "request_conflict")
	equal(t, must(client.Result[value](ctx, other, opts.TaskID)).N, int64(1))
	opts.OnActive = "reject"
	equal(t, failure(must(client.Submit(ctx, c, echo, value{N: 1}, opts)).Result(ctx)).Failure.Reason, "request_conflict")
	opts.Dedup = "none"
	equal(t, must(must(client.Submit(ctx, c, echo, value{N: 3}, opts)).Result(ctx)).N, int64(3))
	opts.OnActive, opts.Dedup = "join", ""
	equal(t, must(must(client.Submit(ctx, c, echo, value{N: 4}, opts)).Result(ctx)).N, int64(4))
	equal(t, failure(must(client.Retry[value](ctx, c, opts.TaskID)).Result(ctx)).Failure.Reason, "not_allowed")
	again := must(client.Retry[value](ctx, c, opts.TaskID, client.RetryOpts{AllowSucceeded: true}))
	equal(t, must(again.Result(ctx)).N, int64(4))
}

func TestAnotherHandlerIsRejected(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	first := must(client.Submit(ctx, c, await, none{}))
	must(0, c.Signal(ctx, first.TaskID, "go", "yes"))
	equal(t, must(first.Result(ctx)), "yes")
	other := must(client.Submit(ctx, c, echo, value{}, client.SubmitOpts{TaskID: first.TaskID}))
	equal(t, failure(other.Result(ctx)).Failure.Reason, "handler_mismatch")
}

func TestSignalsAndCancellation(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	signalled, cancelled := must(client.Submit(ctx, c, await, none{})), must(client.Submit(ctx, c, await, none{}))
	impatient, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	_, err := signalled.Result(impatient)
	equal(t, errors.Is(err, context.DeadlineExceeded), true)
	refused := must(client.Submit(ctx, c, await, none{}, client.SubmitOpts{TaskID: signalled.TaskID, Priority: 5000}))
	equal(t, failure(refused.Result(ctx)).Status, "rejected")

	must(0, c.Signal(ctx, signalled.TaskID, "go", "yes"))
	equal(t, must(signalled.Result(ctx)), "yes")
	must(0, c.Cancel(ctx, cancelled.TaskID, "not needed"))
	ended := failure(cancelled.Result(ctx))
	equal(t, ended.Status, "cancelled")
	equal(t, ended.Calls != nil && len(ended.Calls) == 0, true)

	id := rand.Text()
	must(0, client.SignalOrStart(ctx, c, client.StartSignal{TaskID: id, Name: "go", Payload: "started"}, await, none{}))
	for event, err := range c.Events(ctx, client.EventsOpts{TaskID: id}) {
		if must(event, err).Type == client.RunSucceeded {
			equal(t, string(event.Output), `"started"`)
			break
		}
	}
}

func TestACallReturnsTheResultOfItsTool(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	call := must(client.Call[string](ctx, c, "pay", map[string]string{"card": "visa"}))
	equal(t, must(call.Result(ctx))[:4], "visa")
}

func TestRetry(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	first := must(client.Submit(ctx, c, secondTime, none{}))
	equal(t, failure(first.Result(ctx)).Failure.Reason, "early")
	equal(t, must(must(client.Retry[string](ctx, c, first.TaskID)).Result(ctx)), "done")
	equal(t, failure(must(client.Retry[string](ctx, c, first.TaskID, client.RetryOpts{Fresh: true, AllowAfterHook: true, AllowSucceeded: true})).Result(ctx)).Status, "failed")
}

func TestRetryOfAnUnknownTask(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	_, err := must(client.Retry[any](ctx, c, rand.Text())).Result(ctx)
	equal(t, errors.Is(err, client.ErrTaskNotFound), true)
	equal(t, failure(0, err).Status, "rejected")
}

func TestCloseEndsWaits(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	waiting := must(client.Submit(ctx, c, await, none{}))
	time.AfterFunc(100*time.Millisecond, c.Close)
	_, err := waiting.Result(ctx)
	equal(t, errors.Is(err, client.ErrClosed), true)
	equal(t, errors.Is(c.Cancel(ctx, "t", ""), client.ErrClosed), true)
}

func TestKafkaGroupContinuesAfterTheLastHandledEvent(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	task := must(client.Submit(ctx, c, echo, value{}))
	must(task.Result(ctx))
	var seen []string
	opts := client.EventsOpts{TaskID: task.TaskID, Group: rand.Text()}
	for range 2 {
		for event, err := range c.Events(ctx, opts) {
			if seen = append(seen, must(event, err).Type); event.Type == client.RunSucceeded {
				break
			}
		}
	}
	equal(t, seen, []string{client.RunStarted, client.RunSucceeded, client.RunSucceeded})
	_, err := c.List(ctx)
	equal(t, err, client.ErrNoAPI)
}

func TestKafkaReportsAWrongPrefix(t *testing.T) {
	ctx, c := connect(t, client.Config{TopicPrefix: "wrong."})
	_, err := client.Submit(ctx, c, echo, value{})
	equal(t, fmt.Sprint(err), "topic wrong.results does not exist or may not be read; check TopicPrefix and the ACLs")
}

func TestAPIRunsAndSchedules(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	label := rand.Text()
	task := must(client.Submit(ctx, c, echo, value{}, client.SubmitOpts{Labels: map[string]string{"k": label}}))
	must(task.Result(ctx))
	status := must(c.Status(ctx, task.TaskID))
	equal(t, status.Status, "succeeded")
	equal(t, must(c.List(ctx, client.ListOpts{Labels: []string{"k=" + label}, Since: status.CreatedAt.Add(-time.Hour)})), []client.RunInfo{*status})
	_, err := client.Result[any](ctx, c, "never submitted")
	equal(t, errors.Is(err, client.ErrTaskNotFound), true)

	must(0, client.SetSchedule(ctx, c, "yearly", "0 0 1 1 *", echo, value{}, client.ScheduleOpts{TimeZone: "Europe/Paris", Expire: time.Minute, Jitter: time.Second}))
	var stored map[string]any
	must(0, json.Unmarshal(must(c.Schedules(ctx))[0], &stored))
	equal(t, [2]any{stored["expire_ms"], stored["jitter_ms"]}, [2]any{60000.0, 1000.0})
	must(0, errors.Join(c.PauseSchedule(ctx, "yearly"), c.ResumeSchedule(ctx, "yearly")))
	equal(t, len(must(c.Schedules(ctx))), 1)
	must(0, c.DeleteSchedule(ctx, "yearly"))
	var refusal *client.APIError
	equal(t, errors.As(c.PauseSchedule(ctx, "yearly"), &refusal) && refusal.Status == http.StatusNotFound, true)
}

func TestAPIStreamStateAndReplies(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	id := must(client.Submit(ctx, c, hf.TaskNamed[none, any]("chat"), none{})).TaskID
	for _, err := c.Status(ctx, id); errors.Is(err, client.ErrTaskNotFound); _, err = c.Status(ctx, id) {
	}
	equal(t, must(client.State[int64](ctx, c, id)), int64(0))
	equal(t, len(must(client.Progress[int](ctx, c, id))), 0)
	for range 2 {
		reply := must(client.Request[int64](ctx, c, id, "ask", math.MaxInt64, client.RequestOpts{SignalID: "ask:" + id}))
		equal(t, reply, int64(math.MaxInt64-1))
	}
	equal(t, must(client.State[int64](ctx, c, id)), int64(math.MaxInt64))
	_, err := client.Request[any](ctx, c, id, "ask", nil)
	equal(t, errors.Is(err, client.ErrNoReply), true)

	var chunks []string
	var opts client.StreamOpts
	for ended := false; !ended; { // each chunk is read through a new connection
		for event, err := range c.Stream(ctx, id, opts) {
			opts.After, ended = must(event, err).Position, event.Type == "end"
			if event.Type == "chunk" {
				chunks = append(chunks, fmt.Sprintf("%s %d %s", event.Step, event.Index, event.Data))
				break
			}
		}
	}
	equal(t, chunks, []string{`answer 0 "a\n"`, "answer 1 9223372036854775807"})
	for event := range c.Stream(ctx, id, opts) {
		t.Error("an event after the end:", event)
	}
}

func TestAPIApprovals(t *testing.T) {
	ctx, c := connect(t, client.Config{})
	pending := func() (*client.Submission[string], client.Approval) {
		task := must(client.Submit(ctx, c, hf.TaskNamed[none, string]("guarded"), none{}))
		for ; ; time.Sleep(50 * time.Millisecond) {
			if found := must(c.Approvals(ctx, client.ApprovalsOpts{TaskID: task.TaskID})); len(found) > 0 {
				return task, found[0]
			}
		}
	}
	task, approval := pending()
	equal(t, approval.ExpiresAt.Sub(approval.RequestedAt).Round(time.Minute), time.Hour)
	var refusal *client.APIError
	errors.As(c.Approve(ctx, approval.OperationID, fmt.Sprintf("sha256:%064d", 0), ""), &refusal)
	equal(t, refusal.Code, "digest_mismatch")
	must(0, c.Approve(ctx, approval.OperationID, approval.RequestDigest, ""))
	equal(t, must(task.Result(ctx)), "wired")

	task, approval = pending()
	must(0, c.Deny(ctx, approval.OperationID, approval.RequestDigest, "too much"))
	equal(t, failure(task.Result(ctx)).Failure.Detail, `"c": too much`)
}
