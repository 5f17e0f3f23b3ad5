-- The runs whose code has been executing for a while. Each pod lists them in its report, so a step costs no write.
-- Internal.

-- executing_runs: the runs of live reports, or only p_run_ids. A report is a few seconds old, so this leaves out a run
-- that has since left the pod, and one without steps that has since recorded a result. steps is NULL or the worker's
-- [{name, attempt, since}]. progress_at is NULL until the run has saved progress.
CREATE OR REPLACE FUNCTION @schema@.executing_runs(p_run_ids uuid[] DEFAULT NULL)
RETURNS TABLE (run_id uuid, since timestamptz, worker text, pod text, steps jsonb, progress_at timestamptz)
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    RETURN QUERY
    SELECT DISTINCT ON (e.run_id) e.run_id, e.since, e.worker, p.pod, e.steps, e.progress_at
      FROM @schema@.pod_reports p, jsonb_array_elements(p.workers) w,
           jsonb_to_recordset(w -> 'executing')
               AS e(run_id uuid, since timestamptz, worker text, steps jsonb, progress_at timestamptz)
     WHERE p.expires_at > now()
       AND CASE WHEN p_run_ids IS NULL OR e.run_id = ANY (p_run_ids) THEN
               (SELECT @schema@.pod_of(l.owner) = p.pod AND l.expires_at > now()
                  FROM @schema@.worker_leases l WHERE l.run_id = e.run_id)
               AND (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = e.run_id)
               AND (e.steps IS NOT NULL
                    OR (SELECT j.at > p.seen_at FROM @schema@.run_journal j WHERE j.run_id = e.run_id
                         ORDER BY j.revision DESC LIMIT 1) IS NOT TRUE) END
     ORDER BY e.run_id, e.since DESC;
END $$;

-- executing_by_run: maps those of the runs that are executing to {since, worker, pod}, and steps if p_steps.
CREATE OR REPLACE FUNCTION @schema@.executing_by_run(p_run_ids uuid[], p_steps boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(e.run_id, to_jsonb(e) - 'run_id' - 'progress_at'
                                              - CASE WHEN p_steps THEN '' ELSE 'steps' END)
              FROM @schema@.executing_runs(p_run_ids) e);
END $$;
