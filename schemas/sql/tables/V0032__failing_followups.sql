ALTER TABLE @schema@.followups ADD COLUMN error text; -- why the last attempt to apply it failed
CREATE INDEX followups_failing_idx ON @schema@.followups (kind) WHERE error IS NOT NULL;

-- submit gains a parameter, and retry a column.
DROP FUNCTION IF EXISTS @iface@.submit, @iface@.retry;
