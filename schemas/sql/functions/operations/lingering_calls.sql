-- A tool function can execute past its timeout while another attempt settles the call. It could then recreate what an undo has removed.

-- report_lingering: each attempt counts as executing for p_ttl_ms from now; 0 ends that.                interface; worker
-- Returns the overdue items: after ten minutes, these must be stopped for the sake of an undo. An unsettled call that has only its
-- tool's compensation is left to execute, as in 0.3.0. The pod stops reporting the other attempts of that age, so they
-- get the evidence "abandoned".
-- Errors: 22023, 25001. Locks: rows of lingering_calls.
CREATE OR REPLACE FUNCTION @iface@.report_lingering(p_operation_ids text[], p_attempts integer[], p_ttl_ms bigint[])
RETURNS TABLE (item integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    t       timestamptz := clock_timestamp();
    v_since timestamptz;
BEGIN
    PERFORM @schema@.batch_check('report_lingering', ARRAY[cardinality(p_operation_ids), cardinality(p_attempts), cardinality(p_ttl_ms)]);
    FOR n IN 1 .. cardinality(p_operation_ids) LOOP
        IF (length(p_operation_ids[n]) <= 200 AND p_attempts[n] > 0 AND p_ttl_ms[n] BETWEEN 0 AND 600000) IS NOT TRUE THEN
            RAISE EXCEPTION 'report_lingering: an operation, an attempt and 0 to 600000 ms are required' USING ERRCODE = '22023';
        END IF;
        INSERT INTO @schema@.lingering_calls
        VALUES (p_operation_ids[n], p_attempts[n], CASE p_ttl_ms[n] WHEN 0 THEN '-infinity' ELSE t + p_ttl_ms[n] * interval '1 millisecond' END)
        ON CONFLICT (operation_id, attempt) DO UPDATE SET expires_at = excluded.expires_at RETURNING since INTO v_since;
        CONTINUE WHEN p_ttl_ms[n] = 0 OR v_since > t - interval '10 minutes';
        RETURN QUERY SELECT n FROM @schema@.tool_operations o
        WHERE o.operation_id = p_operation_ids[n]
          AND CASE WHEN o.status = 'succeeded' THEN @schema@.is_part_of_undo(o) ELSE EXISTS (SELECT FROM @schema@.call_undo(o)) END;
        CONTINUE WHEN FOUND OR @schema@.has_evidence(p_operation_ids[n], 'abandoned');
        INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, kind)
        SELECT t, o.operation_id, p_attempts[n], 'abandoned' FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_ids[n];
    END LOOP;
    DELETE FROM @schema@.lingering_calls l
    WHERE l.ctid = ANY (ARRAY(SELECT x.ctid FROM @schema@.lingering_calls x WHERE NOT @schema@.may_last(x.expires_at, t) FOR UPDATE SKIP LOCKED));
END $$;
