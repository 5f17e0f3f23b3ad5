-- Tool calls that are sent as records.

-- A run that create_runs() is to create. See functions/runs/new_runs.sql.
CREATE TYPE @schema@.new_run AS (
    run_id       uuid,
    tenant_id    text,
    task_id      text,
    handler      text,
    priority     integer,
    max_attempts integer,     -- NULL: the handler's default
    deadline     timestamptz,
    not_before   timestamptz,
    first_run_id uuid,        -- of a retry: the head of its chain
    prev_run_id  uuid,        -- of a retry: the run that it retries
    fresh        boolean,
    input        jsonb,
    labels       jsonb,
    traceparent  text,
    tracestate   text,
    kafka_record jsonb,
    reply        jsonb,
    detail       jsonb,       -- for its `created` event; NULL for an ordinary submission
    attempt      integer      -- not NULL: it is created leased, with this count of attempts
);

-- The event operation.needs_decision.
ALTER TABLE @schema@.tool_operations ADD COLUMN reported_at timestamptz;

CREATE TABLE @schema@.watched_calls (
    operation_id text        PRIMARY KEY,
    check_at     timestamptz NOT NULL
);
CREATE INDEX watched_calls_check_idx ON @schema@.watched_calls (check_at);
