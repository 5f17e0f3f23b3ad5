package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func TestChunksOfAnAbandonedAttemptAreDiscarded(t *testing.T) {
	attempts := 0
	app, task := appOf(func(ctx *hf.Context) (any, error) {
		return hf.Step(ctx, "s", func(ctx context.Context) (int, error) {
			err := errors.Join(hf.WriteChunk(ctx, "a\x00"), hf.WriteChunk(ctx, 2))
			if attempts++; attempts == 1 {
				err = errors.New("broken")
			}
			return 1, err
		})
	})
	for runner := range holdfasttest.EachCrash(app) {
		attempts = 0
		run := holdfasttest.Start(runner, task, none{})
		if wantOutput(t, run, "1"); fmt.Sprintf("%s", run.Chunks()) != `[{s "a\u0000"} {s 2}]` {
			t.Errorf("got %s", run.Chunks())
		}
	}
}

func TestLiveValuesAreChecked(t *testing.T) {
	large := strings.Repeat("x", 250_000)
	_, run := start(func(ctx *hf.Context) (any, error) { return nil, hf.WriteChunk(ctx, 1) })
	wantFailure(t, run, "invalid_use", "context of a step")
	_, run = start(func(ctx *hf.Context) (any, error) { return nil, ctx.SetState(strings.Repeat(large, 4)) })
	wantFailure(t, run, "invalid_use", "exceeds 250000")
	_, run = start(func(ctx *hf.Context) (any, error) {
		return hf.Step(ctx, "s", func(ctx context.Context) (int, error) { return 1, hf.WriteChunk(ctx, large) })
	})
	wantFailure(t, run, "step_failed", "exceeds 250000")
}

func ExampleReceive() {
	app := hf.NewApp()
	cart := hf.NewTask(app, "cart", func(ctx *hf.Context, _ struct{}) (total int, _ error) {
		for {
			request, err := hf.Receive[int](ctx, "add", hf.Timeout(time.Hour))
			if errors.Is(err, hf.ErrSignalTimeout) {
				return total, nil
			} else if err != nil {
				return 0, err
			}
			total += request.Payload
			if err := errors.Join(request.Reply(total), ctx.SetState(map[string]int{"total": total})); err != nil {
				return 0, err
			}
		}
	})

	run := holdfasttest.Start(holdfasttest.NewRunner(app), cart, struct{}{})
	for _, cents := range []int{2, 3} {
		reply, _ := run.Request("add", cents)
		fmt.Printf("%s %s\n", reply, run.State())
	}
	fmt.Println(run.Result())
	_, err := run.Request("add", 1)
	fmt.Println(err)
	// Output:
	// 2 {"total":2}
	// 5 {"total":5}
	// 5 <nil>
	// the run ended without a reply
}

func TestAChunkInAToolIsDropped(t *testing.T) {
	text := captureLog(t)
	app, task := appOf(func(ctx *hf.Context) (any, error) { return hf.Call(ctx, "c", hf.ToolNamed[int, int]("tool"), 1) })
	hf.NewTool(app, "tool", func(ctx context.Context, _ *hf.Operation, n int) (int, error) { return n, hf.WriteChunk(ctx, n) })
	run := holdfasttest.Start(newRunner(app), task, none{})
	if wantOutput(t, run, "1"); len(run.Chunks()) > 0 || !strings.Contains(text.String(), "chunk was dropped") {
		t.Error(run.Chunks(), text)
	}
}
