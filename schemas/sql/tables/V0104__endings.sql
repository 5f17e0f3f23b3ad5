-- guarded: the rollback is automatic, so a later call that stands blocks an undo.
-- keeps: an operator has decided that it sends no further undo.
ALTER TABLE @schema@.rollbacks ADD COLUMN guarded boolean NOT NULL DEFAULT false,
    ADD COLUMN keeps boolean NOT NULL DEFAULT false;

-- A rollback that waits for an operator or a deploy. It has no follow-up meanwhile.
CREATE TABLE @schema@.blocked_rollbacks (
    run_id       uuid        PRIMARY KEY,
    operation_id text        NOT NULL, -- the call that stands
    tool_name    text        NOT NULL, -- of that call
    undo_tool    text        NOT NULL, -- of the undo that is next
    since        timestamptz NOT NULL
);
CREATE INDEX blocked_rollbacks_tool_idx ON @schema@.blocked_rollbacks (tool_name);

-- The new constraint admits every existing row.
ALTER TABLE @schema@.agent_runs DROP CONSTRAINT agent_runs_woke_reason_check,
    ADD CONSTRAINT agent_runs_woke_reason_check
        CHECK (woke_reason IN ('operations', 'signal', 'timeout', 'deadline', 'retry', 'deploy')) NOT VALID;
