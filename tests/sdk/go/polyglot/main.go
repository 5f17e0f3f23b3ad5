// The Go side of test_across_languages.py.
package main

import (
	"cmp"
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
		peer, _ := input["peer"].(string)
		return holdfast.Child(ctx, "echo", holdfast.TaskNamed[object, object](cmp.Or(peer, "python")+"_echo"), input)
	})
	app.Serve()
}
