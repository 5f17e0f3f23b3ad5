-- Ends the backoff of failing work, after a deploy or at an operator's request.

-- retry_runs_now: wakes those of the locked runs that wait. The reason "retry" makes an SDK end the backoff of its steps. Internal.
CREATE OR REPLACE FUNCTION @schema@.retry_runs_now(t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ready uuid[];
BEGIN
    WITH woken AS (
        UPDATE @schema@.agent_runs r SET woke_reason = 'retry', updated_at = t
        WHERE r.run_id = ANY (p_run_ids) AND r.status = 'running' AND r.wait_mode IS NOT NULL AND r.woke_reason IS NULL
        RETURNING r.run_id, (SELECT l.owner FROM @schema@.worker_leases l WHERE l.run_id = r.run_id)
    ), notified AS (
        INSERT INTO @schema@.run_notices (process_id, run_id, at)
        SELECT @schema@.process_of(w.owner), w.run_id, t FROM woken w WHERE w.owner IS NOT NULL)
    SELECT array_agg(w.run_id) INTO v_ready FROM woken w WHERE w.owner IS NULL;
    PERFORM @schema@.queue_runs(v_ready, t);
    DELETE FROM @schema@.timers m WHERE m.run_id = ANY (v_ready);
END $$;

-- retry_calls_now: makes these calls due if they may be sent again, and likewise a probe of their tools. Internal.
-- Locks (SKIP LOCKED): operations, tool_pauses.
CREATE OR REPLACE FUNCTION @schema@.retry_calls_now(t timestamptz, p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    UPDATE @schema@.tool_operations o SET not_before = t WHERE o.operation_id = ANY (ARRAY(
        SELECT x.operation_id FROM @schema@.tool_operations x WHERE x.operation_id = ANY (p_operation_ids) AND (x.not_before > t OR @schema@.keeps_crashing(x))
        FOR NO KEY UPDATE SKIP LOCKED));
    UPDATE @schema@.tool_pauses p SET probe_at = t, probes = 0 WHERE p.tool_name = ANY (ARRAY(
        SELECT x.tool_name FROM @schema@.tool_pauses x
        WHERE x.probe_at > t AND x.probe IS NULL
          AND x.tool_name = ANY (ARRAY(SELECT o.tool_name FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids)))
        FOR NO KEY UPDATE SKIP LOCKED));
END $$;

-- retry_after_deploy: retries up to 1000 runs or calls of each name whose live builds have changed since their last error.
-- In a rolling deploy the old build may take the retry; the work is then retried again when that build has gone. Internal.
-- Locks (all SKIP LOCKED): failing_work, runs, operations, tool_pauses.
CREATE OR REPLACE FUNCTION @schema@.retry_after_deploy(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_subjects text[];
    s          record;
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.failing_work) THEN
        RETURN;
    END IF;
    FOR s IN SELECT k.kind, b.* FROM unnest('{handler,tool}'::text[]) k(kind), @schema@.build_sets(k.kind) b LOOP
        v_subjects := ARRAY(SELECT f.subject FROM @schema@.failing_work f
                            WHERE f.kind = s.kind AND f.name = s.name AND (f.builds < s.builds OR f.builds > s.builds)
                              AND @schema@.is_failing(f) LIMIT 1000 FOR UPDATE SKIP LOCKED);
        CONTINUE WHEN v_subjects = '{}';
        IF s.kind = 'tool' THEN
            PERFORM @schema@.retry_calls_now(t, v_subjects);
        ELSE -- a run that is executing keeps its turn until it waits
            v_subjects := ARRAY(SELECT r.run_id::text FROM @schema@.agent_runs r
                                WHERE r.run_id = ANY (v_subjects::uuid[]) AND r.wait_mode IS NOT NULL AND r.woke_reason IS NULL
                                FOR NO KEY UPDATE SKIP LOCKED);
            PERFORM @schema@.retry_runs_now(t, ARRAY(
                SELECT f.run_id FROM @schema@.failing_work f WHERE f.subject = ANY (v_subjects) AND @schema@.is_failing(f)
                   AND NOT EXISTS (SELECT FROM @schema@.build_waits w WHERE w.subject = f.subject)));
        END IF;
        UPDATE @schema@.failing_work f SET builds = s.builds WHERE f.subject = ANY (v_subjects);
    END LOOP;
END $$;

-- prune_failing_work: forgets work that has recovered or ended. Internal. Locks: failing_work (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.prune_failing_work(t timestamptz, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_subjects text[] := ARRAY(SELECT f.subject FROM @schema@.failing_work f WHERE f.check_at <= t
                               ORDER BY f.check_at LIMIT p_limit FOR UPDATE SKIP LOCKED);
BEGIN
    IF v_subjects <> '{}' THEN
        DELETE FROM @schema@.failing_work f WHERE f.subject = ANY (v_subjects) AND NOT @schema@.is_failing(f);
        UPDATE @schema@.failing_work f SET check_at = t + interval '5 minutes' WHERE f.subject = ANY (v_subjects);
    END IF;
END $$;
