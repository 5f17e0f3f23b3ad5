// The types that the Enqueue functions of holdfastsql and holdfastpgx share.

package holdfast

import (
	"context"
	"time"

	"holdfast.local/holdfast/internal/appdb"
)

// EnqueueOpts are the options of a task that is submitted in a transaction. A zero field has holdfast's default.
type EnqueueOpts struct {
	// TaskID defaults to a new UUID. A second submission with the same ID joins the first.
	TaskID, TenantID    string
	Priority            int // -1000 to 1000, higher first
	MaxAttempts         int
	NotBefore, Deadline time.Time
	// ConcurrencyKey lets at most ConcurrencyLimit tasks with this key, by default one, be active at a time.
	ConcurrencyKey   string
	ConcurrencyLimit int
	Labels           map[string]string
	Traceparent      string // W3C trace context
	Schema           string // of holdfast's public SQL functions; default holdfast_v1
}

// Enqueued identifies a task that exists once its transaction has committed.
type Enqueued struct{ TaskID, RunID string }

func init() {
	appdb.InTaskFunction = func(ctx context.Context) bool {
		from := originOf(ctx)
		return from != nil && from.invocation.Kind == "task"
	}
}
