-- Records how a run has failed. Internal.

-- note_failure: for a locked run that has committed a failed attempt. p_failure is "interrupted" if the attempt timed out or lost its
-- process, and "call" if a call or child failed it.
CREATE OR REPLACE FUNCTION @schema@.note_failure(p_t timestamptz, p_run_id uuid, p_failure text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_failure = 'interrupted' THEN
        UPDATE @schema@.agent_runs r SET interrupted_at = p_t WHERE r.run_id = p_run_id;
    ELSE
        UPDATE @schema@.agent_runs r SET failed_by_call = true WHERE r.run_id = p_run_id AND r.status = 'failed';
    END IF;
END $$;

DROP FUNCTION IF EXISTS @schema@.reports_failure, @schema@.literal_prefix, @schema@.keeps_names;
