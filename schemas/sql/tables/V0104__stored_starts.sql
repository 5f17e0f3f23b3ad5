-- A copy of the group's offset, and when that last changed. Every record below it was written before then.
ALTER TABLE @schema@.intake_positions ADD COLUMN committed bigint, ADD COLUMN committed_at timestamptz;

-- The sources that have been allowed to read the topic. NULL until a pod of release 0.11.0 has declared it.
-- earlier_sources: those that it had by then, which need no ordered handler.
ALTER TABLE @schema@.source_topics ADD COLUMN sources text[], ADD COLUMN earlier_sources text[];
