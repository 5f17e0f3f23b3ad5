-- A run waits while a pod may still be executing a cancelled run of its chain, and for awaited_run(). Internal.

-- delay_starts: parks those of these new runs that have to wait. One that is queued for a key is checked at its admission.
CREATE OR REPLACE FUNCTION @schema@.delay_starts(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                          WHERE r.run_id = ANY (p_run_ids) AND (r.wait_mode IS NULL OR r.wait_until IS NOT NULL)
                            AND ((r.prev_run_id IS NOT NULL AND @schema@.follows_executing_run(r.run_id))
                                 OR @schema@.blocking_run(r.after_undos_of) IS NOT NULL));
BEGIN
    IF v_ids = '{}' THEN
        RETURN;
    END IF;
    WITH parked AS (UPDATE @schema@.agent_runs r SET wait_mode = 'none', wait_until = NULL, delayed_start = r.wait_until
                    WHERE r.run_id = ANY (v_ids) RETURNING r.run_id, r.tenant_id)
    INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT 'start_retry', p.run_id, p.tenant_id FROM parked p;
    PERFORM @schema@.requeue_pending(v_ids);
END $$;

-- start_retries: applies locked start_retry follow-ups. o_done: those that are finished. o_runs: the runs that are now ready.
-- Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.start_retries(p_ids bigint[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    o_runs := ARRAY(SELECT f.subject::uuid FROM @schema@.followups f WHERE f.id = ANY (p_ids));
    o_runs := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                    WHERE r.run_id = ANY (o_runs) AND r.status = 'pending' AND NOT @schema@.follows_executing_run(r.run_id)
                      AND @schema@.blocking_run(r.after_undos_of) IS NULL FOR NO KEY UPDATE SKIP LOCKED);
    UPDATE @schema@.agent_runs r
    SET (wait_mode, wait_until) = (SELECT 'none', r.delayed_start WHERE r.delayed_start > clock_timestamp()),
        woke_reason = NULL, updated_at = clock_timestamp()
    WHERE r.run_id = ANY (o_runs);
    UPDATE @schema@.followups f SET due_at = coalesce(@schema@.next_undo_check(@schema@.awaited_run(f.subject::uuid)), f.due_at)
    WHERE f.id = ANY (p_ids);
    PERFORM @schema@.requeue_pending(o_runs);
    o_done := ARRAY(SELECT f.id FROM (SELECT x.id, x.subject::uuid AS run_id FROM @schema@.followups x WHERE x.id = ANY (p_ids) OFFSET 0) f
                    WHERE f.run_id = ANY (o_runs) OR (SELECT r.status = 'pending' FROM @schema@.agent_runs r WHERE r.run_id = f.run_id) IS NOT TRUE);
END $$;
