-- Turns and rate limits by key at a tool, paused tenants, and failing dependencies.

-- An operation's ID starts with its tenant.
DROP INDEX @schema@.tool_operations_prepared_idx;
CREATE INDEX tool_operations_prepared_idx
    ON @schema@.tool_operations (tool_name, priority DESC, split_part(operation_id, '/', 1), created_at) WHERE status = 'prepared';

ALTER TABLE @schema@.tool_limits
    ADD COLUMN key_interval interval, -- between two calls of one key; zero without a rate, NULL if the tool has no keys
    ADD COLUMN key_burst integer NOT NULL DEFAULT 1;

-- Keys that have waiting calls, are held, or whose rate limit has not recovered yet.
CREATE TABLE @schema@.tool_keys (
    key        uuid PRIMARY KEY,
    full_at    timestamptz NOT NULL, -- when its token bucket is full again
    due_at     timestamptz NOT NULL, -- when to release its next calls, or to delete the row
    held_until timestamptz,
    tool_name  text NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
CREATE INDEX tool_keys_due_idx ON @schema@.tool_keys (tool_name, due_at);

-- Calls that wait for their key. They have no priority and no due time, so no claim reads them.
CREATE TABLE @schema@.throttled_calls (
    key          uuid,
    created_at   timestamptz,
    rank         integer, -- the negated priority
    operation_id text,
    PRIMARY KEY (key, rank, created_at, operation_id)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);

-- After a resume, the row stays until the sweep has queued the tenant's runs again.
CREATE TABLE @schema@.tenant_pauses (
    tenant_id    text PRIMARY KEY,
    paused       boolean NOT NULL,
    paused_by    text,
    pause_reason text
);
-- NULL: the tenant is paused.
ALTER TABLE @schema@.ready ALTER COLUMN priority DROP NOT NULL;

-- The dependencies that fail for a pod, each with its last error.
ALTER TABLE @schema@.pod_reports ADD COLUMN outages jsonb;

-- This gains a parameter.
DROP FUNCTION IF EXISTS @schema@.leasable;
