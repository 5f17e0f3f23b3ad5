-- A safe_to_repeat call is not sent again once its run is cancelled, because it could overwrite later work. It fails
-- when no attempt is executing. Internal.

-- is_called_off: returns whether the operation o is such a call that may have been sent. Detached calls, undos,
-- accepted jobs and calls that are being cancelled at their service go on.
CREATE OR REPLACE FUNCTION @schema@.is_called_off(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.capability <> 'safe_to_repeat' OR o.status NOT IN ('dispatching', 'unknown')
       OR o.attempts = o.attempts_not_sent OR o.detached OR o.compensates IS NOT NULL OR o.running_until IS NOT NULL
       OR (o.undo = 'remote_cancel' AND o.undo_state <> 'refused') THEN
        RETURN false;
    END IF;
    RETURN (SELECT run.status = 'cancelled' FROM @schema@.agent_runs run WHERE run.run_id = o.run_id);
END $$;

-- fail_called_off: fails those of these calls that are called off and have no attempt executing.
-- The caller holds the locks of the operations and their runs.
CREATE OR REPLACE FUNCTION @schema@.fail_called_off(p_t timestamptz, p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids     text[];
    v_results jsonb[];
BEGIN
    SELECT array_agg(op.operation_id ORDER BY op.operation_id),
           array_agg(jsonb_build_object('error', 'run_cancelled', 'attempts', op.attempts - op.attempts_not_sent,
                                        'may_have_been_sent', true) ORDER BY op.operation_id)
    INTO v_ids, v_results FROM @schema@.tool_operations op
    WHERE op.operation_id = ANY (p_operation_ids)
      AND CASE WHEN op.capability = 'safe_to_repeat' AND op.status || '' = 'unknown'
               THEN @schema@.is_called_off(op) AND NOT @schema@.is_lingering(op.operation_id) END;
    IF v_ids IS NULL THEN
        RETURN;
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind)
    SELECT p_t, id, 'run_cancelled' FROM unnest(v_ids) id;
    PERFORM @schema@.settle_operations(p_t, v_ids, array_fill('failed_final'::text, ARRAY[cardinality(v_ids)]), NULL,
                                       v_results, array_fill(NULL::jsonb, ARRAY[cardinality(v_ids)]));
END $$;

-- withhold_called_off: keeps a claim from resending those of these locked calls that are called off. Their function
-- outlived its timeout, or an earlier release cancelled their run. A call that cannot fail yet is due again in a
-- second. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.withhold_called_off(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_op @schema@.tool_operations;
BEGIN
    FOR v_op IN SELECT * FROM @schema@.tool_operations op
                WHERE op.operation_id = ANY (p_operation_ids) AND op.status || '' = 'unknown'
                  AND CASE WHEN op.capability = 'safe_to_repeat' THEN @schema@.is_called_off(op) END
    LOOP
        UPDATE @schema@.tool_operations op SET not_before = clock_timestamp() + interval '1 second'
        WHERE op.operation_id = v_op.operation_id;
        PERFORM FROM @schema@.agent_runs run WHERE run.run_id = v_op.run_id FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            PERFORM @schema@.fail_called_off(clock_timestamp(), ARRAY[v_op.operation_id]);
        END IF;
    END LOOP;
END $$;
