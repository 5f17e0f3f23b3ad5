-- Finds the calls that a task makes to the tool of an undo or compensation. Internal.

-- choosing_rollback: returns the run whose rollback has last marked the effect o as due, or NULL.
CREATE OR REPLACE FUNCTION @schema@.choosing_rollback(o @schema@.tool_operations) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT evidence.detail ->> 'rollback_of' FROM @schema@.operation_evidence evidence
            WHERE evidence.operation_id = o.operation_id AND evidence.kind = 'rollback'
            ORDER BY evidence.at DESC LIMIT 1)::uuid;
END $$;

-- own_calls: returns the calls of this tool that the tasks of a rollback's family made themselves, and that have no
-- undo. It leaves out those that planned_cleanups covers.
CREATE OR REPLACE FUNCTION @schema@.own_calls(p_run_id uuid, p_tool text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT op.operation_id FROM @schema@.unplanned_operations(p_run_id, p_tool) op
                 WHERE CASE WHEN @schema@.call_target(op.tool_name, op.declaration) = p_tool
                                 AND op.compensates IS NULL AND op.adopted_from IS NULL
                            THEN NOT EXISTS (SELECT FROM @schema@.call_undo(op)) END);
END $$;

-- own_compensation: for the effect o that a rollback has chosen, returns the first later call of its compensating tool
-- that the tasks made themselves, or NULL. With p_digest, the call must have that request. With p_late, it must follow
-- a failed call of its run.
CREATE OR REPLACE FUNCTION @schema@.own_compensation(o @schema@.tool_operations, p_digest text, p_late boolean)
RETURNS @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_rollback  uuid := @schema@.choosing_rollback(o);
    v_tool      text := o.declaration ->> 'compensate_tool';
    v_planned   boolean := @schema@.has_planned_cleanups(v_rollback, v_tool);
    v_kind      text := coalesce(@schema@.request_kind(p_digest), CASE WHEN p_late THEN 'late call' ELSE 'call' END);
    v_unplanned text[] := @schema@.own_calls(v_rollback, v_tool);
    v_began     timestamptz;
    v_id        text;
    v_own       @schema@.tool_operations;
BEGIN
    IF NOT v_planned AND v_unplanned = '{}' THEN
        RETURN NULL;
    END IF;
    v_began := @schema@.effect_time(o);
    FOR v_id IN
        SELECT cleanup.id FROM @schema@.later_cleanups(v_rollback, v_tool, v_kind, v_began) AS cleanup(id)
        WHERE v_planned
        UNION ALL
        (SELECT op.operation_id FROM @schema@.tool_operations op WHERE op.operation_id = ANY (v_unplanned)
         ORDER BY op.created_at, op.operation_id)
    LOOP
        SELECT * INTO v_own FROM @schema@.tool_operations op WHERE op.operation_id = v_id;
        CONTINUE WHEN (@schema@.call_target(v_own.tool_name, v_own.declaration) = v_tool AND v_own.created_at > v_began
                       AND v_own.compensates IS NULL
                       AND v_own.request_digest = coalesce(p_digest, v_own.request_digest)) IS NOT TRUE;
        IF p_late AND v_id = ANY (v_unplanned) THEN
            CONTINUE WHEN NOT EXISTS (SELECT FROM @schema@.tool_operations failed
                                      WHERE failed.run_id = v_own.run_id AND failed.status = 'failed_final'
                                        AND failed.created_at < v_own.created_at OFFSET 0);
        END IF;
        IF @schema@.effect_remains(v_own) THEN
            RETURN v_own;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- accept_own_compensation: if a task has itself sent the request that would compensate a due effect, records that the
-- two calls cancel out. Neither is then undone or adopted. The caller holds the locks of compensate().
CREATE OR REPLACE FUNCTION @schema@.accept_own_compensation(p_t timestamptz, p_operation_id text, p_digest text)
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_own text := (SELECT (@schema@.own_compensation(effect, p_digest, false)).operation_id
                   FROM @schema@.tool_operations effect
                   WHERE effect.operation_id = p_operation_id AND effect.undo = 'compensate'
                     AND effect.undo_state = 'due' AND p_digest IS NOT NULL);
BEGIN
    IF v_own IS NULL THEN
        RETURN;
    END IF;
    UPDATE @schema@.tool_operations op
    SET undo = 'compensate', undo_state = 'gone', compensates = CASE op.operation_id WHEN v_own THEN p_operation_id END
    WHERE op.operation_id IN (p_operation_id, v_own);
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (p_t, p_operation_id, 'undone_by',
            jsonb_build_object('kind', 'compensate', 'operation_id', v_own, 'by', 'on_cancel'));
END $$;

-- compensation_doubt: returns why a rollback must leave the due effect o to an operator, or NULL. Another request to
-- the compensating tool may be a full refund, a partial one or unrelated. The tool of a registered undo may be a
-- general one, such as a mailer, so only a call that follows a failed call counts there.
CREATE OR REPLACE FUNCTION @schema@.compensation_doubt(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_own @schema@.tool_operations;
BEGIN
    IF @schema@.choosing_rollback(o) IS NOT NULL AND @schema@.may_have_own_cleanup(o.run_id)
       -- Only an operator resends a compensation, so that question has been answered.
       AND NOT EXISTS (SELECT FROM @schema@.tool_operations sent WHERE sent.compensates = o.operation_id
                         AND starts_with(sent.step_id, o.step_id || '.compensate')) THEN
        RETURN @schema@.reason('may_have_cleaned_up');
    ELSIF @schema@.has_untracked_attempt(o) THEN
        RETURN @schema@.reason('untracked_attempt');
    ELSIF @schema@.call_target(o.tool_name, o.declaration) = o.declaration ->> 'compensate_tool' THEN
        RETURN NULL;
    END IF;
    v_own := @schema@.own_compensation(o, NULL, o.tool_name = 'holdfast.undo');
    RETURN CASE WHEN o.tool_name <> v_own.tool_name
                THEN @schema@.reason('own_compensation', v_own.tool_name, v_own.operation_id) END;
END $$;
