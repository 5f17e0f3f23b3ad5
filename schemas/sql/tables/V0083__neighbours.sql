-- What keeps the cost of a run independent of its siblings and of other work.

-- See wake/wide_waits.sql.
ALTER TABLE @schema@.agent_runs ADD COLUMN results_seen integer; -- at its last wide wait; NULL: its results are not numbered
ALTER TABLE @schema@.tool_operations ADD COLUMN result_number integer;

-- See workflow/rollback_steps.sql.
ALTER TABLE @schema@.rollbacks
    ADD COLUMN plan           text[], -- the effects, newest first
    ADD COLUMN plan_position  integer,
    ADD COLUMN plan_basis     text,   -- rollback_basis() when the plan was made
    ADD COLUMN plan_own_calls text[]; -- own_calls() of the family, if it cannot change

-- The run's. For a run that is older than this migration, NULL until its next lease.
ALTER TABLE @schema@.worker_leases ADD COLUMN handler text;

ALTER TABLE @schema@.followups ADD COLUMN reserved_at timestamptz;

-- Whether ingest.max_due throttles the tasks topic even if it is not set. An upgrade keeps that limit, because the disk may be sized for it.
ALTER TABLE @schema@.control ADD COLUMN shares_max_due boolean NOT NULL DEFAULT true;
ALTER TABLE @schema@.control ALTER COLUMN shares_max_due SET DEFAULT false;
