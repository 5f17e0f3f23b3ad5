-- input_conflict: the failure of a submission whose task ID was submitted with another input. p_run_id is the task's
-- last run, present or purged. NULL if the input is the same, or if either digest is unknown. Internal.
CREATE OR REPLACE FUNCTION @schema@.input_conflict(s @schema@.submission, p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_first bytea := coalesce(
        (SELECT purged.input_digest FROM @schema@.purged_runs purged WHERE purged.run_id = p_run_id),
        (SELECT task.input_digest FROM @schema@.agent_tasks task
         WHERE task.tenant_id = s.tenant_id AND task.task_id = s.task_id AND task.active_run_id = p_run_id));
BEGIN
    RETURN CASE WHEN v_first <> s.input_digest THEN jsonb_build_object(
        'reason', 'request_conflict', 'run_id', p_run_id,
        'detail', format('task "%s" already has run %s with another input; use another task ID', s.task_id, p_run_id))
    END;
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
