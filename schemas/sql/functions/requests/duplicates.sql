-- duplicate_detail: {"content_differs": true} if a record that is dropped for its task ID differs from the submission that
-- started the run's chain. NULL if it is the same, or if that request is no longer kept. Internal.
CREATE OR REPLACE FUNCTION @schema@.duplicate_detail(p_run_id uuid, p_digest text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT '{"content_differs": true}'::jsonb
              FROM @schema@.agent_runs r
             CROSS JOIN LATERAL (SELECT x.run_id, x.created_at FROM @schema@.agent_runs x WHERE x.run_id = r.first_run_id OFFSET 0) f
             CROSS JOIN LATERAL (SELECT a.digest FROM @schema@.requests a
                                  WHERE a.created_at = f.created_at AND a.run_id = f.run_id AND a.outcome = 'created' OFFSET 0) q
             WHERE r.run_id = p_run_id AND q.digest <> p_digest LIMIT 1);
END $$;
