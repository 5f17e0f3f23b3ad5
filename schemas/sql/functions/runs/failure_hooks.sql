-- Failure hooks: the task that a handler's on_failure names starts once for each run that has failed. Internal.
-- With hook_on_cancel, the declaration also names it as on_cancel, for cancelled runs.
-- A follow-up of kind failure_hook has the subject "RUN_ID HANDLER".

CREATE OR REPLACE FUNCTION @schema@.hook_has_succeeded(p_tenant text, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT h.status = 'succeeded' FROM @schema@.agent_runs h
            WHERE h.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k
                              WHERE k.tenant_id = p_tenant AND k.task_id = @schema@.hook_task_id(p_run_id))) IS TRUE;
END $$;

-- queue_failure_hooks: for locked runs that have just ended. True if it queued any. A hook starts no hook, so hooks cannot loop.
-- A batch starts none either, because each of its members does. p_owners are the lease owners that ended the runs, if any.
CREATE OR REPLACE FUNCTION @schema@.queue_failure_hooks(p_run_ids uuid[], p_owners text[] DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run    uuid;
    v_queued boolean := false;
BEGIN
    FOR v_run IN
        INSERT INTO @schema@.followups (kind, subject, tenant_id)
        SELECT 'failure_hook', d.run_id::text || ' ' || d.hook, d.tenant_id
        FROM (SELECT r.run_id, r.tenant_id,
                     (@schema@.failure_option(r.handler, CASE r.status WHEN 'failed' THEN 'on_failure' ELSE 'on_cancel' END,
                                              p_owners[array_position(p_run_ids, r.run_id)]))[1] AS hook
              FROM @schema@.agent_runs r
              WHERE r.run_id = ANY (p_run_ids) AND r.status IN ('failed', 'cancelled') AND r.task_id !~ '^failure:[0-9a-f-]{36}$'
                AND NOT (r.task_id ^@ 'batch:' AND @schema@.is_batch(r.run_id)) OFFSET 0) d
        WHERE d.hook IS NOT NULL ORDER BY d.run_id
        RETURNING split_part(subject, ' ', 1)::uuid
    LOOP
        UPDATE @schema@.agent_runs r SET has_hook = true WHERE r.run_id = v_run;
        v_queued := true;
    END LOOP;
    RETURN v_queued;
END $$;

-- hook_input: the input of a run's hook. o_places names the fields that may be encrypted, and for which places.
CREATE OR REPLACE FUNCTION @schema@.hook_input(p_run_id uuid, OUT o_value jsonb, OUT o_places jsonb)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT jsonb_build_object('task_id', r.task_id, 'run_id', r.run_id, 'handler', r.handler,
                              'input', @schema@.whole_input(d.input, d.input_parts),
                              'failure', coalesce(d.failure, '{}')),
           jsonb_build_object('input', 'run/' || r.first_run_id || '/input', 'failure', 'run/' || r.run_id || '/output')
    INTO o_value, o_places
    FROM @schema@.agent_runs r LEFT JOIN @schema@.run_data d ON d.run_id = p_run_id WHERE r.run_id = p_run_id;
END $$;

-- start_failure_hooks: applies the locked follow-ups p_ids; see followups_apply().
-- A hook whose handler no pod has declared is created too, and waits for one.
CREATE OR REPLACE FUNCTION @schema@.start_failure_hooks(p_ids bigint[], p_run_ids uuid[], p_places text[], p_inputs jsonb[],
    OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t timestamptz := clock_timestamp();
    n record;
BEGIN
    o_done := ARRAY(SELECT u.id FROM unnest(p_ids, p_run_ids, p_places) AS u(id, run_id, place)
                    WHERE u.place = 'run/' || u.run_id || '/input');
    -- A cancellation ends the run before its code has stopped.
    o_done := ARRAY(SELECT f.id FROM @schema@.followups f WHERE f.id = ANY (o_done)
                      AND (SELECT @schema@.is_stopping(r.run_id) FROM @schema@.agent_runs r
                           WHERE r.run_id = split_part(f.subject, ' ', 1)::uuid AND r.status = 'cancelled') IS NOT TRUE);
    WITH hooks AS MATERIALIZED (
        SELECT p_run_ids[i.n] AS run_id, p_inputs[i.n] AS input, split_part(f.subject, ' ', 2) AS handler, r.tenant_id,
               @schema@.hook_task_id(r.run_id) AS task_id, r.priority, d.labels, d.traceparent, d.tracestate, r.run_id AS failed
        FROM @schema@.followups f
        CROSS JOIN array_position(p_ids, f.id) AS i(n)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = split_part(f.subject, ' ', 1)::uuid OFFSET 0) r
        CROSS JOIN LATERAL (SELECT * FROM @schema@.run_data x WHERE x.run_id = r.run_id OFFSET 0) d
        WHERE f.id = ANY (o_done)
    ), created AS (
        INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id)
        SELECT h.tenant_id, h.task_id, h.run_id FROM hooks h ORDER BY 1, 2
        ON CONFLICT DO NOTHING RETURNING active_run_id)
    SELECT array_agg(h.run_id) AS run_ids, array_agg(h.tenant_id) AS tenants, array_agg(h.task_id) AS tasks,
           array_agg(@schema@.make_run(h.run_id, h.tenant_id, h.task_id, h.handler, p_priority => h.priority,
               p_input => h.input, p_labels => h.labels, p_traceparent => h.traceparent,
               p_tracestate => h.tracestate, p_detail => jsonb_build_object('failed_run_id', h.failed))) AS runs
    INTO n FROM hooks h WHERE h.run_id IN (SELECT c.active_run_id FROM created c);
    IF n.run_ids IS NOT NULL THEN
        PERFORM @schema@.create_runs(t, n.runs);
        -- Its calls can be held (hook_rivals()), and its success marks a child (commit_endings()).
        UPDATE @schema@.agent_runs r SET below_retry = true, plain = NULL WHERE r.run_id = ANY (n.run_ids);
        PERFORM @schema@.apply_waiting(t, n.tenants, n.tasks, n.run_ids);
    END IF;
    o_runs := n.run_ids;
END $$;

-- has_begun_work: whether a retry of the run can have anything to reuse. An encrypted journal may hold steps, so it counts.
CREATE OR REPLACE FUNCTION @schema@.has_begun_work(p_chain uuid, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operations_of_chain(p_chain))
        OR EXISTS (SELECT FROM @schema@.journal_of(p_run_id, NULL, 9223372036854775807) j
                   WHERE j.entries @? '$[*].name' OR jsonb_typeof(j.entries) <> 'array')
        OR (SELECT f.item IS NOT NULL AND @schema@.batch_has_effects(f.merged_into) FROM @schema@.flow_runs f WHERE f.run_id = p_run_id) IS TRUE;
END $$;

-- hook_refusal: why a retry of this ended run needs allow_after_hook, or NULL. The ledger cannot tell whether a hook has undone work.
-- That matters unless it has ended with notices as its only calls. The hook of a child or of a batch's member counts too.
CREATE OR REPLACE FUNCTION @schema@.hook_refusal(p_run_id uuid, p_resume boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_runs uuid[] := ARRAY(SELECT @schema@.last_of_chain(c) FROM unnest(@schema@.chain_family(p_run_id)) c);
    v_run  uuid;
    v_hook text;
    v_why  jsonb;
    r      record;
BEGIN
    IF @schema@.is_batch(p_run_id) THEN
        v_runs := v_runs || ARRAY(SELECT f.run_id FROM @schema@.flow_runs f WHERE f.merged_into = p_run_id);
    END IF;
    FOREACH v_run IN ARRAY v_runs LOOP
        SELECT x.has_hook, x.first_run_id, x.tenant_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_run;
        CONTINUE WHEN r.has_hook IS NOT TRUE OR (p_resume OR @schema@.has_begun_work(r.first_run_id, v_run)) IS NOT TRUE;
        v_hook := @schema@.hook_task_id(v_run);
        SELECT coalesce((SELECT @schema@.reason('hook_has_called', v_hook, e.tool_name)
                         FROM @schema@.unreached_calls(h.first_run_id, NULL) e WHERE @schema@.is_standing(e) LIMIT 1),
                        CASE WHEN NOT EXISTS (SELECT FROM @schema@.rollback_operations(@schema@.chain_family(h.run_id)) o
                                              WHERE @schema@.is_notice(o.tool_name, o.declaration))
                             THEN @schema@.reason('hook_sent_no_notice', v_hook) END)
        INTO v_why FROM @schema@.agent_runs h
        WHERE h.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k
                          WHERE k.tenant_id = r.tenant_id AND k.task_id = v_hook)
          AND h.status NOT IN ('pending', 'running');
        IF NOT FOUND OR v_why IS NOT NULL THEN
            RETURN coalesce(v_why, @schema@.reason('hook_is_open', v_hook));
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
