-- Limits of a handler across all pods. A handler that was never limited or paused has no row.
CREATE TABLE @schema@.handler_limits (
    handler         text PRIMARY KEY,
    max_concurrency integer CHECK (max_concurrency > 0),
    rate_per_s      double precision CHECK (rate_per_s > 0),
    burst           double precision NOT NULL DEFAULT 1,
    tokens          double precision NOT NULL DEFAULT 1, -- in the bucket at tokens_at
    tokens_at       timestamptz NOT NULL DEFAULT 'epoch',
    paused          boolean NOT NULL DEFAULT false,
    paused_by       text,
    pause_reason    text
) WITH (fillfactor = 50);

-- Within a priority, each tenant has a queue of its own.
ALTER TABLE @schema@.ready ADD COLUMN tenant_id text NOT NULL DEFAULT 'default';
DROP INDEX @schema@.ready_order_idx;
UPDATE @schema@.ready y SET tenant_id = r.tenant_id FROM @schema@.agent_runs r WHERE r.run_id = y.run_id AND r.tenant_id <> 'default';
CREATE INDEX ready_order_idx ON @schema@.ready (handler, priority DESC, tenant_id, since, run_id);
