-- Version 0.1.0 reserved this table and had no function that wrote to it.
DROP TABLE @schema@.schedules;
CREATE TABLE @schema@.schedules (
    tenant_id    text NOT NULL,
    name         text NOT NULL,
    cron         text NOT NULL,
    time_zone    text NOT NULL,
    handler      text NOT NULL,
    input        jsonb NOT NULL,
    priority     integer NOT NULL,
    max_attempts integer NOT NULL,
    missed       text NOT NULL CHECK (missed IN ('latest', 'all', 'skip')),
    overlap      text NOT NULL CHECK (overlap IN ('allow', 'skip', 'queue')),
    next_at      timestamptz, -- NULL while paused
    -- The next firing's ID in followups_due(). Every firing and change renews it, which invalidates what other pods have read.
    firing_id    bigint NOT NULL UNIQUE DEFAULT nextval('@schema@.followup_seq'),
    last_at      timestamptz,
    last_run_id  uuid,
    changed_by   text,
    PRIMARY KEY (tenant_id, name)
);
CREATE INDEX schedules_due_idx ON @schema@.schedules (next_at);
