-- An invocation that began before its handler was paused may still register calls and children. They wait for the resume. Internal.

-- pause_calls: holds back operations that the caller has just registered. One that needs approval waits for that instead.
CREATE OR REPLACE FUNCTION @schema@.pause_calls(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_children text[];
BEGIN
    WITH held AS (
        UPDATE @schema@.tool_operations o SET priority = NULL
        WHERE o.operation_id = ANY (ARRAY(
            SELECT x.operation_id FROM (SELECT * FROM @schema@.tool_operations y WHERE y.operation_id = ANY (p_operation_ids) OFFSET 0) x
            WHERE x.status = 'prepared' AND x.approval IS NULL AND (x.tool_name = 'holdfast.task' OR x.tool_name NOT LIKE 'holdfast.%')
              -- If only the tenant is paused, claims pass over the call.
              AND (SELECT m.paused FROM @schema@.handler_limits m
                   WHERE m.handler = (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = x.run_id))))
        RETURNING o.operation_id, o.run_id, o.tool_name
    ), listed AS (
        INSERT INTO @schema@.paused_calls (handler, operation_id)
        SELECT (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = h.run_id), h.operation_id FROM held h)
    SELECT array_agg(h.operation_id) INTO v_children FROM held h WHERE h.tool_name = 'holdfast.task';
    IF v_children IS NOT NULL THEN
        DELETE FROM @schema@.followups f WHERE f.kind = 'start_child' AND f.subject = ANY (v_children);
    END IF;
END $$;

-- resume_calls: queues up to p_limit calls whose handler is no longer paused. The sweep does this, because a resume would miss the
-- calls of a commit that is under way. Locks: operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.resume_calls(p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handlers text[];
    v_ids      text[];
BEGIN
    SELECT array_agg(d.handler), array_agg(d.operation_id) INTO v_handlers, v_ids
    FROM (SELECT c.handler, c.operation_id FROM @schema@.handler_limits m
          CROSS JOIN LATERAL (SELECT * FROM @schema@.paused_calls x WHERE x.handler = m.handler OFFSET 0) c
          WHERE NOT m.paused LIMIT p_limit) d;
    IF v_ids IS NULL THEN
        RETURN;
    END IF;
    -- A row whose operation was purged counts as locked.
    WITH done AS (
        DELETE FROM @schema@.paused_calls c USING unnest(v_handlers, v_ids) AS u(handler, operation_id)
        WHERE c.handler = u.handler AND c.operation_id = u.operation_id
          AND (EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = u.operation_id FOR NO KEY UPDATE SKIP LOCKED)
               OR NOT EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = u.operation_id OFFSET 0))
        RETURNING c.operation_id)
    SELECT array_agg(d.operation_id) INTO v_ids FROM done d;
    WITH queued AS (
        UPDATE @schema@.tool_operations o SET priority = (SELECT r.priority FROM @schema@.agent_runs r WHERE r.run_id = o.run_id)
        WHERE o.operation_id = ANY (v_ids) AND o.approval IS NULL
        RETURNING o.operation_id, o.tool_name, o.status)
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'start_child', q.operation_id, split_part(q.operation_id, '/', 1) FROM queued q
    WHERE q.tool_name = 'holdfast.task' AND q.status = 'prepared' ORDER BY q.operation_id;
END $$;
