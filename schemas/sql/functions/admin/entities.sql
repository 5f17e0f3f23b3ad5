-- Reads and deletes the states of entities. Each query has {name, tenant}; the document is null if the name is not an entity's.

-- names_entity: also true for a former entity whose states remain, so that they can be deleted. Internal.
CREATE OR REPLACE FUNCTION @schema@.names_entity(p_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p.entity FROM @schema@.flow_policies p WHERE p.handler = p_name) IS TRUE
        OR EXISTS (SELECT FROM @schema@.entities e WHERE e.handler = p_name);
END $$;

-- admin_entity(p_query) → document                                      interface; worker, operator
--
-- For {key}: {name, key, stopped_by, waiting}, and if a state is stored also {state, task_id, run_id, updated_at}.
-- The state is JSON text, encrypted as the output of run_id. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_entity(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_key uuid := @schema@.key_of(coalesce(p_query ->> 'tenant', 'default'), p_query ->> 'name', p_query ->> 'key');
BEGIN
    PERFORM @schema@.read_committed('admin_entity');
    RETURN QUERY
    SELECT CASE WHEN NOT @schema@.names_entity(p_query ->> 'name') THEN 'null' ELSE
        jsonb_build_object('name', p_query -> 'name', 'key', p_query -> 'key', 'waiting', @schema@.key_queue_length(v_key),
                           'stopped_by', ARRAY(SELECT s.task_id FROM @schema@.flow_stops s WHERE s.key = v_key AND s.state = 'stopped'
                                               ORDER BY s.position LIMIT 20))
        || coalesce((SELECT jsonb_build_object('run_id', e.run_id, 'updated_at', e.updated_at,
                                'task_id', (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = e.run_id),
                                'state', coalesce((SELECT d.output::text FROM @schema@.run_data d WHERE d.run_id = e.run_id), 'null'))
                     FROM @schema@.entities e WHERE e.key = v_key), '{}') END;
END $$;

-- admin_entities(p_query) → document                                    interface; worker, operator, viewer
--
-- One page of the keys that have a state, in the order of their digests. Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_entities(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_page   record := @schema@.page_request(p_query, 'epoch');
    v_values boolean := @schema@.sees_values();
BEGIN
    PERFORM @schema@.read_committed('admin_entities');
    RETURN QUERY
    SELECT CASE WHEN NOT @schema@.names_entity(p_query ->> 'name') THEN 'null'
                ELSE @schema@.page_response(array_agg(to_jsonb(x) - 'cursor'), array_agg(x.cursor), v_page.size) END
    FROM (SELECT CASE WHEN v_values THEN e.label END AS key, e.run_id, e.updated_at, @schema@.page_cursor('epoch', e.key::text) AS cursor,
                 (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = e.run_id),
                 EXISTS (SELECT FROM @schema@.flow_stops s WHERE s.key = e.key AND s.state = 'stopped' OFFSET 0) AS stopped
          FROM @schema@.entities e
          WHERE e.handler = p_query ->> 'name' AND e.tenant_id = coalesce(p_query ->> 'tenant', 'default') AND e.key > v_page.uuid
          ORDER BY e.key LIMIT v_page.size + 1) x;
END $$;

-- admin_entity_tasks(p_query) → document                                interface; operator
--
-- One page of the IDs of the stored tasks of {key}, oldest first. A task with several events can be on several pages.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_entity_tasks(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_key   uuid := @schema@.key_of(coalesce(p_query ->> 'tenant', 'default'), p_query ->> 'name', p_query ->> 'key');
    v_after bigint := coalesce((p_query ->> 'cursor')::bigint, -(1::bigint << 62));
BEGIN
    PERFORM @schema@.read_committed('admin_entity_tasks');
    RETURN QUERY
    SELECT jsonb_build_object('next_cursor', max(f.position)::text, 'items',
               coalesce(array_agg(DISTINCT (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = f.run_id)), '{}'))
    FROM ((SELECT x.run_id, x.position FROM @schema@.flow_runs x WHERE x.key = v_key AND x.state = 'ended' AND x.position > v_after
           ORDER BY x.position LIMIT 1000)
          UNION ALL
          SELECT x.run_id, x.position FROM @schema@.flow_runs x
          WHERE x.key = v_key AND x.state IN ('admitted', 'charged') AND x.position > v_after
          UNION ALL
          SELECT x.run_id, x.position FROM @schema@.flow_runs x WHERE x.key = v_key AND x.state = 'waiting' AND x.position > v_after
          ORDER BY 2 LIMIT 1000) f;
END $$;

-- admin_delete_entity(p_query) → document                               interface; operator
--
-- Deletes the state of {key}. Returns {outcome, deleted, detail}. Outcomes: ok, also without a state; task_active.
-- Errors: 25001, 55P03. Locks: as delete_entity().
CREATE OR REPLACE FUNCTION @iface@.admin_delete_entity(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_outcome text;
BEGIN
    PERFORM @schema@.read_committed('admin_delete_entity');
    IF NOT @schema@.names_entity(p_query ->> 'name') THEN
        RETURN QUERY SELECT jsonb 'null';
        RETURN;
    END IF;
    v_outcome := @schema@.delete_entity(@schema@.key_of(coalesce(p_query ->> 'tenant', 'default'), p_query ->> 'name', p_query ->> 'key'));
    RETURN QUERY SELECT jsonb_build_object('outcome', CASE v_outcome WHEN 'missing' THEN 'ok' ELSE v_outcome END, 'deleted', v_outcome = 'ok',
        'detail', CASE v_outcome WHEN 'ok' THEN 'the state was deleted' WHEN 'missing' THEN 'the key has no stored state'
                  ELSE 'a run holds or stops the key; wait for it, or cancel, retry or skip it' END);
END $$;
