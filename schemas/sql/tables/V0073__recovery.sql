-- Recovery of lost writes from Kafka, and moves to another Kafka cluster.

ALTER TABLE @schema@.control
    ADD COLUMN lost_before timestamptz; -- the latest loss of writes was before this time

CREATE TABLE @schema@.recovery (
    the_one         boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    salt            uuid NOT NULL DEFAULT gen_random_uuid(), -- keeps producers from computing run IDs
    history         text NOT NULL DEFAULT '', -- the current_history() in which pods may read records
    claims_history  text,        -- the one for which every lost claim is in lost_calls
    recovered_start timestamptz, -- the start time of the server at the latest recovery
    cluster         text         -- the ID of the Kafka cluster
);
INSERT INTO @schema@.recovery DEFAULT VALUES;

-- Every record below `position` is stored. Unlike a group's offsets, these go back together with the database.
CREATE TABLE @schema@.intake_positions (
    topic        text    NOT NULL,
    partition    integer NOT NULL,
    position     bigint  NOT NULL,
    replay_until bigint,      -- pods ignore the group's offset until they reach this one; -1: not known yet
    open_at      timestamptz, -- when it last changed while the gate was open
    PRIMARY KEY (topic, partition)
) WITH (fillfactor = 50);

-- Runs of which Kafka knows more than this database did, and later runs that could repeat their calls.
CREATE TABLE @schema@.lost_runs (
    run_id      uuid PRIMARY KEY,
    tenant_id   text NOT NULL,
    task_id     text,
    epoch       bigint NOT NULL DEFAULT 0,
    revision    bigint NOT NULL DEFAULT 0,
    ending      text CHECK (ending IN ('succeeded', 'failed', 'cancelled', 'continued')),
    ended_at    timestamptz,
    result      jsonb,                          -- the output or failure, encrypted as in run_data
    rebuild     boolean NOT NULL DEFAULT false, -- it has ended, but must execute again
    applied     boolean NOT NULL DEFAULT false, -- the run exists, and restore_run() has seen this row
    recorded_at timestamptz NOT NULL DEFAULT clock_timestamp()
);
CREATE INDEX lost_runs_task_idx ON @schema@.lost_runs (tenant_id, task_id);
CREATE INDEX lost_runs_recorded_idx ON @schema@.lost_runs (recorded_at);

-- Calls of those runs. A row is deleted when the ledger has taken it over.
CREATE TABLE @schema@.lost_calls (
    operation_id   text PRIMARY KEY,
    run_id         uuid NOT NULL,
    tool_name      text,
    request_digest text,
    attempts       integer NOT NULL, -- 0: Kafka has no claim
    status         text CHECK (status IN ('succeeded', 'failed_final', 'cancelled')),
    remote_id      text,
    result         jsonb,            -- encrypted as in tool_operations
    first_at       timestamptz NOT NULL
);
CREATE INDEX lost_calls_run_idx ON @schema@.lost_calls (run_id);

-- Records without an ID of their own that were stored from an earlier Kafka cluster.
CREATE TABLE @schema@.moved_records (
    timestamp_ms bigint NOT NULL,
    fingerprint  uuid   NOT NULL,
    PRIMARY KEY (timestamp_ms, fingerprint)
);
