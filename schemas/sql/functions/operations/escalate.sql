-- escalate(p_limit, p_careful) → how many                                    internal, @schema@
--
-- Operations whose doubt has lasted longer than their tool's declared escalate_after_ms: a person's business from now on.
-- Once each: evidence `escalated`, an operation.unknown event that says so, and escalated_at in the view
-- unknown_operations. Nothing else about them changes: whatever may still settle them goes on. And undoings that the remote
-- refused (view failed_undos): the same without the event, for operation.failed has been told. For the sweep.
-- Locks: runs, then operations, both with SKIP LOCKED, as expire_claims.
-- Tables: agent_runs, worker_leases, tool_operations, operation_evidence, outbox_events.
CREATE OR REPLACE FUNCTION @schema@.escalate(p_limit integer, p_careful boolean) RETURNS integer
LANGUAGE plpgsql VOLATILE
SET enable_sort = off -- the due ones by the order of their index, however few all are believed to be
AS $$
DECLARE
    t      timestamptz := clock_timestamp();
    v_ids  text[];
    v_runs uuid[];
BEGIN
    SELECT array_agg(c.operation_id), array_agg(DISTINCT c.run_id) INTO v_ids, v_runs
      FROM (SELECT o.operation_id, o.run_id FROM @schema@.tool_operations o
             WHERE o.status = 'unknown' AND o.escalate_at IS NOT NULL AND o.escalate_at <= t
             ORDER BY o.escalate_at LIMIT p_limit) c;
    SELECT v_ids || array_agg(c.operation_id), v_runs || array_agg(DISTINCT c.run_id) INTO v_ids, v_runs
      FROM (SELECT o.operation_id, o.run_id FROM @schema@.tool_operations o
             WHERE o.status = 'failed_final' AND o.detached AND o.compensates IS NOT NULL AND o.escalated_at IS NULL
             LIMIT p_limit) c;
    IF v_ids IS NULL THEN
        RETURN 0;
    END IF;
    SELECT array_agg(l.run_id) INTO v_runs FROM (
        SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs)
         ORDER BY r.run_id FOR NO KEY UPDATE SKIP LOCKED) l;
    SELECT array_agg(l.operation_id) INTO v_ids FROM (
        SELECT o.operation_id FROM @schema@.tool_operations o
         WHERE o.operation_id = ANY (v_ids) AND o.run_id = ANY (v_runs)
         ORDER BY o.operation_id FOR NO KEY UPDATE SKIP LOCKED) l;
    t := clock_timestamp();
    -- One that is unsent by now was in no doubt after all; the next attempt that may have been sent sets its time anew.
    SELECT array_agg(o.operation_id ORDER BY o.operation_id) INTO v_ids FROM @schema@.tool_operations o
     WHERE o.operation_id = ANY (v_ids)
       AND ((o.status = 'unknown' AND o.escalate_at <= t AND o.attempts > o.attempts_not_sent)
            OR (o.status = 'failed_final' AND o.escalated_at IS NULL));
    IF v_ids IS NULL THEN
        RETURN 0;
    END IF;
    IF p_careful THEN
        v_ids := @schema@.possible(format('SELECT @schema@.escalate_these(%L, $1)', t), v_ids);
    END IF;
    PERFORM @schema@.escalate_these(t, v_ids);
    RETURN cardinality(v_ids);
END
$$;

-- escalate_these: the writing half.
CREATE OR REPLACE FUNCTION @schema@.escalate_these(t timestamptz, p_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.tool_operations o SET escalate_at = NULL, escalated_at = t WHERE o.operation_id = ANY (p_ids);
    INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind, detail)
    SELECT t, o.operation_id, o.attempts, o.dispatch_owner, o.claimed_revision, l.epoch, 'escalated',
           jsonb_build_object('first_sent_at', o.first_sent_at, 'queries', o.queries, 'capability', o.capability)
      FROM @schema@.tool_operations o LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE o.operation_id = ANY (p_ids) ORDER BY o.operation_id;
    PERFORM @schema@.emit_operations(t, array_agg(o.operation_id ORDER BY o.operation_id),
                array_agg('operation.unknown'::text), array_agg('{"why": "escalated"}'::jsonb))
       FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_ids) AND o.status = 'unknown';
    PERFORM @schema@.watch_calls(t, p_ids);
END
$$;
