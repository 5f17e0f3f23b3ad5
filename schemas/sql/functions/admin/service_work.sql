-- Counts the work that needs a worker of each service, for autoscalers. A queue counts up to 10,000. Internal.

-- handler_work: the ready runs. A declared schedule fires only while a worker declares it, so it counts from a minute before.
CREATE OR REPLACE FUNCTION @schema@.handler_work(t timestamptz, p_handler text) RETURNS bigint
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    RETURN CASE WHEN EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = p_handler AND m.paused) THEN 0
                ELSE @schema@.claimable_runs(ARRAY[p_handler], NULL, 10000) END
         + (SELECT count(*) FROM @schema@.declared_schedules d JOIN @schema@.schedules s USING (tenant_id, name)
             WHERE s.handler = p_handler AND s.declared_until IS NOT NULL AND s.next_at <= t + interval '1 minute');
END $$;

-- tool_work: the calls, resends and lookups that are due, and the keys that have calls to release.
CREATE OR REPLACE FUNCTION @schema@.tool_work(t timestamptz, p_tool text) RETURNS bigint
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    IF EXISTS (SELECT FROM @schema@.tool_pauses p WHERE p.tool_name = p_tool AND p.paused) THEN
        RETURN 0;
    END IF;
    RETURN (SELECT count(*) FROM (
        SELECT FROM @schema@.prepared_lanes(p_tool) AS w(lane) CROSS JOIN LATERAL (
            SELECT FROM @schema@.tool_operations o
             WHERE o.status = 'prepared' AND o.tool_name = p_tool AND o.lane = w.lane AND o.priority IS NOT NULL
               AND split_part(o.operation_id, '/', 1) <> ALL ((SELECT @schema@.paused_tenants())::text[]) OFFSET 0) q
         WHERE NOT @schema@.is_left_behind(w.lane, 'tool', p_tool)
        UNION ALL
        SELECT FROM @schema@.tool_operations o
         WHERE o.status = 'unknown' AND o.tool_name = p_tool AND o.not_before <= t AND o.approval IS DISTINCT FROM 'pending'
           AND (o.attempts = o.attempts_not_sent OR @schema@.may_repeat_key(o, t) OR @schema@.has_query(o.capability, o.declaration))
        UNION ALL
        SELECT FROM @schema@.tool_keys k
         WHERE k.tool_name = p_tool AND k.due_at <= t AND EXISTS (SELECT FROM @schema@.throttled_calls q WHERE q.key = k.key OFFSET 0)
        LIMIT 10000) x);
END $$;

-- service_work: {service: count}, or NULL without services. It adds the work in progress, and the undos that a pod registers only
-- while it has their tool.
CREATE OR REPLACE FUNCTION @schema@.service_work() RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    t     timestamptz := clock_timestamp();
    v_old boolean := @schema@.snapshot_is_old();
BEGIN
    RETURN (
        WITH other AS MATERIALIZED (
            SELECT w.kind, w.name, count(*) AS n FROM (
                SELECT 'handler', coalesce(l.handler, @schema@.handler_of(l.run_id))
                  FROM @schema@.owned_leases(v_old) l WHERE @schema@.connected_build_of(l.owner) IS NOT NULL
                UNION ALL
                SELECT 'tool', o.tool_name FROM @schema@.claimed_calls(v_old) o
                UNION ALL
                SELECT 'tool', o.declaration ->> (o.undo || '_tool') FROM @schema@.tool_operations o
                 WHERE o.undo_state = 'due'
                   AND ((o.undo = 'remote_cancel' AND o.status IN ('dispatching', 'unknown')) OR (o.undo = 'compensate' AND o.status = 'succeeded'))
            ) w(kind, name) GROUP BY 1, 2)
        SELECT jsonb_object_agg(s.service, s.work) FROM (
            SELECT n.service, sum(CASE n.kind WHEN 'handler' THEN @schema@.handler_work(t, n.name) ELSE @schema@.tool_work(t, n.name) END
                                  + coalesce((SELECT x.n FROM other x WHERE x.kind = n.kind AND x.name = n.name), 0)) AS work
              FROM @schema@.service_names() n GROUP BY 1) s);
END $$;
