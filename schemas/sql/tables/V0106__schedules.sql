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
