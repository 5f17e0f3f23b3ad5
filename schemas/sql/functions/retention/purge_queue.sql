-- The pods' purge. For each age of the policy, a scan follows the runs in order of creation and queues those that have that age.
-- Any number of sessions then delete the chains that are due. So a run that is kept for a year is not read again every hour.

-- scan_for_expiry: advances one scan by up to p_limit runs. True if it has more to read. Internal.
CREATE OR REPLACE FUNCTION @schema@.scan_for_expiry(s @schema@.purge_scans, t timestamptz, p_limit integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_last record;
BEGIN
    s.settled_at := coalesce(s.settled_at, (SELECT h.settled_at FROM @schema@.history_marks h), '-infinity');
    WITH runs AS MATERIALIZED (
        SELECT r.run_id, r.first_run_id, r.created_at, r.handler, r.status,
               CASE WHEN r.status IN ('pending', 'running') THEN t ELSE r.updated_at END AS ended_at
        FROM @schema@.agent_runs r
        WHERE r.created_at >= s.at AND r.created_at < t - s.age AND (r.created_at > s.at OR r.run_id > s.run_id)
        ORDER BY r.created_at, r.run_id LIMIT p_limit
    ), kinds AS MATERIALIZED (
        SELECT @schema@.run_age(r.handler, r.status) AS age, array_agg(r.first_run_id) AS chains, array_agg(r.ended_at) AS ends
        FROM runs r GROUP BY r.handler, r.status
    ), queued AS (
        INSERT INTO @schema@.purge_queue (run_id, due_at)
        SELECT c.chain, min(c.ended_at + k.age) FROM kinds k, unnest(k.chains, k.ends) AS c(chain, ended_at)
        -- A row that is due may be locked by another session, so it is left alone.
        WHERE k.age <= s.age AND NOT EXISTS (SELECT FROM (SELECT x.due_at FROM @schema@.purge_queue x WHERE x.run_id = c.chain OFFSET 0) q
                                             WHERE q.due_at <= greatest(clock_timestamp(), c.ended_at + k.age))
        GROUP BY 1 ORDER BY 1 ON CONFLICT (run_id) DO UPDATE SET due_at = excluded.due_at, tries = 0)
    SELECT r.created_at, r.run_id, count(*) OVER () = p_limit AS more INTO v_last FROM runs r ORDER BY 1 DESC, 2 DESC LIMIT 1;
    UPDATE @schema@.purge_scans x
    SET at = CASE WHEN v_last.more THEN v_last.created_at ELSE least(coalesce(v_last.created_at, s.at), s.settled_at - interval '1 microsecond') END,
        run_id = coalesce(v_last.run_id, s.run_id), settled_at = CASE WHEN v_last.more THEN s.settled_at END
    WHERE x.age = s.age AND (v_last.run_id IS NOT NULL OR x.settled_at IS NOT NULL);
    RETURN v_last.more IS TRUE;
END $$;

-- fill_purge_queue: scans about p_limit runs, unless as many are due already. True if there is more to scan. Internal.
CREATE OR REPLACE FUNCTION @schema@.fill_purge_queue(t timestamptz, p_limit integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_policy bigint := hashtextextended((
        SELECT (c.run_keep_ms, ARRAY(SELECT u FROM @schema@.retention_rules u ORDER BY u.handler, u.status),
                coalesce((SELECT h.resets FROM @schema@.history_marks h), 0))::text FROM @schema@.control c), 0);
    v_behind integer;
    v_more   boolean := false;
    s        @schema@.purge_scans;
BEGIN
    DELETE FROM @schema@.purge_scans x WHERE x.policy <> v_policy;
    INSERT INTO @schema@.purge_scans (age, policy) SELECT a, v_policy FROM @schema@.policy_ages() a ON CONFLICT DO NOTHING;
    IF EXISTS (SELECT FROM @schema@.purge_queue q WHERE q.due_at <= t OFFSET p_limit) THEN
        RETURN true;
    END IF;
    v_behind := (SELECT greatest(count(*), 1) FROM @schema@.purge_scans x WHERE x.settled_at IS NOT NULL OR x.at = '-infinity');
    FOR s IN SELECT * FROM @schema@.purge_scans LOOP
        v_more := @schema@.scan_for_expiry(s, t, p_limit / v_behind + 1) OR v_more;
    END LOOP;
    RETURN v_more;
END $$;

-- purge_due: deletes up to p_limit due chains. One that must stay is looked at again when it and its prerequisites are old enough,
-- and with a backoff of up to a day. Internal.
CREATE OR REPLACE FUNCTION @schema@.purge_due(t timestamptz, p_limit integer, OUT o_runs integer, OUT o_more boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before timestamptz := (SELECT t - @schema@.keep_interval(c.run_keep_ms) FROM @schema@.control c);
    v_weight bigint := 0; -- commits and operations, so that long runs make smaller batches
    v_chains uuid[];
    v_chain  uuid;
BEGIN
    o_runs := 0;
    o_more := false;
    FOR v_chain IN SELECT q.run_id FROM @schema@.purge_queue q WHERE q.due_at <= t ORDER BY q.due_at LIMIT p_limit FOR UPDATE SKIP LOCKED LOOP
        v_chains := v_chains || v_chain;
        v_weight := v_weight + coalesce((SELECT r.revision FROM @schema@.agent_runs r WHERE r.run_id = v_chain), 0)
                    + (SELECT count(*) FROM @schema@.operations_of_chain(v_chain));
        o_more := cardinality(v_chains) = p_limit OR v_weight >= 25 * p_limit;
        EXIT WHEN o_more;
    END LOOP;
    IF v_chains IS NULL THEN
        RETURN;
    END IF;
    -- Filtering first avoids locking chains that are in use.
    o_runs := @schema@.purge_chains(ARRAY(SELECT b.chain FROM @schema@.chain_blockers(v_chains, v_before) b WHERE b.blocker IS NULL), v_before, NULL);
    DELETE FROM @schema@.purge_queue q
    WHERE q.run_id = ANY (v_chains) AND NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = q.run_id OFFSET 0);
    UPDATE @schema@.purge_queue q
    SET tries = least(q.tries + 1, 15),
        due_at = greatest(t + least(interval '4 seconds' * 2 ^ q.tries, interval '1 day'), @schema@.chain_expiry(q.run_id, t),
                          -- A retry can give a prerequisite a shorter age.
                          (SELECT max(least(coalesce(@schema@.chain_expiry(p.prerequisite, t), t), t + interval '7 days'))
                           FROM @schema@.chain_prerequisites(ARRAY[q.run_id]) p))
    WHERE q.run_id = ANY (v_chains);
END $$;

-- purge_lag: the seconds for which the purge should already have looked at some run. Runs that it had to keep do not count. Internal.
CREATE OR REPLACE FUNCTION @schema@.purge_lag() RETURNS bigint
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    RETURN greatest(0, extract(epoch FROM statement_timestamp() - least(
        (SELECT q.due_at FROM @schema@.purge_queue q ORDER BY q.due_at LIMIT 1),
        (SELECT min(a.age + (SELECT r.created_at FROM @schema@.agent_runs r WHERE r.created_at > coalesce(s.at, '-infinity')
                             ORDER BY r.created_at LIMIT 1))
         FROM @schema@.policy_ages() a(age) LEFT JOIN @schema@.purge_scans s USING (age)))));
END $$;

-- spare_connections: how many more this login can open, and still leave enough for two pods to start. May be negative. Internal.
CREATE OR REPLACE FUNCTION @schema@.spare_connections() RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_two_pods constant integer := 32;
BEGIN
    RETURN (SELECT least(
        current_setting('max_connections')::integer - current_setting('superuser_reserved_connections')::integer
            - coalesce(current_setting('reserved_connections', true)::integer, 0) - count(*),
        (SELECT nullif(r.rolconnlimit, -1) FROM pg_roles r WHERE r.rolname = session_user) - count(*) FILTER (WHERE a.usename = session_user),
        (SELECT nullif(d.datconnlimit, -1) FROM pg_database d WHERE d.datname = current_database())
            - count(*) FILTER (WHERE a.datname = current_database())) - v_two_pods
        FROM pg_stat_activity a WHERE a.datid IS NOT NULL AND a.usesysid IS NOT NULL);
EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
    RETURN 0; -- see refused_statistics()
END $$;

-- retention_sweep(p_limit) → runs, more, lag_seconds, spare                                         interface; worker
--
-- Applies the policy to up to p_limit (0 to 1,000) retry chains. Repeat it while `more` is true, in any number of sessions.
-- Does nothing while the gate is closed. spare: see spare_connections().
-- Errors and locks: as purge_apply.
CREATE OR REPLACE FUNCTION @iface@.retention_sweep(p_limit integer DEFAULT 200)
RETURNS TABLE (runs integer, more boolean, lag_seconds bigint, spare integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '500ms'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    t      timestamptz := clock_timestamp();
    v_logs timestamptz;
BEGIN
    PERFORM @schema@.read_committed('retention_sweep');
    IF (p_limit BETWEEN 0 AND 1000) IS NOT TRUE THEN
        RAISE EXCEPTION 'retention_sweep: the limit must be between 0 and 1000' USING ERRCODE = '22023';
    END IF;
    runs := 0;
    more := false;
    IF p_limit > 0 AND @schema@.gate_open() THEN
        IF pg_try_advisory_xact_lock(hashtextextended('@schema@ purge scans', 0)) THEN
            more := @schema@.fill_purge_queue(t, 25 * p_limit);
            more := @schema@.prune_tombstones(t, 25 * p_limit) OR more;
            -- The audit log outlives every run that it can be about.
            v_logs := t - greatest(interval '1 year', (SELECT @schema@.keep_interval(c.run_keep_ms) FROM @schema@.control c),
                                   (SELECT max(@schema@.keep_interval(u.keep_ms)) FROM @schema@.retention_rules u));
            DELETE FROM @schema@.operator_actions a WHERE a.action_id = ANY (ARRAY(
                SELECT x.action_id FROM @schema@.operator_actions x WHERE x.at < v_logs LIMIT 5 * p_limit FOR UPDATE SKIP LOCKED));
            DELETE FROM @schema@.gate_log g WHERE g.at < v_logs AND g.log_id < (SELECT max(x.log_id) - 1000 FROM @schema@.gate_log x);
        END IF;
        SELECT d.o_runs, more OR d.o_more INTO runs, more FROM @schema@.purge_due(t, p_limit) d;
    END IF;
    lag_seconds := CASE WHEN more THEN @schema@.purge_lag() ELSE 0 END;
    spare := @schema@.spare_connections();
    RETURN NEXT;
END $$;
