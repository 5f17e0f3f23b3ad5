-- Finds the calls that a task makes to the tool of an undo or compensation. Internal.

-- own_calls: the unplanned_operations() of a rollback that call this tool, and have no undo.
CREATE OR REPLACE FUNCTION @schema@.own_calls(p_run_id uuid, p_tool text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT u.operation_id FROM @schema@.unplanned_operations(p_run_id, p_tool) u
                 WHERE CASE WHEN @schema@.call_target(u.tool_name, u.declaration) = p_tool
                                 AND u.compensates IS NULL AND u.adopted_from IS NULL
                            THEN NOT EXISTS (SELECT FROM @schema@.call_undo(u)) END);
END $$;

-- own_compensation: for an effect that a rollback has chosen, the first later call of its compensating tool that the
-- tasks made themselves, or NULL. With p_digest, the call must have that request. With p_late, it must follow a failed
-- call of its run.
CREATE OR REPLACE FUNCTION @schema@.own_compensation(o @schema@.tool_operations, p_digest text, p_late boolean)
RETURNS @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_rollback uuid := @schema@.choosing_rollback(o);
    v_tool     text := o.declaration ->> 'compensate_tool';
    v_planned  boolean := @schema@.has_planned_cleanups(v_rollback, v_tool);
    v_began    timestamptz := @schema@.effect_time(o);
    v_kind     text := coalesce(@schema@.request_kind(p_digest), CASE WHEN p_late THEN 'late call' ELSE 'call' END);
    v_calls    text[] := @schema@.own_calls(v_rollback, v_tool);
    v_id       text;
    u          @schema@.tool_operations;
BEGIN
    FOR v_id IN SELECT c.id FROM @schema@.later_cleanups(v_rollback, v_tool, v_kind, v_began) AS c(id) WHERE v_planned
                UNION ALL
                (SELECT x.operation_id FROM @schema@.tool_operations x WHERE x.operation_id = ANY (v_calls)
                 ORDER BY x.created_at, x.operation_id)
    LOOP
        SELECT * INTO u FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
        CONTINUE WHEN (@schema@.call_target(u.tool_name, u.declaration) = v_tool AND u.created_at > v_began
                       AND u.compensates IS NULL
                       AND u.request_digest = coalesce(p_digest, u.request_digest)) IS NOT TRUE;
        IF p_late AND v_id = ANY (v_calls) THEN
            CONTINUE WHEN NOT EXISTS (SELECT FROM @schema@.tool_operations f
                              WHERE f.run_id = u.run_id AND f.status = 'failed_final'
                                AND f.created_at < u.created_at OFFSET 0);
        END IF;
        IF @schema@.effect_remains(u) THEN
            RETURN u;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- accept_own_compensation: if a task has itself sent the request that would compensate a due effect, records that the two calls
-- cancel out. Neither is then undone or adopted. The caller holds the locks of compensate().
CREATE OR REPLACE FUNCTION @schema@.accept_own_compensation(p_t timestamptz, p_operation_id text, p_digest text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_own text := (SELECT (@schema@.own_compensation(o, p_digest, false)).operation_id FROM @schema@.tool_operations o
                   WHERE o.operation_id = p_operation_id AND o.undo = 'compensate' AND o.undo_state = 'due'
                     AND p_digest IS NOT NULL);
BEGIN
    IF v_own IS NULL THEN
        RETURN;
    END IF;
    UPDATE @schema@.tool_operations o
    SET undo = 'compensate', undo_state = 'gone', compensates = CASE o.operation_id WHEN v_own THEN p_operation_id END
    WHERE o.operation_id IN (p_operation_id, v_own);
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (p_t, p_operation_id, 'undone_by', jsonb_build_object('kind', 'compensate', 'operation_id', v_own, 'by', 'on_cancel'));
END $$;

-- compensation_doubt: why a rollback must leave a due effect to an operator, or NULL. Another request to the compensating tool may be
-- a full refund, a partial one or unrelated. The tool of a registered undo may be a general one, such as a mailer, so
-- only a call that follows a failed call counts there.
CREATE OR REPLACE FUNCTION @schema@.compensation_doubt(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_cleanup text := @schema@.cleanup_doubt(o);
    u         @schema@.tool_operations;
BEGIN
    IF v_cleanup IS NOT NULL THEN
        RETURN v_cleanup;
    ELSIF @schema@.has_untracked_attempt(o) THEN
        RETURN 'an attempt from before this undo was deployed may still be executing; restart its worker, then use holdfast op compensate';
    ELSIF @schema@.call_target(o.tool_name, o.declaration) = o.declaration ->> 'compensate_tool' THEN
        RETURN NULL;
    END IF;
    u := @schema@.own_compensation(o, NULL, o.tool_name = 'holdfast.undo');
    RETURN CASE WHEN o.tool_name <> u.tool_name
                THEN format(
                    'the task called %s itself, as %s and with another request; check whether the effect remains',
                            u.tool_name, u.operation_id) END;
END $$;
