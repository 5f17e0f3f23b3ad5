-- The run's side of keyed events. Internal; the caller holds the locks of the runs.
-- A wait receives one event and is then removed, so events that a run no longer asks for do not collect in its context.

-- match_events: gives each of these waits the oldest event that its run has not had. Returns the runs that received one.
-- The signal has the time of the event's arrival, which decides races with timers.
CREATE OR REPLACE FUNCTION @schema@.match_events(t timestamptz, p_run_ids uuid[], p_names text[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[];
BEGIN
    WITH matched AS MATERIALIZED (
        SELECT w.run_id, w.name, r.tenant_id, r.task_id, e.seq, e.signal_id, e.payload, e.signal_record, e.received_at, e.sent_at, e.source
        FROM (SELECT DISTINCT * FROM unnest(p_run_ids, p_names)) AS u(run_id, name)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.event_waits x WHERE x.run_id = u.run_id AND x.name = u.name OFFSET 0) w
        CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = w.run_id OFFSET 0) r
        CROSS JOIN LATERAL (
            SELECT * FROM (SELECT * FROM @schema@.keyed_events x WHERE x.tenant_id = w.tenant_id AND x.name = w.name
                           ORDER BY x.seq OFFSET 0) k
            WHERE (k.seq > w.seq OR k.expires_at > t)
              AND NOT EXISTS (SELECT FROM @schema@.signals s
                              WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.signal_id = k.signal_id
                                AND (s.name <> w.name
                                     -- An earlier link consumed it. That run may have been purged.
                                     OR s.consumed_at >= (SELECT n.origin_at FROM @schema@.run_links n WHERE n.run_id = r.first_run_id)
                                     OR (SELECT a.first_run_id FROM @schema@.agent_runs a WHERE a.run_id = s.run_id) = r.first_run_id)
                              OFFSET 0)
            LIMIT 1) e),
    signalled AS (
        INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, run_id, name, payload, signal_record, created_at, sent_at, sent_via)
        SELECT m.tenant_id, m.task_id, m.signal_id, m.run_id, m.name, m.payload, m.signal_record, m.received_at, m.sent_at,
               @schema@.partition_of(m.source)
        FROM matched m ORDER BY 1, 2, 3
        -- An earlier submission of the task had it.
        ON CONFLICT (tenant_id, task_id, signal_id) DO UPDATE
        SET run_id = excluded.run_id, payload = excluded.payload, created_at = excluded.created_at, purged_at = NULL,
            sent_at = excluded.sent_at, sent_via = excluded.sent_via, signal_record = excluded.signal_record,
            seq = excluded.seq, set_aside = NULL,
            consumed_by = NULL, consumed_at = NULL, consumed_revision = NULL, consumed_decision = NULL),
    claimed AS (
        INSERT INTO @schema@.event_claims (seq)
        SELECT DISTINCT m.seq FROM matched m WHERE NOT EXISTS (SELECT FROM @schema@.event_claims c WHERE c.seq = m.seq OFFSET 0)),
    -- IS TRUE prevents a join, which would read the whole table if it was planned while the table was nearly empty.
    ended AS (DELETE FROM @schema@.event_waits w
              WHERE w.run_id = ANY (p_run_ids) AND ((w.run_id, w.name) IN (SELECT m.run_id, m.name FROM matched m)) IS TRUE)
    SELECT array_agg(DISTINCT m.run_id) INTO v_runs FROM matched m;
    RETURN v_runs;
END $$;

-- match_late_events: for a run whose timeout is due. An event that is still being fanned out must not lose to the timer.
CREATE OR REPLACE FUNCTION @schema@.match_late_events(t timestamptz, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN @schema@.match_events(t, array_agg(w.run_id), array_agg(w.name)) IS NOT NULL
    FROM @schema@.event_waits w WHERE w.run_id = p_run_id;
END $$;

-- inherit_events: hands a retry the events of these names that earlier runs of its chain received, even if they have expired.
-- Those that are part of the progress it has kept stay consumed. Returns whether there were any.
CREATE OR REPLACE FUNCTION @schema@.inherit_events(r @schema@.agent_runs, p_names text[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_continued uuid[] := @schema@.continued_runs(r.run_id);
BEGIN
    UPDATE @schema@.signals s
    SET run_id = r.run_id, set_aside = NULL, consumed_by = NULL, consumed_at = NULL, consumed_revision = NULL, consumed_decision = NULL
    WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.name = ANY (p_names) AND s.run_id <> r.run_id
      AND s.run_id = ANY (ARRAY(SELECT @schema@.chain_of(r.first_run_id)))
      AND (s.run_id <> ALL (v_continued) OR coalesce(s.consumed_decision, 'fail') = 'fail');
    RETURN FOUND;
END $$;

-- set_event_waits: makes p_listen, a list of keyed names for each run, the complete set of the runs' waits, and delivers the
-- events that came first. Called after consumed signals are marked.
-- Locks: event names (shared), signals.
CREATE OR REPLACE FUNCTION @schema@.set_event_waits(t timestamptz, p_run_ids uuid[], p_listen text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs      uuid[];
    v_tenants   text[];
    v_names     text[];
    v_signalled uuid[];
    v_new       text[];
    r           @schema@.agent_runs;
BEGIN
    FOR n IN 1 .. coalesce(cardinality(p_run_ids), 0) LOOP
        v_new := coalesce(string_to_array(p_listen[n], ' '), '{}');
        DELETE FROM @schema@.event_waits w WHERE w.run_id = p_run_ids[n] AND w.name <> ALL (v_new);
        CONTINUE WHEN v_new = '{}';
        SELECT * INTO r FROM @schema@.agent_runs a WHERE a.run_id = p_run_ids[n];
        v_new := ARRAY(SELECT unnest(v_new) EXCEPT SELECT w.name COLLATE "default" FROM @schema@.event_waits w WHERE w.run_id = r.run_id);
        CONTINUE WHEN v_new = '{}';
        IF r.prev_run_id IS NOT NULL AND @schema@.inherit_events(r, v_new) THEN
            v_signalled := v_signalled || r.run_id;
        END IF;
        v_new := ARRAY(SELECT unnest(v_new)
                       EXCEPT SELECT s.name FROM @schema@.signals s
                       WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.consumed_by IS NULL AND s.run_id = r.run_id);
        v_names := v_names || v_new;
        v_runs := v_runs || array_fill(r.run_id, ARRAY[cardinality(v_new)]);
        v_tenants := v_tenants || array_fill(r.tenant_id, ARRAY[cardinality(v_new)]);
    END LOOP;
    IF cardinality(v_names) > 0 THEN
        PERFORM @schema@.lock_event_names(v_tenants, v_names, false);
        INSERT INTO @schema@.event_waits (run_id, name, tenant_id, seq)
        SELECT u.*, nextval('@schema@.keyed_event_seq') FROM unnest(v_runs, v_names, v_tenants) u;
        v_signalled := v_signalled || @schema@.match_events(t, v_runs, v_names);
    END IF;
    -- commit_step() wakes the runs that wait. The holder of an executing run needs a notice.
    PERFORM @schema@.wake_runs(ARRAY(SELECT a.run_id FROM @schema@.agent_runs a WHERE a.run_id = ANY (v_signalled) AND a.wait_mode IS NULL), t);
END $$;
