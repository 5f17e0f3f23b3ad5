-- Every commit overwrites wait_signal. This keeps the name through the saves and failed attempts of the step after the wait.
ALTER TABLE @schema@.agent_runs ADD COLUMN awaited_signal text;

-- The step that consumed a signal: the revision it wrote and its decision. NULL if it was consumed before this migration.
ALTER TABLE @schema@.signals ADD COLUMN consumed_revision bigint, ADD COLUMN consumed_decision text;
