-- Lists or omits the undos that a cancellation starts.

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

-- failure_rolls_back: whether start_declared_rollbacks() would start a rollback if the open run failed. Internal.
CREATE OR REPLACE FUNCTION @schema@.failure_rolls_back(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT CASE WHEN @schema@.has_undos(r.first_run_id)
                             OR '{failure,cancel_or_failure}' && @schema@.failure_option(r.handler, 'rollback_on', NULL)
                        THEN NOT @schema@.parent_relies_on(p_run_id) AND NOT @schema@.builds_on_success(p_run_id) END
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) IS TRUE;
END $$;

-- ending_undos: the calls that are undone if a run is cancelled, or fails if p_fails. Either cancels its children.
-- It stops at 200 calls or 1000 descendants. Internal.
CREATE OR REPLACE FUNCTION @schema@.ending_undos(p_run_id uuid, p_fails boolean) RETURNS jsonb[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_undos jsonb[] := '{}';
    v_id    uuid;
BEGIN
    FOR v_id IN SELECT n.run_id FROM @schema@.attached_runs(p_run_id) n LIMIT 1001 LOOP
        CONTINUE WHEN NOT CASE WHEN p_fails AND v_id = p_run_id THEN @schema@.failure_rolls_back(v_id)
                               ELSE @schema@.cancel_rolls_back(v_id) END;
        v_undos := v_undos || ARRAY(
            SELECT c FROM jsonb_array_elements(
                @schema@.rollback_summary(v_id, @schema@.completed_before(v_id)) -> 'calls') c
            WHERE c ->> 'state' NOT IN ('kept', 'undone') AND c <> ALL (v_undos));
        EXIT WHEN v_id = p_run_id OR cardinality(v_undos) >= 200; -- a rollback covers the run's children
    END LOOP;
    RETURN v_undos[:200];
END $$;

-- waiting_parent: the open run that waits for the result of this one, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.waiting_parent(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT starter.run_id FROM @schema@.agent_runs child, @schema@.parent_operations(child.first_run_id) starter
            WHERE child.run_id = p_run_id AND starter.status = 'dispatching'
              AND (SELECT parent.status IN ('pending', 'running') FROM @schema@.agent_runs parent
                   WHERE parent.run_id = starter.run_id) LIMIT 1);
END $$;

-- parent_consequences: {task_id, run_id, undos} of the parent that a child's cancellation fails, unless its code
-- handles that; or NULL. undos are those of all runs above the child, without p_own. Internal.
CREATE OR REPLACE FUNCTION @schema@.parent_consequences(p_run_id uuid, p_own jsonb[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_parent uuid := @schema@.waiting_parent(p_run_id);
    v_above  uuid := v_parent;
    v_undos  jsonb[] := '{}';
BEGIN
    FOR v_level IN 1..32 LOOP
        EXIT WHEN v_above IS NULL OR cardinality(v_undos) >= 200;
        -- The preview of a bulk cancellation would read a wide family once for each child.
        IF @schema@.is_wide_family(v_above, 200) THEN
            v_undos := NULL;
            EXIT;
        END IF;
        v_undos := v_undos || ARRAY(SELECT c FROM unnest(@schema@.ending_undos(v_above, true)) c
                                    WHERE c <> ALL (p_own || v_undos));
        v_above := @schema@.waiting_parent(v_above);
    END LOOP;
    RETURN (SELECT jsonb_build_object('task_id', r.task_id, 'run_id', r.run_id, 'undos', v_undos[:200])
            FROM @schema@.agent_runs r WHERE r.run_id = v_parent);
END $$;

-- expected_blocker: the name of a call that would block the automatic rollback of a run if it succeeds or has, or NULL.
-- It does not search a family of more than 200 operations. Internal.
CREATE OR REPLACE FUNCTION @schema@.expected_blocker(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_effect  @schema@.tool_operations;
    v_later   @schema@.tool_operations[];
    v_blocker text;
BEGIN
    IF @schema@.is_wide_family(p_run_id, 200) OR NOT @schema@.began_with_guard(p_run_id) THEN
        RETURN NULL;
    END IF;
    FOR v_effect IN SELECT * FROM @schema@.rollback_order(@schema@.chain_family(p_run_id),
                                                          @schema@.completed_before(p_run_id))
    LOOP
        IF @schema@.rollback_state(@schema@.rollback_call(v_effect)) = 'pending' THEN
            v_blocker := @schema@.blocking_call(v_effect, v_later);
            EXIT WHEN v_blocker IS NOT NULL;
        ELSIF @schema@.lacks_undo(v_effect) THEN
            v_later := v_later || v_effect;
        END IF;
    END LOOP;
    RETURN (SELECT op.step_id FROM @schema@.tool_operations op WHERE op.operation_id = v_blocker);
END $$;

-- cancel_undos: the document of admin_cancel_undos() for one run. Internal.
CREATE OR REPLACE FUNCTION @schema@.cancel_undos(p_query jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run    uuid := @schema@.named_run(p_query);
    v_status text := (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = v_run);
    v_undos  jsonb[] := '{}';
    v_parent jsonb;
    v_call   text;
BEGIN
    IF NOT p_query @> '{"no_undo": true}' THEN
        v_undos := @schema@.ending_undos(v_run, false);
    END IF;
    IF v_undos <> '{}' AND @schema@.cancel_rolls_back(v_run) THEN
        v_call := @schema@.expected_blocker(v_run);
    END IF;
    IF v_status IN ('pending', 'running') THEN
        v_parent := @schema@.parent_consequences(v_run, v_undos);
    END IF;
    RETURN jsonb_build_object('run_id', v_run, 'status', v_status, 'undos', v_undos,
        'outcome', CASE WHEN v_status IS NULL THEN 'missing' WHEN v_status IN ('pending', 'running') THEN 'ok' ELSE 'already_terminal' END)
        || CASE WHEN v_parent IS NULL THEN '{}' ELSE jsonb_build_object('parent', v_parent) END
        || CASE WHEN v_call IS NULL THEN '{}' ELSE jsonb_build_object('warning', format(
               'the call %s has no undo; if it stands, the undos of earlier work wait for holdfast rollback',
               v_call)) END
        || coalesce((SELECT jsonb_build_object('warning', format('its input stays in a failing batch until holdfast retry %s --split', b.run_id))
                     FROM @schema@.failing_source(v_run) b WHERE @schema@.is_batch(b.run_id)), '{}');
END $$;

-- admin_cancel_undos(p_query) → document                                interface; worker, operator
--
-- What cancelling {run} or {tenant, task} would undo, or has begun to undo: {outcome, run_id, status, undos, warning}.
-- undos has up to 200 calls of rollback_summary(), of the run or of up to 1000 descendants; none with {no_undo}.
-- An open child also has parent: see parent_consequences(). Its undos are null if the family has over 200 operations.
-- An array of up to control.max_batch queries gets an array of documents.
-- Outcomes: ok, already_terminal, missing. Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_cancel_undos(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
BEGIN
    PERFORM @schema@.read_committed('admin_cancel_undos');
    IF jsonb_typeof(p_query) = 'array' THEN
        PERFORM @schema@.batch_check('admin_cancel_undos', ARRAY[jsonb_array_length(p_query)]);
        RETURN QUERY SELECT jsonb_agg(@schema@.cancel_undos(q.query) ORDER BY q.n)
        FROM jsonb_array_elements(p_query) WITH ORDINALITY AS q(query, n);
    ELSE
        RETURN QUERY SELECT @schema@.cancel_undos(p_query);
    END IF;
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
