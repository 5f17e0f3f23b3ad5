-- When the outcome was recorded; it orders results against timers. NULL in older rows, where updated_at stands in.
ALTER TABLE @schema@.tool_operations ADD COLUMN settled_at timestamptz;

-- Tells the pod that holds a run's lease that something was recorded for the run. Unlogged, because a crash also closes the
-- pod's connection, after which it reads all of its runs again. Not unique, so a writer never waits for the reader.
CREATE UNLOGGED TABLE @schema@.run_notices (
    process_id text        NOT NULL, -- process_of() the lease's owner
    run_id     uuid        NOT NULL,
    at         timestamptz NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000);
CREATE INDEX run_notices_process_idx ON @schema@.run_notices (process_id);

-- These gain parameters or columns, or are replaced.
DROP FUNCTION IF EXISTS @iface@.acquire, @iface@.claim, @iface@.release, @iface@.record_result, @schema@.take_again,
    @schema@.step_contexts, @schema@.wake_runs, @schema@.commit_is_plain;
