-- The steps that a failed or cancelled run of an ordered key has completed: digests of their names, or * if its journal was unreadable.
ALTER TABLE @schema@.flow_runs ADD COLUMN steps text[];

-- A pod has reported the steps of the run's journal up to this revision.
ALTER TABLE @schema@.flow_endings ADD COLUMN read_revision bigint NOT NULL DEFAULT 0;
