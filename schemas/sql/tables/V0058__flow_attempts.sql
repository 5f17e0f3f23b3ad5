-- The run failed or was cancelled after a handler had received its input, so it may have had effects that nothing has recorded.
ALTER TABLE @schema@.flow_runs ADD COLUMN attempted boolean NOT NULL DEFAULT false;
CREATE INDEX flow_runs_attempted_idx ON @schema@.flow_runs (key, position) WHERE attempted;

-- Pods also report the steps of failed children, so the position counts the rows of several journals.
ALTER TABLE @schema@.flow_endings RENAME COLUMN read_revision TO read_rows;
UPDATE @schema@.flow_endings SET read_rows = 0;

-- All but the last change their signatures.
DROP FUNCTION IF EXISTS @iface@.retry, @schema@.why_superseded, @schema@.superseded_refusal, @schema@.unread_journal, @schema@.failed_in_order;
