-- What follows from a replay that diverged. Internal.

-- failed_by_divergence: whether a run, or a child that it waited for, failed because the code no longer fits what was recorded.
-- That includes a deadline or crash loop that ended the run before a build had replayed it.
CREATE OR REPLACE FUNCTION @schema@.failed_by_divergence(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE failed AS (
            SELECT r.run_id, r.diverged FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.status = 'failed'
            UNION ALL
            SELECT r.run_id, r.diverged FROM failed f
            CROSS JOIN LATERAL (SELECT x.run_id, x.operation_id FROM @schema@.child_runs x WHERE x.parent_run_id = f.run_id OFFSET 0) c
            CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = c.run_id OFFSET 0) r
            WHERE r.status = 'failed' AND (SELECT NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
                                           FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id))
        SELECT FROM failed f WHERE f.diverged);
END $$;

-- follows_divergence: whether an ended run failed by divergence, or was cancelled because a parent did. Its effects are healthy
-- and a retry with the right code needs them, so nothing may undo them automatically.
CREATE OR REPLACE FUNCTION @schema@.follows_divergence(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    WHILE (SELECT r.status = 'cancelled' FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) LOOP
        p_run_id := (SELECT c.parent_run_id FROM @schema@.child_runs c
                     WHERE c.run_id = p_run_id AND (SELECT o.status = 'dispatching' AND NOT o.detached
                                                    FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id) LIMIT 1);
    END LOOP;
    RETURN @schema@.failed_by_divergence(p_run_id);
END $$;

-- unguard_retry: asks that a retry which diverged at an inherited action forget it, in case the action belongs to a patch that
-- has been rolled back. The pod decides that, because the journal may be encrypted (schemas/messages/journal.h).
-- False if the run has recorded something itself, or has already tried this action or 100 others. The run is locked.
CREATE OR REPLACE FUNCTION @schema@.unguard_retry(r @schema@.agent_runs, p_action text) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_entry constant jsonb := jsonb_build_object('type', 'rewind', 'unguard', p_action);
BEGIN
    IF r.prev_run_id IS NULL OR r.fresh OR coalesce(length(p_action), 0) NOT BETWEEN 1 AND 1000
       OR EXISTS (SELECT FROM @schema@.run_journal j WHERE j.run_id = r.run_id)
       OR (SELECT count(*) >= 100 OR bool_or(j.entries -> 0 = v_entry) FROM @schema@.run_journal j
           WHERE j.run_id = r.prev_run_id AND j.revision > (SELECT x.revision FROM @schema@.agent_runs x WHERE x.run_id = r.prev_run_id)) THEN
        RETURN false;
    END IF;
    PERFORM @schema@.append_rewind(r.prev_run_id, v_entry);
    RETURN true;
END $$;
