// breadth_client.mjs in Go: client BROKERS TOPIC_PREFIX API TOKEN
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
)

var empty = holdfast.TaskNamed[struct{}, any]("empty")

func collect(ctx context.Context, prefix string, count int) error {
	c, err := client.New(client.Config{Brokers: os.Args[1:2], TopicPrefix: os.Args[2], API: os.Args[3], Token: os.Args[4]})
	if err != nil {
		return err
	}
	defer c.Close()
	tasks := make([]*client.Submission[any], count)
	for n := range tasks {
		if tasks[n], err = client.Submit(ctx, c, empty, struct{}{}, client.SubmitOpts{TaskID: fmt.Sprint(prefix, n)}); err != nil {
			return err
		}
	}
	for _, task := range tasks {
		if _, err := task.Result(ctx); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	var prefix string
	var count, rate int
	for {
		if _, err := fmt.Scanln(&prefix, &count, &rate); err != nil {
			return
		}
		if err := collect(context.Background(), prefix, count); err != nil {
			log.Fatal(err)
		}
		fmt.Println("{}")
	}
}
