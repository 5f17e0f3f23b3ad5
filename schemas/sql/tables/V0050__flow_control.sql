-- Flow control by key: order, rate limits, debounce and batches.

-- The options of each handler that has ever declared one.
CREATE TABLE @schema@.flow_policies (
    handler       text PRIMARY KEY,
    enabled       boolean NOT NULL, -- false: new runs are not queued, and the remaining ones drain
    changed       boolean NOT NULL DEFAULT false, -- every key has to be examined again
    key_by        text,
    ordered       boolean NOT NULL,
    rate_interval interval, -- between two starts
    rate_burst    integer,
    debounce      interval,
    debounce_max  interval,
    batch_size    integer,
    batch_wait    interval
);

-- The runs of such handlers. Only flow_apply() updates a row. Ended rows stay, because a retry inherits from them.
CREATE TABLE @schema@.flow_runs (
    run_id      uuid PRIMARY KEY,
    position    bigint NOT NULL,
    at          timestamptz NOT NULL, -- of the last change of state; if delayed, the run's not_before
    key         uuid,
    merged_into uuid,    -- the run whose result this one receives
    item        integer, -- its index in that batch, from 0; NULL once it has received a result of its own
    bytes       integer, -- of its entry in a batch
    batch_size  integer, -- if the run is a batch, its number of inputs
    inherited   boolean NOT NULL DEFAULT false, -- it ended because its batch failed as a whole
    state       text NOT NULL CHECK (state IN (
        'delayed',   -- until its not_before
        'new',       -- a pod has to select its key
        'rejoining', -- a retry that may have to return to its earlier batch
        'waiting',   -- in its key's queue
        'merged',    -- waits for the result of merged_into
        'forming',   -- a batch whose input a pod has to assemble; its run does not exist yet
        'admitted',  -- may execute
        'charged',   -- has started, and the rate limit has counted that
        'sharing',   -- has ended, and merged runs wait for its result
        'ended')),
    tenant_id   text NOT NULL,
    handler     text NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE SEQUENCE @schema@.flow_position_seq AS bigint;
CREATE INDEX flow_runs_queue_idx ON @schema@.flow_runs (key, state, position) WHERE state IN ('waiting', 'forming', 'admitted', 'charged');
CREATE INDEX flow_runs_work_idx ON @schema@.flow_runs (handler, state, position) WHERE state IN ('new', 'rejoining', 'forming', 'sharing');
CREATE INDEX flow_runs_delayed_idx ON @schema@.flow_runs (at, position) WHERE state = 'delayed';
CREATE INDEX flow_runs_merged_idx ON @schema@.flow_runs (merged_into, state, position) WHERE merged_into IS NOT NULL;

-- Keys with open runs, or with a rate limit that has not recovered yet.
CREATE TABLE @schema@.flow_keys (
    key       uuid PRIMARY KEY, -- a digest of tenant, handler and the selected value
    due_at    timestamptz,      -- when to examine it; NULL: when one of its runs arrives or ends
    full_at   timestamptz,      -- when its token bucket is full again
    tenant_id text NOT NULL,
    handler   text NOT NULL,
    label     text              -- the value, unless it is long or payloads are encrypted or masked
) WITH (autovacuum_vacuum_scale_factor = 0.0, autovacuum_vacuum_threshold = 5000);
CREATE INDEX flow_keys_due_idx ON @schema@.flow_keys (due_at) WHERE due_at IS NOT NULL;

-- Runs that have ended since flow_apply() last looked.
CREATE TABLE @schema@.flow_endings (
    run_id uuid PRIMARY KEY,
    due_at timestamptz NOT NULL DEFAULT '-infinity'
) WITH (autovacuum_vacuum_scale_factor = 0.0, autovacuum_vacuum_threshold = 5000);
CREATE INDEX flow_endings_due_idx ON @schema@.flow_endings (due_at);

-- This gains a parameter.
DROP FUNCTION IF EXISTS @schema@.continuation_problems;
