-- What follows from a replay that diverged. Internal.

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
