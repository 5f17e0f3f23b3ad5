-- A run can wait for the undos of an earlier run of its task. delayed_start keeps its not_before meanwhile.
ALTER TABLE @schema@.agent_runs ADD COLUMN after_undos_of uuid, ADD COLUMN delayed_start timestamptz;
