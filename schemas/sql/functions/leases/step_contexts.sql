-- step_contexts: the whole step context of acquired runs, read in the transaction that acquired them. Internal.
-- Parallel arrays in, one row an item out; what was not acquired gets its outcome and the current epoch, no more.
CREATE OR REPLACE FUNCTION @schema@.step_contexts(p_items integer[], p_run_ids uuid[], p_outcomes text[],
    p_takeovers boolean[], p_takeover_ms bigint[], p_started boolean[], p_defer boolean DEFAULT false)
RETURNS TABLE (item integer, outcome text, run_id uuid, epoch bigint, revision bigint, tenant_id text, task_id text,
    handler text, attempt integer, failures integer, takeover boolean, takeover_ms bigint, started boolean,
    checkpoint jsonb, input jsonb, woke_reason text, operations jsonb, signals jsonb, earlier jsonb,
    deadline timestamptz, first_run_id uuid, prev_run_id uuid, traceparent text, tracestate text, history_deferred boolean,
    as_of timestamptz, max_attempts integer, kafka_record jsonb, entity_state jsonb, priority integer,
    labels jsonb)
LANGUAGE plpgsql VOLATILE AS $$
#variable_conflict use_column
DECLARE
    v_as_of timestamptz := clock_timestamp(); -- after the locks and before the snapshot, so nothing older is missing
BEGIN
    RETURN QUERY
    SELECT u.item, u.outcome, u.run_id, l.epoch, r.revision, r.tenant_id, r.task_id,
           r.handler, r.attempts, r.failures, coalesce(u.takeover, false),
           CASE WHEN u.takeover THEN u.takeover_ms END, coalesce(u.started, false),
           r.checkpoint, @schema@.whole_input(d.input, d.input_parts), r.woke_reason,
           (SELECT jsonb_agg(@schema@.operation_context(o) ORDER BY o.created_at, o.step_id, o.effect_version)
            FROM @schema@.tool_operations o WHERE o.run_id = r.run_id AND NOT x.deferred),
           CASE WHEN y.as_of IS NOT NULL THEN y.signals
                WHEN r.plain THEN NULL
                WHEN EXISTS (SELECT FROM @schema@.signals s
                             WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.consumed_by IS NULL OFFSET 0)
                THEN @schema@.pending_signals(r.run_id, r.tenant_id, r.task_id, coalesce(r.wait_signal, r.awaited_signal)) END,
           CASE WHEN r.prev_run_id IS NULL THEN NULL
                -- The IDs are needed to decrypt a resumed checkpoint.
                WHEN x.deferred THEN (SELECT jsonb_agg(jsonb_build_object('run_id', h.run_id))
                                      FROM @schema@.chain_of(r.first_run_id) AS h(run_id))
                ELSE @schema@.earlier_runs(r.run_id, r.first_run_id) END,
           r.deadline, r.first_run_id, r.prev_run_id, d.traceparent, d.tracestate, x.deferred, coalesce(y.as_of, v_as_of), r.max_attempts,
           d.kafka_record, @schema@.entity_state(r.entity_key), r.priority, d.labels
    FROM unnest(p_items, p_run_ids, p_outcomes, p_takeovers, p_takeover_ms, p_started)
         AS u(item, run_id, outcome, takeover, takeover_ms, started)
    LEFT JOIN @schema@.worker_leases l ON l.run_id = u.run_id
    LEFT JOIN @schema@.agent_runs r ON r.run_id = u.run_id AND u.outcome = 'acquired'
    LEFT JOIN @schema@.run_data d ON d.run_id = u.run_id AND u.outcome = 'acquired'
    LEFT JOIN LATERAL (SELECT * FROM @schema@.timely_context(r.run_id, v_as_of,
                           @schema@.pending_signals(r.run_id, r.tenant_id, r.task_id, coalesce(r.wait_signal, r.awaited_signal)))
                       WHERE @schema@.is_overdue(r.open_waits, r.wait_signal, r.wait_until, v_as_of) OFFSET 0) y ON true
    CROSS JOIN LATERAL (SELECT p_defer AND @schema@.defers_history(r.revision, r.first_run_id, r.prev_run_id) OFFSET 0) AS x(deferred);
END $$;

-- The other runs of a retry chain, as a step context shows them.
CREATE OR REPLACE FUNCTION @schema@.earlier_runs(p_run_id uuid, p_first_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_agg(jsonb_build_object('run_id', c.run_id, 'status', c.status,
                       'output', cd.output, 'failure', CASE WHEN c.status <> 'succeeded' THEN cd.failure END,
                       'operations', coalesce((
                           SELECT jsonb_agg(@schema@.operation_context(o) || @schema@.said_of_effect(o)
                                            ORDER BY o.created_at, o.step_id, o.effect_version)
                           FROM @schema@.tool_operations o WHERE o.run_id = c.run_id), '[]')) ORDER BY c.created_at)
            FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
            JOIN @schema@.agent_runs c ON c.run_id = ANY (ARRAY[h.run_id])
            LEFT JOIN @schema@.run_data cd ON cd.run_id = ANY (ARRAY[h.run_id])
            WHERE c.run_id <> p_run_id);
END $$;

-- An operation as a step context shows it. (A body in quotes: one that is parsed now would keep a later migration from
-- adding a column to the table.)
CREATE OR REPLACE FUNCTION @schema@.operation_context(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE sql STABLE AS $$
SELECT jsonb_build_object(
    'operation_id', o.operation_id, 'step_id', o.step_id, 'effect_version', o.effect_version,
    'tool_name', o.tool_name, 'request_digest', o.request_digest, 'status', o.status,
    'unsent', o.status = 'unknown' AND o.attempts = o.attempts_not_sent,
    'remote_id', o.remote_id, 'result', o.result,
    'adopted_from', o.adopted_from, 'detached', o.detached,
    'settled_at', CASE WHEN o.status IN ('succeeded', 'failed_final', 'cancelled') THEN coalesce(o.settled_at, o.updated_at) END)
    || CASE WHEN o.result_number IS NULL THEN '{}' ELSE jsonb_build_object('result_number', o.result_number) END
    || CASE WHEN o.declaration @> '{"notice": true}' THEN '{"notice": true}' ELSE '{}'::jsonb END
$$;

-- said_of_effect(o) → {"effect": "gone" | "stands"}, where a person has said that of an effect that succeeded, under whichever
-- name of it; else {}. What is gone is not there to build on, though its operation stays `succeeded`.
CREATE OR REPLACE FUNCTION @schema@.said_of_effect(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.status <> 'succeeded' THEN
        RETURN '{}';
    END IF;
    RETURN (SELECT CASE WHEN min(x.undo_state) IS NULL THEN '{}' ELSE jsonb_build_object('effect', min(x.undo_state)) END
              FROM @schema@.same_effect(o) x WHERE x.undo_state IN ('gone', 'stands')); -- gone under one name is gone
END $$;
