-- Lists or omits the undos that a cancellation starts.

-- omits_undos: whether the run was cancelled without undos, or because its parent was. Internal.
CREATE OR REPLACE FUNCTION @schema@.omits_undos(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_ended_by text;
BEGIN
    LOOP
        SELECT r.ended_by INTO v_ended_by FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.status = 'cancelled';
        IF NOT FOUND OR v_ended_by = 'no_undo' THEN
            RETURN FOUND;
        END IF;
        p_run_id := (SELECT c.parent_run_id FROM @schema@.child_runs c
                     WHERE c.run_id = p_run_id AND (SELECT NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
                                                    FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id) LIMIT 1);
    END LOOP;
END $$;

-- cancel_rolls_back: whether start_declared_rollbacks() would start a rollback if the run were cancelled, or has done so. Internal.
CREATE OR REPLACE FUNCTION @schema@.cancel_rolls_back(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT CASE WHEN r.status = 'cancelled' THEN EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = p_run_id)
                        WHEN r.status NOT IN ('pending', 'running') THEN false
                        WHEN @schema@.has_undos(r.first_run_id) OR '{cancel,cancel_or_failure}' && @schema@.failure_option(r.handler, 'rollback_on', NULL)
                            THEN NOT @schema@.parent_relies_on(p_run_id) AND NOT @schema@.builds_on_success(p_run_id) END
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) IS TRUE;
END $$;

-- admin_cancel_undos(p_query) → document                                interface; worker, operator
--
-- What cancelling {run} or {tenant, task} would undo, or has begun to undo: {outcome, run_id, status, undos, warning}. undos has up
-- to 200 calls of rollback_summary(), of the run or of up to 1000 descendants; none with {no_undo}.
-- Outcomes: ok, already_terminal, missing. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_cancel_undos(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_run    uuid := @schema@.named_run(p_query);
    v_status text := (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = v_run);
    v_undos  jsonb[] := '{}';
    v_id     uuid;
BEGIN
    PERFORM @schema@.read_committed('admin_cancel_undos');
    FOR v_id IN SELECT n.run_id FROM @schema@.attached_runs(v_run, false) n WHERE NOT p_query @> '{"no_undo": true}' LIMIT 1001 LOOP
        CONTINUE WHEN NOT @schema@.cancel_rolls_back(v_id);
        v_undos := v_undos || ARRAY(SELECT c FROM jsonb_array_elements(@schema@.rollback_summary(v_id, @schema@.completed_before(v_id)) -> 'calls') c
                                    WHERE c ->> 'state' NOT IN ('kept', 'undone') AND c <> ALL (v_undos));
        EXIT WHEN v_id = v_run OR cardinality(v_undos) >= 200; -- a rollback covers the run's children
    END LOOP;
    RETURN QUERY SELECT jsonb_build_object('run_id', v_run, 'status', v_status, 'undos', v_undos[:200],
        'outcome', CASE WHEN v_status IS NULL THEN 'missing' WHEN v_status IN ('pending', 'running') THEN 'ok' ELSE 'already_terminal' END)
        || coalesce((SELECT jsonb_build_object('warning', format('its input stays in a failing batch until holdfast retry %s --split', b.run_id))
                     FROM @schema@.failing_source(v_run) b WHERE @schema@.is_batch(b.run_id)), '{}');
END $$;

-- admin_cancel_without_undos(p_query) → document                        interface; operator
--
-- Cancels {run} or {tenant, task} with {request_id, source, by, reason}, and starts no rollback of it or of its children.
-- Returns the row of cancel(), or the outcome missing. Errors and locks: as cancel().
CREATE OR REPLACE FUNCTION @iface@.admin_cancel_without_undos(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_run uuid := @schema@.named_run(p_query);
    r     record;
BEGIN
    PERFORM @schema@.read_committed('admin_cancel_without_undos');
    SELECT x.tenant_id, x.task_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_run;
    PERFORM FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        RETURN QUERY SELECT '{"outcome": "missing"}'::jsonb;
        RETURN;
    END IF;
    v_run := @schema@.named_run(p_query); -- it may have continued before the lock
    UPDATE @schema@.agent_runs x SET ended_by = 'no_undo' WHERE x.run_id = v_run AND x.status IN ('pending', 'running');
    SELECT to_jsonb(c) - 'item' - 'policies' || jsonb_build_object('detached', coalesce(c.detached, '{}')) INTO document
    FROM @iface@.cancel(ARRAY[r.tenant_id], ARRAY[r.task_id], ARRAY[p_query ->> 'request_id'], '{true}', ARRAY['no_undo:' || r.task_id],
                        ARRAY[p_query ->> 'source'], ARRAY[p_query ->> 'by'], ARRAY[v_run], ARRAY[p_query ->> 'reason'], '{NULL}') c;
    UPDATE @schema@.agent_runs x SET ended_by = NULL WHERE x.run_id = v_run AND x.status IN ('pending', 'running'); -- refused
    RETURN NEXT;
END $$;
