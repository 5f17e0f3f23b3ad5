-- Calls that a service has accepted and finishes later. See functions/operations/running_calls.sql.
ALTER TABLE @schema@.tool_operations
    ADD COLUMN running_until timestamptz,
    ADD COLUMN failed_polls  smallint,
    ADD COLUMN poll_url      text;
