-- Adds the five-second samples that are complete at t. One pod does it; the others skip. After a time without pods, it
-- adds the latest sample, and those of the first minute that have their last work. The rollups count the whole time.
CREATE OR REPLACE FUNCTION @schema@.sample_activity(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_step constant interval := '5 s';
    v_last timestamptz := date_bin(v_step, t - interval '1 s', 'epoch') - v_step; -- leaves commits a second to finish
    v_at   timestamptz;
    v_old  boolean := @schema@.snapshot_is_old();
    v_next timestamptz;
    v_failing integer;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('holdfast activity @schema@', 0)) THEN
        RETURN;
    END IF;
    SELECT coalesce(max(a.at) + v_step, v_last) INTO v_next FROM @schema@.activity a WHERE a.at <= v_last;
    IF v_next > v_last THEN
        RETURN;
    END IF;
    PERFORM @schema@.count_rollups(v_next, v_last + v_step);
    FOR v_at IN SELECT generate_series(v_next, least(v_last, v_next + interval '1 min'), v_step)
                UNION SELECT v_last ORDER BY 1 LOOP
        v_failing := coalesce(v_failing, @schema@.count_failing_runs() + @schema@.count_failing_calls());
        WITH ended AS (
            SELECT h.kind, h.at, h.run_id FROM @schema@.run_events h
             WHERE h.kind = ANY (ARRAY(SELECT unnest('{succeeded,failed,cancelled}'::text[]))) -- keeps the index condition
               AND h.kind IN ('succeeded', 'failed', 'cancelled') AND h.at >= v_at AND h.at < v_at + v_step
            UNION ALL
            SELECT 'succeeded', r.succeeded_at, r.run_id FROM @schema@.agent_runs r
             WHERE r.created_at >= v_at - @schema@.short_run() AND r.created_at < v_at + v_step
               AND r.succeeded_at >= v_at AND r.succeeded_at < v_at + v_step)
        INSERT INTO @schema@.activity (at, failing, submitted, succeeded, failed, cancelled, ready, running,
                                       p50_ms, p95_ms, key_backlog, queues)
        SELECT v_at, v_failing,
               (SELECT count(*) FROM @schema@.agent_runs r WHERE r.created_at >= v_at AND r.created_at < v_at + v_step),
               e.succeeded, e.failed, e.cancelled, (SELECT coalesce(sum(b.ready), 0) FROM @schema@.ready_by_handler() b),
               (SELECT count(*) FROM @schema@.owned_leases(v_old)), p.ms[1], p.ms[2],
               (SELECT coalesce(sum((b.value ->> 'waiting')::bigint), 0)
                  FROM jsonb_each(@schema@.count_key_backlog()) b),
               CASE WHEN v_at = v_last AND NOT EXISTS (SELECT FROM @schema@.activity a WHERE a.queues IS NOT NULL
                                                       AND a.at BETWEEN v_at - 2 * v_step AND v_at)
                    THEN @schema@.queue_lengths() END
          FROM (SELECT count(*) FILTER (WHERE h.kind = 'succeeded') AS succeeded, count(*) FILTER (WHERE h.kind = 'failed') AS failed,
                       count(*) FILTER (WHERE h.kind = 'cancelled') AS cancelled FROM ended h) e,
               (SELECT percentile_disc('{0.5,0.95}'::float8[]) WITHIN GROUP (ORDER BY 1000 * extract(epoch FROM
                           s.at - (SELECT coalesce(r.due_at, r.created_at) FROM @schema@.agent_runs r
                                   WHERE r.run_id = s.run_id))) AS ms
                  FROM (SELECT h.at, h.run_id FROM ended h WHERE h.kind = 'succeeded' ORDER BY random() LIMIT 500) s) p
         WHERE v_at = v_last OR v_next > v_last - interval '1 min' OR EXISTS (SELECT FROM ended)
            OR EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.created_at >= v_at AND r.created_at < v_at + v_step);
        DELETE FROM @schema@.activity a WHERE a.at < t - interval '1 day';
        DELETE FROM @schema@.pod_reports WHERE pod = ANY (ARRAY(
            SELECT p.pod FROM @schema@.pod_reports p WHERE p.expires_at < t - interval '1 hour' FOR UPDATE SKIP LOCKED));
    END LOOP;
END $$;

-- last_pod_seen: when a pod last reported; NULL while one is live. A pod that failed to start does not count.
CREATE OR REPLACE FUNCTION @schema@.last_pod_seen() RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT max(p.seen_at) FILTER (WHERE p.seen_at > p.started_at) FROM @schema@.pod_reports p
            HAVING max(p.expires_at) <= now());
END $$;

-- count_after_last_pod: no pod can count its own last seconds, so while none is live, the readers of the figures do.
-- Locks: those of sample_activity(), which waits for none.
CREATE OR REPLACE FUNCTION @schema@.count_after_last_pod() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_seen timestamptz := @schema@.last_pod_seen();
BEGIN
    IF v_seen IS NULL OR current_setting('transaction_read_only') = 'on' THEN
        RETURN;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true); -- the reader must not wait for a standby
    PERFORM @schema@.sample_activity(least(clock_timestamp(), v_seen + interval '20 s'));
EXCEPTION WHEN disk_full OR insufficient_privilege OR lock_not_available THEN
    NULL; -- the next pod counts them
END $$;

-- pod_report(p_query) → document                                        interface; worker
--
-- Records {pod, version, slots, uptime_ms} for ttl_ms (0: the pod is stopping), and samples the activity.
-- Also records "config", "outages", "tool_slots", "workers" and "worker_errors", and returns {others}:
-- the sources of other pods (other_sources).
-- "handler_builds" maps handlers without an SDK to their builds; for "overdue", see admin/overdue_runs.sql.
-- For "problems", see record_problems().
-- Passes "token" and "schedules" to declare_schedules(), and returns its errors as {schedule_errors}.
-- With "expects", returns {undeclared, has_workers}. See also note_availability().
-- Errors: 25001. Locks: the pod's row of pod_reports, then those of retry_after_deploy(), resume_build_waits(),
-- record_problems() and declare_schedules().
CREATE OR REPLACE FUNCTION @iface@.pod_report(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('pod_report');
    PERFORM set_config('synchronous_commit', 'off', true); -- the sweep shares this connection and must not wait for a standby
    INSERT INTO @schema@.pod_reports (pod, version, slots, started_at, seen_at, expires_at, outages)
    VALUES (p_query ->> 'pod', p_query ->> 'version', p_query -> 'slots', t - (p_query ->> 'uptime_ms')::bigint * interval '1 ms',
            t, t + (p_query ->> 'ttl_ms')::bigint * interval '1 ms', p_query -> 'outages')
        ON CONFLICT (pod) DO UPDATE SET version = excluded.version, slots = excluded.slots, started_at = excluded.started_at,
                                        seen_at = excluded.seen_at, expires_at = excluded.expires_at, outages = excluded.outages;
    UPDATE @schema@.pod_reports p SET config = p_query -> 'config', worker_errors = p_query -> 'worker_errors', workers = p_query -> 'workers',
                                      expects = p_query -> 'expects'
     WHERE p.pod = p_query ->> 'pod'
       AND (p.config, p.worker_errors, p.workers, p.expects)
           IS DISTINCT FROM (p_query -> 'config', p_query -> 'worker_errors', p_query -> 'workers', p_query -> 'expects');
    IF p_query ? 'handler_builds' AND (p_query ->> 'ttl_ms')::bigint > 0 THEN
        PERFORM @schema@.note_handler_deploys(t, p_query -> 'handler_builds');
    END IF;
    UPDATE @schema@.pod_reports p SET handler_builds = p_query -> 'handler_builds', overdue = p_query -> 'overdue',
                                      tool_slots = p_query -> 'tool_slots'
     WHERE p.pod = p_query ->> 'pod'
       AND (p.handler_builds, p.overdue, p.tool_slots)
           IS DISTINCT FROM (p_query -> 'handler_builds', p_query -> 'overdue', p_query -> 'tool_slots');
    BEGIN
        IF p_query ? 'handler_builds' THEN
            PERFORM @schema@.retry_after_deploy(t);
        END IF;
        IF EXISTS (SELECT FROM @schema@.build_waits w WHERE w.recheck_at IS NOT NULL) THEN
            PERFORM @schema@.resume_build_waits(t);
        END IF;
        PERFORM @schema@.record_problems(t, p_query);
        PERFORM @schema@.sample_activity(t);
    EXCEPTION WHEN disk_full THEN
        NULL; -- the report, which names the full disk, usually fits in its page
    END;
    RETURN QUERY SELECT jsonb_build_object('others', @schema@.other_sources(p_query ->> 'pod'))
        || jsonb_strip_nulls(jsonb_build_object('schedule_errors', nullif(@schema@.declare_schedules(p_query), '{}')))
        || CASE WHEN p_query #> '{config,sources}' IS NULL THEN '{}'
                ELSE jsonb_strip_nulls(jsonb_build_object('source_handlers', @schema@.source_handlers())) END
        || @schema@.note_availability(t, p_query)
        || CASE WHEN p_query ? 'expects' THEN jsonb_build_object(
               'undeclared', @schema@.undeclared(p_query -> 'expects'),
               'has_workers', EXISTS (SELECT FROM @schema@.service_declarations d WHERE NOT d.replaced AND d.expires_at > t)) ELSE '{}' END;
END $$;

-- admin_activity(p_query) → document                                    interface; worker, operator, viewer
--
-- The samples of the last "window" seconds, merged into about 180 points. Merged percentiles are weighted means.
-- Errors: 25001. Locks: those of count_after_last_pod().
CREATE OR REPLACE FUNCTION @iface@.admin_activity(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_window integer := coalesce((p_query ->> 'window')::integer, 900);
    v_step   integer := 5 * ceil(v_window / 900.0);
BEGIN
    PERFORM @schema@.read_committed('admin_activity');
    PERFORM @schema@.count_after_last_pod();
    RETURN QUERY
    SELECT jsonb_build_object('step_seconds', v_step, 'points', coalesce(jsonb_agg(to_jsonb(p) ORDER BY p.at), '[]'))
      FROM (SELECT date_bin(v_step * interval '1 s', a.at, 'epoch') AS at, 5 * count(*) AS seconds, sum(a.submitted) AS submitted,
                   sum(a.succeeded) AS succeeded, sum(a.failed) AS failed, sum(a.cancelled) AS cancelled,
                   max(a.ready) AS ready, max(a.running) AS running, max(a.key_backlog) AS key_backlog,
                   max(a.failing) AS failing,
                   round((sum(a.p50_ms * a.succeeded) / nullif(sum(a.succeeded), 0))::numeric, 1) AS p50_ms,
                   round((sum(a.p95_ms * a.succeeded) / nullif(sum(a.succeeded), 0))::numeric, 1) AS p95_ms
              FROM @schema@.activity a WHERE a.at >= now() - v_window * interval '1 s' GROUP BY 1) p;
END $$;
