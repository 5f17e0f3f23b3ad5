-- An operator changes "stands" to "gone", or the reverse, for a registered undo. Internal.
-- The end of a rollback applies that verdict to the undo's call and to the journal, so a later change has to do the same.

-- revision_problem: why the verdict on this operation cannot change any more, or NULL.
CREATE OR REPLACE FUNCTION @schema@.revision_problem(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := @schema@.sending_chain(o.operation_id);
    r       @schema@.agent_runs;
BEGIN
    IF coalesce(o.undo_state, '') NOT IN ('gone', 'stands') THEN
        RETURN NULL;
    ELSIF o.tool_name <> 'holdfast.undo' THEN
        RETURN (SELECT 'its effect is recorded with its undo, ' || u.operation_id FROM @schema@.call_undo(o) u WHERE u.undo_state IS NOT NULL);
    ELSIF @schema@.has_evidence(o.operation_id, 'step_forgotten') THEN
        RETURN NULL;
    END IF;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = (SELECT @schema@.last_of_chain(v_chain));
    RETURN CASE WHEN r.created_at > (SELECT max(e.at) FROM @schema@.operation_evidence e WHERE e.operation_id = o.operation_id AND e.kind = 'rollback')
                THEN format('run %s was started with the earlier verdict; to repeat the work, retry with %s', r.run_id,
                            CASE WHEN @schema@.undoes_call(o.declaration) THEN '--fresh' ELSE '--from' END)
                WHEN r.status IN ('pending', 'running') AND NOT @schema@.rolling_back(r.run_id)
                THEN format('run %s has continued with the earlier verdict; wait until it has ended', r.run_id) END;
END $$;

-- revise_undo: applies the changed verdict p_effect to the work of the undo o. The caller holds the locks of close_undo().
CREATE OR REPLACE FUNCTION @schema@.revise_undo(o @schema@.tool_operations, p_effect text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := @schema@.sending_chain(o.operation_id);
BEGIN
    UPDATE @schema@.tool_operations x SET undo = CASE p_effect WHEN 'gone' THEN 'compensate' END, undo_state = nullif(p_effect, 'stands')
    WHERE x.operation_id = ANY (ARRAY(SELECT s.operation_id FROM @schema@.undone_call(o) c, @schema@.same_effect(c) s
                                      WHERE s.status = 'succeeded' AND coalesce(s.undo_state, 'gone') = 'gone'));
    IF p_effect = 'gone' AND NOT @schema@.has_evidence(o.operation_id, 'step_forgotten') THEN
        PERFORM @schema@.rewind_undone(v_chain, ARRAY[coalesce(o.declaration ->> 'call', o.step_id)]);
    END IF;
END $$;
