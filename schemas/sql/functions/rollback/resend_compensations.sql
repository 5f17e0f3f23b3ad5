-- A compensation that has failed is final, so resending it registers another operation: STEP.compensate.2, and so on. Internal.

-- compensation_step: the step of the operation that undoes o in this way. That is a new one while o waits for it.
CREATE OR REPLACE FUNCTION @schema@.compensation_step(o @schema@.tool_operations, p_kind text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_step text := o.step_id || '.' || p_kind;
    n      integer;
BEGIN
    SELECT count(*) + coalesce(o.undo = p_kind AND o.undo_state IN ('due', 'refused'), false)::integer INTO n
    FROM @schema@.tool_operations u WHERE u.compensates = o.operation_id AND u.detached AND starts_with(u.step_id, v_step);
    RETURN CASE WHEN n > 1 THEN v_step || '.' || n ELSE v_step END;
END $$;

-- failed_compensations: the effects in these chains whose compensation was refused, denied or withdrawn.
CREATE OR REPLACE FUNCTION @schema@.failed_compensations(p_chains uuid[]) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT o.operation_id FROM @schema@.rollback_operations(p_chains) o
                 WHERE CASE WHEN o.undo = 'compensate' AND o.undo_state = 'registered' THEN @schema@.undo_is_open(o) END ORDER BY 1);
END $$;

-- resend_compensations: makes those of a run's rollback due again.
-- Errors: 55P03. Locks: tasks, leases, runs and operations of the family (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.resend_compensations(p_run_id uuid, p_by text, p_reason text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chains uuid[] := @schema@.waiting_chains(p_run_id);
    v_ids    text[];
    t        timestamptz;
BEGIN
    IF NOT @schema@.lock_chains(v_chains) @> v_chains THEN
        RAISE EXCEPTION 'the task is locked by another transaction; try again' USING ERRCODE = '55P03';
    END IF;
    t := clock_timestamp();
    v_ids := @schema@.failed_compensations(v_chains);
    UPDATE @schema@.tool_operations o SET undo_state = 'due', updated_at = t WHERE o.operation_id = ANY (v_ids);
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT t, u.id, 'manual', jsonb_build_object('verb', 'resend', 'who', p_by, 'why', p_reason, 'login', session_user)
    FROM unnest(v_ids) AS u(id);
    PERFORM @schema@.send_undo_event(u.id) FROM unnest(v_ids) AS u(id);
    UPDATE @schema@.rollbacks b SET advanced_at = t WHERE b.run_id = p_run_id;
END $$;
