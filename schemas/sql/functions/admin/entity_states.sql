-- Lets an operator check and correct the stored states of entities.

-- admin_entity_states(p_query) → document                               interface; worker, operator
--
-- {items}: up to 100 states of the entity {handler} after {tenant_id, key_id}, and about 8 MB. Each item is the query for the rest, and
-- has task_id, run_id and state as in admin_entity(). Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_entity_states(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_items jsonb[] := '{}';
    v_bytes bigint := 0;
    v_state text;
    e       record;
BEGIN
    PERFORM @schema@.read_committed('admin_entity_states');
    FOR e IN SELECT x.handler, x.tenant_id, x.key AS key_id, x.run_id, (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = x.run_id)
             FROM @schema@.entities x
             WHERE x.handler = p_query ->> 'handler'
               AND (x.tenant_id, x.key) > (coalesce(p_query ->> 'tenant_id', ''), coalesce(p_query ->> 'key_id', repeat('0', 32))::uuid)
             ORDER BY x.tenant_id, x.key LIMIT 100
    LOOP
        v_state := (SELECT d.output::text FROM @schema@.run_data d WHERE d.run_id = e.run_id);
        CONTINUE WHEN v_state IS NULL;
        v_items := v_items || (to_jsonb(e) || jsonb_build_object('state', v_state));
        v_bytes := v_bytes + octet_length(v_state);
        EXIT WHEN v_bytes > 8000000;
    END LOOP;
    RETURN QUERY SELECT jsonb_build_object('items', v_items);
END $$;

-- state_is_in_use: whether a function may have read the key's state, and would overwrite a correction. One that has recorded no work
-- reads the state again. Internal. The caller holds the lock of the queues. Locks: leases (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.state_is_in_use(p_key uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(SELECT f.run_id FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state IN ('admitted', 'charged'));
    v_idle uuid[] := ARRAY(SELECT l.run_id FROM @schema@.worker_leases l WHERE l.run_id = ANY (v_runs) AND l.owner IS NULL FOR NO KEY UPDATE SKIP LOCKED);
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) AND r.status IN ('pending', 'running')
                      AND NOT (r.run_id = ANY (v_idle) AND NOT @schema@.has_begun_work(r.first_run_id, r.run_id)));
END $$;

-- admin_set_entity(p_query) → document                                  interface; operator
--
-- Replaces the state of the key that admin_entity() would read. {state} is JSON text, encrypted as the output of the new run {run_id}, which
-- succeeds without being executed. With {if_run}, the state must still be that run's. Returns {outcome, detail, run_id}.
-- Outcomes: ok; missing; stale; task_active. Errors: 22023, 25001, 55P03. Locks: the queues (exclusive); as state_is_in_use().
CREATE OR REPLACE FUNCTION @iface@.admin_set_entity(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_key    uuid := @schema@.queried_key(p_query);
    v_tenant text := coalesce(p_query ->> 'tenant', 'default');
    v_run    uuid := p_query ->> 'run_id';
    v_task   text := 'correction:' || v_run;
    v_in_use boolean;
    v_answer text[]; -- outcome and detail
    e        @schema@.entities;
BEGIN
    PERFORM @schema@.read_committed('admin_set_entity');
    IF NOT @schema@.is_entity(p_query ->> 'name') THEN
        RETURN QUERY SELECT jsonb 'null';
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.queues_lock());
    v_in_use := @schema@.state_is_in_use(v_key);
    SELECT * INTO e FROM @schema@.entities x WHERE x.key = v_key;
    v_answer := CASE
        WHEN e.key IS NULL AND NOT EXISTS (SELECT FROM @schema@.flow_keys k WHERE k.key = v_key)
            THEN ARRAY['missing', 'the key has no state and no event; check the spelling and the tenant']
        WHEN v_in_use THEN ARRAY['task_active', 'an event of the key is in progress; wait for it or cancel it. Pause the handler if the key is busy']
        WHEN lower(p_query ->> 'if_run') <> coalesce(e.run_id::text, '') THEN ARRAY['stale', 'the state has changed; read it again']
        ELSE ARRAY['ok', 'the state was replaced'] END;
    IF v_answer[1] = 'ok' THEN
        INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id) VALUES (v_tenant, v_task, v_run);
        PERFORM @schema@.create_runs(clock_timestamp(), ARRAY[@schema@.make_run(v_run, v_tenant, v_task,
            p_query ->> 'name', p_max_attempts => 1, p_detail => jsonb_build_object('corrects', e.run_id))]);
        UPDATE @schema@.agent_runs r SET entity_key = v_key WHERE r.run_id = v_run;
        PERFORM @schema@.finish_unexecuted(ARRAY[v_run], '{succeeded}', ARRAY[(p_query ->> 'state')::jsonb], 'new');
        UPDATE @schema@.flow_runs f SET key = v_key WHERE f.run_id = v_run;
        PERFORM @schema@.save_states(ARRAY[v_run]);
        UPDATE @schema@.entities x SET label = coalesce(x.label, e.label) WHERE x.key = v_key;
        -- The recorded steps of a stopped event saw the old state.
        PERFORM @schema@.append_rewind(s.run_id, '{"type": "rewind", "all": true}') FROM @schema@.flow_stops s WHERE s.key = v_key AND s.state = 'stopped';
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', v_answer[1], 'detail', v_answer[2], 'run_id', CASE v_answer[1] WHEN 'ok' THEN v_run END);
END $$;
