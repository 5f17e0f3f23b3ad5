-- apply_notes: stores what the pod has read in a decision of a locked run. The database cannot read that, because it may be encrypted.
-- Internal. "rollback" is the request that a retry keeps. "step_failures" counts the steps and waits that failed. "failure" is "interrupted"
-- if the attempt timed out or lost its process, "call" if the failure of an action ended it, and "input" for invalid_input.
-- "error" is "step", "attempt" or "crash" if the run goes on after the unexpected error p_failure. "requested" marks a retry that
-- uses no attempt. "mismatch": an entity's event does not match its type. For the rest, see note_steps() and cleanup_guards.sql.
CREATE OR REPLACE FUNCTION @schema@.apply_notes(p_t timestamptz, p_run_id uuid, p_notes jsonb, p_failure jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_notes ? 'error' THEN
        PERFORM @schema@.note_run_error(p_t, p_run_id, p_notes ->> 'error' = 'step', (p_notes ->> 'error' = 'crash')::integer,
                                        CASE WHEN p_notes ->> 'error' = 'step' THEN p_failure END);
    END IF;
    IF p_notes ?| '{failed_steps,ended_steps,function_ended,forgotten_undos}' THEN
        PERFORM @schema@.note_steps(p_t, p_run_id, p_notes);
    END IF;
    IF p_notes ? 'skips_work' THEN
        UPDATE @schema@.agent_runs r SET skips_work = (p_notes -> 'skips_work')::boolean
        WHERE r.run_id = p_run_id AND p_notes -> 'skips_work' IS DISTINCT FROM to_jsonb(r.skips_work);
    END IF;
    IF p_notes ? 'tool_steps' THEN
        PERFORM @schema@.note_tool_steps(p_t, p_run_id, p_notes -> 'tool_steps');
    END IF;
    IF p_notes ?| '{rollback,step_failures,failure}' THEN
        UPDATE @schema@.agent_runs r
        SET kept_rollback = coalesce(p_notes ->> 'rollback', r.kept_rollback),
            step_failed_at = CASE WHEN NOT p_notes ? 'step_failures' THEN r.step_failed_at
                                  WHEN p_notes -> 'step_failures' = '1' AND r.step_failed_at IS NULL THEN p_t ELSE 'infinity' END,
            interrupted_at = CASE WHEN p_notes ->> 'failure' = 'interrupted' THEN p_t ELSE r.interrupted_at END,
            input_rejected = nullif(p_notes ->> 'failure' = 'input' AND r.status = 'failed'
                                    AND NOT (p_notes ? 'mismatch' AND @schema@.mismatch_stops_key(r)), false),
            failed_by_call = nullif(p_notes ->> 'failure' = 'call' AND r.status = 'failed', false)
        WHERE r.run_id = p_run_id;
    END IF;
END $$;
