// The tasks and checks of large.py in Go.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
	"holdfast.local/holdfast/holdfasttest"
)

type value struct {
	Text string `json:"text"`
	Size int    `json:"size,omitempty"`
	Last bool   `json:"last,omitempty"`
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func main() {
	app, slow := holdfast.NewApp(), holdfast.ToolOpts{Timeout: 2 * time.Minute}
	mirror := holdfast.NewTool(app, "mirror", func(_ context.Context, _ *holdfast.Operation, v value) (value, error) { return v, nil }, slow)
	inflate := holdfast.NewTool(app, "inflate", func(_ context.Context, _ *holdfast.Operation, v value) (string, error) {
		return strings.Repeat("x", v.Size), nil
	}, slow)
	echo := holdfast.NewTask(app, "echo", func(_ *holdfast.Context, v value) (value, error) { return v, nil })
	tour := holdfast.NewTask(app, "tour", func(ctx *holdfast.Context, input value) (value, error) {
		if input.Last {
			return value{Text: input.Text}, nil
		}
		v := must(holdfast.Step(ctx, "copy", func(context.Context) (value, error) { return input, nil }))
		v = must(holdfast.Child(ctx, "echo", echo, must(holdfast.Call(ctx, "mirror", mirror, v))))
		if must(holdfast.Signal[string](ctx, "photo")) != v.Text {
			return value{}, errors.New("the signal differs")
		}
		return value{}, ctx.ContinueAsNew(value{Text: v.Text, Last: true})
	})
	holdfast.NewTask(app, "fetch", func(ctx *holdfast.Context, input value) (int, error) {
		text, err := holdfast.Call(ctx, "inflate", inflate, input)
		return len(text), err
	})
	if len(os.Args) == 1 {
		app.Serve()
		return
	}
	v, ctx := value{Text: strings.Repeat(`"é`, must(strconv.Atoi(os.Args[1]))/4)}, context.Background()
	run := holdfasttest.Start(holdfasttest.NewRunner(app), tour, v)
	run.Signal("photo", v.Text)
	c := must(client.New(client.Config{}))
	submission := must(client.Submit(ctx, c, tour, v))
	must(0, c.Signal(ctx, submission.TaskID, "photo", v.Text))
	if must(run.Result()) != v || must(submission.Result(ctx)) != v {
		log.Fatal("the output differs")
	}
}
