-- Values that a handler appends with a commit. Unlike the checkpoint, earlier rows are never rewritten.
CREATE TABLE @schema@.run_journal (
    run_id   uuid   NOT NULL,
    revision bigint NOT NULL, -- the run's revision after the commit
    entries  jsonb  NOT NULL,
    PRIMARY KEY (run_id, revision)
);

-- The run's revision after the commit that registered the operation. Only long runs (defers_history) pay for the index.
ALTER TABLE @schema@.tool_operations ADD COLUMN run_revision bigint;
CREATE INDEX tool_operations_revision_idx ON @schema@.tool_operations (run_id, run_revision) WHERE run_revision > 16;

-- These gain parameters or columns.
DROP FUNCTION IF EXISTS @iface@.commit, @iface@.acquire, @iface@.claim, @schema@.take_runs, @schema@.take_again,
    @schema@.step_contexts, @schema@.context_limits;
