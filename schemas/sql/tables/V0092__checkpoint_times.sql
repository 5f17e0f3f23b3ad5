-- When a run last changed its checkpoint. A resume compares it with the reversals that the run planned.
ALTER TABLE @schema@.agent_runs ADD COLUMN checkpoint_at timestamptz;
