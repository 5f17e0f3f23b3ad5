-- Set by the first commit that waits, so that a list of pending runs can skip the sleeping ones. An index on status would
-- prevent HOT updates; this column changes together with wait_mode, which is indexed anyway. migrate sets it for older runs.
ALTER TABLE @schema@.agent_runs ADD COLUMN has_waited boolean NOT NULL DEFAULT false;

-- The last large result of count_waits(). The row exists from the start, so that a full disk does not prevent storing it.
CREATE TABLE @schema@.wait_counts (
    the_one boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    at      timestamptz,
    parked  bigint,
    timers  bigint
);
INSERT INTO @schema@.wait_counts DEFAULT VALUES;
