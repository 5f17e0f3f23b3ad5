package holdfasttest_test

import (
	"context"
	"fmt"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func ExampleEachCrash() {
	app := holdfast.NewApp()
	mail := holdfast.ToolNamed[string, bool]("mail") // configured in the pod
	welcome := holdfast.NewTask(app, "welcome", func(ctx *holdfast.Context, _ struct{}) (bool, error) {
		return holdfast.Call(ctx, "greet", mail, "Hello")
	})

	for runner := range holdfasttest.EachCrash(app) {
		sent := 0
		holdfasttest.Replace(runner, mail, func(context.Context, *holdfast.Operation, string) (bool, error) {
			sent++
			return true, nil
		})
		ok, err := holdfasttest.Start(runner, welcome, struct{}{}).Result()
		fmt.Println(ok, err, sent)
	}
	// Output:
	// true <nil> 1
	// true <nil> 1
	// true <nil> 1
}
