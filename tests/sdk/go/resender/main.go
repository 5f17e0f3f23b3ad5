// Submits "u" with another input, retries "t", submits it again, and prints the outcomes. See test_resending.py.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, c := context.Background(), must(client.New(client.Config{}))
	defer c.Close()
	retried := must(client.Retry[string](ctx, c, "t"))
	withInput := holdfast.TaskNamed[map[string]int, string]("second_time")
	other := must(client.Submit(ctx, c, withInput, map[string]int{"n": 2}, client.SubmitOpts{TaskID: "u"}))
	fmt.Println("sent")
	if _, err := other.Result(ctx); err != nil && strings.Contains(err.Error(), "another input") {
		fmt.Println("rejected")
	}
	fmt.Println(must(retried.Result(ctx)))
	fmt.Fprintln(os.Stderr, "resending")
	task := holdfast.TaskNamed[struct{}, string]("second_time")
	fmt.Println(must(must(client.Submit(ctx, c, task, struct{}{}, client.SubmitOpts{TaskID: "t"})).Result(ctx)))
}
