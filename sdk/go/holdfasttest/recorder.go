// Records the tasks that a test enqueues, and runs them.

package holdfasttest

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/appdb"
	"holdfast.local/holdfast/internal/names"
)

// EnqueuedTask is a task that the test has enqueued and not run yet.
type EnqueuedTask struct {
	Handler string
	Input   json.RawMessage
	holdfast.EnqueueOpts

	key, runID string
}

// Recorder takes the tasks of every Enqueue in the process, so the test's database needs no holdfast schema.
// Use it from the goroutine of its runner, and not in parallel tests.
type Recorder struct {
	runner    *Runner
	table     string // where a row commits or rolls back with each task
	committed func(key string) bool
	started   map[string]bool

	mu       sync.Mutex
	recorded []EnqueuedTask
	runIDs   map[[2]string]string
}

// NewRecorder records until [Recorder.Stop]. Every task counts, and no statement is sent.
func NewRecorder(r *Runner) *Recorder { return startRecorder(r, "", func(string) bool { return true }) }

// NewRecorderOn is [NewRecorder], but a task counts only once its transaction on db has committed.
func NewRecorderOn[Tx any](r *Runner, db holdfast.Database[Tx]) *Recorder {
	ctx := context.Background()
	var table appdb.Table
	must(0, db.Begin.Transact(ctx, func(_ Tx, s appdb.Session) (err error) {
		if err = s.CreateTable(ctx); err == nil {
			table, err = s.Locate(ctx)
		}
		return err
	}))
	return startRecorder(r, table.Name, func(key string) bool {
		var rows string
		must(0, db.Begin.Transact(ctx, func(_ Tx, s appdb.Session) (err error) {
			rows, err = s.Text(ctx, `SELECT count(*)::text FROM `+table.Name+` WHERE key = $1`, key)
			return err
		}))
		return rows == "1"
	})
}

func startRecorder(runner *Runner, table string, committed func(string) bool) *Recorder {
	r := &Recorder{runner: runner, table: table, committed: committed, started: map[string]bool{}, runIDs: map[[2]string]string{}}
	if !appdb.Recorder.CompareAndSwap(nil, new(r.record)) {
		panic("holdfasttest: another Recorder is active; stop it first, and do not use t.Parallel")
	}
	return r
}

// Stop lets Enqueue submit tasks again.
func (r *Recorder) Stop() { appdb.Recorder.Store(nil) }

// Enqueued returns the waiting tasks, oldest first.
func (r *Recorder) Enqueued() (waiting []EnqueuedTask) {
	r.mu.Lock()
	recorded, seen := slices.Clone(r.recorded), maps.Clone(r.started)
	r.mu.Unlock()
	for _, task := range recorded {
		if !seen[task.runID] && r.committed(task.key) {
			waiting, seen[task.runID] = append(waiting, task), true
		}
	}
	return waiting
}

// RunEnqueued starts the waiting tasks, oldest first. Time skips to each NotBefore. Tasks that they enqueue in turn
// wait for the next call.
func (r *Recorder) RunEnqueued() (runs []*Run[any]) {
	for _, task := range r.Enqueued() {
		r.started[task.runID] = true
		r.runner.Advance(max(task.NotBefore.Sub(r.runner.Now()), 0))
		runs = append(runs, &Run[any]{r.runner.create(task.Handler, task.Input, task.TaskID, task.MaxAttempts, nil)})
		r.runner.settle()
	}
	return runs
}

func (r *Recorder) record(ctx context.Context, s appdb.Session, handler string, input []byte, o appdb.Options) (string, error) {
	key, id := names.UUID(), [2]string{cmp.Or(o.TenantID, "default"), o.TaskID}
	if r.table != "" {
		if err := s.Exec(ctx, `INSERT INTO `+r.table+` (key, expires_at) VALUES ($1, now() + interval '1 day')`, key); err != nil {
			return "", err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runIDs[id] = cmp.Or(r.runIDs[id], key)
	r.recorded = append(r.recorded, EnqueuedTask{handler, input, holdfast.EnqueueOpts(o), key, r.runIDs[id]})
	return r.runIDs[id], nil
}
