-- Tools that no pod may call: paused by an operator, or held for a while after a 401 or 429 response.
CREATE TABLE @schema@.tool_pauses (
    tool_name    text PRIMARY KEY,
    paused       boolean NOT NULL DEFAULT false,
    paused_by    text,
    pause_reason text,
    held_until   timestamptz,
    hold_reason  text CHECK (hold_reason IN ('unauthorized', 'rate_limited'))
);

-- NOT VALID avoids scanning the ledger; existing rows satisfied the narrower constraint.
ALTER TABLE @schema@.tool_operations
    DROP CONSTRAINT tool_operations_capability_check,
    ADD CONSTRAINT tool_operations_capability_check
        CHECK (capability IN ('idempotency_key', 'deterministic_id', 'query', 'none', 'safe_to_repeat')) NOT VALID;
