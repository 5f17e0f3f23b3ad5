package client_test

import (
	"context"
	"fmt"
	"log"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/client"
)

func Example() {
	c, err := client.New(client.Config{}) // in the folder of "holdfast up"
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx, greet := context.Background(), holdfast.TaskNamed[map[string]string, string]("greet")
	submission, err := client.Submit(ctx, c, greet, map[string]string{"name": "Ada"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(submission.Result(ctx))
}

func ExampleClient_Events() {
	c, err := client.New(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for event, err := range c.Events(context.Background(), client.EventsOpts{Group: "billing"}) {
		if err != nil {
			log.Fatal(err)
		}
		if event.Type != client.RunSucceeded {
			continue
		}
		if event.Omitted != nil {
			fmt.Printf("%s: the output is too large for Kafka: %s\n", event.TaskID, event.Omitted)
		} else {
			fmt.Printf("%s: %s\n", event.TaskID, event.Output)
		}
	}
}
