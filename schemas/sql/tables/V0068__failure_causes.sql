-- What the pod has seen of a run's failures, which may be encrypted. See note_failure().
-- interrupted_at: when its code last stopped while work that it had started may have gone on.
-- failed_by_call: it ended with the failure of a call or child.
ALTER TABLE @schema@.agent_runs ADD COLUMN interrupted_at timestamptz, ADD COLUMN failed_by_call boolean;
