-- Set by the first commit that waits, so that a list of pending runs can skip the sleeping ones. An index on status would
-- prevent HOT updates; this column changes together with wait_mode, which is indexed anyway. Older runs get it at their next wait.
ALTER TABLE @schema@.agent_runs ADD COLUMN has_waited boolean NOT NULL DEFAULT false;
