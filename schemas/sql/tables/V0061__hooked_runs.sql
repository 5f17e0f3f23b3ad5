-- True once the run's failure hook is queued. The hook's own task may be purged before this run.
ALTER TABLE @schema@.agent_runs ADD COLUMN has_hook boolean;

DROP FUNCTION IF EXISTS @iface@.retry, @schema@.hook_retry_warning;
