-- Children that their parent cancels, and the expiry and jitter of schedules.
ALTER TABLE @schema@.agent_runs ADD COLUMN deadline_to_start boolean; -- true: the deadline is removed when the run starts
ALTER TABLE @schema@.child_runs ADD COLUMN cancel_requested boolean;
ALTER TABLE @schema@.schedules ADD COLUMN expire_ms integer, ADD COLUMN jitter_ms integer; -- NULL: none
ALTER TABLE @schema@.agent_runs ADD COLUMN after_code boolean; -- true: also waits for the cancelled code of after_undos_of
