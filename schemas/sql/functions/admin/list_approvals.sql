-- listed_approval: a waiting call's earlier effects and budget, and with p_requests its request. A function of its own,
-- because admin_approvals() would plan these statements again for each call. Internal.
CREATE OR REPLACE FUNCTION @schema@.listed_approval(p_operation_id text, p_requests boolean) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_by_key@ AS $$
BEGIN
    RETURN jsonb_build_object(
               'request', (SELECT o.request_body::text FROM @schema@.tool_operations o
                            WHERE o.operation_id = p_operation_id AND p_requests),
               'earlier_effects', @schema@.held_for(p_operation_id, p_requests))
           || @schema@.budget_facts(p_operation_id);
END $$;

-- admin_approvals(p_query) → document                                   interface; worker, operator, viewer
--
-- One page of pending approvals, oldest first. Filters: tenant, tool, key (a value of the tool's key_by), and task,
-- which includes its child tasks.
-- An operator also gets each stored request as JSON text; the page then ends after about 4 MB of them.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_approvals(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
SET plan_cache_mode = force_custom_plan
AS $$
DECLARE
    v_page     record := @schema@.page_request(p_query, '-infinity');
    v_tenant   text := p_query ->> 'tenant';
    v_task     text := p_query ->> 'task';
    v_key      text := @schema@.key_digest(p_query ->> 'key');
    v_requests boolean := @schema@.login_has_role('operator');
    v_tasks    text[];
    v_items    jsonb[] := '{}';
    v_bytes    bigint := 0;
    v_details  jsonb;
    v_cursor   text;
    v_more     boolean := false;
    x          record;
BEGIN
    PERFORM @schema@.read_committed('admin_approvals');
    IF v_task IS NOT NULL THEN
        v_tasks := v_task || @schema@.task_family(coalesce(v_tenant, 'default'), v_task);
    END IF;
    FOR x IN SELECT p.operation_id, p.tenant_id, p.task_id, p.requested_at, p.expires_at, o.run_id, o.step_id, o.tool_name, o.request_digest, o.compensates,
                    o.attempts <> o.attempts_not_sent
                    OR EXISTS (SELECT FROM @schema@.operation_evidence e WHERE e.operation_id = p.operation_id AND e.detail ? 'lost_calls' OFFSET 0)
                    AS may_have_been_sent, o.declaration ->> 'handler' AS handler
             FROM @schema@.pending_approvals p
             CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations y WHERE y.operation_id = p.operation_id OFFSET 0) o
             WHERE NOT p.quiet AND p.requested_at >= v_page.at AND (p.requested_at, p.operation_id) > (v_page.at, v_page.id)
               AND (v_tenant IS NULL OR p.tenant_id = v_tenant)
               AND (v_task IS NULL OR p.task_id = ANY (v_tasks)) AND o.tool_name = coalesce(p_query ->> 'tool', o.tool_name)
               AND (v_key IS NULL OR v_key = (
                   SELECT coalesce(nullif(@schema@.budget_key(y, a), ''), y.declaration ->> 'rate_key')
                   FROM @schema@.tool_operations y LEFT JOIN @schema@.approval_rules a ON a.tool_name = y.tool_name
                   WHERE y.operation_id = p.operation_id))
             ORDER BY p.requested_at, p.operation_id LIMIT v_page.size + 1
    LOOP
        v_more := cardinality(v_items) = v_page.size OR v_bytes > 4000000;
        EXIT WHEN v_more;
        v_details := @schema@.listed_approval(x.operation_id, v_requests);
        v_bytes := v_bytes + pg_column_size(v_details);
        v_items := v_items || (to_jsonb(x) || v_details);
        v_cursor := @schema@.page_cursor(x.requested_at, x.operation_id);
    END LOOP;
    RETURN QUERY SELECT jsonb_build_object('items', v_items, 'next_cursor', CASE WHEN v_more THEN v_cursor END);
END $$;

-- explain_approval: why a call waits for approval; NULL if it does not. Internal.
CREATE OR REPLACE FUNCTION @schema@.explain_approval(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF EXISTS (SELECT FROM @schema@.pending_approvals p WHERE p.operation_id = o.operation_id AND p.held) THEN
        IF EXISTS (SELECT FROM @schema@.hook_rivals(o.run_id, o.tool_name, o.request_digest, 1)) THEN
            RETURN @schema@.wait_reason('approval',
                format('Step %s of a failure hook is held, because a rollback of the failed run also calls tool %s.', o.step_id, o.tool_name),
                'Deny the call and leave it to the rollback, or approve it with --anyway if it undoes nothing.');
        END IF;
        RETURN @schema@.wait_reason('approval',
            format('Step %s is held, because the effect of %s stands and this retry has not reused it.', o.step_id,
                   coalesce((SELECT x.operation_id FROM @schema@.rivals_of(o, 1) x), 'an earlier call')),
            'holdfast approval list shows both requests and the choices.');
    END IF;
    IF EXISTS (SELECT FROM @schema@.lost_holds h JOIN @schema@.pending_approvals p USING (operation_id) WHERE h.operation_id = o.operation_id) THEN
        RETURN @schema@.wait_reason('approval',
            format('Step %s is held, because the database has lost calls of this task that may have done its work.', o.step_id),
            'holdfast op show names them. Approve or deny this call, or release all calls of the task with holdfast failover dismiss TASK.');
    END IF;
    RETURN (SELECT @schema@.wait_reason('approval',
                       concat('Step ', o.step_id, ' is waiting for approval to call tool ', o.tool_name,
                              ' until ' || date_trunc('second', p.expires_at),
                              ', because ' || @schema@.budget_detail(p.budget_reason), '.'),
                       concat('Review it with holdfast approval list, then approve or deny it.',
                              CASE WHEN NOT @schema@.declares_approval(o.declaration) AND p.budget_reason IS NULL
                                   THEN ' Another pod or an earlier configuration set the requirement; see holdfast approval lift.' END))
            FROM @schema@.pending_approvals p WHERE p.operation_id = o.operation_id);
END $$;
