// Collects 40 results in turn, and then waits for 100 earlier tasks. See test_result_costs.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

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
	ctx, c, lines := context.Background(), must(client.New(client.Config{})), bufio.NewScanner(os.Stdin)
	defer c.Close()
	var tasks []*client.Submission[string]
	for range 40 {
		tasks = append(tasks, must(client.Submit(ctx, c, holdfast.TaskNamed[struct{}, string]("noise"), struct{}{})))
	}
	lines.Scan()
	length := 0
	for _, task := range tasks {
		length += len(must(task.Result(ctx)))
	}
	fmt.Println(length)
	lines.Scan()
	var sum atomic.Int64
	var waits sync.WaitGroup
	for n := range 100 {
		waits.Go(func() { sum.Add(must(client.Result[int64](ctx, c, fmt.Sprint("held-", n)))) })
	}
	waits.Wait()
	fmt.Println(sum.Load())
}
