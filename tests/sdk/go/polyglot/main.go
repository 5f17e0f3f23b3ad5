// The Go side of test_across_languages.py.
package main

import (
	"errors"

	"holdfast.local/holdfast"
)

type object = map[string]any

func main() {
	app := holdfast.NewApp()
	holdfast.NewTask(app, "go_echo", func(_ *holdfast.Context, input object) (object, error) {
		if input["fail"] != nil {
			return nil, &holdfast.FailError{Err: errors.New("refused"), Reason: "no"}
		}
		return input, nil
	})
	holdfast.NewTask(app, "go_parent", func(ctx *holdfast.Context, input object) (object, error) {
		return holdfast.Child(ctx, "echo", holdfast.TaskNamed[object, object]("python_echo"), input)
	})
	app.Serve()
}
