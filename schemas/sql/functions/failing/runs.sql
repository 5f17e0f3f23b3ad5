-- Runs that wait after an unexpected error. Internal.

-- no_attempt_limit: the max_attempts of a run that an unexpected error never fails.
CREATE OR REPLACE FUNCTION @schema@.no_attempt_limit() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 2147483647;

-- build_sets: the live builds of each handler or tool, as one comparable value.
CREATE OR REPLACE FUNCTION @schema@.build_sets(p_kind text) RETURNS TABLE (name text, builds text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT b.name, string_agg(DISTINCT b.build, ' ' ORDER BY b.build)
                 FROM (SELECT x.name, x.build FROM @schema@.live_builds(p_kind) x WHERE x.process_id IS NOT NULL
                       UNION ALL -- no run is tied to these builds, so they are not among live_builds()
                       SELECT h.key, h.value FROM @schema@.pod_reports p, jsonb_each_text(p.handler_builds) h
                       WHERE p_kind = 'handler' AND p.expires_at > statement_timestamp()) b
                 GROUP BY 1;
END $$;

-- failing_candidates: the runs for which failing_state() may have a result.
CREATE OR REPLACE FUNCTION @schema@.failing_candidates() RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT f.run_id FROM @schema@.failing_work f WHERE f.kind = 'handler'
                 UNION SELECT w.run_id FROM @schema@.build_waits w WHERE w.kind = 'handler');
END $$;

-- note_run_error: records the error with which a locked run has just committed. p_crashes counts the processes that it has ended.
-- p_notes: see apply_notes(). Probes stop after 1000, because each adds to the run's history, whose size is limited.
CREATE OR REPLACE FUNCTION @schema@.note_run_error(t timestamptz, p_run_id uuid, p_in_step boolean, p_crashes integer, p_failure jsonb,
    p_notes jsonb DEFAULT '{}')
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    f @schema@.failing_work;
    r record;
    v_keep_until timestamptz;
    v_recent     timestamptz[];
BEGIN
    SELECT x.handler, x.revision, x.failures, x.max_attempts = @schema@.no_attempt_limit() AS unlimited INTO r
    FROM @schema@.agent_runs x WHERE x.run_id = p_run_id AND x.status = 'running';
    IF NOT FOUND THEN
        RETURN;
    END IF;
    DELETE FROM @schema@.failing_work x WHERE x.subject = p_run_id::text RETURNING x.* INTO f;
    v_keep_until := greatest(f.keep_until, to_timestamp((p_notes ->> 'keep_until')::bigint / 1000.0));
    v_recent := t || ARRAY(SELECT e FROM unnest(f.recent_errors[:99]) e WHERE e > t - interval '70 s'); -- for rollups
    IF NOT (f.in_step OR r.failures > 1) OR @schema@.has_recorded(p_run_id, f.revision, r.revision) THEN
        f := NULL; -- it had recovered
    END IF;
    p_crashes := CASE WHEN p_crashes > 0 AND r.unlimited THEN p_crashes + coalesce(f.crashes, 0) ELSE 0 END;
    INSERT INTO @schema@.failing_work (subject, kind, name, run_id, since, check_at, builds, revision, in_step, crashes,
                                       failed_at, recent_errors, keep_until, probes, error_group, places, cause)
    VALUES (p_run_id::text, 'handler', r.handler, p_run_id, coalesce(f.since, @schema@.inherited_since(p_run_id), t), t + interval '1 minute',
            CASE WHEN r.unlimited AND NOT p_notes ? 'keeps_delay'
                 THEN coalesce((SELECT s.builds FROM @schema@.build_sets('handler') s
                                WHERE s.name = r.handler), '') END,
            r.revision, p_in_step, p_crashes, t, v_recent, v_keep_until, f.probes,
            CASE WHEN r.unlimited AND coalesce(f.probes, 0) < 1000 THEN p_notes ->> 'group' END,
            @schema@.with_place(f.places,
                                concat('worker ' || (p_notes ->> 'worker') || ' of ') || 'pod ' || (p_notes ->> 'pod')),
            p_notes ->> 'cause');
    IF @schema@.has_other_pod(p_notes ->> 'pod', r.handler) THEN
        UPDATE @schema@.worker_leases l SET failed_on = p_notes ->> 'pod' WHERE l.run_id = p_run_id;
    END IF;
    UPDATE @schema@.run_data d SET failure = p_failure WHERE d.run_id = p_run_id AND p_failure IS NOT NULL;
    IF p_crashes >= @schema@.crash_limit() THEN
        UPDATE @schema@.agent_runs x SET wait_until = NULL WHERE x.run_id = p_run_id;
    END IF;
END $$;

-- builds_at_attempt: as build_sets(), for the workers that were live when the run was last leased.
CREATE OR REPLACE FUNCTION @schema@.builds_at_attempt(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r record;
BEGIN
    SELECT x.handler,
           greatest(x.started_at, (SELECT max(e.at) FROM @schema@.run_epochs e WHERE e.run_id = p_run_id)) AS at
    INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    RETURN (SELECT string_agg(DISTINCT b.build, ' ' ORDER BY b.build) FROM @schema@.pod_builds b
            WHERE b.expires_at > r.at AND b.since <= r.at AND r.handler = ANY (b.handlers));
END $$;

-- note_silence: after note_run_error(), parks a run that blocks its worker. p_silence is blocked if that is certain.
-- It is reachable if the run was alone on a worker that stayed connected, which counts the second time in a row.
-- Silence takes minutes to show, so a build that was deployed meanwhile still gets its turn.
CREATE OR REPLACE FUNCTION @schema@.note_silence(p_run_id uuid, p_silence text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.failing_work f
    SET in_step = true, crashes = @schema@.crash_limit(),
        builds = coalesce(@schema@.builds_at_attempt(p_run_id),
                          (SELECT s.builds FROM @schema@.build_sets('handler') s WHERE s.name = f.name), '')
    WHERE f.subject = p_run_id::text AND (p_silence = 'blocked' OR (p_silence = 'reachable' AND f.crashes >= 2));
    IF FOUND THEN
        UPDATE @schema@.agent_runs r SET wait_until = NULL WHERE r.run_id = p_run_id;
    END IF;
END $$;

-- block_crashing_runs: parks runs that keep losing their pod. The caller holds the locks of their leases and of the runs.
CREATE OR REPLACE FUNCTION @schema@.block_crashing_runs(t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.worker_leases l SET owner = NULL, expires_at = t, ran_out = false, lapsed_at = NULL, updated_at = t
    WHERE l.run_id = ANY (p_run_ids);
    DELETE FROM @schema@.ready y WHERE y.run_id = ANY (p_run_ids);
    -- Once it is resumed, it is still a suspect and has one attempt.
    UPDATE @schema@.agent_runs r
    SET attempts = @schema@.crash_limit() - 1, failures = r.failures + 1, interrupted_at = t, updated_at = t, has_waited = true,
        wait_mode = 'none', wait_operations = NULL, wait_signal = NULL, woke_reason = NULL,
        awaited_signal = coalesce(r.wait_signal, r.awaited_signal)
    WHERE r.run_id = ANY (p_run_ids);
    PERFORM @schema@.note_run_error(t, id, false, @schema@.crash_limit(),
        '{"reason": "pod_lost", "detail": "the run keeps losing its lease without committing a step; check whether it crashes its pod"}')
    FROM unnest(p_run_ids) id;
    PERFORM @schema@.park_runs(p_run_ids, t);
END $$;
