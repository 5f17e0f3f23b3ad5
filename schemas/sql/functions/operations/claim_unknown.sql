-- claim_unknown(p_owner, p_token, p_limit, p_ttl_ms, p_tools[], p_operation_ids[], p_careful) → claimed rows
--                                                                            interface; worker
-- The one way to send an operation again that may have been sent: exclusive, gated, as a new attempt under the same
-- external key. Refused unless the declaration stored at registration makes that safe: capability `idempotency_key`
-- with a retention, and the whole term of this claim inside it, counted from the start of the first attempt that may
-- have been sent; or `safe_to_repeat`, whose dispatcher fails the operation once max_attempts is used up.
-- Every other capability needs a query or a person, and stays `unknown`. Where the remote can be asked, too,
-- it is asked first: not before a query of the latest attempt has been answered (record_query), and not during one.
--
-- Parameters, answer and errors as claim_operations. A terminal run is no obstacle: its effect in doubt is to be
-- settled all the same, and a same-key retry cannot make a second one. The exception is in called_off_calls.sql.
--
-- Outcomes: claimed, gate_closed, token_used; and for named ones busy, terminal (settled), not_ready (back-off,
--           another tool, not asked first, its tool's limit, or it was not sent yet: claim_operations), not_allowed, missing;
--           busy also while it is queried.
-- Locks: token (advisory), gate (shared), tool_limits and operations (SKIP LOCKED).
-- Tables: control, claims, tool_limits, tool_operations, agent_runs, run_data, worker_leases, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.claim_unknown(
    p_owner text, p_token uuid, p_limit integer, p_ttl_ms bigint, p_tools text[], p_operation_ids text[],
    p_careful boolean DEFAULT false)
RETURNS TABLE (
    item integer, outcome text, operation_id text, run_id uuid, tenant_id text, task_id text, step_id text,
    effect_version integer, tool_name text, request_digest text, request_body jsonb, external_key text,
    capability text, declaration jsonb, revision bigint, attempt integer, attempts_not_sent integer, epoch bigint,
    dispatch_until timestamptz, ttl_ms bigint, traceparent text, tracestate text, timeline bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_key@
AS $$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.claim_dispatches('claim_unknown', 'again', p_owner, p_token, p_limit, p_ttl_ms, p_tools,
                                                         p_operation_ids, p_careful);
END
$$;
