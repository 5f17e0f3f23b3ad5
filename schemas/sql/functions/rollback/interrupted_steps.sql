-- Steps with undos that stopped without a result. Their request may reach its service after the undo. Internal.
-- The evidence of a step's undo has "step_ended" once the step has a recorded outcome, and "step_interrupted" if an
-- attempt had none.

-- is_unconfirmed: returns whether o is the undo of a step, and an attempt of that step may have left a request behind.
CREATE OR REPLACE FUNCTION @schema@.is_unconfirmed(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.is_step_undo(o) THEN
        RETURN false;
    ELSIF @schema@.has_evidence(o.operation_id, 'step_interrupted') THEN
        RETURN true;
    END IF;
    RETURN NOT @schema@.has_evidence(o.operation_id, 'step_ended')
           AND EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[@schema@.sending_chain(o.operation_id)]) run
                       WHERE run.interrupted_at >= o.created_at);
END $$;

-- unended_steps: returns the unsent undos of a chain whose steps have no outcome yet. p_steps, unless NULL, is a JSON
-- array of the steps to consider.
CREATE OR REPLACE FUNCTION @schema@.unended_steps(p_chain uuid, p_steps jsonb) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT candidate.*
    FROM (SELECT op.* FROM @schema@.operations_of_chain(p_chain) op WHERE p_steps IS NULL
          UNION ALL
          SELECT op.* FROM (SELECT DISTINCT jsonb_array_elements_text(p_steps)) AS step(name),
                           @schema@.operations_of_chain(p_chain, @schema@.step_undo_name(step.name)) op) candidate
    WHERE CASE WHEN @schema@.is_step_undo(candidate) AND candidate.undo_state IS NULL
               THEN NOT @schema@.has_evidence(candidate.operation_id, 'step_ended') END;
END $$;

-- interrupt_steps: records that the unended steps of a locked run were interrupted. p_steps selects them as in
-- unended_steps().
CREATE OR REPLACE FUNCTION @schema@.interrupt_steps(p_t timestamptz, p_run_id uuid, p_chain uuid, p_steps jsonb)
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_undos text[] := ARRAY(SELECT undo_op.operation_id FROM @schema@.unended_steps(p_chain, p_steps) undo_op);
BEGIN
    IF v_undos = '{}' THEN
        RETURN;
    END IF;
    UPDATE @schema@.agent_runs run SET step_interrupted_at = p_t WHERE run.run_id = p_run_id;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
    SELECT p_t, undo_op.id, 'step_interrupted' FROM unnest(v_undos) AS undo_op(id)
    WHERE NOT @schema@.has_evidence(undo_op.id, 'step_interrupted');
END $$;

-- note_steps: stores what the commit of a locked SDK run says about its steps, as evidence of their undos. See
-- apply_notes().
CREATE OR REPLACE FUNCTION @schema@.note_steps(p_t timestamptz, p_run_id uuid, p_notes jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
BEGIN
    IF p_notes ? 'forgotten_undos' THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
        SELECT p_t, op.operation_id, 'step_forgotten'
        FROM (SELECT DISTINCT jsonb_array_elements_text(p_notes -> 'forgotten_undos')) AS forgotten(name),
             @schema@.operations_of_chain(v_chain, forgotten.name) op
        WHERE CASE WHEN op.tool_name = 'holdfast.undo' AND op.run_id <> p_run_id
                        AND NOT @schema@.undoes_call(op.declaration)
                   THEN @schema@.effect_remains(op)
                        AND NOT @schema@.has_evidence(op.operation_id, 'step_forgotten') END;
    END IF;
    IF p_notes ? 'failed_steps' THEN
        PERFORM @schema@.interrupt_steps(p_t, p_run_id, v_chain, p_notes -> 'failed_steps');
    END IF;
    IF p_notes ? 'ended_steps' THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
        SELECT p_t, undo_op.operation_id, note.kind
        FROM @schema@.unended_steps(v_chain, p_notes -> 'ended_steps') undo_op,
             unnest('{step_interrupted,step_ended}'::text[]) AS note(kind)
        WHERE note.kind = 'step_ended'
           OR (@schema@.is_unconfirmed(undo_op) AND NOT @schema@.has_evidence(undo_op.operation_id, note.kind));
    END IF;
    IF p_notes ? 'function_ended' THEN
        PERFORM @schema@.interrupt_steps(p_t, p_run_id, v_chain, NULL);
    END IF;
END $$;

-- interrupted_task: returns a task of these chains in which a step with an undo was interrupted less than its handler's
-- undo_delay_ms ago, or NULL.
CREATE OR REPLACE FUNCTION @schema@.interrupted_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run record;
BEGIN
    FOR v_run IN
        SELECT run.task_id, run.handler, run.first_run_id, greatest(run.interrupted_at, run.step_interrupted_at) AS at
        FROM @schema@.runs_of_chains(p_chains) run WHERE num_nonnulls(run.interrupted_at, run.step_interrupted_at) > 0
    LOOP
        CONTINUE WHEN clock_timestamp() >= v_run.at + interval '1 millisecond' * coalesce(
            (SELECT @schema@.declared(registered.declaration, 'undo_delay_ms') FROM @schema@.registry registered
             WHERE registered.kind = 'handler' AND registered.name = v_run.handler), 30000);
        IF EXISTS (SELECT FROM @schema@.rollback_entries(v_run.first_run_id, 'holdfast.undo') undo_op
                   WHERE undo_op.undo_state IS NULL AND @schema@.is_unconfirmed(undo_op)) THEN
            RETURN v_run.task_id;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
