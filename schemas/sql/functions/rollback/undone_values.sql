-- undone_values(p_operation_id) → at most one row                                          interface; worker, operator
--
-- Returns the call that an undo reverses, as it was sent. p_operation_id names a registered undo, or an operation that
-- compensate() has stored. There is no row for the undo of a step, or for any other operation.
-- result is NULL if it is not known, and result_of is the operation for which it is encrypted.
-- Errors: 25001. Locks: none. Tables: tool_operations, agent_runs.
CREATE OR REPLACE FUNCTION @iface@.undone_values(p_operation_id text)
RETURNS TABLE (operation_id text, tool_name text, run_id uuid, tenant_id text, task_id text, step_id text,
    request_body jsonb, remote_id text, result jsonb, result_of text, external_key text, declaration jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    o    @schema@.tool_operations;
    v_id text;
BEGIN
    PERFORM @schema@.read_committed('undone_values');
    SELECT * INTO o FROM @schema@.tool_operations op WHERE op.operation_id = p_operation_id;
    IF o.compensates IS NOT NULL AND o.detached THEN
        v_id := o.compensates;
        SELECT * INTO o FROM @schema@.tool_operations op WHERE op.operation_id = v_id;
    END IF;
    IF o.tool_name = 'holdfast.undo' THEN
        -- A corrected call has a higher version than its undo, and the undo's own version has then failed.
        SELECT op.operation_id INTO v_id FROM @schema@.tool_operations op
        WHERE op.run_id = o.run_id AND op.step_id = o.declaration ->> 'call' AND op.effect_version >= o.effect_version
        ORDER BY op.status <> 'succeeded', op.effect_version LIMIT 1;
    END IF;
    v_id := (SELECT coalesce((SELECT sent.operation_id FROM @schema@.tool_operations sent
                              WHERE sent.operation_id = op.adopted_from), op.operation_id)
             FROM @schema@.tool_operations op WHERE op.operation_id = v_id);
    RETURN QUERY
    SELECT op.operation_id, op.tool_name, op.run_id, run.tenant_id, run.task_id, op.step_id, op.request_body,
           op.remote_id, CASE WHEN op.status = 'succeeded' AND NOT @schema@.result_was_dropped(op) THEN op.result END,
           coalesce(op.adopted_from, op.operation_id), op.external_key, op.declaration
    FROM @schema@.tool_operations op JOIN @schema@.agent_runs run ON run.run_id = ANY (ARRAY[op.run_id])
    WHERE op.operation_id = v_id;
END $$;
