-- Repairs of runs that wait after an error, and where and when such runs are tried again.

ALTER TABLE @schema@.agent_runs
    ADD COLUMN ended_by      text,        -- retry, skip, split or successor if it was waiting after an error; no_undo for such a cancel
    ADD COLUMN failing_since timestamptz; -- the first error of the runs that gave way to it

ALTER TABLE @schema@.flow_runs ADD COLUMN alone boolean; -- its batch was split, so it gets one of its own

ALTER TABLE @schema@.schedules ADD COLUMN skipped_for uuid; -- last_run_id when a firing was last skipped
