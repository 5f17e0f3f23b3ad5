-- The result of a child that succeeded is stale once an operator has changed what it rests on. A retried parent then does not
-- adopt it: it takes the child's newer run, or retries the child. Internal.

-- stale_children: the steps of a run's chain whose latest result is stale; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.stale_children(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN (SELECT array_agg(s.step_id)
            FROM (SELECT DISTINCT ON (o.step_id) o.step_id, @schema@.is_stale_child(o) AS stale
                  FROM @schema@.operations_of_chain(v_chain) o
                  WHERE o.tool_name = 'holdfast.task' ORDER BY o.step_id, o.created_at DESC OFFSET 0) s
            WHERE s.stale);
END $$;

-- standing_steps: the undos of steps whose latest execution an operator has recorded as standing; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.standing_steps(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN (SELECT array_agg(s.step_id) FILTER (WHERE s.undo_state = 'stands')
            FROM (SELECT DISTINCT ON (o.step_id) o.step_id, o.undo_state
                  FROM @schema@.operations_of_chain(v_chain) o
                  WHERE o.tool_name = 'holdfast.undo' AND o.adopted_from IS NULL
                    AND NOT @schema@.undoes_call(o.declaration)
                  ORDER BY o.step_id, o.created_at DESC) s);
END $$;

-- retry_rewind: the journal entry that a retry of this ended run needs, or NULL. The retry forgets what the run did with a stale
-- result. If the database ended the run, its function could not name the failed actions to repeat, so the pod does.
CREATE OR REPLACE FUNCTION @schema@.retry_rewind(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r             @schema@.agent_runs := (SELECT x FROM @schema@.agent_runs x WHERE x.run_id = p_run_id);
    v_standing    jsonb := CASE WHEN @schema@.has_undos(r.first_run_id) THEN '[]'::jsonb END;
    v_notices     text[] := (SELECT array_agg(DISTINCT o.step_id) FROM @schema@.operations_of_chain(r.first_run_id) o
                             WHERE r.status <> 'succeeded' AND @schema@.is_notice(o.tool_name, o.declaration));
    v_requested   jsonb := @schema@.requested_rewind(p_run_id);
    -- requested_rewind() counts stale children as undone, but does not go back past a rollback whose replacement stands.
    v_steps       text[] := CASE WHEN v_requested IS NULL THEN @schema@.stale_children(p_run_id) END;
    v_interrupted boolean := (SELECT @schema@.final_failure(d) ->> 'reason'
                                     IN ('cancelled', 'deadline_exceeded', 'attempts_exhausted')
                              FROM @schema@.run_data d WHERE d.run_id = p_run_id);
BEGIN
    RETURN CASE WHEN num_nonnulls(v_steps, v_requested, v_standing, v_notices) > 0 OR v_interrupted THEN
        jsonb_strip_nulls(jsonb_build_object('type', 'rewind', 'steps', v_steps, 'standing', v_standing, 'interrupted', nullif(v_interrupted, false),
                                             'standing_steps', @schema@.standing_steps(p_run_id), 'notices', v_notices))
        || coalesce(v_requested, '{}') END;
END $$;

-- rewind_for_retry: appends retry_rewind() to the journals of runs that are being retried. The tasks are locked.
CREATE OR REPLACE FUNCTION @schema@.rewind_for_retry(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.append_rewind(u.run_id, e.entry) FROM unnest(array_remove(p_run_ids, NULL)) AS u(run_id),
            @schema@.retry_rewind(u.run_id) AS e(entry) WHERE e.entry IS NOT NULL;
END $$;
