-- What remains of the work of a run that has ended. Internal.

-- standing_effects: returns {calls, can_roll_back} for the last run of a chain if it has failed or was cancelled, and
-- no rollback has dealt with its family's effects; otherwise NULL. calls are entries of describe_call() under the
-- name of the effect, newest first. A family of more than 200 operations is only marked as uncounted.
CREATE OR REPLACE FUNCTION @schema@.standing_effects(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_run   @schema@.agent_runs := (SELECT run FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
    v_calls jsonb;
BEGIN
    IF v_run.status NOT IN ('failed', 'cancelled') OR v_run.continued_as IS NOT NULL THEN
        RETURN NULL;
    ELSIF @schema@.last_of_chain(v_run.first_run_id) <> p_run_id OR @schema@.rolling_back(p_run_id)
          OR (SELECT rollback_row.ended_at >= v_run.updated_at FROM @schema@.rollbacks rollback_row
              WHERE rollback_row.run_id = p_run_id) THEN
        RETURN NULL;
    ELSIF @schema@.is_wide_family(p_run_id, 200) THEN
        RETURN '{"calls": [], "can_roll_back": false, "uncounted": true}';
    END IF;
    SELECT jsonb_agg(entry.call ORDER BY entry.n) INTO v_calls
    FROM (SELECT @schema@.describe_call(@schema@.rollback_call(effect))
                 || jsonb_build_object('operation_id', effect.operation_id, 'step_id', effect.step_id,
                                       'tool_name', effect.tool_name) AS call,
                 @schema@.is_effect(effect.tool_name, effect.capability, effect.declaration, NULL) AS has_effect,
                 row_number() OVER () AS n
          FROM @schema@.rollback_order(@schema@.chain_family(p_run_id), NULL) effect OFFSET 0) entry
    WHERE entry.call ->> 'state' IN ('pending', 'failed') OR (entry.call ->> 'state' = 'kept' AND entry.has_effect);
    RETURN CASE WHEN v_calls IS NOT NULL THEN jsonb_build_object('calls', v_calls, 'can_roll_back',
        v_calls @> '[{"state": "pending"}]' AND NOT @schema@.is_erased(p_run_id)
        AND NOT @schema@.parent_relies_on(p_run_id)) END;
END $$;

-- rollback_counts: returns {undone, kept} of a run's ended rollback. NULL if it has none, or if the run is a child
-- with a wide family that its parent's rollback covered.
CREATE OR REPLACE FUNCTION @schema@.rollback_counts(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_rollback @schema@.rollbacks := (SELECT one FROM @schema@.rollbacks one WHERE one.run_id = p_run_id);
    v_plan     @schema@.rollback_plans;
    v_summary  jsonb;
BEGIN
    IF v_rollback.ended_at IS NULL THEN
        RETURN NULL;
    END IF;
    v_plan := @schema@.ordered_plan(p_run_id);
    IF v_plan.ended_at = v_rollback.ended_at THEN
        v_summary := @schema@.planned_summary(v_plan);
    ELSIF NOT @schema@.is_wide_family(p_run_id, 200) THEN
        v_summary := @schema@.rollback_summary(p_run_id, v_rollback.since, v_rollback.ended_at);
    ELSE
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('undone', v_summary -> 'undone', 'kept', v_summary -> 'kept');
END $$;
