// Serves the tasks. With the argument "client", submits a job and delivers a webhook to the task check-7.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"

	"holdfast.local/holdfast/client"
)

func main() {
	if !slices.Contains(os.Args[1:], "client") {
		app.Serve()
	} else if err := submit(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func submit(ctx context.Context) error {
	// docs/guides/submitting.md
	c, err := client.New(client.Config{})
	if err != nil {
		return err
	}
	defer c.Close()
	task, err := client.Submit(ctx, c, Thumbnail, Photo{"cat.jpg"}, client.SubmitOpts{TaskID: "thumbnail-42"})
	if err != nil {
		return err
	}
	name, err := task.Result(ctx)
	if err != nil {
		return err
	}
	fmt.Println(name)

	return onWebhook(ctx, c, Webhook{ID: "evt-1", Reference: "check-7", Status: "passed"})
}
