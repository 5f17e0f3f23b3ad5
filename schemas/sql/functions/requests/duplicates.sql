-- duplicate_detail: {"content_differs": true} if a record that is dropped for its task ID differs from the submission that
-- started the run's chain. NULL if it is the same, or if that request is no longer kept. Internal.
CREATE OR REPLACE FUNCTION @schema@.duplicate_detail(p_run_id uuid, p_digest text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT '{"content_differs": true}'::jsonb
              FROM @schema@.agent_runs r
             CROSS JOIN LATERAL (SELECT coalesce(k.origin_run_id, x.run_id) AS run_id, coalesce(k.origin_at, x.created_at) AS created_at
                                   FROM @schema@.agent_runs x LEFT JOIN @schema@.run_links k ON k.run_id = x.run_id
                                  WHERE x.run_id = r.first_run_id OFFSET 0) f
             CROSS JOIN LATERAL (SELECT a.digest FROM @schema@.requests a
                                  WHERE a.created_at = f.created_at AND a.run_id = f.run_id AND a.outcome = 'created' OFFSET 0) q
             WHERE r.run_id = p_run_id AND q.digest <> p_digest LIMIT 1);
END $$;

-- handler_mismatch: the failure of a submission whose task ID belongs to a run, present or purged, of another handler. As a
-- duplicate it would get that run's output. NULL if the handler is the same or unknown. Internal.
CREATE OR REPLACE FUNCTION @schema@.handler_mismatch(p_run_id uuid, p_task text, p_handler text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_handler text := coalesce((SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = p_run_id),
                               (SELECT p.handler FROM @schema@.purged_runs p WHERE p.run_id = p_run_id));
BEGIN
    RETURN CASE WHEN v_handler <> p_handler THEN jsonb_build_object('reason', 'handler_mismatch', 'detail',
        format('task "%s" already exists with handler "%s", not "%s"; use another task ID', p_task, v_handler, p_handler)) END;
END $$;
