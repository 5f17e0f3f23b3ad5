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
