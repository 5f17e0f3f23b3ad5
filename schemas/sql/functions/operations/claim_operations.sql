-- claim_operations(p_owner, p_token, p_limit, p_ttl_ms, p_tools[], p_operation_ids[], p_careful) → claimed rows
--                                                                            interface; worker
-- Gives operations to one dispatch session: exclusively, with a deadline, as a new attempt. One claim sends at most
-- once, and only before dispatch_until.
--
--   p_owner          the dispatch session: pod and a random token of its own
--   p_token          of this call: asking again with it answers the same operations while they are still held, takes
--                    nothing new and extends nothing. A fresh one for every new call, also after an empty answer.
--   p_limit, p_ttl_ms  how many at most (choosing only), and for how long (up to control.max_claim_ttl_ms)
--   p_tools          the tools this pod can call now (NULL: any). Each gets its share of p_limit, then the rest is
--                    given out in this order.
--   p_operation_ids  NULL: choose due ones by priority, tenants in turn, and age. Else exactly these (hints), each with an outcome of its own.
--   p_careful        a claim has failed: operations that cannot be claimed are passed over, and not_ready (possible())
--
-- What may be claimed: `prepared` operations, and `unsent` ones (unknown with attempts = attempts_not_sent) whose
-- back-off is over, for every capability; whose run is not terminal, unless detached, as what `compensate` registers is; and an
-- after_settled one once its predecessor is settled. The run's status is read after the operation's lock: a cancel
-- that committed before that is seen, one that comes later finds the operation dispatching and leaves it alone.
--
-- Outcomes: claimed; gate_closed (one row, nothing was looked at); token_used (asked again: no longer held);
--           and for named ones busy (locked, or dispatching), terminal (settled, or its run ended), not_ready
--           (approval, back-off, predecessor, a higher priority waits, another tool, its tool's limit, or it may have been sent: claim_unknown), missing.
-- Errors: 22023, 25001.
-- Locks: token (advisory), gate (shared), tool_limits and operations (SKIP LOCKED: never waits for a row).
-- Tables: control, claims, tool_limits, tool_operations, agent_runs, run_data, worker_leases, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.claim_operations(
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
    RETURN QUERY SELECT * FROM @schema@.claim_dispatches('claim_operations', 'new', p_owner, p_token, p_limit, p_ttl_ms, p_tools,
                                                         p_operation_ids, p_careful);
END
$$;
