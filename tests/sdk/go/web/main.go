// The example of docs/guides/workers.md.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"holdfast.local/holdfast"
)

func main() {
	app := holdfast.NewApp()
	holdfast.NewTask(app, "greet", func(_ *holdfast.Context, person map[string]string) (string, error) {
		return "Hello " + person["name"], nil
	})

	worker, err := app.Connect("")
	if err != nil {
		log.Fatal(err)
	}
	defer worker.Stop(context.Background())

	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "connected: ", worker.Err() == nil) })
	go func() { log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil)) }()
	stopping, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer cancel()
	<-stopping.Done()
}
