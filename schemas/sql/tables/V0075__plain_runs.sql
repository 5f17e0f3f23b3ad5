-- See functions/runs/plain_runs.sql.
ALTER TABLE @schema@.agent_runs ADD COLUMN plain boolean;
ALTER TYPE @schema@.fenced_run ADD ATTRIBUTE plain boolean;

DROP FUNCTION IF EXISTS @iface@.acquire, @iface@.claim, @schema@.step_contexts, @schema@.take_again, @schema@.emit_events;
