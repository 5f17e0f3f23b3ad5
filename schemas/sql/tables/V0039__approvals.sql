-- Tools whose calls need approval. A pod adds a row by declaring the requirement; only an operator removes one.
CREATE TABLE @schema@.approval_rules (
    tool_name  text PRIMARY KEY,
    timeout_ms bigint -- NULL: no limit
);

-- The inbox: one row for each open operation whose approval is pending, written only under the operation's lock.
-- Indexes on tool_operations would lock that table while they are built.
CREATE TABLE @schema@.pending_approvals (
    operation_id text        PRIMARY KEY,
    tenant_id    text        NOT NULL,
    task_id      text        NOT NULL,
    requested_at timestamptz NOT NULL,
    expires_at   timestamptz
);
CREATE INDEX pending_approvals_order_idx ON @schema@.pending_approvals (requested_at, operation_id);
CREATE INDEX pending_approvals_task_idx ON @schema@.pending_approvals (task_id);
CREATE INDEX pending_approvals_expiry_idx ON @schema@.pending_approvals (expires_at) WHERE expires_at IS NOT NULL;

-- approval: NULL if the call needs none; pending, approved, denied or expired.
-- A call has no priority until it is approved. Claims skip that part of tool_operations_prepared_idx without reading it.
-- The constraint holds whatever a function does wrong. It admits every existing row.
ALTER TABLE @schema@.tool_operations
    ADD COLUMN approval text,
    ADD COLUMN approved_at timestamptz,
    ALTER COLUMN priority DROP NOT NULL,
    ADD CONSTRAINT tool_operations_approval_check
        CHECK (CASE WHEN approval <> 'approved' THEN status <> 'dispatching' ELSE priority IS NOT NULL END) NOT VALID;
