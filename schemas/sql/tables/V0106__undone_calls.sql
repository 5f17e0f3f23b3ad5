-- The event operation.needs_decision.
ALTER TABLE @schema@.tool_operations ADD COLUMN reported_at timestamptz;

CREATE TABLE @schema@.watched_calls (
    operation_id text        PRIMARY KEY,
    check_at     timestamptz NOT NULL
);
CREATE INDEX watched_calls_check_idx ON @schema@.watched_calls (check_at);
