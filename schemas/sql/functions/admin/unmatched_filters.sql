-- Finds the filters of a list that name something that does not exist. Internal.
-- p_tenant limits a search to that tenant, unless it is NULL.

-- name_sample: how many rows are read in search of a name that no index has.
CREATE OR REPLACE FUNCTION @schema@.name_sample() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 2000;

-- is_known_name: whether a pod has declared the handler or tool. The declarations are those of all tenants, so with
-- p_tenant a sample of that tenant's runs and calls decides instead.
CREATE OR REPLACE FUNCTION @schema@.is_known_name(p_kind text, p_name text, p_tenant text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_tenant IS NULL THEN
        RETURN EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = p_kind AND g.name = p_name)
            OR (p_kind = 'tool' AND p_name IN ('holdfast.task', 'holdfast.undo', 'holdfast.rollback'));
    END IF;
    RETURN EXISTS (
        SELECT FROM (SELECT n.name FROM (SELECT x.run_id, x.handler FROM @schema@.agent_runs x
                                         WHERE x.tenant_id = p_tenant LIMIT @schema@.name_sample()) r
                     CROSS JOIN LATERAL (SELECT r.handler WHERE p_kind = 'handler'
                                         UNION ALL
                                         SELECT o.tool_name FROM @schema@.tool_operations o
                                         WHERE o.run_id = r.run_id AND p_kind = 'tool') AS n(name)
                     LIMIT @schema@.name_sample()) s
        WHERE s.name = p_name);
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_known_label(p_label text, p_tenant text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM (SELECT x.run_id FROM @schema@.run_labels x
                     WHERE x.label = left(p_label, 600) AND x.created_at IS NOT NULL
                     ORDER BY x.created_at DESC LIMIT @schema@.name_sample()) l
        WHERE p_tenant IS NULL
           OR p_tenant = (SELECT r.tenant_id FROM @schema@.agent_runs r WHERE r.run_id = l.run_id));
END $$;

-- is_known_key: whether runs_of_key() has a run. It stops at the first.
CREATE OR REPLACE FUNCTION @schema@.is_known_key(p_key text, p_tenants text[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM @schema@.flow_policies p CROSS JOIN unnest(p_tenants) t(id)
        CROSS JOIN LATERAL (SELECT @schema@.key_of(t.id, p.handler, p_key) OFFSET 0) k(key)
        CROSS JOIN LATERAL (SELECT FROM @schema@.flow_runs x
                            WHERE x.key = k.key AND x.state IN ('forming', 'admitted', 'charged', 'sharing')
                            UNION ALL SELECT FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'waiting'
                            UNION ALL SELECT FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'ended'
                            LIMIT 1) f)
        OR EXISTS (
        SELECT FROM unnest(p_tenants) t(id)
        CROSS JOIN LATERAL (SELECT FROM @schema@.keyed_runs x
                            WHERE x.tenant_id = t.id AND x.key = p_key AND x.state <> 'ended'
                            UNION ALL
                            SELECT FROM @schema@.keyed_runs x
                            WHERE x.tenant_id = t.id AND x.key = p_key AND x.state = 'ended' LIMIT 1) c);
END $$;

-- sampled_names: the names of a sample of the signals or keyed events, and of the waits for the latter.
CREATE OR REPLACE FUNCTION @schema@.sampled_names(p_list text, p_tenant text, p_task text) RETURNS SETOF text
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_custom_plan AS $$
DECLARE
    n constant integer := @schema@.name_sample();
BEGIN
    IF p_list = 'signals' THEN
        RETURN QUERY SELECT s.name FROM @schema@.signals s
                     WHERE (p_tenant IS NULL OR s.tenant_id = p_tenant) AND (p_task IS NULL OR s.task_id = p_task)
                     LIMIT n;
    ELSE
        RETURN QUERY
        (SELECT e.name FROM @schema@.keyed_events e WHERE p_tenant IS NULL OR e.tenant_id = p_tenant LIMIT n)
        UNION ALL
        (SELECT w.name FROM @schema@.event_waits w WHERE p_tenant IS NULL OR w.tenant_id = p_tenant LIMIT n)
        UNION ALL
        SELECT u.name FROM (SELECT x.tenant_id, x.name FROM @schema@.unclaimed_events x
                            ORDER BY x.expired_at DESC LIMIT n) u
        WHERE p_tenant IS NULL OR u.tenant_id = p_tenant;
    END IF;
END $$;

-- unmatched_filter: why one filter of the query matches nothing, as a format with %s for its value; otherwise NULL.
CREATE OR REPLACE FUNCTION @schema@.unmatched_filter(p_query jsonb, p_field text, p_value text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_list    text := p_query ->> 'list';
    v_task    text := p_query #>> '{filter,task}';
    v_tenant  text := coalesce(p_query #>> '{filter,tenant}',
                               CASE WHEN v_list = 'signals' AND v_task IS NOT NULL THEN 'default' END);
    v_scope   text := CASE WHEN p_query @> '{"one_tenant": true}' THEN v_tenant END;
    v_tenants text[];
    v_known   boolean;
BEGIN
    IF p_field = 'task' OR (p_field = 'key' AND v_list IS NULL) THEN
        v_tenants := CASE WHEN v_tenant IS NULL THEN @schema@.tenants() ELSE ARRAY[v_tenant] END;
    END IF;
    IF p_field = 'tenant' THEN
        v_known := EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = p_value)
                   OR EXISTS (SELECT FROM @schema@.schedules s WHERE s.tenant_id = p_value);
        RETURN CASE WHEN NOT v_known THEN 'the tenant %s has no tasks or schedules' END;
    ELSIF p_field IN ('handler', 'tool') OR (p_field = 'name' AND v_list = 'queues') THEN
        v_known := (p_field <> 'tool' AND @schema@.is_known_name('handler', p_value, v_scope))
                   OR (p_field <> 'handler' AND @schema@.is_known_name('tool', p_value, v_scope));
        RETURN CASE WHEN v_known THEN NULL WHEN v_scope IS NULL THEN 'no pod has declared a '
                    ELSE 'a sample of the tenant''s runs has no ' END
               || CASE p_field WHEN 'name' THEN 'handler or tool' ELSE p_field END || ' %s';
    ELSIF p_field = 'label' THEN
        RETURN CASE WHEN NOT @schema@.is_known_label(p_value, v_scope) THEN 'no recent run has the label %s' END;
    ELSIF p_field = 'task' THEN
        v_known := EXISTS (SELECT FROM @schema@.agent_tasks k
                           WHERE k.tenant_id = ANY (v_tenants) AND k.task_id = p_value);
        RETURN CASE WHEN NOT v_known THEN 'there is no task %s' END;
    ELSIF p_field IN ('run', 'parent') THEN
        v_known := EXISTS (SELECT FROM @schema@.agent_runs r
                           WHERE r.run_id = @schema@.as_uuid(p_value) AND r.tenant_id = coalesce(v_scope, r.tenant_id));
        RETURN CASE WHEN NOT v_known THEN 'there is no run %s' END;
    ELSIF p_field = 'build' AND v_scope IS NOT NULL THEN
        RETURN 'no run that matches the other filters has the build %s'; -- builds belong to no tenant
    ELSIF p_field = 'build' THEN
        v_known := p_value IN (SELECT b.build FROM @schema@.pod_builds b
                               ORDER BY b.expires_at DESC LIMIT @schema@.name_sample());
        RETURN CASE WHEN NOT v_known THEN 'no recent pod has had the build %s' END;
    ELSIF p_field = 'key' AND v_list IS NULL AND @schema@.sees_values() THEN
        RETURN CASE WHEN NOT @schema@.is_known_key(p_value, v_tenants) THEN 'no run has the key %s' END;
    ELSIF (v_list, p_field) IN (('signals', 'name'), ('events', 'name'), ('events', 'key')) THEN
        v_known := EXISTS (SELECT FROM @schema@.sampled_names(v_list, v_tenant, v_task) AS s(name)
                           WHERE p_value = CASE WHEN v_list = 'signals' THEN s.name
                                                WHEN p_field = 'key' THEN @schema@.event_key(s.name)
                                                ELSE split_part(s.name, '@', 1) END);
        RETURN CASE WHEN NOT v_known THEN format('a sample of the stored %s has no %s %%s', v_list, p_field) END;
    END IF;
    RETURN NULL;
END $$;

-- unmatched_filters: [{field, message}] for the first three of them in {filter}. With {list} queues, signals or events,
-- its name and key mean what they do there. With {list} limits, a key is not checked.
-- With {one_tenant: true}, the answer rests on the filter's tenant alone.
CREATE OR REPLACE FUNCTION @schema@.unmatched_filters(p_query jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('field', f.field, 'message', format(m.why, to_jsonb(left(f.value, 64))))
        FROM (SELECT e.key, v.value #>> '{}'
              FROM jsonb_each(p_query -> 'filter') e, jsonb_array_elements('[]' || e.value) v
              WHERE jsonb_typeof(v.value) = 'string' ORDER BY e.key <> 'tenant', e.key = 'run', e.key LIMIT 50)
             AS f(field, value),
             @schema@.unmatched_filter(p_query, f.field, f.value) AS m(why)
        WHERE m.why IS NOT NULL LIMIT 3));
END $$;
