-- Entities, and keys that stop at a failure.

ALTER TABLE @schema@.flow_policies
    ADD COLUMN entity        boolean NOT NULL DEFAULT false,
    ADD COLUMN entity_key_by text,        -- its first key_by as an entity; a later one must lead to the same states
    ADD COLUMN stops_until   timestamptz; -- infinity while stop_on_failure is declared

ALTER TABLE @schema@.flow_runs
    ADD COLUMN skipped boolean, -- by an operator, after it had stopped its key
    ADD COLUMN row_key bigint;  -- of a member of an ordered batch: a digest of its source record's key

ALTER TABLE @schema@.agent_runs
    ADD COLUMN admitted       boolean, -- by flow control
    ADD COLUMN entity_key     uuid,    -- the entity whose state it receives and replaces
    ADD COLUMN result_of      uuid,    -- the run that it was merged into; with it, succeeded_at also stands for its 'started' row
    ADD COLUMN input_rejected boolean; -- it failed with invalid_input; the failure itself may be encrypted
ALTER TYPE @schema@.fenced_run ADD ATTRIBUTE admitted boolean;

-- A key admits no run while it has a row here.
CREATE TABLE @schema@.flow_stops (
    run_id    uuid PRIMARY KEY, -- the failed run, or its retry
    key       uuid NOT NULL,
    position  bigint NOT NULL,
    since     timestamptz NOT NULL,
    tenant_id text NOT NULL,
    task_id   text NOT NULL,
    handler   text NOT NULL,
    state     text NOT NULL DEFAULT 'stopped' CHECK (state IN ('stopped', 'retried', 'skipped'))
);
CREATE INDEX flow_stops_key_idx ON @schema@.flow_stops (key, position);
CREATE INDEX flow_stops_task_idx ON @schema@.flow_stops (tenant_id, task_id);
CREATE INDEX flow_stops_decided_idx ON @schema@.flow_stops (position) WHERE state <> 'stopped';

-- The state of an entity is the output of run_id.
CREATE TABLE @schema@.entities (
    key        uuid PRIMARY KEY, -- as in flow_keys
    run_id     uuid NOT NULL,
    updated_at timestamptz NOT NULL,
    tenant_id  text NOT NULL,
    handler    text NOT NULL,
    label      text
) WITH (fillfactor = 80);
CREATE INDEX entities_handler_idx ON @schema@.entities (handler, tenant_id, key);

-- Handlers of which a run has consumed signals and continued as new.
CREATE TABLE @schema@.stateful_handlers (handler text PRIMARY KEY);

-- These change their results.
DROP FUNCTION IF EXISTS @schema@.lease_check, @iface@.acquire, @iface@.claim, @schema@.step_contexts, @schema@.take_again;

-- The last large result of key_backlog().
ALTER TABLE @schema@.wait_counts ADD COLUMN keys_at timestamptz, ADD COLUMN key_backlog jsonb;
ALTER TABLE @schema@.activity ADD COLUMN key_backlog bigint NOT NULL DEFAULT 0;
