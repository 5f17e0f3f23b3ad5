-- skips_work: whether an SDK retry has forgotten work of an earlier run and not done it again. A pod with encryption keys reports it,
-- because SQL cannot read that journal. NULL: not reported.
ALTER TABLE @schema@.agent_runs ADD COLUMN skips_work boolean, DROP COLUMN failure_handled;
