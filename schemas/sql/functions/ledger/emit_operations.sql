-- emit_operations(p_t, p_operation_ids[], p_types[], p_details[])            internal, @schema@
--
-- Events about operations, read from the ledger as this transaction has just written it: operation.succeeded,
-- operation.failed, operation.unknown, operation.cancelled, operation.contradiction. p_details (NULL: none) is what the
-- type adds: the fact that contradicts, or {"why": "unanswered" | "expired" | "lost_history"} of a doubt.
-- What a caller must hold: the locks of the operations' runs, as for emit().
-- Locks: none. Tables: tool_operations, agent_runs, worker_leases, outbox_events.
CREATE OR REPLACE FUNCTION @schema@.emit_operations(p_t timestamptz, p_operation_ids text[], p_types text[],
                                                    p_details jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF cardinality(p_operation_ids) > 0 THEN
        PERFORM @schema@.emit_events(p_t, ARRAY(
            SELECT ROW(o.run_id, r.tenant_id, r.task_id, p_types[i.ord], l.epoch, r.revision,
                       @schema@.operation_event(o, p_details[i.ord]))::@schema@.new_event
              FROM unnest(p_operation_ids) WITH ORDINALITY i (operation_id, ord)
              JOIN @schema@.tool_operations o ON o.operation_id = ANY (ARRAY[i.operation_id])
              JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[o.run_id])
              JOIN @schema@.worker_leases l ON l.run_id = ANY (ARRAY[o.run_id])
             ORDER BY i.ord));
    END IF;
END $$;

-- operation_event: the body of an event about an operation. Absent fields are left out.
CREATE OR REPLACE FUNCTION @schema@.operation_event(o @schema@.tool_operations, p_detail jsonb) RETURNS jsonb
LANGUAGE sql STABLE AS $$
SELECT jsonb_build_object('operation', jsonb_build_object(
           'operation_id', o.operation_id, 'step_id', o.step_id, 'effect_version', o.effect_version, 'tool_name', o.tool_name,
           'request_digest', o.request_digest, 'status', o.status, 'revision', o.revision, 'attempts', o.attempts,
           'remote_id', o.remote_id, 'result', o.result, 'detail', p_detail)
       - ARRAY[CASE WHEN o.remote_id IS NULL THEN 'remote_id' END, CASE WHEN o.result IS NULL THEN 'result' END,
               CASE WHEN p_detail IS NULL THEN 'detail' END])
$$;

-- success_event: operation_event() for a call that has just settled with a result of p_bytes.
-- See relay/event_results.sql.
CREATE OR REPLACE FUNCTION @schema@.success_event(o @schema@.tool_operations, p_bytes integer) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (o.status = 'succeeded' AND p_bytes > 256) IS NOT TRUE THEN -- a small copy costs less than the lookup
        RETURN @schema@.operation_event(o, NULL);
    END IF;
    o.result := NULL;
    RETURN @schema@.operation_event(o, NULL) || jsonb_build_object('$result_bytes', p_bytes);
END $$;
