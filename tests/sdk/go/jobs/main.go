// tests/sdk/apps/jobs.py in Go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type none struct{}

var (
	app   = holdfast.NewApp()
	tasks = map[string]*holdfast.Task[none, string]{}
)

func task(name string, fn func(*holdfast.Context) (string, error), opts ...holdfast.TaskOpts) {
	tasks[name] = holdfast.NewTask(app, name, func(ctx *holdfast.Context, _ none) (string, error) { return fn(ctx) }, opts...)
}

func note(taskID string, words ...any) {
	notes, err := os.OpenFile(filepath.Join(os.Getenv("D"), taskID+".notes"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	defer notes.Close()
	fmt.Fprintln(notes, words...)
}

func deliver(ctx *holdfast.Context) (string, error) {
	note(ctx.TaskID(), ctx.Attempt(), ctx.IsLastAttempt())
	return "", holdfast.RetryAfter(time.Millisecond, errors.New("503"))
}

const parts = 6

func send(ctx context.Context, part int) {
	taskID := holdfast.InvocationFrom(ctx).TaskID
	note(taskID, part)
	path := filepath.Join(os.Getenv("D"), fmt.Sprint(taskID, "-", part, ".hold"))
	for _, err := os.Stat(path); err == nil; _, err = os.Stat(path) {
		time.Sleep(20 * time.Millisecond)
	}
}

func export(ctx context.Context) (string, error) {
	part, err := holdfast.Progress[int](ctx)
	for ; err == nil && part < parts; part++ {
		if holdfast.ShuttingDown(ctx) {
			return "", holdfast.RetryAfter(0, nil)
		}
		send(ctx, part)
		err = holdfast.SaveProgress(ctx, part+1)
	}
	return "done", err
}

func flaky(ctx context.Context) (string, error) {
	done, err := holdfast.Progress[int](ctx)
	note(holdfast.InvocationFrom(ctx).TaskID, done)
	if done < 2 {
		err = errors.New("503")
	}
	return "done", errors.Join(err, holdfast.SaveProgress(ctx, done+1))
}

func beat(ctx context.Context) (_ string, err error) {
	for part := 0; err == nil && part < 25; part++ {
		time.Sleep(100 * time.Millisecond)
		err = errors.Join(ctx.Err(), holdfast.SaveProgress(ctx, part))
	}
	return "done", err
}

func reason(value string, err error) string {
	if failed := (*holdfast.ActionError)(nil); errors.As(err, &failed) {
		return failed.Failure.Reason
	}
	return value
}

func stopStep(ctx *holdfast.Context) (string, error) {
	work := holdfast.StartStep(ctx, "upload", func(step context.Context) (string, error) {
		note(ctx.TaskID(), "began")
		<-step.Done()
		time.Sleep(500 * time.Millisecond)
		note(ctx.TaskID(), "stopped")
		return "done", nil
	})
	watch := holdfast.StartStep(ctx, "watch", func(context.Context) (time.Time, error) { return <-time.After(200 * time.Millisecond), nil })
	_, err := holdfast.Race(ctx, work, watch)
	if err = errors.Join(err, holdfast.Cancel(ctx, work)); err != nil {
		return "", err
	}
	_, err = holdfast.Step(ctx, "clean", func(context.Context) (none, error) { note(ctx.TaskID(), "cleaned"); return none{}, nil })
	ctx.Sleep(time.Millisecond)
	return reason(work.Wait()), err
}

func stopChildren(ctx *holdfast.Context) (string, error) {
	sleeper := tasks["sleeper"]
	late := holdfast.StartChild(ctx, "late", sleeper, none{}, holdfast.ChildOpts{Deadline: 300 * time.Millisecond, Labels: &holdfast.Labels{"part": "7"}})
	started, unstarted := holdfast.StartChild(ctx, "started", sleeper, none{}), holdfast.StartChild(ctx, "unstarted", sleeper, none{})
	err := holdfast.Cancel(ctx, unstarted)
	expired := reason(late.Wait())
	err = errors.Join(err, holdfast.Cancel(ctx, late, started))
	return expired + " " + reason(started.Wait()) + " " + reason(unstarted.Wait()), err
}

func main() {
	task("deliver", deliver, holdfast.TaskOpts{MaxAttempts: 3})
	task("deliver_step", func(ctx *holdfast.Context) (string, error) {
		return holdfast.Step(ctx, "post", func(context.Context) (string, error) { return deliver(ctx) }, holdfast.StepOpts{Attempts: 3})
	})
	task("export", func(ctx *holdfast.Context) (string, error) { return export(ctx) }, holdfast.TaskOpts{MaxAttempts: 1})
	task("export_step", func(ctx *holdfast.Context) (string, error) {
		return holdfast.Step(ctx, "parts", export, holdfast.StepOpts{Attempts: 1})
	})
	task("flaky", func(ctx *holdfast.Context) (string, error) { return flaky(ctx) })
	task("flaky_steps", func(ctx *holdfast.Context) (string, error) {
		for range 2 {
			if _, err := holdfast.Step(ctx, "parts", flaky, holdfast.StepOpts{Delay: 10 * time.Millisecond}); err != nil {
				return "", err
			}
		}
		return "", holdfast.SaveProgress(ctx, "outside a step")
	})
	task("heartbeat", func(ctx *holdfast.Context) (string, error) {
		return holdfast.Step(ctx, "beat", beat, holdfast.StepOpts{Timeout: 2 * time.Second, Attempts: 1})
	})
	task("sleeper", func(ctx *holdfast.Context) (string, error) { ctx.Sleep(time.Hour); return "", nil })
	task("stop_step", stopStep)
	task("stop_children", stopChildren)
	holdfast.NewTask(app, "clean_up", func(_ *holdfast.Context, failed struct {
		Failure holdfast.Failure `json:"failure"`
	}) (none, error) {
		note("stop_hooked", failed.Failure.Reason)
		return none{}, nil
	})
	task("hooked", func(ctx *holdfast.Context) (string, error) { ctx.Sleep(time.Hour); return "", nil }, holdfast.TaskOpts{OnFailure: "clean_up", HookOnCancel: true})
	task("stop_hooked", func(ctx *holdfast.Context) (string, error) {
		child := holdfast.StartChild(ctx, "hooked", tasks["hooked"], none{})
		ctx.Sleep(time.Minute)
		return "done", holdfast.Cancel(ctx, child)
	})
	task("report", func(ctx *holdfast.Context) (string, error) {
		if ctx.ScheduledAt().IsZero() {
			return "unscheduled", nil
		}
		return fmt.Sprint(ctx.ScheduledAt().Unix()), nil
	})
	task("worker", func(ctx *holdfast.Context) (string, error) {
		err := holdfast.SignalTask(ctx, "hello", "boss", "hired", ctx.TaskID())
		ctx.Sleep(time.Hour)
		return "", err
	})
	task("boss", func(ctx *holdfast.Context) (string, error) {
		child := holdfast.StartChild(ctx, "worker", tasks["worker"], none{})
		taskID, err := holdfast.Signal[string](ctx, "hired")
		err = errors.Join(err, holdfast.CancelTask(ctx, "fire", taskID))
		ended, late := reason(child.Wait()), reason("", holdfast.SignalTask(ctx, "late", taskID, "hired", nil))
		return ended + " " + late + " " + reason("", holdfast.CancelTask(ctx, "nobody", "nobody")), err
	})
	if len(os.Args) == 1 {
		app.Serve()
	}
	for _, name := range os.Args[1:] {
		run := holdfasttest.Start(holdfasttest.NewRunner(app), tasks[name], none{}, holdfasttest.StartOpts{TaskID: name})
		if result, err := run.Result(); err != nil {
			fmt.Println(run.Status())
		} else {
			fmt.Println(result)
		}
	}
}
