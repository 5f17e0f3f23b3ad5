-- lock_submitted_tasks: takes the row locks of submit() for the items without an element in p_bad. Internal.
-- A new task is inserted, which makes other submitters wait. It already names its run, so the caller creates that run or deletes the task.
--   o_made      by item: true if its task is new, otherwise NULL
--   o_controls  a cancel or signal waits for one of the tasks
CREATE OR REPLACE FUNCTION @schema@.lock_submitted_tasks(p_tenant text[], p_task text[], p_run_id uuid[], p_bad text[],
    p_cancel_previous boolean[], p_wait_ms bigint, p_input_digest text[], p_not_before timestamptz[], p_source text[],
    OUT o_made boolean[], OUT o_controls boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_items   integer[] := coalesce(array_positions(p_bad, NULL), '{}');
    v_timeout text := @schema@.shorten_lock_wait(p_wait_ms);
    v_made    uuid[];
    v_run     uuid;
    v_locked  integer;
    v_prev    uuid[];
BEGIN
    LOOP
        WITH made AS (
            INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id, input_digest, not_before, delay_ms)
            SELECT p_tenant[n], p_task[n], p_run_id[n], @schema@.stored_digest(p_input_digest[n]), p_not_before[n],
                   CASE WHEN p_not_before[n] IS NOT NULL THEN @schema@.start_delay_ms(p_not_before[n], p_source[n]) END
            FROM unnest(v_items) n
            WHERE NOT EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant[n] AND k.task_id = p_task[n] OFFSET 0)
            ORDER BY 1, 2 ON CONFLICT DO NOTHING RETURNING active_run_id)
        SELECT coalesce(array_agg(m.active_run_id), '{}') INTO v_made FROM made m;
        IF cardinality(v_made) = cardinality(p_task) THEN
            o_made := array_fill(true, ARRAY[cardinality(p_task)]);
            EXIT;
        END IF;
        FOREACH v_run IN ARRAY v_made LOOP
            o_made[array_position(p_run_id, v_run)] := true;
        END LOOP;
        EXIT WHEN num_nonnulls(VARIADIC o_made) = cardinality(p_task);
        PERFORM FROM unnest(v_items) n JOIN @schema@.agent_tasks k ON k.tenant_id = ANY (ARRAY[p_tenant[n]]) AND k.task_id = p_task[n]
        ORDER BY k.tenant_id || '', k.task_id FOR NO KEY UPDATE OF k;
        -- Repeat if a purge deleted a task between the two statements.
        GET DIAGNOSTICS v_locked = ROW_COUNT;
        EXIT WHEN v_locked = cardinality(v_items);
    END LOOP;
    IF v_timeout IS NOT NULL THEN
        v_timeout := set_config('lock_timeout', v_timeout, true);
    END IF;
    PERFORM FROM unnest(v_items) n
    CROSS JOIN LATERAL (SELECT FROM @schema@.requests q
                        WHERE q.tenant_id = p_tenant[n] AND q.task_id = p_task[n] AND q.outcome = 'waiting' OFFSET 0) q
    WHERE cardinality(v_items) = 1 OR (SELECT true FROM @schema@.requests w WHERE w.outcome = 'waiting' ORDER BY w.waiting_until LIMIT 1);
    IF FOUND THEN -- rare; a plan for this join that was made on an empty table may read all requests
        PERFORM FROM unnest(v_items) n
        JOIN @schema@.requests q ON q.tenant_id = p_tenant[n] AND q.task_id = p_task[n] AND q.outcome = 'waiting'
        ORDER BY q.tenant_id, q.request_key FOR NO KEY UPDATE OF q;
    END IF;
    o_controls := FOUND;
    IF true = ANY (p_cancel_previous) THEN
        v_prev := ARRAY(SELECT (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant[n] AND k.task_id = p_task[n])
                        FROM unnest(v_items) n WHERE p_cancel_previous[n] AND o_made[n] IS NULL);
        PERFORM FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_prev) ORDER BY r.run_id FOR NO KEY UPDATE;
        PERFORM FROM @schema@.tool_operations o WHERE o.run_id = ANY (v_prev) AND o.status IN ('prepared', 'dispatching', 'unknown')
        ORDER BY o.operation_id FOR NO KEY UPDATE;
    END IF;
END $$;
