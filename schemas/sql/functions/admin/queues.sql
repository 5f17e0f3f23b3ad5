-- admin_queues(p_query) → document                                      interface; worker, operator, viewer
--
-- {items}: waiting runs, signals and calls, grouped by handler or tool, tenant and key. Stopped keys come first, then the largest.
-- Filters: tenant, name, limit.
-- For a tool's key, an operator also gets the stored request of its oldest call as JSON text, from which the caller selects the key.
-- Reads all queued work. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_queues(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_values boolean := @schema@.sees_values();
BEGIN
    PERFORM @schema@.read_committed('admin_queues');
    RETURN QUERY
    WITH waiting (kind, name, tenant_id, waits_for, key, since, run_id, operation_id, n, stopped) AS (
        SELECT 'handler', y.handler, y.tenant_id, 'capacity', NULL, y.since, y.run_id, NULL::text, 1::bigint, false FROM @schema@.ready y
        UNION ALL
        SELECT 'handler', r.handler, r.tenant_id, 'concurrency_key', k.key, r.created_at, k.run_id, NULL, 1, false
        FROM @schema@.keyed_runs k JOIN @schema@.agent_runs r ON r.run_id = k.run_id WHERE k.state = 'waiting' AND r.status = 'pending'
        UNION ALL
        SELECT 'handler', f.handler, f.tenant_id, 'key', f.key::text, f.at, f.run_id, NULL, 1, false FROM @schema@.flow_runs f WHERE f.state = 'waiting'
        UNION ALL
        SELECT 'handler', s.handler, s.tenant_id, 'key', s.key::text, s.since, s.run_id, NULL, 0, true
        FROM @schema@.flow_stops s WHERE s.state = 'stopped'
        UNION ALL
        SELECT 'handler', m.handler, m.tenant_id, 'mailbox', m.run_id::text, m.since, m.run_id, NULL, m.waiting, false
        FROM @schema@.mailbox_waits(NULL) m WHERE m.waiting > 0
        UNION ALL
        SELECT 'tool', o.tool_name, split_part(o.operation_id, '/', 1), CASE WHEN o.declaration ? 'rate_key' THEN 'key' ELSE 'capacity' END,
               o.declaration ->> 'rate_key', o.created_at, o.run_id, o.operation_id, 1, false
        FROM @schema@.tool_operations o
        WHERE (o.status = 'prepared' OR o.status = 'unknown') AND o.attempts = o.attempts_not_sent AND o.approval IS DISTINCT FROM 'pending'
    ), largest AS (
        SELECT w.kind, w.name, w.tenant_id, w.waits_for, w.key, sum(w.n) AS waiting, min(w.since) AS since, bool_or(w.stopped) AS stopped,
               (array_agg(w.run_id ORDER BY w.stopped DESC, w.since))[1] AS run_id,
               (array_agg(w.operation_id ORDER BY w.since))[1] AS operation_id
        FROM waiting w WHERE w.tenant_id = coalesce(p_query ->> 'tenant', w.tenant_id) AND w.name = coalesce(p_query ->> 'name', w.name)
        GROUP BY 1, 2, 3, 4, 5 ORDER BY bool_or(w.stopped) DESC, sum(w.n) DESC, min(w.since)
        LIMIT least(coalesce((p_query ->> 'limit')::integer, 50), 500))
    SELECT jsonb_build_object('items', ARRAY(
        SELECT to_jsonb(q) || jsonb_build_object(
                   'key', CASE WHEN q.waits_for = 'concurrency_key' THEN q.key
                               WHEN q.waits_for = 'mailbox' THEN NULL
                               WHEN q.kind = 'handler' AND v_values THEN (SELECT k.label FROM @schema@.flow_keys k WHERE k.key = q.key::uuid) END,
                   'task_id', (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = q.run_id),
                   'tenant_paused', q.tenant_id = ANY (@schema@.paused_tenants()),
                   'held_by', @schema@.queue_hold(q.kind, q.name, q.tenant_id,
                       CASE WHEN q.kind = 'handler' AND q.waits_for = 'key' THEN q.key::uuid END),
                   'call', (SELECT jsonb_build_object('operation_id', o.operation_id, 'tool_name', o.tool_name, 'compensates', o.compensates,
                                                      'key_by', o.declaration -> 'key_by', 'request', o.request_body::text)
                            FROM @schema@.tool_operations o
                            WHERE o.operation_id = q.operation_id AND q.key IS NOT NULL AND v_values
                              AND octet_length(o.request_body::text) <= 65536))
        FROM largest q ORDER BY q.stopped DESC, q.waiting DESC, q.since));
END $$;
