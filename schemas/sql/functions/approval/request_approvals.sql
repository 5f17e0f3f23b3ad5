-- How a call enters and leaves the inbox. Internal. The caller holds the locks of the runs and of the operations.

-- request_approvals: makes those of the operations wait that need approval and have certainly not been executed.
-- The others are charged to their tool's budget, and wait if that refuses them.
CREATE OR REPLACE FUNCTION @schema@.request_approvals(p_t timestamptz, p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_waiting  text[];
    v_budgeted text[];
    v_reasons  jsonb;
    n          record;
BEGIN
    FOR n IN SELECT x.operation_id, x.tool_name, x.declaration, x.created_at, a.required, a.budget
             FROM (SELECT i.id, min(i.ord) AS ord FROM unnest(p_operation_ids) WITH ORDINALITY AS i(id, ord)
                   GROUP BY i.id) u
             CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations y WHERE y.operation_id = u.id OFFSET 0) x
             LEFT JOIN LATERAL (SELECT * FROM @schema@.approval_rules y WHERE y.tool_name = x.tool_name OFFSET 0) a
                 ON true
             WHERE x.approval IS NULL AND x.status IN ('prepared', 'unknown') AND x.attempts = x.attempts_not_sent
               AND x.tool_name <> 'holdfast.task'
               AND (a.tool_name IS NOT NULL OR x.declaration ? 'approval' OR @schema@.declares_budget(x.declaration))
             ORDER BY u.ord
    LOOP
        -- A failover may have lost the rule.
        IF n.budget IS NULL AND @schema@.declares_budget(n.declaration) AND n.created_at = p_t THEN
            PERFORM @schema@.keep_budgets(ARRAY[n.tool_name], ARRAY[n.declaration]);
        END IF;
        IF @schema@.declares_approval(n.declaration) OR n.required THEN
            v_waiting := v_waiting || n.operation_id;
        ELSIF n.budget IS NOT NULL OR @schema@.declares_budget(n.declaration) THEN
            v_budgeted := v_budgeted || n.operation_id;
        END IF;
    END LOOP;
    IF v_budgeted IS NOT NULL THEN
        v_reasons := @schema@.charge_budgets(p_t, v_budgeted, false);
        v_waiting := v_waiting || ARRAY(SELECT jsonb_object_keys(v_reasons));
    END IF;
    IF coalesce(cardinality(v_waiting), 0) = 0 THEN
        RETURN;
    END IF;
    WITH held AS (
        UPDATE @schema@.tool_operations o SET approval = 'pending', priority = NULL, not_before = NULL, updated_at = p_t
        WHERE o.operation_id = ANY (v_waiting)
        RETURNING o.operation_id, o.run_id, o.tool_name, o.declaration),
    listed AS (
        INSERT INTO @schema@.pending_approvals (operation_id, tenant_id, task_id, requested_at, budget_reason,
                                                expires_at)
        SELECT h.operation_id, r.tenant_id, r.task_id, p_t, v_reasons ->> h.operation_id,
               p_t + interval '1 millisecond' *
               CASE WHEN @schema@.declares_approval(h.declaration) THEN nullif(@schema@.declared(h.declaration, 'approval_timeout_ms'), 0)
                    ELSE (SELECT a.timeout_ms FROM @schema@.approval_rules a WHERE a.tool_name = h.tool_name) END::float8
        FROM held h CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_runs x WHERE x.run_id = h.run_id OFFSET 0) r
        RETURNING operation_id, expires_at, budget_reason)
    SELECT array_agg(l.operation_id ORDER BY l.operation_id) AS ids, array_agg('operation.approval_requested'::text) AS types,
           array_agg(jsonb_strip_nulls(jsonb_build_object('budget_reason', l.budget_reason,
                         'expires_at', to_char(l.expires_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')))
                     ORDER BY l.operation_id) AS details
    INTO n FROM listed l;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT p_t, u.id, 'approval_requested', u.detail FROM unnest(n.ids, n.details) AS u(id, detail);
    PERFORM @schema@.emit_operations(p_t, n.ids, n.types, n.details);
END $$;

-- refuse_approvals: fails pending calls that were not executed. p_approval: denied or expired. Returns the runs that woke.
CREATE OR REPLACE FUNCTION @schema@.refuse_approvals(p_t timestamptz, p_operation_ids text[], p_approval text, p_result jsonb,
    p_event_detail jsonb) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_n integer[] := ARRAY[cardinality(p_operation_ids)];
BEGIN
    UPDATE @schema@.tool_operations o SET approval = p_approval WHERE o.operation_id = ANY (p_operation_ids);
    RETURN @schema@.settle_operations(p_t, p_operation_ids, array_fill('failed_final'::text, v_n), NULL, array_fill(p_result, v_n),
                                      array_fill(p_event_detail, v_n));
END $$;

CREATE OR REPLACE FUNCTION @schema@.expire_approvals(p_t timestamptz, p_operation_ids text[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
    SELECT p_t, u.id, 'approval_expired' FROM unnest(p_operation_ids) AS u(id);
    RETURN @schema@.refuse_approvals(p_t, p_operation_ids, 'expired',
        '{"reason": "approval_timeout", "detail": "the call was not approved in time"}', NULL);
END $$;

-- approval_state: the approval as operators see it. withdrawn: the operation was settled without a decision.
CREATE OR REPLACE FUNCTION @schema@.approval_state(p_approval text, p_status text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_approval = 'pending' AND p_status NOT IN ('prepared', 'unknown') THEN 'withdrawn' ELSE p_approval END;
