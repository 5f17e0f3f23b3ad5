-- Work that one run's transaction causes for another run. The lock order forbids doing it at once, so it is queued.
CREATE SEQUENCE @schema@.followup_seq AS bigint;
CREATE TABLE @schema@.followups (
    id        bigint PRIMARY KEY DEFAULT nextval('@schema@.followup_seq'),
    kind      text NOT NULL CHECK (kind IN ('start_child', 'settle_child', 'cancel_child', 'admit_key')),
    subject   text NOT NULL, -- the parent's operation_id, or a concurrency key
    tenant_id text,          -- of a concurrency key
    due_at    timestamptz NOT NULL DEFAULT '-infinity'
) WITH (autovacuum_vacuum_scale_factor = 0.0, autovacuum_vacuum_threshold = 5000);
CREATE INDEX followups_due_idx ON @schema@.followups (due_at, id);

-- Links an operation on the built-in tool holdfast.task to the run that it started.
CREATE TABLE @schema@.child_runs (
    operation_id  text PRIMARY KEY,
    parent_run_id uuid NOT NULL,
    run_id        uuid NOT NULL
);
CREATE INDEX child_runs_parent_idx ON @schema@.child_runs (parent_run_id);
CREATE INDEX child_runs_run_idx ON @schema@.child_runs (run_id);

-- Runs with a concurrency key. Written under the run's lock. Ended rows stay, because a retry inherits the key.
CREATE TABLE @schema@.keyed_runs (
    run_id      uuid PRIMARY KEY,
    tenant_id   text NOT NULL,
    key         text NOT NULL,
    max_running integer NOT NULL CHECK (max_running > 0),
    position    bigint GENERATED ALWAYS AS IDENTITY,
    state       text NOT NULL DEFAULT 'waiting' CHECK (state IN ('waiting', 'admitted', 'ended')),
    not_before  timestamptz
);
CREATE INDEX keyed_runs_queue_idx ON @schema@.keyed_runs (tenant_id, key, state, position) WHERE state <> 'ended';

-- These gain parameters or columns.
DROP FUNCTION IF EXISTS @iface@.commit, @iface@.submit;
