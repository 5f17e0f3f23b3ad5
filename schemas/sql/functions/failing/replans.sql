-- Runs whose handler repeats a plan that changes nothing; see pool/handlers/replan.c. Internal.

-- back_off_replan: lists a locked run that has just committed such a plan, and shortens its wait to the backoff.
-- Waiting as long as the repetition has lasted doubles the delay each time.
CREATE OR REPLACE FUNCTION @schema@.back_off_replan(t timestamptz, p_run_id uuid, p_first_ms bigint,
    p_longest_ms bigint, p_failure jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    f       @schema@.failing_work;
    r       record;
    v_since timestamptz;
BEGIN
    SELECT x.handler, x.revision INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    DELETE FROM @schema@.failing_work x WHERE x.subject = p_run_id::text RETURNING x.* INTO f;
    v_since := CASE WHEN f.replanned AND f.revision = r.revision - 1 THEN f.since ELSE t END;
    INSERT INTO @schema@.failing_work (subject, kind, name, run_id, since, check_at, builds, revision, in_step, crashes,
                                       failed_at, replanned)
    VALUES (p_run_id::text, 'handler', r.handler, p_run_id, v_since, t + interval '1 minute',
            coalesce((SELECT s.builds FROM @schema@.build_sets('handler') s WHERE s.name = r.handler), ''),
            r.revision, false, 0, t, true);
    UPDATE @schema@.run_data d SET failure = p_failure WHERE d.run_id = p_run_id;
    UPDATE @schema@.agent_runs x
    SET wait_until = least(x.wait_until, t + p_longest_ms * interval '1 ms',
                           t + greatest(t - v_since, p_first_ms * interval '1 ms'))
    WHERE x.run_id = p_run_id;
END $$;
