-- More of what the pod has seen of a run's failures. See note_steps() and note_failure().
-- step_interrupted_at: when an attempt of a step with an undo last ended without a result.
-- failure_handled: the function started work in response to the failure with which it ended.
ALTER TABLE @schema@.agent_runs ADD COLUMN step_interrupted_at timestamptz, ADD COLUMN failure_handled boolean;

DROP FUNCTION IF EXISTS @schema@.note_failures;
