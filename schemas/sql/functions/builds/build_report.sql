-- resume_build_waits: resumes up to 1000 runs and 1000 calls that a live build has not refused, and forgets the waits of
-- work that has ended. Runs without an SDK resume when a pod has started, or at their next_recheck().
-- Locks (all SKIP LOCKED): runs, operations, build_waits. Internal.
CREATE OR REPLACE FUNCTION @schema@.resume_build_waits(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs  uuid[];
    v_calls text[];
BEGIN
    v_runs := ARRAY(
        WITH live AS MATERIALIZED (SELECT b.name, array_agg(b.build) AS builds FROM @schema@.live_builds('handler') b GROUP BY 1)
        SELECT r.run_id FROM @schema@.build_waits w JOIN live USING (name) JOIN @schema@.agent_runs r ON r.run_id = w.run_id
         WHERE w.kind = 'handler' AND w.recheck_at IS NULL AND NOT w.builds @> live.builds AND w.pinned IS NOT TRUE
         LIMIT 1000 FOR NO KEY UPDATE OF r, w SKIP LOCKED);
    v_runs := v_runs || ARRAY(
        WITH newest AS MATERIALIZED (SELECT h.name, max(p.started_at) AS started_at
                                     FROM @schema@.pod_reports p, jsonb_object_keys(p.slots) AS h(name)
                                     WHERE p.expires_at > t GROUP BY 1)
        SELECT r.run_id
          FROM @schema@.build_waits w JOIN newest USING (name) JOIN @schema@.agent_runs r ON r.run_id = w.run_id
         WHERE w.recheck_at <= t OR w.parked_at < newest.started_at
         LIMIT 1000 FOR NO KEY UPDATE OF r, w SKIP LOCKED);
    WITH resumed AS (
        UPDATE @schema@.agent_runs r SET wait_mode = NULL, updated_at = t
         WHERE r.run_id = ANY (v_runs) AND r.status = 'running' AND r.wait_mode IS NOT NULL AND r.woke_reason IS NULL
        RETURNING r.run_id, r.tenant_id, r.handler, r.priority, t, coalesce(r.lane, '')
    ), untimed AS (DELETE FROM @schema@.timers m USING resumed x WHERE m.run_id = x.run_id)
    INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane) SELECT * FROM resumed
        ON CONFLICT (run_id) DO NOTHING;

    -- A call that is still dispatching has yet to be recorded as not sent, which sets its not_before.
    v_calls := ARRAY(
        WITH live AS MATERIALIZED (SELECT b.name, array_agg(b.build) AS builds FROM @schema@.live_builds('tool') b GROUP BY 1)
        SELECT o.operation_id FROM @schema@.build_waits w JOIN live USING (name) JOIN @schema@.tool_operations o ON o.operation_id = w.subject
         WHERE w.kind = 'tool' AND NOT w.builds @> live.builds AND w.pinned IS NOT TRUE AND o.status = 'unknown'
         LIMIT 1000 FOR NO KEY UPDATE OF o, w SKIP LOCKED);
    UPDATE @schema@.tool_operations o SET not_before = t WHERE o.operation_id = ANY (v_calls) AND o.not_before > t;

    DELETE FROM @schema@.build_waits WHERE subject = ANY (v_runs::text[] || v_calls || ARRAY(
        SELECT w.subject FROM @schema@.build_waits w
         WHERE (CASE w.kind WHEN 'handler' THEN (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = w.run_id)
                ELSE (SELECT o.status IN ('dispatching', 'unknown') FROM @schema@.tool_operations o WHERE o.operation_id = w.subject)
                END) IS NOT TRUE
           FOR UPDATE SKIP LOCKED));
END $$;

-- reported_workers: the entries of a build_report(). A worker that names no service has that of its section. Internal.
CREATE OR REPLACE FUNCTION @schema@.reported_workers(p_report jsonb)
RETURNS TABLE (worker text, service text, build text, handlers text[], pinned text[], tools text[], waits text[],
    signal_windows jsonb, program boolean)
LANGUAGE sql STABLE AS $$
    SELECT x.worker, coalesce(nullif(x.service, ''), x.worker), x.build, x.handlers, nullif(x.pinned, '{}'), x.tools,
           x.waits, x.signal_windows, x.program IS TRUE
    FROM jsonb_to_recordset(p_report -> 'workers') AS x(worker text, service text, build text, handlers text[],
         pinned text[], tools text[], waits text[], signal_windows jsonb, program boolean)
$$;

-- build_report(p_query) → document                                      interface; worker
--
-- Records that the pod {token, pod} runs {workers: [{worker, service, build, handlers, pinned,
-- tools, waits, signal_windows}]} for ttl_ms
-- (0: it is stopping), and resumes work that waited for a new build. Returns {waiting: {handler or tool: runs}}.
-- An entry with {program: true} is that of a handler without an SDK.
-- A connected build adds {declares: {handlers, tools, owns}}, for keep_declaration().
-- Errors: 25001, 55P03. Locks: the process (advisory), its rows of pod_builds, those of resume_build_waits(), then those of
-- lock_routing(), note_build() and update_routing().
CREATE OR REPLACE FUNCTION @iface@.build_report(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_process text := @schema@.process_of(p_query ->> 'token');
    v_until   timestamptz;
    t         timestamptz;
    w         record;
    v_last    @schema@.pod_builds;
    v_changed boolean;
BEGIN
    PERFORM @schema@.read_committed('build_report');
    PERFORM set_config('synchronous_commit', 'off', true); -- the sweep shares this connection and must not wait for a standby
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast builds @schema@ ' || v_process, 0));
    t := clock_timestamp();
    v_until := t + (p_query ->> 'ttl_ms')::bigint * interval '1 ms';
    FOR w IN SELECT * FROM @schema@.reported_workers(p_query)
    LOOP
        SELECT * INTO v_last FROM @schema@.pod_builds b WHERE b.process_id = v_process AND b.worker = w.worker ORDER BY b.since DESC LIMIT 1;
        v_changed := v_changed OR (v_last.expires_at > t) IS NOT TRUE
            OR (v_last.build, v_last.handlers, v_last.tools, v_last.pinned, v_last.rollout_service)
               IS DISTINCT FROM (w.build, w.handlers, w.tools, w.pinned, w.service);
        -- An outage that silenced this pod may have silenced the others, so they get time to report again.
        -- If the pod has gone on reporting, only its worker was away.
        IF v_last.expires_at < t AND v_last.expires_at > v_last.seen_at AND NOT EXISTS (
            SELECT FROM @schema@.pod_reports p WHERE p.pod = p_query ->> 'pod' AND p.seen_at > v_last.expires_at) THEN
            UPDATE @schema@.pod_builds SET expires_at = v_until WHERE ctid = ANY (ARRAY(
                SELECT b.ctid FROM @schema@.pod_builds b
                 WHERE b.expires_at > v_last.seen_at AND b.expires_at < v_until AND b.expires_at > b.seen_at FOR UPDATE SKIP LOCKED));
        END IF;
        PERFORM @schema@.note_worker_deploy(t, w.build, CASE WHEN NOT w.program THEN w.handlers END, w.tools)
          WHERE v_until > t;
        UPDATE @schema@.pod_builds b SET seen_at = t, expires_at = CASE WHEN b.build = w.build THEN v_until ELSE t END
         WHERE b.process_id = v_process AND b.worker = w.worker AND b.since = v_last.since;
        IF v_last.build IS DISTINCT FROM w.build THEN
            INSERT INTO @schema@.pod_builds (process_id, worker, since, pod, build, handlers, tools, waits, seen_at, expires_at,
                                             signal_windows, rollout_service, pinned, program)
            VALUES (v_process, w.worker, greatest(t, v_last.since + interval '1 us'), p_query ->> 'pod', w.build, w.handlers,
                    w.tools, w.waits, t, v_until, w.signal_windows, w.service, w.pinned, w.program);
            DELETE FROM @schema@.pod_builds WHERE ctid = ANY (ARRAY(
                SELECT b.ctid FROM @schema@.pod_builds b WHERE b.expires_at < t - interval '1 year' FOR UPDATE SKIP LOCKED));
        ELSIF (v_last.handlers, v_last.tools, v_last.waits, v_last.pinned, v_last.rollout_service)
              IS DISTINCT FROM (w.handlers, w.tools, w.waits, w.pinned, w.service) THEN
            -- An application has connected with other declarations under the same build ID.
            UPDATE @schema@.pod_builds b SET handlers = w.handlers, tools = w.tools, waits = w.waits,
                                             signal_windows = w.signal_windows,
                                             pinned = w.pinned, rollout_service = w.service
             WHERE b.process_id = v_process AND b.worker = w.worker AND b.since = v_last.since;
        END IF;
    END LOOP;
    IF p_query ? 'declares' AND v_until > t THEN
        PERFORM @schema@.keep_declaration(t, @schema@.declaration_of(p_query), v_until);
    END IF;
    IF EXISTS (SELECT FROM @schema@.build_waits) THEN
        PERFORM @schema@.resume_build_waits(t);
    END IF;
    PERFORM @schema@.retry_after_deploy(t);
    IF v_changed OR (SELECT num_nonnulls(c.routed_handlers, c.routed_tools) > 0 FROM @schema@.control c) THEN
        PERFORM @schema@.lock_routing();
        PERFORM @schema@.note_build(t, x.service, x.build, x.handlers, x.tools)
        FROM @schema@.reported_workers(p_query) x WHERE v_changed;
        PERFORM @schema@.update_routing(t);
    END IF;
    RETURN QUERY SELECT jsonb_build_object('waiting', coalesce(jsonb_object_agg(x.name, x.runs), '{}'))
      FROM (SELECT b.name, count(DISTINCT b.run_id) AS runs FROM @schema@.build_waits b GROUP BY 1) x;
END $$;
