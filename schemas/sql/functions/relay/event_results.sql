-- The event of a call's success names its result by size, and the relay reads it from the ledger. Internal.
-- That result cannot change before it is published: a service's response is never corrected, and erase_task() waits
-- for unpublished events. Only a purge has to copy it.

-- with_result: the body of such an event, as it is published.
CREATE OR REPLACE FUNCTION @schema@.with_result(p_body jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_set(p_body - '$result_bytes', '{operation,result}', coalesce(
        (SELECT o.result FROM @schema@.tool_operations o WHERE o.operation_id = p_body #>> '{operation,operation_id}'),
        'null'));
END $$;

-- copy_unpublished_results: makes the events of these runs independent of their ledger, before it is deleted.
-- The outbox is searched only if the relay is as far behind as those calls are old. The minute allows for events
-- whose sequence numbers are not in the order of their times.
CREATE OR REPLACE FUNCTION @schema@.copy_unpublished_results(p_runs uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_settled timestamptz;
    v_shard   integer;
BEGIN
    FOR v_shard IN SELECT generate_series(0, c.shards - 1) FROM @schema@.control c
                   UNION ALL SELECT r.shard FROM @schema@.relay_routes r
    LOOP
        v_settled := coalesce(v_settled, (SELECT max(o.settled_at) FROM @schema@.tool_operations o
                                          WHERE o.run_id = ANY (p_runs)));
        EXIT WHEN v_settled IS NULL;
        CONTINUE WHEN ((SELECT e.at FROM @schema@.outbox_events e WHERE e.shard = v_shard ORDER BY e.seq LIMIT 1)
                       <= v_settled + interval '1 minute') IS NOT TRUE;
        UPDATE @schema@.outbox_events e SET body = @schema@.with_result(e.body)
        WHERE e.shard = v_shard AND e.run_id = ANY (p_runs) AND e.type = 'operation.succeeded'
          AND e.body ? '$result_bytes';
    END LOOP;
END $$;
