-- An operator changes "stands" to "gone", or the reverse, for a registered undo. Internal.
-- The end of a rollback applies that verdict to the undo's call and to the journal, so a later change has to do the
-- same.

-- revision_problem: returns why the verdict on the operation o cannot change any more, or NULL if it can.
CREATE OR REPLACE FUNCTION @schema@.revision_problem(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain    uuid := @schema@.sending_chain(o.operation_id);
    v_last_run @schema@.agent_runs;
BEGIN
    IF coalesce(o.undo_state, '') NOT IN ('gone', 'stands') THEN
        RETURN NULL;
    ELSIF o.tool_name <> 'holdfast.undo' THEN
        RETURN (SELECT @schema@.reason('recorded_with_undo', undo_op.operation_id)
                FROM @schema@.call_undo(o) undo_op WHERE undo_op.undo_state IS NOT NULL);
    ELSIF @schema@.has_evidence(o.operation_id, 'step_forgotten') THEN
        RETURN NULL;
    END IF;
    SELECT * INTO v_last_run FROM @schema@.agent_runs run WHERE run.run_id = (SELECT @schema@.last_of_chain(v_chain));
    RETURN CASE
        WHEN v_last_run.created_at > (SELECT max(evidence.at) FROM @schema@.operation_evidence evidence
                                      WHERE evidence.operation_id = o.operation_id AND evidence.kind = 'rollback')
        THEN @schema@.reason(CASE WHEN @schema@.undoes_call(o.declaration) THEN 'call_verdict_used'
                                  ELSE 'step_verdict_used' END, v_last_run.run_id::text)
        WHEN v_last_run.status IN ('pending', 'running') AND NOT @schema@.rolling_back(v_last_run.run_id)
        THEN @schema@.reason('verdict_in_use', v_last_run.run_id::text) END;
END $$;

-- revise_undo: applies the changed verdict p_effect to the work of the undo o. The caller holds the locks of
-- close_undo().
CREATE OR REPLACE FUNCTION @schema@.revise_undo(o @schema@.tool_operations, p_effect text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := @schema@.sending_chain(o.operation_id);
BEGIN
    UPDATE @schema@.tool_operations op
    SET undo = CASE p_effect WHEN 'gone' THEN 'compensate' END, undo_state = nullif(p_effect, 'stands')
    WHERE op.operation_id = ANY (ARRAY(
        SELECT same.operation_id FROM @schema@.undone_call(o) its_call, @schema@.same_effect(its_call) same
        WHERE same.status = 'succeeded' AND coalesce(same.undo_state, 'gone') = 'gone'));
    IF p_effect = 'gone' AND NOT @schema@.has_evidence(o.operation_id, 'step_forgotten') THEN
        PERFORM @schema@.rewind_undone(v_chain, ARRAY[coalesce(o.declaration ->> 'call', o.step_id)]);
    END IF;
END $$;
