-- apply_notes: stores what the pod has read in the payloads of a commit, which the database cannot read if they are encrypted.
-- Internal; the run is locked. These are all keys of p_notes. A value that a handler sets itself belongs in fence/commit.tbl.h.
--
--   error            "step", "attempt" or "crash": the run goes on after the unexpected error p_failure
--   pod, worker      where that error happened
--   cause            the digest of that error, for rollups/causes.sql
--   group            the same digest, if a probe may end the backoff
--   keep_until       in Unix ms, the end of a step's backoff that no probe may end
--   keeps_delay      a handler without an SDK chose the delay, so a deploy does not end it
--   replanned        [first, longest] backoff in ms of a plan that changes nothing; see back_off_replan()
--   requested        this retry uses no attempt, because the task asked for it
--   silence          the worker of a run without a limit of attempts stopped responding; see note_silence()
--   failure          "interrupted": the attempt timed out or lost its process; "input": invalid_input
--   mismatch         an entity's event does not match its type
--   failed_steps     the names of the steps with an attempt that raised an unexpected error or timed out
--   ended_steps      the names of the steps with an outcome
--   attempts         the subjects of the journal row, if it has only failed attempts; see note_attempts()
--   function_ended   the SDK has stopped all other steps
--   forgotten_undos  the undos of earlier runs whose work this retry does not build on
--   results_seen     the wait is wide, and the worker has the results up to this number; see widen_wait()
--   replays          the handler has no SDK, and begins a journal in their format; advance_runs() stores this one
--   rollback         the rollback request that this retry keeps
CREATE OR REPLACE FUNCTION @schema@.apply_notes(p_t timestamptz, p_run_id uuid, p_notes jsonb, p_failure jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_notes ? 'error' THEN
        PERFORM @schema@.note_run_error(p_t, p_run_id, p_notes ->> 'error' = 'step', (p_notes ->> 'error' = 'crash')::integer,
                                        CASE WHEN p_notes ->> 'error' = 'step' THEN p_failure END, p_notes);
    END IF;
    IF p_notes ? 'silence' THEN
        PERFORM @schema@.note_silence(p_run_id, p_notes ->> 'silence');
    END IF;
    IF p_notes ? 'replanned' THEN
        PERFORM @schema@.back_off_replan(p_t, p_run_id, (p_notes #>> '{replanned,0}')::bigint,
                                         (p_notes #>> '{replanned,1}')::bigint, p_failure);
    END IF;
    IF p_notes ?| '{failed_steps,ended_steps,function_ended,forgotten_undos}' THEN
        PERFORM @schema@.note_steps(p_t, p_run_id, p_notes);
    END IF;
    IF p_notes ? 'attempts' THEN
        PERFORM @schema@.note_attempts(p_run_id, p_notes -> 'attempts');
    END IF;
    IF p_notes ? 'results_seen' THEN
        PERFORM @schema@.widen_wait(p_run_id, (p_notes -> 'results_seen')::integer);
    END IF;
    IF p_notes ?| '{rollback,failure}' THEN
        UPDATE @schema@.agent_runs r
        SET kept_rollback = coalesce(p_notes ->> 'rollback', r.kept_rollback),
            interrupted_at = CASE WHEN p_notes ->> 'failure' = 'interrupted' THEN p_t ELSE r.interrupted_at END,
            input_rejected = nullif(p_notes ->> 'failure' = 'input' AND r.status = 'failed'
                                    AND NOT (p_notes ? 'mismatch' AND @schema@.mismatch_stops_key(r)), false)
        WHERE r.run_id = p_run_id;
    END IF;
END $$;
