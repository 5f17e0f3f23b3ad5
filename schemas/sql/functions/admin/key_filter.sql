-- The filter "key" of admin_runs: a value of key_by, or a concurrency key. Internal.

-- runs_of_key: a superset of the runs that match. It reads only runs with that key.
CREATE OR REPLACE FUNCTION @schema@.runs_of_key(p_query jsonb) RETURNS uuid[]
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_key     text := p_query ->> 'key';
    v_tenants text[] := CASE WHEN p_query ->> 'tenant' IS NULL THEN @schema@.tenants() ELSE ARRAY[p_query ->> 'tenant'] END;
BEGIN
    RETURN ARRAY(
        WITH queued AS (
            SELECT f.run_id, f.state FROM @schema@.flow_policies p CROSS JOIN unnest(v_tenants) t(id)
            CROSS JOIN LATERAL (SELECT @schema@.key_of(t.id, p.handler, v_key) OFFSET 0) k(key)
            CROSS JOIN LATERAL (SELECT x.run_id, x.state FROM @schema@.flow_runs x
                                WHERE x.key = k.key AND x.state IN ('forming', 'admitted', 'charged', 'sharing')
                                UNION ALL
                                SELECT x.run_id, x.state FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'waiting'
                                UNION ALL
                                SELECT x.run_id, x.state FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'ended' OFFSET 0) f
            WHERE p.handler = coalesce(p_query ->> 'handler', p.handler))
        SELECT c.run_id FROM queued q, LATERAL (SELECT * FROM @schema@.chain_of(q.run_id) OFFSET 0) c(run_id)
        UNION
        SELECT m.run_id FROM queued q, LATERAL (SELECT x.run_id FROM @schema@.flow_runs x WHERE x.merged_into = q.run_id OFFSET 0) m
        WHERE q.state NOT IN ('waiting', 'ended')
        UNION
        SELECT c.run_id FROM unnest(v_tenants) t(id), LATERAL (
            SELECT x.run_id FROM @schema@.keyed_runs x WHERE x.tenant_id = t.id AND x.key = v_key AND x.state <> 'ended'
            UNION ALL
            SELECT x.run_id FROM @schema@.keyed_runs x WHERE x.tenant_id = t.id AND x.key = v_key AND x.state = 'ended' OFFSET 0) c);
END $$;

-- has_key: whether a run matches. A retry that has not been queued under a key has that of its first run.
CREATE OR REPLACE FUNCTION @schema@.has_key(p_run_id uuid, p_key text) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN (SELECT (SELECT k.key FROM @schema@.keyed_runs k WHERE k.run_id = r.run_id) = p_key
                   OR coalesce((SELECT f.key FROM @schema@.flow_runs f WHERE f.run_id = r.run_id),
                               (SELECT f.key FROM @schema@.flow_runs f WHERE f.run_id = r.first_run_id))
                      = @schema@.key_of(r.tenant_id, r.handler, p_key)
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) IS TRUE;
END $$;
