-- The one wake rule. Which of these parked runs have what they wait for? They become ready, and the reason is kept until
-- their next commit, so that whoever acquires them, however often, sees the same reason.
-- What a caller must hold: the lock of each run. p_t: the caller's one clock reading, made after its last lock.
-- Returns the run ids it woke (only these deserve a hint). A run that is not parked, or woke already, is left alone.
--   operations  all / any of the named ones are settled
--   signal      one of the names (separated by spaces) has come for the task (or this run) and nobody has consumed it
--   timeout     wait_until was reached        deadline  the run's deadline was reached
-- The timeout of a wait for signals is held back while Kafka may hold one that was sent in time (intake/timeouts.sql).
-- A run whose lease has an owner does not become ready. Its holder gets a notice if the run woke or is executing a step, unless
-- the holder is the process p_caller.
CREATE OR REPLACE FUNCTION @schema@.wake_runs(p_run_ids uuid[], p_t timestamptz, p_caller text DEFAULT NULL) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids     uuid[];
    v_reasons text[];
    v_ready   uuid[];
    v_run     record;
BEGIN
    IF coalesce(cardinality(p_run_ids), 0) = 0 THEN
        RETURN '{}';
    END IF;

    FOR v_run IN
          SELECT r.run_id, l.owner, r.wait_mode IS NOT NULL AND r.woke_reason IS NULL AS waits,
                 r.wait_until <= p_t AND r.failures = 0 AND @schema@.is_overdue(r.open_waits, r.wait_signal, r.wait_until, p_t) AS overdue, CASE
              WHEN r.wait_mode = 'all' AND cardinality(r.wait_operations) > 0 AND NOT EXISTS (
                  SELECT 1 FROM unnest(r.wait_operations) AS w(operation_id)
                  LEFT JOIN LATERAL (SELECT x.status FROM @schema@.tool_operations x WHERE x.operation_id = w.operation_id OFFSET 0) o ON true
                  WHERE coalesce(o.status, 'prepared') IN ('prepared', 'dispatching', 'unknown')) THEN 'operations'
              WHEN r.wait_mode = 'any' AND EXISTS (
                  SELECT 1 FROM unnest(r.wait_operations) AS w(operation_id)
                  JOIN LATERAL (SELECT x.status FROM @schema@.tool_operations x WHERE x.operation_id = w.operation_id OFFSET 0) o ON true
                  WHERE o.status IN ('succeeded', 'failed_final', 'cancelled')) THEN 'operations'
              WHEN r.wait_signal IS NOT NULL AND EXISTS (
                  SELECT FROM unnest(string_to_array(r.wait_signal, ' ')) AS w(name), LATERAL (SELECT FROM @schema@.signals s
                  WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.name = w.name
                    AND s.consumed_by IS NULL AND coalesce(s.run_id, r.run_id) = r.run_id ORDER BY s.seq LIMIT 1) x) THEN 'signal'
              WHEN r.wait_until <= p_t THEN 'timeout'
              WHEN r.deadline <= p_t THEN 'deadline'
          END AS reason
          FROM @schema@.agent_runs r LEFT JOIN @schema@.worker_leases l ON l.run_id = r.run_id
          WHERE r.run_id = ANY (p_run_ids) AND r.status IN ('pending', 'running') ORDER BY r.run_id
    LOOP
        IF v_run.waits THEN
            IF v_run.overdue THEN
                v_run.reason := @schema@.reason_after_intake(v_run.run_id, v_run.reason, p_t);
            END IF;
            CONTINUE WHEN v_run.reason IS NULL;
            v_ids := v_ids || v_run.run_id;
            v_reasons := v_reasons || v_run.reason;
            v_ready := CASE WHEN v_run.owner IS NULL THEN v_ready || v_run.run_id ELSE v_ready END;
        END IF;
        IF v_run.owner IS NOT NULL AND @schema@.process_of(v_run.owner) IS DISTINCT FROM p_caller THEN
            INSERT INTO @schema@.run_notices (process_id, run_id, at) VALUES (@schema@.process_of(v_run.owner), v_run.run_id, p_t);
        END IF;
    END LOOP;

    IF v_ids IS NOT NULL THEN
        UPDATE @schema@.agent_runs r SET woke_reason = u.reason, updated_at = p_t
        FROM unnest(v_ids, v_reasons) AS u(run_id, reason) WHERE r.run_id = u.run_id;
    END IF;
    IF v_ready IS NULL THEN
        RETURN '{}';
    END IF;
    INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since)
    SELECT r.run_id, r.tenant_id, r.handler, r.priority, p_t FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_ready) ORDER BY r.run_id
    ON CONFLICT (run_id) DO NOTHING;
    DELETE FROM @schema@.timers m WHERE m.run_id = ANY (v_ready);
    RETURN v_ready;
END $$;
