-- When the database was upgraded to release 0.11.0, or NULL if it was installed later. Records and runs from before
-- that time keep the rules under which they were written.
ALTER TABLE @schema@.control ADD COLUMN once_since timestamptz;
UPDATE @schema@.control SET once_since = clock_timestamp();

-- The start time of the submission that last started a task, which a resend must repeat.
ALTER TABLE @schema@.agent_tasks ADD COLUMN not_before timestamptz, ADD COLUMN delay_ms bigint;
ALTER TABLE @schema@.purged_runs
    ADD COLUMN not_before timestamptz, ADD COLUMN delay_ms bigint, ADD COLUMN cancelled boolean;

-- What a submission is compared with if its task ID was used. NULL fields are not known.
CREATE TYPE @schema@.task_start AS (input_digest bytea, not_before timestamptz, delay_ms bigint, cancelled boolean);

-- guarded: the rollback is automatic, so a later call that stands blocks an undo.
-- keeps: an operator has decided that it sends no further undo.
ALTER TABLE @schema@.rollbacks ADD COLUMN guarded boolean NOT NULL DEFAULT false,
    ADD COLUMN keeps boolean NOT NULL DEFAULT false;

-- A rollback that waits for an operator or a deploy. It has no follow-up meanwhile.
CREATE TABLE @schema@.blocked_rollbacks (
    run_id       uuid        PRIMARY KEY,
    operation_id text        NOT NULL, -- the call that stands
    tool_name    text        NOT NULL, -- of that call
    undo_tool    text        NOT NULL, -- of the undo that is next
    since        timestamptz NOT NULL
);
CREATE INDEX blocked_rollbacks_tool_idx ON @schema@.blocked_rollbacks (tool_name);

-- The new constraint admits every existing row.
ALTER TABLE @schema@.agent_runs DROP CONSTRAINT agent_runs_woke_reason_check,
    ADD CONSTRAINT agent_runs_woke_reason_check
        CHECK (woke_reason IN ('operations', 'signal', 'timeout', 'deadline', 'retry', 'deploy')) NOT VALID;

-- The journal rows that hold only failed attempts, by what has failed. See functions/journal/failed_attempts.sql.
CREATE TABLE @schema@.journal_attempts (
    run_id   uuid   NOT NULL,
    subject  uuid   NOT NULL, -- the digest of an entry's type and name
    revision bigint NOT NULL,
    PRIMARY KEY (run_id, subject, revision)
);
CREATE INDEX journal_attempts_revision_idx ON @schema@.journal_attempts (run_id, revision);

-- missed = keep: the times that a schedule has missed stay until an operator fires or dismisses them.
ALTER TABLE @schema@.schedules
    DROP CONSTRAINT schedules_missed_check,
    ADD CONSTRAINT schedules_missed_check CHECK (missed IN ('keep', 'latest', 'all', 'skip')) NOT VALID,
    ADD COLUMN kept_id uuid,                             -- its rows of missed_times; follows it to a new name or tenant
    ADD COLUMN kept_count bigint NOT NULL DEFAULT 0,     -- the times in those rows
    ADD COLUMN stalled_at timestamptz,                   -- next_at when an error paused the schedule
    ADD COLUMN restarted boolean NOT NULL DEFAULT false; -- by `holdfast up`, since it was last due

-- The ranges of one schedule do not overlap. Both ends are times of the expression, and belong to the range.
CREATE TABLE @schema@.missed_times (
    kept_id   uuid NOT NULL,
    first_at  timestamptz NOT NULL,
    last_at   timestamptz NOT NULL,
    cron      text NOT NULL,
    time_zone text NOT NULL,
    PRIMARY KEY (kept_id, first_at)
);
