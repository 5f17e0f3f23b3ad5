-- A timeout waits until the topics that can satisfy its wait have been read. Internal; callers hold the run's lock.

-- reason_after_intake: for wake_runs(), about a run whose stored wait has reached its end. Returns why it wakes, or NULL to hold it.
-- While it is held, only a signal that was sent in time and the run's deadline wake it: everything else came after the timeout.
CREATE OR REPLACE FUNCTION @schema@.reason_after_intake(p_run_id uuid, p_reason text, t timestamptz) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r record;
    b record;
BEGIN
    SELECT a.tenant_id, a.task_id, a.wait_signal, a.wait_until, a.deadline, a.updated_at, a.open_waits IS NOT NULL AS is_sdk INTO r
    FROM @schema@.agent_runs a WHERE a.run_id = p_run_id;
    IF r.wait_signal LIKE '%@%' AND @schema@.match_late_events(t, p_run_id) AND p_reason = 'timeout' THEN
        p_reason := 'signal';
    END IF;
    b := @schema@.intake_bounds(p_run_id, t);
    IF p_reason <> 'timeout' AND (b.cutoff IS NULL AND b.as_of >= r.wait_until OR EXISTS (
        -- The limit keeps the cost of a signal independent of the late ones before it.
        SELECT FROM unnest(string_to_array(r.wait_signal, ' ')) AS w(name)
        CROSS JOIN LATERAL (SELECT coalesce(s.sent_at, s.created_at) AS at FROM @schema@.signals s
                            WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.name = w.name AND s.consumed_by IS NULL
                              AND coalesce(s.run_id, p_run_id) = p_run_id LIMIT 100) s
        WHERE s.at <= b.cutoff)) THEN
        RETURN p_reason;
    ELSIF b.as_of >= r.wait_until THEN
        RETURN 'timeout';
    ELSIF r.deadline <= t THEN
        RETURN 'deadline';
    ELSIF r.is_sdk AND NOT b.exact AND r.wait_until > r.updated_at THEN
        RETURN 'timeout'; -- a step's back-off, which the SDK ends by its clock and not by as_of
    END IF;
    UPDATE @schema@.agent_runs a SET held_revision = a.revision WHERE a.run_id = p_run_id AND a.held_revision IS DISTINCT FROM a.revision;
    IF b.topic IS NOT NULL THEN
        INSERT INTO @schema@.held_timeouts VALUES (p_run_id, b.topic, b.needed)
        ON CONFLICT (run_id) DO UPDATE SET topic = excluded.topic, due_at = excluded.due_at;
        -- Timers that stayed due would fill every sweep's batch.
        UPDATE @schema@.timers m SET at = least(r.deadline, t + interval '1 hour') WHERE m.run_id = p_run_id;
    ELSE
        UPDATE @schema@.timers m SET at = t WHERE m.run_id = p_run_id;
    END IF;
    RETURN NULL;
END $$;

-- timely_context: the as_of and signals to show to an overdue run, given its pending signals.
-- A signal's `at` becomes the time when Kafka received it. That time never decreases within a partition, so their order is kept.
-- p_whole: p_signals is not limited by a window.
CREATE OR REPLACE FUNCTION @schema@.timely_context(p_run_id uuid, t timestamptz, p_signals jsonb, p_whole boolean DEFAULT false,
    OUT as_of timestamptz, OUT signals jsonb)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    b     record := @schema@.intake_bounds(p_run_id, t);
    v_cut boolean;
BEGIN
    -- SDKs cannot read an infinite time.
    as_of := greatest(b.as_of, 'epoch');
    IF b.waived IS NOT NULL THEN
        INSERT INTO @schema@.forced_timeouts VALUES (p_run_id, b.last_due, b.waived, t) ON CONFLICT DO NOTHING;
    END IF;
    IF p_signals IS NULL THEN
        RETURN;
    END IF;
    WITH dated AS (
        SELECT u.item, u.n, bool_or(u.item ? 'awaited') OVER (PARTITION BY u.item -> 'name') AS awaited,
               CASE WHEN s.sent_at IS NULL THEN (u.item ->> 'at')::timestamptz
                    ELSE min(s.sent_at) OVER (PARTITION BY s.sent_via ORDER BY u.n DESC) END AS at
        FROM @schema@.agent_runs r
        CROSS JOIN jsonb_array_elements(p_signals) WITH ORDINALITY AS u(item, n)
        LEFT JOIN LATERAL (SELECT x.sent_at, x.sent_via FROM @schema@.signals x
                           WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id AND x.signal_id = u.item ->> 'signal_id' OFFSET 0) s ON true
        WHERE r.run_id = p_run_id),
    shown AS (
        -- A wait looks only at the first signal of its name, so a late one must not stand before one that was in time.
        SELECT d.*, d.at > b.first_due AS late, row_number() OVER (PARTITION BY d.item -> 'name' ORDER BY d.at > b.first_due, d.n) AS nth
        FROM dated d WHERE d.at <= coalesce(b.cutoff, 'infinity'))
    SELECT jsonb_agg(s.item - 'awaited' || jsonb_build_object('at', s.at)
                     || CASE WHEN s.awaited AND s.nth = 1 THEN jsonb '{"awaited": true}' ELSE '{}' END ORDER BY s.late, s.n),
           EXISTS (SELECT FROM dated d WHERE d.item ? 'more' AND d.at > least(b.first_due, b.cutoff))
    INTO signals, v_cut FROM shown s;
    -- A window that ends with a late signal may hide one that was in time. The rest of the queue arrived after the deadline,
    -- so reading it does not cost in proportion to a backlog.
    IF v_cut AND NOT p_whole THEN
        SELECT c.signals INTO signals FROM @schema@.agent_runs r,
            @schema@.timely_context(p_run_id, t, @schema@.pending_signals(r.run_id, r.tenant_id, r.task_id,
                                                                          coalesce(r.wait_signal, r.awaited_signal), 100000), true) c
        WHERE r.run_id = p_run_id;
    END IF;
END $$;

-- release_timeouts: locks and returns held runs whose topic has caught up, for the sweep to wake. Also does the sweep's upkeep.
-- Locks (all SKIP LOCKED): intake_topics, runs, forced_timeouts.
CREATE OR REPLACE FUNCTION @schema@.release_timeouts(t timestamptz, p_limit integer) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_due  uuid[];
    v_runs uuid[];
    v_gone text[];
BEGIN
    PERFORM @schema@.waive_topics(t);
    v_due := ARRAY(SELECT h.run_id FROM @schema@.intake_topics k
                   CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.held_timeouts x
                                       WHERE x.topic = k.topic AND x.due_at <= greatest(k.read_until + @schema@.intake_grace(), k.waived_until)
                                       ORDER BY x.due_at LIMIT p_limit) h
                   LIMIT p_limit);
    IF v_due <> '{}' THEN
        v_runs := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_due) FOR NO KEY UPDATE SKIP LOCKED);
        DELETE FROM @schema@.held_timeouts h
        WHERE h.run_id = ANY (v_due)
          AND (h.run_id = ANY (v_runs) OR NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = h.run_id OFFSET 0));
        -- If this sweep cannot wake a run, the next one finds its timer.
        UPDATE @schema@.timers m SET at = t FROM @schema@.agent_runs r
        WHERE m.run_id = ANY (v_runs) AND r.run_id = m.run_id AND r.wait_until <= t;
    END IF;
    v_gone := ARRAY(SELECT k.topic FROM @schema@.intake_topics k
                    WHERE k.routes = '{}' AND k.declared_at < t - interval '1 hour'
                      AND NOT EXISTS (SELECT FROM @schema@.held_timeouts h WHERE h.topic = k.topic OFFSET 0) FOR UPDATE SKIP LOCKED);
    IF v_gone <> '{}' THEN
        DELETE FROM @schema@.intake_partitions p WHERE p.topic = ANY (v_gone);
        DELETE FROM @schema@.intake_topics k WHERE k.topic = ANY (v_gone);
    END IF;
    DELETE FROM @schema@.forced_timeouts f WHERE f.ctid = ANY (ARRAY(
        SELECT x.ctid FROM @schema@.forced_timeouts x WHERE x.reported = ANY ('{f,t}') AND x.fired_at < t - interval '1 hour'
        LIMIT p_limit FOR UPDATE SKIP LOCKED));
    RETURN v_runs;
END $$;
