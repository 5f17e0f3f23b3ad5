// Pools that refuse a second connection to a transactional tool.

package holdfastpgx

import (
	"context"

	"github.com/jackc/pgx/v5/multitracer"
	"github.com/jackc/pgx/v5/pgxpool"

	"holdfast.local/holdfast/internal/appdb"
)

// New is [pgxpool.New] for a pool that fails a transactional tool which takes a second connection from it. Use it
// throughout the application. The caller closes it.
func New(ctx context.Context, connString string) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(connString)
	if err != nil {
		return nil, err
	}
	return NewWithConfig(ctx, config)
}

// NewWithConfig is [New] with a configuration, whose tracer and hooks still apply.
func NewWithConfig(ctx context.Context, config *pgxpool.Config) (*pgxpool.Pool, error) {
	tracer := &guardTracer{Tracer: multitracer.New()}
	if own := config.ConnConfig.Tracer; own != nil {
		tracer.Tracer = multitracer.New(own)
	}
	config = config.Copy()
	config.ConnConfig.Tracer = tracer
	return pgxpool.NewWithConfig(ctx, config)
}

// A tracer is the only hook that runs before a full pool waits.
type guardTracer struct {
	*multitracer.Tracer
	guard appdb.Guard
}

func (t *guardTracer) TraceAcquireStart(ctx context.Context, pool *pgxpool.Pool, data pgxpool.TraceAcquireStartData) context.Context {
	ctx = t.Tracer.TraceAcquireStart(ctx, pool, data)
	if err := t.guard.Check(ctx); err != nil {
		refused, cancel := context.WithCancelCause(ctx)
		cancel(err)
		return refused
	}
	return ctx
}
