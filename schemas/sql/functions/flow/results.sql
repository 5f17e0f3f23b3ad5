-- The end of a run under flow control frees its key and ends the runs that were merged into it.
-- Internal; the caller holds the lock of flow_apply().

-- take_endings: handles up to p_limit ended runs, and returns how many advanced. A run keeps its key while its
-- handler may still be executing, or its calls or undos are being sent. An ordered key also waits for the calls and
-- tasks of its family that can still have an effect. Locks: leases (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.take_endings(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_due  uuid[] := ARRAY(SELECT e.run_id FROM @schema@.flow_endings e WHERE e.due_at <= t ORDER BY e.due_at LIMIT p_limit);
    v_done uuid[];
    v_keys uuid[];
    v_more uuid[] := '{}';
    v_others uuid[];
    v_run  uuid;
BEGIN
    IF v_due = '{}' THEN
        RETURN 0;
    END IF;
    SELECT coalesce(array_agg(x.run_id) FILTER (WHERE x.done), '{}'), array_agg(x.run_id) FILTER (WHERE NOT x.done)
    INTO v_done, v_others
    FROM (SELECT l.run_id, (SELECT CASE WHEN r.status <> 'succeeded' THEN false
                                        WHEN NOT EXISTS (SELECT FROM @schema@.child_runs c
                                                         WHERE c.parent_run_id = r.run_id OFFSET 0) THEN true
                                        ELSE NOT @schema@.is_ordered(r.handler) END
                            FROM @schema@.agent_runs r WHERE r.run_id = l.run_id) AS done
          FROM @schema@.worker_leases l WHERE l.run_id = ANY (v_due) AND NOT @schema@.may_execute(l, t)
          FOR NO KEY UPDATE SKIP LOCKED) x;
    FOREACH v_run IN ARRAY coalesce(v_others, '{}') LOOP
        CASE @schema@.advance_ending(t, v_run)
        WHEN 'done' THEN v_done := v_done || v_run;
        WHEN 'more' THEN v_more := v_more || v_run;
        ELSE NULL;
        END CASE;
    END LOOP;
    v_keys := ARRAY(SELECT DISTINCT f.key FROM @schema@.flow_runs f WHERE f.run_id = ANY (v_done));
    PERFORM @schema@.charge_starts(x.key, x.rate_interval)
    FROM (SELECT k.key, (SELECT p.rate_interval FROM @schema@.flow_policies p WHERE p.handler = k.handler)
          FROM @schema@.flow_keys k WHERE k.key = ANY (v_keys) OFFSET 0) x WHERE x.rate_interval IS NOT NULL;
    UPDATE @schema@.flow_runs f
    SET state = coalesce((SELECT 'sharing' FROM @schema@.flow_runs m WHERE m.merged_into = f.run_id AND m.state = 'merged' LIMIT 1), 'ended'),
        (effects, attempted) = (
            SELECT CASE WHEN r.status = 'succeeded' THEN '{*}'
                        ELSE (SELECT array_agg(DISTINCT n) FROM @schema@.flow_endings e, unnest(e.effects) n
                              WHERE e.run_id = r.run_id) || @schema@.chain_steps(r.run_id) END,
                   r.status <> 'succeeded' AND (f.item IS NOT NULL OR (SELECT l.epoch > 0 FROM @schema@.worker_leases l WHERE l.run_id = r.run_id))
            FROM @schema@.agent_runs r WHERE r.run_id = f.run_id)
    WHERE f.run_id = ANY (v_done);
    UPDATE @schema@.flow_keys k SET due_at = least(k.due_at, t) WHERE k.key = ANY (v_keys);
    DELETE FROM @schema@.flow_endings e WHERE e.run_id = ANY (v_done);
    IF cardinality(v_done) < cardinality(v_due) THEN
        UPDATE @schema@.flow_endings e
        SET due_at = t + greatest(interval '250 milliseconds', least(interval '10 seconds',
                                  (SELECT (t - r.updated_at) / 20 FROM @schema@.agent_runs r WHERE r.run_id = e.run_id)))
        WHERE e.run_id = ANY (v_due) AND e.run_id <> ALL (v_more)
          AND NOT EXISTS (SELECT FROM @schema@.unread_journal(e, 1));
    END IF;
    RETURN cardinality(v_done) + cardinality(v_more);
END $$;

-- finish_sharing: a run stops sharing when no merged run is left. One that has continued as new passes them to its next run.
CREATE OR REPLACE FUNCTION @schema@.finish_sharing(p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_next uuid := (SELECT @schema@.current_run(r.run_id) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.continued_as IS NOT NULL);
BEGIN
    IF v_next IS NOT NULL THEN
        UPDATE @schema@.flow_runs m SET merged_into = v_next WHERE m.merged_into = p_run_id AND m.state = 'merged';
        UPDATE @schema@.flow_runs f SET state = 'sharing' WHERE f.run_id = v_next AND f.state = 'ended';
    END IF;
    WITH ended AS (
        UPDATE @schema@.flow_runs f SET state = 'ended'
        WHERE f.run_id = p_run_id AND NOT EXISTS (SELECT FROM @schema@.flow_runs m WHERE m.merged_into = p_run_id AND m.state = 'merged')
        RETURNING f.key)
    UPDATE @schema@.flow_keys k SET due_at = least(k.due_at, now()) WHERE k.key = (SELECT e.key FROM ended e);
END $$;

-- requeue_replaced: the run that replaced these has failed with invalid_input, so they return to the queue. They share its failure
-- if it had effects, or after 20 returns: a stream of malformed inputs would otherwise grow the queue for ever. Returns how many.
-- p_reports: {from, failure}, the failed run and its failure encrypted for this one.
CREATE OR REPLACE FUNCTION @schema@.requeue_replaced(t timestamptz, p_run_ids uuid[], p_reports jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    a record;
BEGIN
    WITH replaced AS MATERIALIZED (
        SELECT u.run_id, u.report -> 'failure' AS failure,
               f.requeues < 20 AND (SELECT x.effects IS NULL FROM @schema@.flow_runs x WHERE x.run_id = f.merged_into) AS returns
        FROM unnest(p_run_ids, p_reports) AS u(run_id, report)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
        WHERE f.state = 'merged' AND f.merged_into = (u.report ->> 'from')::uuid
    ), returned AS (
        UPDATE @schema@.flow_runs f
        SET state = CASE WHEN f.key IS NULL THEN 'new' ELSE 'waiting' END, merged_into = NULL, requeues = f.requeues + 1, unreadable_at = NULL,
            at = t - (SELECT coalesce(p.debounce, '0') FROM @schema@.flow_policies p WHERE p.handler = f.handler)
        FROM replaced x WHERE f.run_id = x.run_id AND x.returns RETURNING 1)
    SELECT (SELECT count(*) FROM returned) AS returned, array_agg(x.run_id) AS run_ids, array_agg(text 'failed') AS outcomes,
           array_agg(x.failure) AS failures INTO a FROM replaced x WHERE NOT x.returns;
    RETURN a.returned + @schema@.finish_unexecuted(a.run_ids, a.outcomes, a.failures, 'merged');
END $$;

-- fail_unexecuted: fails runs for a reason that is not a result of their input; see finish_unexecuted().
CREATE OR REPLACE FUNCTION @schema@.fail_unexecuted(p_run_ids uuid[], p_state text, p_reason text, p_detail text) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN @schema@.finish_unexecuted(p_run_ids, array_fill(text 'refused', ARRAY[cardinality(p_run_ids)]),
        array_fill(jsonb_build_object('reason', p_reason, 'detail', p_detail), ARRAY[cardinality(p_run_ids)]), p_state);
END $$;

-- finish_unexecuted: ends pending runs in the flow state p_state without invoking their handler. Returns how many.
--   p_outcomes  succeeded, failed, cancelled; batch_failed if the failure is that of the whole batch; refused if the run fails,
--               but its retry can still collect its result from the batch; rejected if a member fails with invalid_input
--   p_results   the output or failure, encrypted for the run
-- Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.finish_unexecuted(p_run_ids uuid[], p_outcomes text[], p_results jsonb[], p_state text) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    h record;
    t timestamptz := clock_timestamp();
BEGIN
    -- The row of a quick success stands for its history. Without a key or an order, nothing needs its flow row again.
    WITH locked AS MATERIALIZED (
        SELECT u.*, r.tenant_id, r.task_id, r.revision, f.merged_into, f.skipped IS TRUE AS skipped, u.outcome <> 'cancelled' AS has_result,
               CASE u.outcome WHEN 'succeeded' THEN 'succeeded' ELSE 'failed' END AS status,
               f.merged_into IS NOT NULL AND f.item IS NULL AS debounced,
               p_state = 'merged' AND f.item IS NOT NULL AND u.outcome NOT IN ('succeeded', 'rejected') AS stops,
               f.item IS NOT NULL AND u.outcome IN ('cancelled', 'batch_failed') AS inherited, r.quick,
               r.quick AND f.item IS NOT NULL AND f.split_from IS NULL
                   AND f.handler = ANY (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.key_by IS NULL AND NOT p.ordered)) AS dropped
        FROM unnest(p_run_ids, p_outcomes, p_results) AS u(run_id, outcome, result)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
        CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id, x.revision, x.status,
                                   u.outcome = 'succeeded' AND x.inline_created AND x.revision = 0 AND t <= x.created_at + @schema@.short_run() AS quick
                            FROM @schema@.agent_runs x WHERE x.run_id = u.run_id AND f.state = p_state FOR NO KEY UPDATE SKIP LOCKED OFFSET 0) r
        WHERE r.status = 'pending'
    ), dropped AS (
        DELETE FROM @schema@.flow_runs f WHERE f.run_id = ANY (ARRAY(SELECT l.run_id FROM locked l WHERE l.dropped))
    ), ended AS (
        UPDATE @schema@.flow_runs f SET inherited = l.inherited, item = CASE WHEN l.inherited OR l.outcome = 'refused' THEN f.item END,
            effects = CASE WHEN l.outcome = 'succeeded' AND NOT l.debounced THEN '{*}'::text[] END,
            attempted = l.outcome <> 'succeeded' AND f.item IS NOT NULL,
            state = coalesce((SELECT 'sharing' FROM @schema@.flow_runs m WHERE m.merged_into = f.run_id AND m.state = 'merged' LIMIT 1), 'ended')
        FROM locked l WHERE f.run_id = ANY (ARRAY[l.run_id]) AND NOT l.dropped)
    SELECT a.*, c.* INTO h
    FROM (SELECT array_agg(l.run_id) AS run_ids, array_agg(l.tenant_id) AS tenants, array_agg(l.task_id) AS tasks,
                 array_agg(l.status) AS statuses, array_agg('run.' || l.status) AS types, array_agg(l.revision + 2) AS revisions,
                 array_agg(l.result) AS results,
                 array_agg(CASE WHEN l.merged_into IS NOT NULL THEN jsonb_build_object('merged_into', l.merged_into) END) AS details,
                 array_agg(jsonb_build_object(CASE l.status WHEN 'succeeded' THEN 'output' ELSE 'failure' END, l.result)
                           || jsonb_strip_nulls(jsonb_build_object('merged_into', l.merged_into))) AS bodies,
                 array_agg(l.run_id) FILTER (WHERE l.status = 'failed' AND NOT l.debounced AND NOT l.skipped) AS hooked,
                 array_agg(l.run_id) FILTER (WHERE l.stops AND NOT l.skipped) AS stopping,
                 array_agg(CASE WHEN l.quick THEN l.merged_into END) AS sources, array_agg(l.run_id) FILTER (WHERE NOT l.quick) AS stored
          FROM locked l WHERE l.has_result) a,
         (SELECT array_agg(l.run_id) AS cancelled, array_agg(format('it was merged into run %s, which was cancelled', l.merged_into)) AS reasons
          FROM locked l WHERE NOT l.has_result) c;
    PERFORM @schema@.cancel_runs(t, h.cancelled, h.reasons, NULL) WHERE h.cancelled IS NOT NULL;
    IF h.run_ids IS NOT NULL THEN
        -- A pending run passes through running, as the state machine requires.
        UPDATE @schema@.agent_runs r SET status = 'running', wait_mode = NULL, woke_reason = NULL WHERE r.run_id = ANY (h.run_ids);
        UPDATE @schema@.agent_runs r
        SET status = u.status, revision = r.revision + 2, updated_at = t, result_of = u.source,
            succeeded_at = CASE WHEN u.source IS NOT NULL THEN t END
        FROM unnest(h.run_ids, h.statuses, h.sources) AS u(run_id, status, source) WHERE r.run_id = u.run_id;
        DELETE FROM @schema@.ready y WHERE y.run_id = ANY (h.run_ids);
        DELETE FROM @schema@.timers m WHERE m.run_id = ANY (h.run_ids);
        UPDATE @schema@.run_data d
        SET output = CASE WHEN u.status = 'succeeded' THEN u.result END, failure = CASE WHEN u.status = 'failed' THEN u.result END
        FROM unnest(h.run_ids, h.statuses, h.results) AS u(run_id, status, result) WHERE d.run_id = ANY (ARRAY[u.run_id]);
        PERFORM @schema@.queue_failure_hooks(h.hooked) WHERE h.hooked IS NOT NULL;
        PERFORM @schema@.stop_keys(h.stopping) WHERE h.stopping IS NOT NULL;
        PERFORM @schema@.runs_ended(h.run_ids);
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, detail)
        SELECT t, u.tenant_id, u.task_id, u.run_id, e.*
        FROM unnest(h.run_ids, h.tenants, h.tasks, h.statuses, h.revisions, h.details) AS u(run_id, tenant_id, task_id, status, revision, detail),
             LATERAL (VALUES ('started', 'pending', 'running', 0, u.revision - 1, NULL), (u.status, 'running', u.status, 0, u.revision, u.detail)) e
        WHERE u.run_id = ANY (h.stored);
        PERFORM @schema@.emit(t, h.run_ids, h.tenants, h.tasks, h.types, NULL, h.revisions, h.bodies);
        PERFORM @schema@.close_mailboxes(t, h.run_ids);
    END IF;
    RETURN coalesce(cardinality(h.run_ids || h.cancelled), 0);
END $$;
