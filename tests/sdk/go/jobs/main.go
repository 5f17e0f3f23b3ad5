// tests/sdk/apps/jobs.py in Go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type none struct{}

var (
	app   = hf.NewApp(hf.AppOpts{Defaults: "0.7"})
	tasks = map[string]*hf.Task[none, string]{}
)

func task(name string, fn func(*hf.Context) (string, error), opts ...hf.TaskOpts) {
	tasks[name] = hf.NewTask(app, name, func(ctx *hf.Context, _ none) (string, error) { return fn(ctx) }, opts...)
}

func note(taskID string, words ...any) {
	notes, err := os.OpenFile(filepath.Join(os.Getenv("D"), taskID+".notes"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	defer notes.Close()
	fmt.Fprintln(notes, words...)
}

func deliver(ctx *hf.Context) (string, error) {
	note(ctx.TaskID(), ctx.Attempt(), ctx.IsLastAttempt())
	return "", hf.RetryAfter(time.Millisecond, errors.New("503"))
}

func hold(name string) {
	path := filepath.Join(os.Getenv("D"), name+".hold")
	for _, err := os.Stat(path); err == nil; _, err = os.Stat(path) {
		time.Sleep(20 * time.Millisecond)
	}
}

func export(ctx context.Context) (string, error) {
	taskID := hf.InvocationFrom(ctx).TaskID
	part, err := hf.Progress[int](ctx)
	for ; err == nil && part < 6; part++ {
		if hf.ShuttingDown(ctx) {
			return "", hf.RetryAfter(0, nil)
		}
		note(taskID, part)
		hold(fmt.Sprint(taskID, "-", part))
		err = hf.SaveProgress(ctx, part+1)
	}
	return "done", err
}

func flaky(ctx context.Context) (string, error) {
	done, err := hf.Progress[int](ctx)
	note(hf.InvocationFrom(ctx).TaskID, done)
	if done < 2 {
		err = errors.New("503")
	}
	return "done", errors.Join(err, hf.SaveProgress(ctx, done+1))
}

func beat(ctx context.Context) (_ string, err error) {
	for part := 0; err == nil && part < 25; part++ {
		time.Sleep(100 * time.Millisecond)
		err = errors.Join(ctx.Err(), hf.SaveProgress(ctx, part))
	}
	return "done", err
}

func reason(value string, err error) string {
	if failed := (*hf.ActionError)(nil); errors.As(err, &failed) {
		return failed.Failure.Reason
	}
	return value
}

func stopStep(ctx *hf.Context) (string, error) {
	work := hf.StartStep(ctx, "upload", func(step context.Context) (string, error) {
		note(ctx.TaskID(), "began")
		<-step.Done()
		time.Sleep(500 * time.Millisecond)
		note(ctx.TaskID(), "stopped")
		return "done", nil
	})
	watch := hf.StartStep(ctx, "watch", func(context.Context) (time.Time, error) { return <-time.After(200 * time.Millisecond), nil })
	_, err := hf.Race(ctx, work, watch)
	if err = errors.Join(err, hf.Cancel(ctx, work)); err != nil {
		return "", err
	}
	_, err = hf.Step(ctx, "clean", func(context.Context) (none, error) { note(ctx.TaskID(), "cleaned"); return none{}, nil })
	ctx.Sleep(time.Millisecond)
	return reason(work.Wait()), err
}

func stopChildren(ctx *hf.Context) (string, error) {
	sleeper := tasks["sleeper"]
	late := hf.StartChild(ctx, "late", sleeper, none{}, hf.ChildOpts{Deadline: 300 * time.Millisecond, Labels: &hf.Labels{"part": "7"}})
	started, unstarted := hf.StartChild(ctx, "started", sleeper, none{}), hf.StartChild(ctx, "unstarted", sleeper, none{})
	err := hf.Cancel(ctx, unstarted)
	expired := reason(late.Wait())
	err = errors.Join(err, hf.Cancel(ctx, late, started))
	return expired + " " + reason(started.Wait()) + " " + reason(unstarted.Wait()), err
}

func main() {
	task("deliver", deliver, hf.TaskOpts{MaxAttempts: 3})
	task("deliver_step", func(ctx *hf.Context) (string, error) {
		return hf.Step(ctx, "post", func(context.Context) (string, error) { return deliver(ctx) }, hf.StepOpts{Attempts: 3})
	})
	task("export", func(ctx *hf.Context) (string, error) { return export(ctx) }, hf.TaskOpts{MaxAttempts: 1})
	task("export_step", func(ctx *hf.Context) (string, error) { return hf.Step(ctx, "parts", export, hf.StepOpts{Attempts: 1}) })
	task("flaky", func(ctx *hf.Context) (string, error) { return flaky(ctx) })
	task("flaky_steps", func(ctx *hf.Context) (string, error) {
		for range 2 {
			if _, err := hf.Step(ctx, "parts", flaky, hf.StepOpts{Delay: 10 * time.Millisecond}); err != nil {
				return "", err
			}
		}
		return "", hf.SaveProgress(ctx, "outside a step")
	})
	task("heartbeat", func(ctx *hf.Context) (string, error) {
		return hf.Step(ctx, "beat", beat, hf.StepOpts{Timeout: 2 * time.Second, Attempts: 1})
	})
	task("sleeper", func(ctx *hf.Context) (string, error) { ctx.Sleep(time.Hour); return "", nil })
	task("stop_step", stopStep)
	task("stop_children", stopChildren)
	hf.NewTask(app, "clean_up", func(_ *hf.Context, failed struct {
		Failure hf.Failure `json:"failure"`
	}) (none, error) {
		note("stop_hooked", failed.Failure.Reason)
		return none{}, nil
	})
	task("hooked", func(ctx *hf.Context) (string, error) { ctx.Sleep(time.Hour); return "", nil }, hf.TaskOpts{OnFailure: "clean_up", HookOnCancel: true})
	task("stop_hooked", func(ctx *hf.Context) (string, error) {
		child := hf.StartChild(ctx, "hooked", tasks["hooked"], none{})
		ctx.Sleep(time.Minute)
		return "done", hf.Cancel(ctx, child)
	})
	task("report", func(ctx *hf.Context) (string, error) {
		if ctx.ScheduledAt().IsZero() {
			return "unscheduled", nil
		}
		return fmt.Sprint(ctx.ScheduledAt().Unix()), nil
	})
	task("worker", func(ctx *hf.Context) (string, error) {
		err := hf.SignalTask(ctx, "hello", "boss", "hired", ctx.TaskID())
		ctx.Sleep(time.Hour)
		return "", err
	})
	task("boss", func(ctx *hf.Context) (string, error) {
		child := hf.StartChild(ctx, "worker", tasks["worker"], none{})
		taskID, err := hf.Signal[string](ctx, "hired")
		err = errors.Join(err, hf.CancelTask(ctx, "fire", taskID))
		ended, late := reason(child.Wait()), reason("", hf.SignalTask(ctx, "late", taskID, "hired", nil))
		return ended + " " + late + " " + reason("", hf.CancelTask(ctx, "nobody", "nobody")), err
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
