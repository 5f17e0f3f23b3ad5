// The River driver. Its argument is a DSN; systems.py describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

const (
	batch      = 1000
	save       = "INSERT INTO checkpoints VALUES ($1, $2) ON CONFLICT (job) DO UPDATE SET state = excluded.state"
	unfinished = "SELECT EXISTS (SELECT FROM river_job WHERE state IN ('available', 'running', 'retryable'))"
)

var origin = time.Now()

type args struct{ Sent time.Duration }

func (args) Kind() string { return "job" }

type worker struct {
	river.WorkerDefaults[args]
	pool      *pgxpool.Pool
	latencies chan time.Duration
}

func (w *worker) Work(ctx context.Context, job *river.Job[args]) error {
	latency := time.Since(origin) - job.Args.Sent
	if job.Queue == "checkpoints" {
		for step := range 3 {
			must(w.pool.Exec(ctx, save, job.ID, map[string]int{"step": step}))
		}
	}
	w.latencies <- latency
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func enqueue(ctx context.Context, client *river.Client[pgx.Tx], queue string, count, rate int) {
	options := &river.InsertOpts{Queue: queue}
	if rate == 0 {
		for ; count > 0; count -= batch {
			jobs := make([]river.InsertManyParams, min(batch, count))
			for i := range jobs {
				jobs[i] = river.InsertManyParams{Args: args{}, InsertOpts: options}
			}
			must(client.InsertManyFast(ctx, jobs))
		}
		return
	}
	var inserts sync.WaitGroup
	begin := time.Now()
	for i := range count {
		time.Sleep(time.Duration(i)*time.Second/time.Duration(rate) - time.Since(begin))
		inserts.Go(func() { must(client.Insert(ctx, args{time.Since(origin)}, options)) })
	}
	inserts.Wait()
}

func main() {
	ctx := context.Background()
	pool := must(pgxpool.New(ctx, os.Args[1]+"?pool_max_conns=36"))
	driver := riverpgxv5.New(pool)
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	must(must(rivermigrate.New(driver, &rivermigrate.Config{Logger: logger})).Migrate(ctx, rivermigrate.DirectionUp, nil))
	handler := &worker{pool: pool, latencies: make(chan time.Duration, batch)}
	workers := river.NewWorkers()
	river.AddWorker(workers, handler)
	client := must(river.NewClient(driver, &river.Config{
		Workers: workers, Logger: logger, FetchCooldown: time.Millisecond,
		Queues: map[string]river.QueueConfig{"noop": {MaxWorkers: 2000}, "checkpoints": {MaxWorkers: 32}},
	}))
	check(client.Start(ctx))

	for {
		var kind string
		var count, rate int
		if _, err := fmt.Scan(&kind, &count, &rate); err != nil {
			return
		}
		begin := time.Now()
		go enqueue(ctx, client, kind, count, rate)
		startMs := []float64{}
		for range count {
			if latency := <-handler.latencies; rate > 0 {
				startMs = append(startMs, latency.Seconds()*1000)
			}
		}
		for busy := true; busy; {
			time.Sleep(5 * time.Millisecond)
			check(pool.QueryRow(ctx, unfinished).Scan(&busy))
		}
		check(json.NewEncoder(os.Stdout).Encode(map[string]any{"seconds": time.Since(begin).Seconds(), "start_ms": startMs}))
	}
}
