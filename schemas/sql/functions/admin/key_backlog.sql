-- The work that waits for a key or in a mailbox. It is not ready, so neither ingest.max_due nor the autoscaler counts it. Internal.

-- mailbox_waits: of p_limit (NULL: all) unconsumed signals, those that are a backlog, by task. These are the signals behind a failed
-- run, and signal_or_start signals except the one that the active run stands for. Any other signal was merely sent early.
CREATE OR REPLACE FUNCTION @schema@.mailbox_waits(p_limit integer)
RETURNS TABLE (handler text, tenant_id text, run_id uuid, since timestamptz, waiting bigint, examined bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT r.handler, g.tenant_id, r.run_id, greatest(g.since, r.not_before),
           CASE WHEN r.not_before > now() OR r.run_id IS NULL THEN 0 ELSE g.waiting END, g.examined
    FROM (SELECT s.tenant_id, s.task_id, min(s.created_at) FILTER (WHERE s.due) AS since, count(*) FILTER (WHERE s.due) AS waiting,
                 count(*) AS examined
          FROM (SELECT x.tenant_id, x.task_id, x.created_at, (x.start IS NOT NULL AND x.started_run IS NULL)
                       OR EXISTS (SELECT FROM @schema@.stalled_tasks k WHERE k.tenant_id = x.tenant_id AND k.task_id = x.task_id OFFSET 0) AS due
                FROM @schema@.signals x WHERE x.consumed_by IS NULL LIMIT p_limit) s GROUP BY 1, 2) g
    LEFT JOIN LATERAL (
        SELECT a.handler, a.run_id, CASE WHEN a.status = 'pending' THEN greatest(a.wait_until,
                   (SELECT c.not_before FROM @schema@.keyed_runs c WHERE c.run_id = a.run_id),
                   (SELECT CASE f.state WHEN 'delayed' THEN f.at END FROM @schema@.flow_runs f WHERE f.run_id = a.run_id)) END AS not_before
        FROM @schema@.agent_runs a
        WHERE g.waiting > 0
          AND a.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = g.tenant_id AND k.task_id = g.task_id)
        OFFSET 0) r ON true;
END $$;

-- flow_waits: up to p_limit queued runs of a handler, by key. since: when the first could have started but for its key. That is
-- at the end of a debounce, or when a batch is full or has waited its time, and so can be in the future.
CREATE OR REPLACE FUNCTION @schema@.flow_waits(p @schema@.flow_policies, p_limit integer) RETURNS TABLE (since timestamptz, waiting bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT CASE WHEN p.debounce IS NOT NULL THEN least(max(w.at) + p.debounce, min(w.at) + p.debounce_max)
                WHEN p.batch_size IS NOT NULL THEN least(min(w.at) + p.batch_wait, (array_agg(w.at ORDER BY w.at))[p.batch_size])
                ELSE min(w.at) END, count(*)
    FROM (SELECT k.key, f.at FROM @schema@.flow_keys k,
                 LATERAL (SELECT x.at FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'waiting' ORDER BY x.position OFFSET 0) f
          WHERE k.handler = p.handler LIMIT p_limit) w GROUP BY w.key
    UNION ALL
    SELECT min(f.at), count(*) FROM @schema@.flow_work(p.handler, 'new', p_limit) f;
END $$;

-- count_key_backlog: maps handlers to {waiting, since}. It reads at most 100,000 rows for each handler's keys, for all concurrency
-- keys and for all signals. Above 1,000 rows, all callers share one count a minute. Locks: wait_counts (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.count_key_backlog() RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_purge@ AS $$
DECLARE
    v_limit    constant integer := 100000;
    t          timestamptz := clock_timestamp();
    v_counts   jsonb := (SELECT c.key_backlog FROM @schema@.wait_counts c WHERE c.the_one AND t BETWEEN c.keys_at AND c.keys_at + interval '1 minute');
    v_examined bigint;
BEGIN
    IF v_counts IS NOT NULL THEN
        RETURN v_counts;
    END IF;
    WITH waits (handler, since, waiting, examined, awaited) AS (
        SELECT p.handler, w.since, w.waiting, w.waiting, true FROM @schema@.flow_policies p, @schema@.flow_waits(p, v_limit) w
        UNION ALL
        SELECT r.handler, greatest(r.created_at, k.not_before), (r.status = 'pending')::integer, 1, true
        FROM (SELECT x.run_id, x.not_before FROM @schema@.keyed_runs x WHERE x.state = 'waiting' LIMIT v_limit) k,
             LATERAL (SELECT a.handler, a.created_at, a.status FROM @schema@.agent_runs a WHERE a.run_id = k.run_id OFFSET 0) r
        UNION ALL
        SELECT m.handler, m.since, m.waiting, m.examined, -- no amount of capacity shortens the wait behind an ended run
               (SELECT a.status IN ('pending', 'running') FROM @schema@.agent_runs a WHERE a.run_id = m.run_id)
        FROM @schema@.mailbox_waits(v_limit) m)
    SELECT coalesce(jsonb_object_agg(h.handler, jsonb_build_object('waiting', h.waiting, 'since', h.since)) FILTER (WHERE h.waiting > 0), '{}'),
           coalesce(sum(h.examined), 0)::bigint + (SELECT count(*) FROM (SELECT FROM @schema@.flow_keys LIMIT 1001) k)
    INTO v_counts, v_examined
    FROM (SELECT w.handler, sum(w.waiting) FILTER (WHERE w.since <= t) AS waiting, min(w.since) FILTER (WHERE w.waiting > 0 AND w.awaited) AS since,
                 sum(w.examined) AS examined FROM waits w GROUP BY 1) h;
    IF v_examined > 1000 AND current_setting('transaction_read_only') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'off', true); -- status must answer while a standby is down
        BEGIN
            UPDATE @schema@.wait_counts c SET keys_at = t, key_backlog = v_counts
            WHERE c.the_one = (SELECT x.the_one FROM @schema@.wait_counts x WHERE x.the_one FOR NO KEY UPDATE SKIP LOCKED);
        EXCEPTION WHEN disk_full THEN
            NULL;
        END;
    END IF;
    RETURN v_counts;
END $$;

-- key_backlog: a row for each handler with such work or with a stopped key. The stopped keys are always current.
CREATE OR REPLACE FUNCTION @schema@.key_backlog() RETURNS TABLE (handler text, waiting bigint, oldest_seconds double precision, stopped_keys bigint)
LANGUAGE plpgsql VOLATILE SET jit = off AS $$
BEGIN
    RETURN QUERY
    SELECT coalesce(b.key, s.handler), coalesce((b.value ->> 'waiting')::bigint, 0),
           greatest(extract(epoch FROM clock_timestamp() - (b.value ->> 'since')::timestamptz), 0)::double precision, coalesce(s.keys, 0)
    FROM jsonb_each(@schema@.count_key_backlog()) b
    FULL JOIN (SELECT x.handler, count(DISTINCT x.key) AS keys
               FROM (SELECT f.handler, f.key FROM @schema@.flow_stops f WHERE f.state = 'stopped'
                     UNION ALL
                     SELECT (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = l.run_id), l.run_id
                     FROM @schema@.stopped_loops() l) x GROUP BY 1) s
           ON s.handler = b.key;
END $$;
