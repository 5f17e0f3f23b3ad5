// The tasks of effects_app.py in Go.
package main

import (
	"context"
	"fmt"

	"holdfast.local/holdfast"
)

type none = struct{}

func main() {
	app := holdfast.NewApp()
	effect := holdfast.NewTool(app, "effect", func(context.Context, *holdfast.Operation, none) (any, error) { return nil, nil })
	for _, length := range []int{0, 1, 3, 51, 510} {
		holdfast.NewTask(app, fmt.Sprint("calls", length), func(ctx *holdfast.Context, _ none) (_ any, err error) {
			for n := 0; n < length && err == nil; n++ {
				_, err = holdfast.Call(ctx, fmt.Sprint("c", n), effect, none{})
			}
			return nil, err
		})
		holdfast.NewTask(app, fmt.Sprint("steps", length), func(ctx *holdfast.Context, _ none) (_ any, err error) {
			for n := 0; n < length && err == nil; n++ {
				_, err = holdfast.Step(ctx, "work", func(context.Context) (any, error) { return nil, nil })
			}
			return nil, err
		})
	}
	post := holdfast.ToolNamed[none, any]("post")
	holdfast.NewTask(app, "posts3", func(ctx *holdfast.Context, _ none) (_ any, err error) {
		for n := 0; n < 3 && err == nil; n++ {
			_, err = holdfast.Call(ctx, fmt.Sprint("c", n), post, none{})
		}
		return nil, err
	})
	app.Serve()
}
