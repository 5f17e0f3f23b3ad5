-- What an operator can decide about an earlier effect: reuse it, undo it or leave it. Internal.

-- pending_undo: the operation whose compensation would undo this call, or NULL if none can be sent.
CREATE OR REPLACE FUNCTION @schema@.pending_undo(e @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    u @schema@.tool_operations := coalesce((SELECT x FROM @schema@.call_undo(e) x), e);
BEGIN
    RETURN CASE WHEN @schema@.effect_remains(e) AND @schema@.rollback_state(u) = 'pending' THEN u.operation_id END;
END $$;

-- effect_choices: which of reuse, undo and leave apply to an effect e that holds the call o. None does while it is being undone.
CREATE OR REPLACE FUNCTION @schema@.effect_choices(o @schema@.tool_operations, e @schema@.tool_operations) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_reuse text[] := CASE WHEN (e.tool_name = 'holdfast.task') = (o.tool_name = 'holdfast.task') THEN '{reuse}'::text[] END;
BEGIN
    RETURN CASE WHEN @schema@.hooked_run(o.run_id) IS DISTINCT FROM @schema@.hooked_run(e.run_id) THEN '{leave}'
                WHEN @schema@.is_reused(e) THEN '{leave}'
                WHEN e.tool_name = 'holdfast.task' AND NOT (e.status = 'succeeded' AND EXISTS (SELECT FROM @schema@.call_undo(e)))
                THEN CASE WHEN e.status = 'succeeded' OR e.declaration -> 'handler' = o.declaration -> 'handler' THEN v_reuse END || '{leave}'
                WHEN e.status <> 'succeeded' THEN '{leave}'
                WHEN NOT @schema@.effect_remains(e) THEN '{}'
                WHEN @schema@.pending_undo(e) IS NULL THEN v_reuse || '{leave}'
                ELSE v_reuse || '{undo,leave}' END;
END $$;

-- held_for: the first 20 effects for which a call waits; NULL if it is not held. p_requests adds their stored requests as
-- JSON text, up to 64 KiB each.
CREATE OR REPLACE FUNCTION @schema@.held_for(p_operation_id text, p_requests boolean DEFAULT false) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_found jsonb := '[]';
    o       @schema@.tool_operations;
    e       @schema@.tool_operations;
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.pending_approvals p WHERE p.operation_id = p_operation_id AND p.held) THEN
        RETURN NULL;
    END IF;
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id;
    FOR e IN SELECT * FROM @schema@.rivals_of(o, 20) LOOP
        CONTINUE WHEN v_found @> jsonb_build_array(jsonb_build_object('operation_id', e.operation_id));
        v_found := v_found || (@schema@.effect_summary(e) || jsonb_strip_nulls(jsonb_build_object(
            'same_request', e.request_digest = o.request_digest, 'choices', @schema@.effect_choices(o, e), 'handler', e.declaration -> 'handler',
            'request', CASE WHEN p_requests AND @schema@.body_bytes(e.request_body) <= 65536 THEN e.request_body::text END)));
    END LOOP;
    RETURN v_found;
END $$;

-- undo_effect: lets the pods undo one call of an ended run, as a rollback would. The caller holds the lock of its task.
CREATE OR REPLACE FUNCTION @schema@.undo_effect(p_t timestamptz, e @schema@.tool_operations, p_by text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_id text := @schema@.pending_undo(e);
BEGIN
    UPDATE @schema@.tool_operations x
    SET undo = 'compensate', undo_state = 'due', settled_at = coalesce(x.settled_at, x.updated_at), updated_at = p_t WHERE x.operation_id = v_id;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT p_t, v_id, 'rollback', jsonb_build_object('by', p_by, 'login', session_user) WHERE v_id IS NOT NULL;
    PERFORM @schema@.send_undo_event(v_id);
END $$;

-- decide_effects: applies the decisions that came with the new retry p_run_id, whose task is locked. Each is
-- {operation_id, decision, call}, for an operation that its chain has sent; "call" is the name that reuses it.
CREATE OR REPLACE FUNCTION @schema@.decide_effects(p_t timestamptz, p_run_id uuid, p_decisions jsonb, p_by text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    d       record;
BEGIN
    FOR d IN SELECT * FROM jsonb_to_recordset(p_decisions) AS x(operation_id text, decision text, call text, signal text)
             WHERE x.signal IS NULL ORDER BY 1
    LOOP
        IF (@schema@.sending_chain(d.operation_id) = v_chain AND (d.decision IN ('undo', 'leave') OR d.decision = 'reuse' AND d.call <> '')) IS NOT TRUE THEN
            RAISE EXCEPTION 'retry: a decision must reuse, undo or leave an operation of the task' USING ERRCODE = '22023';
        END IF;
        PERFORM @schema@.undo_effect(p_t, e, p_by) FROM @schema@.tool_operations e WHERE e.operation_id = d.operation_id AND d.decision = 'undo';
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
        SELECT p_t, d.operation_id, CASE d.decision WHEN 'leave' THEN 'left_over' ELSE 'renamed' END,
               jsonb_strip_nulls(jsonb_build_object('step_id', d.call, 'who', p_by, 'login', session_user)) WHERE d.decision <> 'undo';
    END LOOP;
    UPDATE @schema@.agent_runs r
    SET reuses = (SELECT jsonb_object_agg(x ->> 'call', x -> 'operation_id') FROM jsonb_array_elements(p_decisions) x
                  WHERE x ->> 'decision' = 'reuse' AND NOT x ? 'signal')
    WHERE r.run_id = p_run_id;
END $$;

-- adopt_effect: lets the held call o stand for the earlier effect e, in this run and in later ones. A child whose result cannot be
-- used is continued instead: it is retried in its own task, and so keeps its effects. The operation is locked.
CREATE OR REPLACE FUNCTION @schema@.adopt_effect(p_t timestamptz, o @schema@.tool_operations, e @schema@.tool_operations, p_by text)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_settles boolean := @schema@.effect_remains(e);
    v_chain   uuid := @schema@.sending_chain(o.operation_id);
BEGIN
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (p_t, e.operation_id, CASE v_chain WHEN @schema@.sending_chain(e.operation_id) THEN 'renamed' ELSE 'moved' END,
            jsonb_build_object('step_id', o.step_id, 'chain', v_chain, 'who', p_by));
    UPDATE @schema@.tool_operations x
    SET status = CASE WHEN v_settles THEN 'succeeded' ELSE x.status END, settled_at = CASE WHEN v_settles THEN p_t END,
        adopted_from = CASE WHEN v_settles THEN e.operation_id END, remote_id = e.remote_id
    WHERE x.operation_id = o.operation_id;
    -- The event has no result, which is encrypted for the earlier operation and was published with it.
    PERFORM @schema@.emit_operations(p_t, ARRAY[o.operation_id], '{operation.approved}',
                                     ARRAY[jsonb_build_object('approved_by', p_by, 'adopts', e.operation_id)]);
    IF v_settles THEN
        UPDATE @schema@.tool_operations x SET result = e.result WHERE x.operation_id = o.operation_id;
        PERFORM @schema@.number_results(ARRAY[o.operation_id]);
        PERFORM @schema@.wake_runs(ARRAY[o.run_id], p_t);
    ELSE
        PERFORM @schema@.queue_child(o);
    END IF;
END $$;
