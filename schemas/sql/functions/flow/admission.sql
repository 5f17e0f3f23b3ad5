-- Decides which waiting runs of a key may execute. Internal; the caller holds the lock of flow_apply().

-- charge_starts: takes a token for each admitted run of the key that has started, as of its start. A run that has not started only
-- reserves one. Otherwise runs would collect behind a busy or stopped handler, and then start all at once.
CREATE OR REPLACE FUNCTION @schema@.charge_starts(p_key uuid, p_interval interval, OUT o_full_at timestamptz, OUT o_reserved integer,
    OUT o_reserved_at timestamptz)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_started uuid[];
    s         record;
BEGIN
    SELECT k.full_at, 0 INTO o_full_at, o_reserved FROM @schema@.flow_keys k WHERE k.key = p_key;
    FOR s IN SELECT f.run_id, f.at, (SELECT coalesce(r.started_at, (SELECT min(e.at) FILTER (WHERE e.kind = 'started' AND e.epoch > 0)
                                                                    FROM @schema@.run_events e WHERE e.run_id = r.run_id))
                                     FROM @schema@.agent_runs r WHERE r.run_id = f.run_id AND r.status <> 'pending') AS started_at
             FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state IN ('forming', 'admitted') ORDER BY 3
    LOOP
        IF s.started_at IS NULL THEN
            o_reserved := o_reserved + 1;
            o_reserved_at := greatest(o_reserved_at, s.at);
        ELSE
            o_full_at := greatest(o_full_at, s.started_at) + p_interval;
            v_started := v_started || s.run_id;
        END IF;
    END LOOP;
    IF v_started IS NOT NULL THEN
        UPDATE @schema@.flow_runs f SET state = 'charged' WHERE f.run_id = ANY (v_started);
        UPDATE @schema@.flow_keys k SET full_at = o_full_at WHERE k.key = p_key;
    END IF;
END $$;

-- lock_waiting: false if one of the runs is locked elsewhere, has ended, is about to fail at its deadline, or retries a run that
-- is still executing.
CREATE OR REPLACE FUNCTION @schema@.lock_waiting(t timestamptz, p_run_ids uuid[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN cardinality(p_run_ids) = (SELECT count(*) FILTER (WHERE r.status = 'pending' AND (r.deadline <= t) IS NOT TRUE
                                                               AND (r.prev_run_id IS NULL OR NOT @schema@.follows_executing_run(r.run_id)))
                                     FROM (SELECT x.run_id, x.prev_run_id, x.status, x.deadline FROM @schema@.agent_runs x
                                           WHERE x.run_id = ANY (p_run_ids) FOR NO KEY UPDATE SKIP LOCKED) r);
END $$;

-- admit_next: admits one run or batch of the key whose first waiting run is p_first. o_run: the run, unless it is a new batch.
-- o_later: nothing was admitted; try again at this time.
CREATE OR REPLACE FUNCTION @schema@.admit_next(t timestamptz, p @schema@.flow_policies, p_first @schema@.flow_runs,
    OUT o_run uuid, OUT o_later timestamptz)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_next @schema@.flow_runs := p_first;
BEGIN
    IF @schema@.former_blocker(p_first) IS NOT NULL THEN -- its end makes only its own key due
        o_later := t + least(interval '50 milliseconds' + (t - p_first.at) / 4, interval '10 seconds');
        RETURN;
    END IF;
    IF p_first.batch_size IS NOT NULL AND @schema@.skipped_member(p_first.run_id) IS NOT NULL THEN
        PERFORM @schema@.fail_unexecuted(ARRAY[p_first.run_id], 'waiting', 'batch_not_retried',
            format('task %s was skipped after the retry; retry the other tasks again', @schema@.skipped_member(p_first.run_id)));
        o_later := t + interval '50 milliseconds';
        RETURN;
    END IF;
    IF p.batch_size IS NOT NULL AND p_first.batch_size IS NULL THEN
        o_later := @schema@.close_batch(t, p, p_first);
        RETURN;
    END IF;
    IF p.debounce IS NOT NULL AND p_first.batch_size IS NULL THEN
        SELECT * INTO v_next FROM @schema@.flow_runs f WHERE f.key = p_first.key AND f.state = 'waiting' AND f.batch_size IS NULL
        ORDER BY f.position DESC LIMIT 1;
        o_later := nullif(greatest(t, least(v_next.at + p.debounce, p_first.at + p.debounce_max)), t);
        IF o_later IS NULL AND @schema@.former_blocker(v_next) IS NOT NULL THEN -- the blocker may be waiting for p_first
            SELECT * INTO v_next FROM @schema@.flow_runs f
            WHERE f.key = p_first.key AND f.state = 'waiting' AND f.batch_size IS NULL AND @schema@.former_blocker(f) IS NULL
            ORDER BY f.position DESC LIMIT 1;
        END IF;
    END IF;
    IF o_later IS NOT NULL THEN
        RETURN;
    ELSIF NOT @schema@.lock_waiting(t, ARRAY[v_next.run_id]) THEN
        o_later := t + interval '50 milliseconds';
        RETURN;
    END IF;
    o_run := v_next.run_id;
    UPDATE @schema@.flow_runs f SET state = 'admitted', at = t WHERE f.run_id = o_run;
    IF o_run <> p_first.run_id THEN
        UPDATE @schema@.flow_runs f SET state = 'merged', merged_into = o_run, at = t
        WHERE f.key = p_first.key AND f.state = 'waiting' AND f.batch_size IS NULL AND f.position <= v_next.position;
    END IF;
END $$;

-- examine_key: admits what the key's policy allows now, and schedules the next look. Returns the admitted runs, which are locked.
CREATE OR REPLACE FUNCTION @schema@.examine_key(t timestamptz, p @schema@.flow_policies, p_key uuid, p_paused boolean) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_serial      boolean := p.ordered OR p.debounce IS NOT NULL;
    v_turn        integer := CASE WHEN p.batch_size IS NULL THEN 100 ELSE 10 END; -- then the other keys have their turn
    v_active      boolean;
    v_free        integer; -- slots of key_concurrency; NULL: no limit
    v_first       @schema@.flow_runs;
    v_full_at     timestamptz;
    v_reserved    integer;
    v_reserved_at timestamptz;
    v_due         timestamptz;
    v_runs        uuid[];
    x             record;
BEGIN
    IF (p.entity OR p.stops_until IS NOT NULL) AND @schema@.stopped_by_loss(p.handler, p_key) THEN
        UPDATE @schema@.flow_keys k SET due_at = NULL WHERE k.key = p_key;
        RETURN NULL;
    END IF;
    IF p.stops_until IS NOT NULL THEN
        UPDATE @schema@.flow_keys k SET due_at = NULL WHERE k.key = p_key AND EXISTS (SELECT FROM @schema@.flow_stops s WHERE s.key = p_key);
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    -- A debounced run without effects keeps the key while its merged runs may still return to the queue, and a batch while its
    -- members may still stop it.
    PERFORM FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state IN ('forming', 'admitted', 'charged', 'sharing')
        AND (f.state <> 'sharing' OR (f.batch_size IS NULL AND f.effects IS NULL) OR @schema@.stops_on_failure(p)) LIMIT 1;
    v_active := FOUND;
    IF p.key_concurrency IS NOT NULL THEN
        v_free := @schema@.key_slots(p, p_key) - @schema@.key_holders(p_key);
        PERFORM @schema@.revoke_admissions(p_key, -v_free) WHERE v_free < 0 AND NOT v_serial;
    END IF;
    IF p.rate_interval IS NOT NULL THEN
        SELECT * INTO v_full_at, v_reserved, v_reserved_at FROM @schema@.charge_starts(p_key, p.rate_interval);
    END IF;
    IF v_active AND p.debounce IS NOT NULL AND p_paused IS NOT TRUE THEN
        v_due := @schema@.replace_debounced(t, p, p_key);
    END IF;
    WHILE v_due IS NULL AND NOT (v_serial AND v_active) LOOP
        SELECT * INTO v_first FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state = 'waiting' ORDER BY f.position LIMIT 1;
        IF NOT FOUND AND NOT v_active AND (v_full_at > t) IS NOT TRUE THEN
            DELETE FROM @schema@.flow_keys k WHERE k.key = p_key;
            RETURN NULL;
        ELSIF NOT FOUND THEN
            EXIT WHEN v_active;
            v_due := v_full_at;
        ELSIF p_paused OR v_free <= 0 THEN
            EXIT;
        ELSIF v_reserved >= p.rate_burst THEN -- nothing announces a start, so poll, and less often the longer it takes
            v_due := t + greatest(p.rate_interval, least((t - v_reserved_at) / 2, interval '10 seconds'), interval '5 milliseconds');
        ELSIF v_full_at - p.rate_interval * (p.rate_burst - v_reserved - 1) > t THEN
            v_due := v_full_at - p.rate_interval * (p.rate_burst - v_reserved - 1);
        ELSIF v_turn = 0 THEN
            v_due := t;
        ELSE
            x := @schema@.admit_next(t, p, v_first);
            v_due := x.o_later;
            v_runs := v_runs || x.o_run;
            v_active := true;
            v_reserved := v_reserved + 1;
            v_reserved_at := t;
            v_turn := v_turn - 1;
            v_free := v_free - 1;
        END IF;
    END LOOP;
    UPDATE @schema@.flow_keys k SET due_at = v_due WHERE k.key = p_key;
    RETURN array_remove(v_runs, NULL);
END $$;

-- admit_due_keys: examines up to p_limit keys, the longest due first. Returns the runs that became ready.
CREATE OR REPLACE FUNCTION @schema@.admit_due_keys(t timestamptz, p_limit integer) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := '{}';
    k      record;
BEGIN
    FOR k IN SELECT x.key, (SELECT p FROM @schema@.flow_policies p WHERE p.handler = x.handler) AS policy,
                    (SELECT m.paused FROM @schema@.handler_limits m WHERE m.handler = x.handler) AS paused
             FROM @schema@.flow_keys x WHERE x.due_at <= t ORDER BY x.due_at LIMIT p_limit
    LOOP
        v_runs := v_runs || @schema@.examine_key(t, k.policy, k.key, k.paused);
        EXIT WHEN cardinality(v_runs) >= p_limit;
    END LOOP;
    RETURN @schema@.ready_admitted(t, v_runs);
END $$;

-- ready_admitted: ends the wait of locked runs that were just admitted. Returns those that became ready.
-- A run that also has a concurrency key joins that queue only now, so it cannot hold a slot that an earlier run of
-- its key needs.
CREATE OR REPLACE FUNCTION @schema@.ready_admitted(t timestamptz, p_run_ids uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := p_run_ids;
BEGIN
    IF v_runs = '{}' THEN
        RETURN v_runs;
    END IF;
    WITH queued AS (UPDATE @schema@.keyed_runs c SET state = 'waiting' WHERE c.run_id = ANY (v_runs) RETURNING c.run_id, c.tenant_id, c.key),
    announced AS (INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT DISTINCT 'admit_key', q.key, q.tenant_id FROM queued q),
    admitted AS (
        UPDATE @schema@.agent_runs r
        SET wait_mode = CASE WHEN r.run_id IN (SELECT q.run_id FROM queued q) THEN r.wait_mode END, woke_reason = NULL, updated_at = t,
            admitted = true, entity_key = CASE WHEN r.handler = ANY (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.entity))
                                               THEN (SELECT f.key FROM @schema@.flow_runs f WHERE f.run_id = r.run_id) END
        WHERE r.run_id = ANY (v_runs))
    SELECT ARRAY(SELECT unnest(v_runs) EXCEPT SELECT q.run_id FROM queued q) INTO v_runs;
    PERFORM @schema@.requeue_pending(v_runs);
    PERFORM @schema@.delay_starts(v_runs);
    RETURN v_runs;
END $$;
