-- A task signals or cancels another task of its tenant. That is an operation on the built-in tool holdfast.control, with the payload
-- as its request and {task_id, signal} as its declaration. One transaction applies and settles it. Internal.

CREATE OR REPLACE FUNCTION @schema@.control_call_id(p_operation_id text) RETURNS text
LANGUAGE sql STABLE
RETURN 'call-' || left(encode(sha256(convert_to(p_operation_id, 'UTF8')), 'hex'), 32);

-- apply_control_call: for a locked, prepared operation. Returns the runs that may have become ready, or NULL to wait.
-- Locks (SKIP LOCKED): the other task, its run and its operations.
CREATE OR REPLACE FUNCTION @schema@.apply_control_call(o @schema@.tool_operations, p_tenant text, p_payload jsonb) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task    constant text := o.declaration ->> 'task_id';
    v_signal  constant text := o.declaration ->> 'signal';
    v_id      constant text := @schema@.control_call_id(o.operation_id);
    v_by      constant text := 'run ' || o.run_id;
    v_outcome text := 'missing';
    v_run     uuid;
    v_woken   uuid[];
BEGIN
    IF EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = v_task) THEN
        SELECT k.active_run_id INTO v_run FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = v_task
        FOR NO KEY UPDATE SKIP LOCKED;
        IF @schema@.endable_runs(ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = v_run FOR NO KEY UPDATE SKIP LOCKED)) = '{}' THEN
            RETURN NULL;
        END IF;
        v_outcome := 'delivered';
    ELSIF @schema@.remembered_run(p_tenant, v_task) IS NOT NULL THEN -- it has ended, and was purged
        v_outcome := CASE WHEN v_signal IS NULL THEN 'delivered' ELSE 'terminal' END;
    END IF;
    IF v_run IS NOT NULL AND v_signal IS NOT NULL THEN
        SELECT coalesce(s.first_outcome, s.outcome) INTO v_outcome
        FROM @iface@.signal(ARRAY[p_tenant], ARRAY[v_task], ARRAY[v_id], '{false}', ARRAY[o.request_digest], '{task}', ARRAY[v_by], '{NULL}',
                            ARRAY[v_id], ARRAY[v_signal], ARRAY[p_payload], ARRAY['{}'::jsonb]) s;
    END IF;
    UPDATE @schema@.tool_operations x
    SET status = 'dispatching', attempts = 1, first_sent_at = clock_timestamp(), remote_id = v_task, revision = x.revision + 1
    WHERE x.operation_id = o.operation_id;
    v_woken := @schema@.settle_operations(clock_timestamp(), ARRAY[o.operation_id],
        ARRAY[CASE v_outcome WHEN 'delivered' THEN 'succeeded' ELSE 'failed_final' END], NULL,
        ARRAY[CASE WHEN v_outcome <> 'delivered' THEN jsonb_build_object('reason', v_outcome, 'detail', format('task "%s" %s', v_task,
            CASE v_outcome WHEN 'missing' THEN 'does not exist' WHEN 'terminal' THEN 'has ended' ELSE 'cannot take this signal' END)) END], NULL);
    IF v_run IS NOT NULL AND v_signal IS NULL THEN -- last, because a task may cancel itself
        PERFORM FROM @iface@.cancel(ARRAY[p_tenant], ARRAY[v_task], ARRAY[v_id], '{false}', ARRAY[o.request_digest], '{task}', ARRAY[v_by],
                                    '{NULL}', '{a task cancelled it}', ARRAY['{}'::jsonb]);
    END IF;
    RETURN array_remove(v_woken || v_run, NULL);
END $$;

-- apply_control_calls: applies locked follow-ups; see followups_apply(). Locks (SKIP LOCKED): the calls and their runs.
CREATE OR REPLACE FUNCTION @schema@.apply_control_calls(p_ids bigint[], p_payloads jsonb[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_locked bigint[] := @schema@.lock_parents(p_ids);
    v_runs   uuid[];
    f        @schema@.followups;
    o        @schema@.tool_operations;
BEGIN
    FOR f IN SELECT * FROM @schema@.followups x WHERE x.id = ANY (v_locked) ORDER BY x.id LOOP
        SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = f.subject;
        IF o.status = 'prepared' AND o.approval = 'pending' THEN -- a retry holds it
            UPDATE @schema@.followups x SET due_at = clock_timestamp() + interval '2 seconds' WHERE x.id = f.id;
            CONTINUE;
        ELSIF o.status = 'prepared' THEN
            v_runs := @schema@.apply_control_call(o, f.tenant_id, p_payloads[array_position(p_ids, f.id)]);
            CONTINUE WHEN v_runs IS NULL;
            o_runs := o_runs || v_runs;
        END IF;
        o_done := o_done || f.id;
    END LOOP;
END $$;
