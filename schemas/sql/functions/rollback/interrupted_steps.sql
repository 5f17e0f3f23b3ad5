-- Steps with undos that stopped without a result. Their request may reach its service after the undo. Internal.
-- The evidence of a step's undo has "step_ended" once the step has a recorded outcome, and "step_interrupted" if an attempt had none.

-- is_step_undo: whether the operation is an undo that was registered before its step began.
CREATE OR REPLACE FUNCTION @schema@.is_step_undo(o @schema@.tool_operations) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT o.tool_name = 'holdfast.undo' AND o.adopted_from IS NULL AND NOT o.declaration ?| '{call,after}'
$$;

CREATE OR REPLACE FUNCTION @schema@.has_evidence(p_operation_id text, p_kind text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence e WHERE e.operation_id = p_operation_id AND e.kind = p_kind);
END $$;

-- is_unconfirmed: for the undo of a step, whether an attempt of the step may have left a request behind.
CREATE OR REPLACE FUNCTION @schema@.is_unconfirmed(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.is_step_undo(o) THEN
        RETURN false;
    ELSIF @schema@.has_evidence(o.operation_id, 'step_interrupted') THEN
        RETURN true;
    END IF;
    RETURN NOT @schema@.has_evidence(o.operation_id, 'step_ended')
           AND EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[@schema@.sending_chain(o.operation_id)]) r WHERE r.interrupted_at >= o.created_at);
END $$;

-- unended_steps: the unsent undos of a chain whose steps have no outcome yet. p_steps, unless NULL, is a JSON array of the steps to consider.
CREATE OR REPLACE FUNCTION @schema@.unended_steps(p_chain uuid, p_steps jsonb) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT o.* FROM (SELECT x.* FROM @schema@.operations_of_chain(p_chain) x WHERE p_steps IS NULL
                     UNION ALL
                     SELECT x.* FROM (SELECT DISTINCT jsonb_array_elements_text(p_steps)) AS s(name),
                                     @schema@.operations_of_chain(p_chain, @schema@.step_undo_name(s.name)) x) o
    WHERE CASE WHEN @schema@.is_step_undo(o) AND o.undo_state IS NULL THEN NOT @schema@.has_evidence(o.operation_id, 'step_ended') END;
END $$;

-- interrupt_steps: for a locked run. p_steps: as for unended_steps().
CREATE OR REPLACE FUNCTION @schema@.interrupt_steps(p_t timestamptz, p_run_id uuid, p_chain uuid, p_steps jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids text[] := ARRAY(SELECT o.operation_id FROM @schema@.unended_steps(p_chain, p_steps) o);
BEGIN
    IF v_ids = '{}' THEN
        RETURN;
    END IF;
    UPDATE @schema@.agent_runs r SET step_interrupted_at = p_t WHERE r.run_id = p_run_id;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
    SELECT p_t, u.id, 'step_interrupted' FROM unnest(v_ids) AS u(id) WHERE NOT @schema@.has_evidence(u.id, 'step_interrupted');
END $$;

-- note_steps: for a locked SDK run that has committed. Stores the notes on its steps as evidence; see apply_notes().
CREATE OR REPLACE FUNCTION @schema@.note_steps(p_t timestamptz, p_run_id uuid, p_notes jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    IF p_notes ? 'forgotten_undos' THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
        SELECT p_t, o.operation_id, 'step_forgotten'
        FROM (SELECT DISTINCT jsonb_array_elements_text(p_notes -> 'forgotten_undos')) AS s(name), @schema@.operations_of_chain(v_chain, s.name) o
        WHERE CASE WHEN o.tool_name = 'holdfast.undo' AND o.run_id <> p_run_id
                        AND NOT @schema@.undoes_call(o.declaration)
                   THEN @schema@.effect_remains(o) AND NOT @schema@.has_evidence(o.operation_id, 'step_forgotten') END;
    END IF;
    IF p_notes ? 'failed_steps' THEN
        PERFORM @schema@.interrupt_steps(p_t, p_run_id, v_chain, p_notes -> 'failed_steps');
    END IF;
    IF p_notes ? 'ended_steps' THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
        SELECT p_t, o.operation_id, k.kind
        FROM @schema@.unended_steps(v_chain, p_notes -> 'ended_steps') o, unnest('{step_interrupted,step_ended}'::text[]) AS k(kind)
        WHERE k.kind = 'step_ended' OR (@schema@.is_unconfirmed(o) AND NOT @schema@.has_evidence(o.operation_id, k.kind));
    END IF;
    IF p_notes ? 'function_ended' THEN
        PERFORM @schema@.interrupt_steps(p_t, p_run_id, v_chain, NULL);
    END IF;
END $$;

-- interrupted_task: a task of these chains in which a step with an undo was interrupted less than its handler's undo_delay_ms ago; or NULL.
CREATE OR REPLACE FUNCTION @schema@.interrupted_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r record;
BEGIN
    FOR r IN SELECT x.task_id, x.handler, x.first_run_id, greatest(x.interrupted_at, x.step_interrupted_at) AS at
             FROM @schema@.runs_of_chains(p_chains) x WHERE num_nonnulls(x.interrupted_at, x.step_interrupted_at) > 0
    LOOP
        CONTINUE WHEN clock_timestamp() >= r.at + interval '1 millisecond' * coalesce(
            (SELECT @schema@.declared(g.declaration, 'undo_delay_ms') FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = r.handler), 30000);
        IF EXISTS (SELECT FROM @schema@.rollback_entries(r.first_run_id, 'holdfast.undo') o
                   WHERE o.undo_state IS NULL AND @schema@.is_unconfirmed(o)) THEN
            RETURN r.task_id;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
