-- work_waiting(p_kind) → waiting                                             interface; worker
--
-- False if the gate is open and no claim of 'runs' or 'operations' could find anything. Idle pods poll with this, because even
-- an empty claim writes its token. It is only a hint: true does not mean that the caller may take the work.
-- Errors: 22023 for another kind, 25001. Locks: none. Tables: control, ready, tool_operations.
CREATE OR REPLACE FUNCTION @iface@.work_waiting(p_kind text)
RETURNS TABLE (waiting boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_queue@
AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('work_waiting');
    IF p_kind = 'runs' THEN
        PERFORM FROM @schema@.ready y ORDER BY y.handler LIMIT 1; -- by the index whose dead entries claims have marked
        waiting := FOUND;
    ELSIF p_kind = 'operations' THEN
        SELECT o.priority IS NOT NULL INTO waiting FROM @schema@.tool_operations o WHERE o.status = 'prepared' LIMIT 1;
        IF NOT waiting THEN -- that call waits for approval; skip all such calls with one index probe per tool
            waiting := EXISTS (SELECT FROM unnest(@schema@.open_tools()) AS u(tool) CROSS JOIN LATERAL (
                                   SELECT FROM @schema@.tool_operations o
                                   WHERE o.status = 'prepared' AND o.tool_name = u.tool AND o.priority IS NOT NULL
                                   ORDER BY o.priority DESC LIMIT 1) q);
        END IF;
        waiting := waiting IS TRUE
                OR EXISTS (SELECT FROM @schema@.throttled_calls)
                OR EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.status = 'unknown' AND o.not_before <= t);
    ELSE
        RAISE EXCEPTION 'work_waiting: the kind must be runs or operations, not %', p_kind USING ERRCODE = '22023';
    END IF;
    waiting := waiting OR @schema@.gate_reason() IS NOT NULL;
    RETURN NEXT;
END
$$;
