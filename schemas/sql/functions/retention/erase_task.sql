-- task_family: a task and the child tasks, failure hooks and batches below it, sorted. They share their parent's tenant. Internal.
CREATE OR REPLACE FUNCTION @schema@.task_family(p_tenant text, p_task text) RETURNS text[]
LANGUAGE plpgsql STABLE @plan_by_key@ AS $$
DECLARE
    v_tasks text[];
BEGIN
    WITH RECURSIVE family(task_id) AS (
        SELECT k.task_id FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = p_task
        UNION
        SELECT (SELECT y.task_id FROM @schema@.agent_runs y WHERE y.run_id = c.run_id) FROM family f
         CROSS JOIN LATERAL (SELECT x.run_id, x.result_of FROM @schema@.agent_runs x WHERE x.tenant_id = p_tenant AND x.task_id = f.task_id OFFSET 0) r
         CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.child_runs x WHERE x.parent_run_id = r.run_id
                             UNION ALL
                             SELECT x.run_id
                               FROM coalesce(r.result_of, (SELECT m.merged_into FROM @schema@.flow_runs m WHERE m.run_id = r.run_id)) x(run_id)
                              WHERE (SELECT b.batch_size > 0 AND b.state <> 'forming' FROM @schema@.flow_runs b WHERE b.run_id = x.run_id)
                             UNION ALL
                             SELECT s.run_id FROM unnest((SELECT m.split_from FROM @schema@.flow_runs m WHERE m.run_id = r.run_id)) s(run_id)
                              WHERE (SELECT true FROM @schema@.agent_runs b WHERE b.run_id = s.run_id) -- it may have been purged
                             UNION ALL
                             SELECT x.active_run_id FROM @schema@.agent_tasks x
                             WHERE x.tenant_id = p_tenant AND x.task_id = @schema@.hook_task_id(r.run_id) OFFSET 0) c)
    SELECT array_agg(f.task_id ORDER BY f.task_id) INTO v_tasks FROM family f;
    RETURN v_tasks;
END $$;

-- erase_runs: overwrites the payloads of locked runs, except an output that is an entity's state. Internal.
CREATE OR REPLACE FUNCTION @schema@.erase_runs(p_runs uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_mark constant jsonb := '{"$erased": true}';
BEGIN
    UPDATE @schema@.agent_runs r SET checkpoint = '{}' WHERE r.run_id = ANY (p_runs);
    UPDATE @schema@.run_data d
       SET input = v_mark, output = CASE WHEN @schema@.holds_state(d.run_id) THEN d.output WHEN d.output IS NOT NULL THEN v_mark END,
           failure = CASE WHEN d.failure IS NOT NULL THEN v_mark || '{"reason": "erased"}' END,
           reply = d.reply - 'headers',
           labels = NULL, kafka_record = NULL, tracestate = NULL, erased_at = coalesce(d.erased_at, clock_timestamp())
     WHERE d.run_id = ANY (p_runs);
    DELETE FROM @schema@.run_labels l WHERE l.run_id = ANY (p_runs);
    PERFORM @schema@.release_input_parts(p_runs, @schema@.delete_journals(p_runs));
    UPDATE @schema@.flow_keys k SET label = NULL
     WHERE k.key = ANY (ARRAY(SELECT x.key FROM @schema@.flow_keys x
                               WHERE x.key = ANY (ARRAY(SELECT f.key FROM @schema@.flow_runs f WHERE f.run_id = ANY (p_runs)))
                                 FOR NO KEY UPDATE SKIP LOCKED));
    UPDATE @schema@.lost_runs l SET result = NULL, facts = l.facts - 'label' WHERE l.run_id = ANY (p_runs);
    UPDATE @schema@.lost_calls c SET result = NULL WHERE c.run_id = ANY (p_runs);
    WITH erased AS (
        UPDATE @schema@.tool_operations o SET request_body = v_mark, result = CASE WHEN o.result IS NOT NULL THEN v_mark END,
               poll_url = NULL
         WHERE o.run_id = ANY (p_runs) RETURNING o.operation_id)
    UPDATE @schema@.operation_evidence e
       SET detail = (SELECT coalesce(jsonb_object_agg(f.name, e.detail -> f.name), '{}')
                       FROM unnest('{verb,verdict,status,remote_id,by,who,why,login}'::text[]) AS f(name) WHERE e.detail ? f.name)
     WHERE e.operation_id = ANY (ARRAY(SELECT x.operation_id FROM erased x));
END $$;

-- erase_task(p_query) → document                                        interface; operator
--
-- Erases the payloads of {tenant, task} and of its child tasks, all or nothing. Returns {outcome, tasks, runs, detail},
-- and with ok also run_ids, whose streams the caller should delete from Redis.
-- Outcomes: ok; missing; not_allowed (a child task that was not spawned); task_active; unsettled_operations; busy (unpublished events).
-- Errors: 25001, 55P03. Locks: tasks, runs, operations, signals.
CREATE OR REPLACE FUNCTION @iface@.erase_task(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    v_tenant   text := coalesce(p_query ->> 'tenant', 'default');
    v_task     text := p_query ->> 'task';
    v_tasks    text[];
    v_member   text;
    v_runs     uuid[];
    v_chains   uuid[];
    v_own      uuid[];
    v_spawns   text[];
    v_parent   text;
    v_blockers text[];
    v_refusal  jsonb;
BEGIN
    PERFORM @schema@.read_committed('erase_task');
    v_tasks := @schema@.task_family(v_tenant, v_task);
    -- The caller may have just read the result, whose row the relay deletes a moment later.
    FOR attempt IN 1 .. 50 LOOP
        EXIT WHEN NOT EXISTS (SELECT FROM @schema@.outbox_events v
                              WHERE v.tenant_id = v_tenant AND v.task_id = ANY (v_tasks));
        PERFORM pg_sleep(0.02);
    END LOOP;
    -- Tasks are looked up one by one: with stale statistics, "task_id = ANY" reads all of the tenant's index entries.
    PERFORM FROM unnest(v_tasks) u (id),
        LATERAL (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = v_tenant AND u.id = k.task_id FOR NO KEY UPDATE) l;
    SELECT array_agg(r.run_id), array_agg(DISTINCT r.first_run_id),
           array_agg(r.run_id) FILTER (WHERE r.task_id = v_task)
      INTO v_runs, v_chains, v_own FROM unnest(v_tasks) u (id),
           LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.tenant_id = v_tenant AND x.task_id = u.id OFFSET 0) r
     WHERE FOUND; -- a task created since then is not locked
    -- A spawner never receives the task's result. Its only copy is the input, in the operations that started the task.
    SELECT array_agg(o.operation_id),
           min(p.task_id) FILTER (WHERE NOT @schema@.is_spawn(o.declaration) AND NOT @schema@.is_erased(p.run_id))
      INTO v_spawns, v_parent FROM @schema@.child_runs c
     CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = c.parent_run_id OFFSET 0) p
     CROSS JOIN LATERAL @schema@.operations_of_chain(p.first_run_id) o
     WHERE c.run_id = ANY (v_own) AND o.tool_name = 'holdfast.task' AND o.remote_id = v_task;
    PERFORM FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) ORDER BY r.run_id FOR NO KEY UPDATE;
    PERFORM FROM @schema@.tool_operations o
     WHERE o.operation_id = ANY (v_spawns || ARRAY(SELECT x.operation_id FROM @schema@.tool_operations x WHERE x.run_id = ANY (v_runs)))
     ORDER BY o.operation_id FOR NO KEY UPDATE;

    v_blockers := ARRAY(SELECT b.blocker FROM @schema@.chain_blockers(v_chains, 'infinity') b);
    v_refusal := CASE
        WHEN v_runs IS NULL THEN @schema@.reason('no_such_task', v_tenant)
        WHEN v_parent IS NOT NULL THEN @schema@.reason('parent_has_copies', v_parent)
        WHEN 'active' = ANY (v_blockers) OR v_tasks <> @schema@.task_family(v_tenant, v_task)
            THEN @schema@.reason('family_active')
        WHEN 'stopped' = ANY (v_blockers) THEN @schema@.reason('family_stops_key')
        WHEN (SELECT bool_or(@schema@.holds_state(x)) FROM unnest(v_own) x) THEN @schema@.reason('output_is_state')
        WHEN 'unsettled' = ANY (v_blockers) THEN @schema@.reason('family_unsettled')
        WHEN EXISTS (SELECT FROM @schema@.outbox_events v WHERE v.run_id = ANY (v_runs))
            THEN @schema@.reason('events_unpublished') END;
    IF v_refusal IS NULL THEN
        v_refusal := CASE WHEN NOT @schema@.erase_events(v_tenant, v_tasks)
            THEN @schema@.reason('event_in_delivery') END;
    END IF;
    IF v_refusal IS NOT NULL THEN
        RETURN QUERY SELECT jsonb_build_object(
            'outcome', CASE v_refusal ->> 'code' WHEN 'no_such_task' THEN 'missing'
                                                 WHEN 'family_active' THEN 'task_active'
                                                 WHEN 'family_unsettled' THEN 'unsettled_operations'
                                                 WHEN 'events_unpublished' THEN 'busy'
                                                 WHEN 'event_in_delivery' THEN 'busy'
                                                 ELSE 'not_allowed' END,
            'tasks', 0, 'runs', 0, 'detail', @schema@.explain_reason(v_refusal));
        RETURN;
    END IF;

    PERFORM @schema@.erase_runs(v_runs);
    UPDATE @schema@.tool_operations o SET request_body = '{"$erased": true}' WHERE o.operation_id = ANY (v_spawns);
    FOREACH v_member IN ARRAY v_tasks LOOP
        -- A later submission must not receive a signal whose payload is gone.
        UPDATE @schema@.signals s
           SET payload = NULL, start = NULL, start_input = NULL, start_record = NULL, signal_record = NULL,
               consumed_at = coalesce(s.consumed_at, clock_timestamp()),
               set_aside = CASE WHEN s.consumed_by IS NULL OR s.set_aside IS NOT NULL THEN 'erased' END,
               consumed_by = coalesce(s.consumed_by, (SELECT k.active_run_id FROM @schema@.agent_tasks k
                                                       WHERE k.tenant_id = v_tenant AND k.task_id = s.task_id))
         WHERE s.tenant_id = v_tenant AND s.task_id = v_member;
        DELETE FROM @schema@.uploads u WHERE u.tenant_id = v_tenant AND u.task_id = v_member AND u.content IS NOT NULL;
        DELETE FROM @schema@.stalled_tasks k WHERE k.tenant_id = v_tenant AND k.task_id = v_member;
    END LOOP;
    UPDATE @schema@.requests q SET payload = NULL, signal_record = NULL
     WHERE q.task_id = ANY (v_tasks) AND q.outcome <> 'created' AND q.tenant_id || '' = v_tenant -- rules out the primary key
       AND q.outcome = 'missing' AND coalesce(q.payload, q.signal_record) IS NOT NULL;
    RETURN QUERY SELECT jsonb_build_object('outcome', 'ok', 'tasks', cardinality(v_tasks), 'runs', cardinality(v_runs), 'detail', NULL,
                                           'run_ids', v_runs);
END $$;
