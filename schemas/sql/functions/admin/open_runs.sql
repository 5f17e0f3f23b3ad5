-- can_be_retried: whether an ended run is its task's last and still has its input. Internal.
CREATE OR REPLACE FUNCTION @schema@.can_be_retried(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN NOT @schema@.is_erased(p_run_id) AND EXISTS (
        SELECT FROM @schema@.agent_runs r WHERE r.run_id = p_run_id
           AND (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id) = r.run_id);
END $$;

-- retry_context: the step context, without its input, that a plain retry of an ended run would start with. Internal.
CREATE OR REPLACE FUNCTION @schema@.retry_context(r @schema@.agent_runs) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_new uuid := @schema@.new_run_id();
BEGIN
    RETURN jsonb_build_object('tenant_id', r.tenant_id, 'task_id', r.task_id, 'handler', r.handler, 'run_id', v_new,
        'retry_of', r.run_id, 'first_run_id', r.first_run_id, 'revision', 0, 'failures', 0, 'now', now(), 'signals', jsonb '[]',
        'operations', jsonb '[]', 'earlier', @schema@.earlier_runs(v_new, r.first_run_id),
        'journal', (SELECT coalesce(jsonb_agg(jsonb_build_object('run_id', j.run_id, 'revision', j.revision, 'entries', j.entries)
                                              ORDER BY j.depth DESC, j.revision), '[]')
                      FROM (SELECT * FROM @schema@.journal_of(r.run_id, NULL, 9223372036854775807)
                            UNION ALL
                            SELECT -1, r.run_id, r.revision + 1, jsonb_build_array(e.entry)
                              FROM @schema@.retry_rewind(r.run_id) AS e(entry) WHERE e.entry IS NOT NULL) j));
END $$;

-- admin_open_runs(p_query) → document                                   interface; worker, operator
--
-- {runs}: up to 20000 IDs above {after}, in order, of the open runs that an application with {handlers} must be able to
-- continue. That includes handlers which the last build to serve them declared together with one of these.
-- With {handler}, they are those of that handler only.
-- {others}: open runs of other handlers in the same range. Runs that have yet to be admitted are left out.
-- {pinned}: how many of its runs are left out because they are pinned; {pinned: true} includes them.
-- With {failed: true}, the runs are instead those that failed since {ended_since} and can be retried. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_open_runs(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_handlers text[] := ARRAY(SELECT jsonb_array_elements_text(p_query -> 'handlers'));
    v_after    uuid := p_query ->> 'after';
    v_failed   boolean := p_query @> '{"failed": true}';
BEGIN
    PERFORM @schema@.read_committed('admin_open_runs');
    v_handlers := v_handlers || ARRAY(
        SELECT x.name FROM (SELECT DISTINCT ON (n.name) n.name, b.handlers
                              FROM @schema@.pod_builds b, unnest(b.handlers) AS n(name) WHERE NOT b.program
                             ORDER BY n.name, b.since DESC) x
         WHERE x.handlers && v_handlers);
    IF p_query ? 'handler' THEN
        v_handlers := ARRAY[p_query ->> 'handler'];
    END IF;
    RETURN QUERY
    SELECT jsonb_build_object('runs', coalesce(jsonb_agg(p.run_id ORDER BY p.run_id)
                                               FILTER (WHERE p.ours AND NOT p.pinned), '[]'),
                              'pinned', count(*) FILTER (WHERE p.ours AND p.pinned),
                              'others', count(*) FILTER (WHERE NOT p.ours),
                              'next', CASE WHEN count(*) = 20000 THEN max(p.run_id::text COLLATE "C") END)
      FROM (SELECT i.run_id, r.handler = ANY (v_handlers) AS ours,
                   @schema@.pin_of(r.lane) IS NOT NULL AND NOT (v_failed OR p_query @> '{"pinned": true}') AS pinned
              FROM (SELECT y.run_id FROM @schema@.ready y
                    UNION SELECT m.run_id FROM @schema@.timers m
                    UNION SELECT h.run_id FROM @schema@.worker_leases h WHERE h.owner IS NOT NULL
                    UNION SELECT a.run_id FROM @schema@.agent_runs a WHERE num_nulls(a.wait_mode) = 0
                    UNION SELECT e.run_id FROM @schema@.run_events e
                           WHERE v_failed AND e.kind = 'failed' AND e.at >= coalesce((p_query ->> 'ended_since')::timestamptz, '-infinity')
                    ORDER BY 1) i,
                   LATERAL (SELECT a.handler, a.status, a.lane FROM @schema@.agent_runs a
                            WHERE a.run_id = i.run_id OFFSET 0) r
             WHERE (v_after IS NULL OR i.run_id > v_after)
               AND CASE WHEN v_failed THEN r.status = 'failed' AND @schema@.can_be_retried(i.run_id) ELSE r.status IN ('pending', 'running') END
             ORDER BY i.run_id LIMIT 20000) p;
END $$;

-- undo_tools: {"undo_tools": [{tool, of}]} with the tools that a rollback of the chain would call, and the tools whose calls they undo;
-- {} if there are none. A call that nothing would undo has no `tool`. `elsewhere`: another service declares the tool. Internal.
CREATE OR REPLACE FUNCTION @schema@.undo_tools(p_chain uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_strip_nulls(jsonb_build_object('undo_tools',
                       jsonb_agg(DISTINCT jsonb_build_object('tool', nullif(o.declaration ->> 'compensate_tool', ''), 'of', o.tool_name,
                           'elsewhere', (SELECT true FROM @schema@.service_declarations d, @schema@.agent_runs r
                                         WHERE NOT d.replaced AND o.declaration ->> 'compensate_tool' = ANY (d.tools)
                                           AND r.run_id = o.run_id AND r.handler <> ALL (d.handlers) LIMIT 1)))))
            FROM @schema@.operations_of_chain(p_chain) o
            WHERE o.status NOT IN ('cancelled', 'failed_final') AND o.adopted_from IS NULL
              AND (o.declaration ->> 'compensate_tool' <> ''
                   OR NOT EXISTS (SELECT FROM @schema@.tool_operations u WHERE u.run_id = o.run_id AND u.step_id = o.step_id || '.undo' OFFSET 0))
              AND coalesce(o.undo_state, 'due') = 'due');
END $$;

-- stored_undos: the oldest 200 unsent undos of a chain whose stored requests have up to 64 kB, and no
-- references. Internal.
CREATE OR REPLACE FUNCTION @schema@.stored_undos(p_chain uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_agg(jsonb_build_object('operation_id', u.operation_id, 'name', u.step_id,
                                                         'tool', u.declaration ->> 'compensate_tool', 'undo_request', u.request_body)), '[]')
            FROM (SELECT o.* FROM @schema@.operations_of_chain(p_chain) o
                  WHERE CASE WHEN o.tool_name = 'holdfast.undo' AND o.adopted_from IS NULL AND coalesce(o.undo_state, 'due') = 'due'
                             THEN @schema@.body_bytes(o.request_body) <= 65536 AND NOT o.declaration ? 'references'
                                  AND NOT EXISTS (SELECT FROM @schema@.undone_call(o) c WHERE c.status IN ('cancelled', 'failed_final')) END
                  ORDER BY o.created_at, o.step_id LIMIT 200) u);
END $$;

-- admin_histories(p_query) → first_run_id, input, context, kafka_record               interface; worker, operator
--
-- One row for each of the first IDs in the array p_query, until 8 MB are returned; each from one snapshot. context is a step
-- context without its input, or NULL if the run has ended. With {failed: [IDs]} instead of the array, it is the context
-- that a retry of each failed run would start with. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_histories(p_query jsonb)
RETURNS TABLE (first_run_id uuid, input jsonb, context jsonb, kafka_record jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_once@
AS $$
#variable_conflict use_column
DECLARE
    v_run   uuid;
    v_bytes bigint := 0;
BEGIN
    PERFORM @schema@.read_committed('admin_histories');
    FOR v_run IN SELECT jsonb_array_elements_text(coalesce(p_query -> 'failed', p_query)) LOOP
        SELECT r.first_run_id, @schema@.whole_input(d.input, d.input_parts), d.kafka_record,
               CASE WHEN r.status = 'failed' THEN @schema@.retry_context(r) ELSE jsonb_build_object(
                   'tenant_id', r.tenant_id, 'task_id', r.task_id, 'handler', r.handler, 'run_id', r.run_id,
                   'first_run_id', r.first_run_id, 'revision', r.revision, 'failures', r.failures, 'now', now(), 'signals', jsonb '[]',
                   'operations', (SELECT coalesce(jsonb_agg(@schema@.operation_context(o) ORDER BY o.created_at, o.step_id, o.effect_version), '[]')
                                    FROM @schema@.tool_operations o WHERE o.run_id = r.run_id),
                   'journal', (SELECT coalesce(jsonb_agg(jsonb_build_object('run_id', j.run_id, 'revision', j.revision, 'entries', j.entries)
                                                         ORDER BY j.depth DESC, j.revision), '[]')
                                 FROM @schema@.journal_of(r.run_id, NULL, r.revision) j),
                   'earlier', CASE WHEN r.prev_run_id IS NULL THEN '[]' ELSE @schema@.earlier_runs(r.run_id, r.first_run_id) END,
                   'undos', @schema@.stored_undos(r.first_run_id))
                   || @schema@.undo_tools(r.first_run_id) END
                   || CASE WHEN EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = r.handler
                                        AND g.declaration ->> 'kind' IN ('plugin', 'exec'))
                           THEN jsonb_build_object('labels', coalesce(d.labels, '{}'), 'checkpoint',
                                    -- A resumed checkpoint is encrypted for an earlier run.
                                    CASE WHEN r.status = 'failed'
                                              OR r.prev_run_id IS NOT NULL AND r.checkpoint ? '$sealed'
                                         THEN '{}' ELSE r.checkpoint END)
                           ELSE '{}' END
                   || CASE WHEN r.entity_key IS NULL THEN '{}' ELSE jsonb_build_object('entity', @schema@.entity_state(r.entity_key)) END
          INTO first_run_id, input, kafka_record, context
          FROM @schema@.agent_runs r LEFT JOIN @schema@.run_data d ON d.run_id = r.run_id
         WHERE r.run_id = v_run
           AND CASE WHEN p_query ? 'failed' THEN r.status = 'failed' AND @schema@.can_be_retried(v_run) ELSE r.status IN ('pending', 'running') END;
        RETURN NEXT;
        v_bytes := v_bytes + coalesce(octet_length(input::text), 0) + coalesce(pg_column_size(context), 0);
        EXIT WHEN v_bytes > 8000000;
    END LOOP;
END $$;
