-- Handlers without an SDK that replay a journal, as version 2 of flow.h does.
ALTER TABLE @schema@.agent_runs ADD COLUMN replays boolean;

-- No build is tied to the runs of such a handler, so one that has diverged is tried again after a pod has started, and
-- at recheck_at. Both columns are NULL for an SDK.
ALTER TABLE @schema@.build_waits ADD COLUMN parked_at timestamptz, ADD COLUMN recheck_at timestamptz;
