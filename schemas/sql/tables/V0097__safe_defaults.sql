-- The default policy of a schedule, `wait`, keeps a firing due while the previous run is active.
ALTER TABLE @schema@.schedules
    DROP CONSTRAINT schedules_overlap_check,
    ADD CONSTRAINT schedules_overlap_check CHECK (overlap IN ('allow', 'skip', 'queue', 'wait')) NOT VALID,
    ADD COLUMN held_until timestamptz; -- when such a firing is next examined

-- A task ID runs once, and a submission with another input is a conflict. The digest is that of the input of the
-- submission that last started a run of the task, and NULL if that is not known.
ALTER TABLE @schema@.agent_tasks ADD COLUMN input_digest bytea;
ALTER TABLE @schema@.purged_runs ADD COLUMN input_digest bytea;
ALTER TYPE @schema@.submission ADD ATTRIBUTE input_digest bytea;

-- Producers of earlier records may have reused task IDs on purpose. A new installation has no such records.
ALTER TABLE @schema@.control ADD COLUMN dedup_since timestamptz;
UPDATE @schema@.control SET dedup_since = clock_timestamp() WHERE EXISTS (SELECT FROM @schema@.registry);

-- Events wait behind any failed run that has consumed a signal, whether or not its handler has ever continued.
DROP TABLE @schema@.stateful_handlers;
ALTER TABLE @schema@.stalled_tasks
    ADD COLUMN stopped_by uuid, -- the failed run, if signal_or_start events wait for its retry
    ADD COLUMN skipped boolean; -- an operator has let them start the next run instead
