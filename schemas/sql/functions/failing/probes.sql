-- Ends a long backoff soon after its cause: one run of an error group is tried each minute, and its progress wakes the others.
-- Internal, for the sweep. Only rows of failing_work with an error_group take part. Locks (SKIP LOCKED): failing_work, runs.

-- wake_group: of the p_limit runs of a group whose errors are oldest and not after p_before, wakes those that still sleep in that
-- backoff. All of them leave the group until their next error. o_seen counts them.
CREATE OR REPLACE FUNCTION @schema@.wake_group(t timestamptz, p_handler text, p_group text, p_before timestamptz, p_limit integer,
    OUT o_woken uuid[], OUT o_seen integer)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(
        SELECT f.run_id FROM (SELECT x.run_id FROM @schema@.failing_work x
                              WHERE x.name = p_handler AND x.error_group = p_group AND x.failed_at <= p_before AND (x.keep_until > t) IS NOT TRUE
                              ORDER BY x.failed_at LIMIT p_limit FOR UPDATE SKIP LOCKED) f,
                             LATERAL (SELECT FROM @schema@.agent_runs r WHERE r.run_id = f.run_id FOR NO KEY UPDATE SKIP LOCKED) r);
BEGIN
    o_seen := cardinality(v_runs);
    -- After an error of the function, a later revision means that it has asked for a delay.
    o_woken := ARRAY(SELECT f.run_id FROM @schema@.failing_work f
                     WHERE f.subject = ANY (v_runs::text[]) AND @schema@.failing_state(f.run_id) ->> 'state' = 'retrying'
                       AND (SELECT r.wait_mode IS NOT NULL AND r.woke_reason IS NULL AND (f.in_step OR r.revision = f.revision)
                            FROM @schema@.agent_runs r WHERE r.run_id = f.run_id));
    UPDATE @schema@.failing_work f SET error_group = NULL, probes = coalesce(f.probes, 0) + 1 WHERE f.subject = ANY (v_runs::text[]);
    PERFORM @schema@.retry_runs_now(t, o_woken) WHERE o_woken <> '{}';
END $$;

-- probe_groups: tries one run of each of the ten groups that follow p_after, in a circle. Returns the last of them.
CREATE OR REPLACE FUNCTION @schema@.probe_groups(t timestamptz, p_handler text, p_after text) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_groups text[] := '{}';
    w        record;
BEGIN
    WHILE cardinality(v_groups) < 10 LOOP
        p_after := coalesce((SELECT min(f.error_group) FROM @schema@.failing_work f WHERE f.name = p_handler AND f.error_group > p_after),
                            (SELECT min(f.error_group) FROM @schema@.failing_work f WHERE f.name = p_handler AND f.error_group > ''));
        EXIT WHEN p_after IS NULL OR p_after = ANY (v_groups);
        v_groups := v_groups || p_after;
        FOR n IN 1 .. 100 LOOP -- passes over runs that have recovered or are awake
            w := @schema@.wake_group(t, p_handler, p_after, 'infinity', 1);
            EXIT WHEN w.o_seen = 0 OR w.o_woken <> '{}';
        END LOOP;
        INSERT INTO @schema@.failing_probes (run_id, handler, error_group, at) SELECT id, p_handler, p_after, t FROM unnest(w.o_woken) id
        ON CONFLICT (run_id) DO NOTHING;
    END LOOP;
    RETURN v_groups[cardinality(v_groups)];
END $$;

-- probe_passed: true if the run got past its error, false if it failed again or ended otherwise, NULL until then.
CREATE OR REPLACE FUNCTION @schema@.probe_passed(p @schema@.failing_probes) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_status text := (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = p.run_id);
    f        @schema@.failing_work;
BEGIN
    SELECT * INTO f FROM @schema@.failing_work x WHERE x.subject = p.run_id::text;
    RETURN CASE WHEN v_status IS DISTINCT FROM 'running' THEN v_status IS NOT DISTINCT FROM 'succeeded'
                WHEN NOT @schema@.is_failing(f) OR f.since > p.at THEN true
                WHEN f.failed_at > p.at OR f.failed_at IS NULL THEN false END;
END $$;

-- follow_probes: wakes up to p_limit runs of the handler's groups whose probe has passed.
CREATE OR REPLACE FUNCTION @schema@.follow_probes(t timestamptz, p_handler text, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_passed boolean;
    p        @schema@.failing_probes;
BEGIN
    FOR p IN SELECT * FROM @schema@.failing_probes x WHERE x.handler = p_handler ORDER BY x.at LOOP
        v_passed := p.passed_at IS NOT NULL OR @schema@.probe_passed(p);
        IF v_passed THEN
            p.passed_at := coalesce(p.passed_at, t);
            p_limit := p_limit - (@schema@.wake_group(t, p_handler, p.error_group, p.passed_at, p_limit)).o_seen;
        END IF;
        IF v_passed AND p_limit = 0 THEN
            UPDATE @schema@.failing_probes x SET passed_at = p.passed_at WHERE x.run_id = p.run_id;
        ELSIF v_passed IS NOT NULL OR p.at < t - interval '1 hour' THEN -- by then the others have had their own turn
            DELETE FROM @schema@.failing_probes x WHERE x.run_id = p.run_id;
        END IF;
    END LOOP;
END $$;

-- probe_failing_runs: one round for each handler with such runs. A handler wakes 50 runs a second, and at most 250 at once.
CREATE OR REPLACE FUNCTION @schema@.probe_failing_runs(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_name  text := '';
    v_names text[] := '{}';
    h       @schema@.failing_handlers;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('@schema@.probe_failing_runs', 0)) THEN
        RETURN;
    END IF;
    LOOP -- found here, because commits that inserted these rows would wait for each other
        v_name := (SELECT min(f.name) FROM @schema@.failing_work f WHERE f.name > v_name AND f.error_group IS NOT NULL);
        EXIT WHEN v_name IS NULL;
        v_names := v_names || v_name;
        INSERT INTO @schema@.failing_handlers (handler, probed_at, followed_at) VALUES (v_name, t, t) ON CONFLICT DO NOTHING;
    END LOOP;
    FOR h IN SELECT * FROM @schema@.failing_handlers x WHERE x.followed_at NOT BETWEEN t - interval '1 second' AND t LOOP
        PERFORM @schema@.follow_probes(t, h.handler, least(250, 50 * abs(extract(epoch FROM t - h.followed_at)))::integer);
        IF h.probed_at NOT BETWEEN t - interval '1 minute' AND t THEN
            h.last_group := @schema@.probe_groups(t, h.handler, h.last_group);
            h.probed_at := t;
        END IF;
        IF h.handler = ANY (v_names) OR EXISTS (SELECT FROM @schema@.failing_probes p WHERE p.handler = h.handler) THEN
            UPDATE @schema@.failing_handlers x SET probed_at = h.probed_at, last_group = h.last_group, followed_at = t WHERE x.handler = h.handler;
        ELSE
            DELETE FROM @schema@.failing_handlers x WHERE x.handler = h.handler;
        END IF;
    END LOOP;
END $$;
