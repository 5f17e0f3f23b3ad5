-- withdraw_calls: cancels the named calls that still wait for approval. Internal, for commit_step.
-- p_steps has, for each run, step IDs separated by spaces. The caller holds the runs' locks, which an approval needs too, so exactly
-- one of the two applies. The caller wakes the runs that wait. Locks: operations.
CREATE OR REPLACE FUNCTION @schema@.withdraw_calls(t timestamptz, p_run_ids uuid[], p_steps text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    w record;
BEGIN
    SELECT array_agg(o.operation_id) AS ids, array_agg(DISTINCT o.run_id) AS runs INTO w
    FROM (SELECT x.operation_id, x.run_id FROM @schema@.tool_operations x
          WHERE x.run_id = ANY (p_run_ids) AND x.approval = 'pending' AND x.status IN ('prepared', 'unknown')
            AND x.attempts = x.attempts_not_sent AND x.compensates IS NULL
            AND x.step_id = ANY (string_to_array(p_steps[array_position(p_run_ids, x.run_id)], ' '))
          ORDER BY x.operation_id || '' FOR NO KEY UPDATE) o;
    PERFORM @schema@.cancel_operations(t, w.ids);
    -- The holder of a run that goes on executing gets a notice.
    PERFORM @schema@.wake_runs(array_agg(r.run_id), t) FROM @schema@.agent_runs r WHERE r.run_id = ANY (w.runs) AND r.wait_mode IS NULL;
END $$;
