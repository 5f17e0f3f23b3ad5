-- The steps of a recovery: failover_status, failover_record for everything that Kafka has since then, failover_apply, and gate_open.
-- Each can be repeated.

-- check_recovery: a pod may recover only when failover.auto_open would audit. Locks: gate (exclusive). Internal.
CREATE OR REPLACE FUNCTION @schema@.check_recovery(p_verb text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(@schema@.gate_key());
    IF @schema@.gate_reason() IS NULL THEN
        RAISE EXCEPTION '%: the failover gate is open', p_verb USING ERRCODE = '22023';
    ELSIF NOT @schema@.login_has_role('operator') AND (@schema@.failover_state()).state <> 'audit' THEN
        RAISE EXCEPTION '%: this recovery needs an operator login', p_verb USING ERRCODE = '42501';
    END IF;
END $$;

-- failover_status(p_query) → document                                                  interface; worker, operator, viewer
--
--   closed, in_doubt   why the gate is closed, and whether writes may have been lost
--   recovered          a recovery has finished since the server started
--   since_ms           every lost write is later than this Unix time, with a minute for clock differences; 0 if unknown
--   wait_ms            for how long lost claims can still be sent
--   replaying          the number of partitions that pods have yet to read again
--   cluster            the accepted Kafka cluster
--   left               with {left: true}: up to 1,000 runs that have not come back, and calls that no run will reach
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.failover_status(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.read_committed('failover_status');
    SELECT jsonb_build_object('closed', @schema@.why_closed(c), 'in_doubt', @schema@.history_in_doubt(),
               'recovered', v.recovered_start = pg_postmaster_start_time(),
               'since_ms', coalesce((extract(epoch FROM p.open_at) * 1000)::bigint - 60000, 0),
               'wait_ms', greatest(0, ceil(extract(epoch FROM c.lost_claims_until - clock_timestamp()) * 1000)), 'replaying', p.replaying,
               'cluster', v.cluster)
    INTO document FROM @schema@.control c, @schema@.recovery v,
         (SELECT max(x.open_at) AS open_at, count(x.replay_until) AS replaying FROM @schema@.intake_positions x) p;
    IF p_query @> '{"left": true}' THEN
        SELECT document || jsonb_build_object('left', coalesce(jsonb_agg(jsonb_strip_nulls(to_jsonb(x))), '[]')) INTO document
        FROM (SELECT 'missing' AS verdict, l.tenant_id, l.task_id, l.run_id, NULL AS operation_id, l.ending AS status_in_kafka
              FROM @schema@.lost_runs l
              WHERE NOT l.applied AND (l.ending IS NULL OR l.rebuild -- or a retry, whose task would show an older result
                                       OR EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = l.tenant_id AND k.task_id = l.task_id))
              UNION ALL
              SELECT 'unreached', l.tenant_id, l.task_id, NULL, c.operation_id, coalesce(c.status, 'unknown')
              FROM @schema@.lost_calls c JOIN @schema@.lost_runs l ON l.run_id = c.run_id LEFT JOIN @schema@.agent_runs r ON r.run_id = l.run_id
              WHERE coalesce(c.status, 'succeeded') = 'succeeded'
                AND coalesce(r.status NOT IN ('pending', 'running'), l.ending IS DISTINCT FROM 'succeeded')
              ORDER BY 2, 3, 1 LIMIT 1000) x;
    END IF;
    RETURN NEXT;
END $$;

-- failover_record(p_query) → document                                                  interface; worker, operator
--
-- Stores those of Kafka's facts that this database lacks, unless {dry_run}.
--   runs    [{run_id, tenant_id, task_id, epoch, revision, ending, at_ms, result}]; at_ms is the time of the ending
--   calls   [{operation_id, task_id, tool, digest, attempts, status, remote_id, at_ms, result}]; at_ms is that of the first record
--   refusals   [{tenant_id, task_id, source}]: submissions that were refused because their task was active
-- Returns {found}: those facts, each with the verdict lost, reopened (the run is open here) or forked (it ended otherwise here).
-- `known` marks those that an earlier call has stored.
-- Errors: 22023, also while the gate is open; 25001; 42501. Locks: gate (exclusive).
CREATE OR REPLACE FUNCTION @iface@.failover_record(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v_writes boolean := NOT p_query @> '{"dry_run": true}';
    v_found  jsonb[] := '{}';
    v_ended  uuid[];
    f        record;
BEGIN
    PERFORM @schema@.batch_check('failover_record',
        ARRAY[coalesce(jsonb_array_length(p_query -> 'runs'), 0) + coalesce(jsonb_array_length(p_query -> 'calls'), 0)]);
    PERFORM @schema@.check_recovery('failover_record') WHERE v_writes;
    FOR f IN SELECT k.*, u.item -> 'result' AS result, r.status, l.run_id IS NOT NULL AND l.ending IS NOT DISTINCT FROM k.ending AS known
             FROM jsonb_array_elements(p_query -> 'runs') AS u(item)
             CROSS JOIN jsonb_to_record(u.item) AS k(run_id uuid, tenant_id text, task_id text, epoch bigint, revision bigint, ending text, at_ms bigint)
             LEFT JOIN @schema@.agent_runs r ON r.run_id = k.run_id
             LEFT JOIN @schema@.lost_runs l ON l.run_id = k.run_id
             WHERE (r.run_id IS NULL OR k.ending IS NOT NULL) AND NOT EXISTS (SELECT FROM @schema@.purged_runs p WHERE p.run_id = k.run_id)
    LOOP
        IF f.status NOT IN ('pending', 'running') THEN
            v_ended := v_ended || f.run_id;
            CONTINUE WHEN f.ending IN (f.status, 'continued');
        END IF;
        v_found := v_found || jsonb_build_object('run_id', f.run_id, 'tenant_id', f.tenant_id, 'task_id', f.task_id, 'status_in_kafka', f.ending,
            'verdict', CASE WHEN f.status IS NULL THEN 'lost' WHEN f.status IN ('pending', 'running') THEN 'reopened' ELSE 'forked' END, 'known', f.known);
        CONTINUE WHEN NOT v_writes;
        INSERT INTO @schema@.lost_runs AS l (run_id, tenant_id, task_id, epoch, revision, ending, ended_at, result, rebuild)
        VALUES (f.run_id, f.tenant_id, f.task_id, f.epoch, f.revision, f.ending, to_timestamp(f.at_ms / 1000.0), f.result,
                coalesce(f.ending = 'continued' OR (f.ending = 'succeeded' AND f.result IS NULL), false))
        ON CONFLICT (run_id) DO UPDATE
        SET (task_id, epoch, revision, ending, ended_at, result, rebuild, applied) =
            (excluded.task_id, excluded.epoch, excluded.revision, excluded.ending, excluded.ended_at, excluded.result, excluded.rebuild, false)
        WHERE l.ending IS NULL;
    END LOOP;
    -- A pod can have ended the run once more, under a lease that survived.
    DELETE FROM @schema@.outbox_events e WHERE v_writes AND v_ended IS NOT NULL AND e.run_id = ANY (v_ended) AND e.type ^@ 'run.';

    FOR f IN SELECT k.*, u.item -> 'result' AS result, n.run_id, split_part(k.operation_id, '/', 1) AS tenant_id,
                    coalesce(r.task_id, k.task_id, l.task_id) AS task, o.status IN ('succeeded', 'failed_final', 'cancelled') AS forked,
                    c.attempts >= k.attempts AND c.status IS NOT DISTINCT FROM k.status AS known
             FROM jsonb_array_elements(p_query -> 'calls') AS u(item)
             CROSS JOIN jsonb_to_record(u.item) AS k(operation_id text, task_id text, tool text, digest text, attempts integer, status text,
                                                     remote_id text, at_ms bigint)
             CROSS JOIN @schema@.as_uuid(split_part(k.operation_id, '/', 2)) AS n(run_id)
             LEFT JOIN @schema@.tool_operations o ON o.operation_id = k.operation_id
             LEFT JOIN @schema@.lost_calls c ON c.operation_id = k.operation_id
             LEFT JOIN @schema@.agent_runs r ON r.run_id = n.run_id
             LEFT JOIN @schema@.lost_runs l ON l.run_id = n.run_id
             WHERE n.run_id IS NOT NULL AND length(k.operation_id) <= 200 AND k.operation_id ~ '^[^/]+/[^/]+/[^/]+/[1-9][0-9]{0,8}$'
               AND CASE WHEN o.operation_id IS NOT NULL THEN o.status <> k.status OR (o.attempts < k.attempts AND o.settled_at IS NULL)
                        ELSE (r.status = 'succeeded' AND l.applied) IS NOT TRUE
                             AND NOT EXISTS (SELECT FROM @schema@.purged_runs p WHERE p.run_id = n.run_id) END
    LOOP
        v_found := v_found || jsonb_build_object('operation_id', f.operation_id, 'tenant_id', f.tenant_id, 'task_id', f.task,
            'status_in_kafka', f.status, 'attempt_in_kafka', f.attempts, 'verdict', CASE WHEN f.forked THEN 'forked' ELSE 'lost' END,
            'known', (f.known OR f.forked) IS TRUE);
        CONTINUE WHEN NOT v_writes OR f.forked;
        INSERT INTO @schema@.lost_calls AS c
        VALUES (f.operation_id, f.run_id, f.tool, f.digest, f.attempts, f.status, f.remote_id, f.result, to_timestamp(f.at_ms / 1000.0))
        ON CONFLICT (operation_id) DO UPDATE
        SET (tool_name, request_digest, attempts, status, remote_id, result) =
            (coalesce(f.tool, c.tool_name), coalesce(f.digest, c.request_digest), greatest(f.attempts, c.attempts), f.status, f.remote_id, f.result)
        WHERE c.status IS NULL;
        INSERT INTO @schema@.lost_runs AS l (run_id, tenant_id, task_id) VALUES (f.run_id, f.tenant_id, f.task)
        ON CONFLICT (run_id) DO UPDATE SET applied = false, task_id = f.task WHERE l.applied OR l.task_id IS NULL;
    END LOOP;

    -- Read again, such a submission could find its task finished, and run it a second time. See decide_submission().
    INSERT INTO @schema@.requests (tenant_id, request_key, verb, digest, source, task_id, outcome)
    SELECT k.tenant_id, concat_ws(':', 'lost', k.source, k.task_id), 'submit', 'lost', k.source, k.task_id, 'task_active'
    FROM jsonb_to_recordset(p_query -> 'refusals') AS k(tenant_id text, task_id text, source text)
    WHERE v_writes AND @schema@.partition_of(k.source) IS NOT NULL
      AND NOT EXISTS (SELECT FROM @schema@.requests_of_task(k.tenant_id, k.task_id) q WHERE q.source = k.source)
    ON CONFLICT DO NOTHING;
    document := jsonb_build_object('found', jsonb_strip_nulls(to_jsonb(v_found)));
    RETURN NEXT;
END $$;

-- mark_rebuilds: an ended run executes again if it left work that only its code can set up: the undos of a failed run, or a child
-- that is lost and has work left itself. Kafka does not name a child's handler, so any lost child may be the event of an entity.
-- See also parent_may_undo() and key_depends_on(). Internal.
CREATE OR REPLACE FUNCTION @schema@.mark_rebuilds() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_entities boolean := EXISTS (SELECT FROM @schema@.flow_policies p WHERE p.entity);
BEGIN
    UPDATE @schema@.lost_runs l SET rebuild = true WHERE NOT l.applied AND NOT l.rebuild AND @schema@.key_depends_on(l);
    LOOP
        UPDATE @schema@.lost_runs l SET rebuild = true
        WHERE NOT l.applied AND NOT l.rebuild AND l.ending IN ('succeeded', 'failed') AND EXISTS (
            SELECT FROM @schema@.lost_calls c WHERE c.run_id = l.run_id AND CASE
                WHEN l.ending = 'failed' THEN (coalesce(c.status, 'succeeded') = 'succeeded' OR c.tool_name = 'holdfast.task')
                     -- While it executes, the record that started the task's next run would be refused.
                     AND NOT EXISTS (SELECT FROM @schema@.lost_runs x WHERE x.tenant_id = l.tenant_id AND x.task_id = l.task_id
                                        AND x.run_id > l.run_id AND x.run_id <> @schema@.derived_run_id(l.run_id, 'retry') OFFSET 0)
                WHEN c.tool_name = 'holdfast.task' AND c.remote_id IS NOT NULL
                THEN NOT EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = l.tenant_id AND k.task_id = c.remote_id OFFSET 0)
                     AND (SELECT bool_and(x.ending IS NOT NULL AND NOT x.rebuild AND NOT v_entities) FROM @schema@.lost_runs x
                          WHERE x.tenant_id = l.tenant_id AND x.task_id = c.remote_id) IS NOT TRUE END OFFSET 0);
        EXIT WHEN NOT FOUND;
    END LOOP;
    LOOP
        UPDATE @schema@.lost_runs l SET rebuild = true
        WHERE NOT l.applied AND NOT l.rebuild AND @schema@.parent_may_undo(l)
          AND EXISTS (SELECT FROM @schema@.child_runs c LEFT JOIN @schema@.lost_runs p ON p.run_id = c.parent_run_id
                      WHERE c.run_id = l.run_id AND (p.ending IS NULL OR p.rebuild) OFFSET 0);
        EXIT WHEN NOT FOUND;
    END LOOP;
END $$;

-- failover_apply(p_query) → document                                                   interface; worker, operator
--
-- Applies the recorded facts to the next 200 runs that exist, and returns {after} for the next call. A call that finds none
-- returns {}, and lets the pods read the lost records again. {all_claims} states that every lost claim has been recorded.
-- Errors: as failover_record. Locks: gate (exclusive); at the commit, those of restore_run().
CREATE OR REPLACE FUNCTION @iface@.failover_apply(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v_after uuid := coalesce(p_query ->> 'after', '00000000-0000-0000-0000-000000000000');
    v_runs  uuid[];
BEGIN
    PERFORM @schema@.read_committed('failover_apply'), @schema@.check_recovery('failover_apply');
    PERFORM @schema@.mark_rebuilds() WHERE p_query ->> 'after' IS NULL;
    v_runs := ARRAY(SELECT l.run_id FROM @schema@.lost_runs l
                    WHERE l.run_id > v_after AND NOT l.applied AND EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = l.run_id OFFSET 0)
                    ORDER BY l.run_id LIMIT 200);
    PERFORM FROM @schema@.worker_leases w WHERE w.run_id = ANY (v_runs) ORDER BY w.run_id FOR NO KEY UPDATE;
    PERFORM FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) ORDER BY r.run_id FOR NO KEY UPDATE;
    UPDATE @schema@.lost_runs l SET applied = true WHERE l.run_id = ANY (v_runs);
    IF v_runs = '{}' AND (@schema@.history_in_doubt() OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE NOT l.applied)) THEN
        UPDATE @schema@.control SET lost_before = clock_timestamp();
    END IF;
    IF v_runs = '{}' AND @schema@.history_in_doubt() THEN
        UPDATE @schema@.intake_positions SET replay_until = -1 WHERE (SELECT v.history <> @schema@.current_history() FROM @schema@.recovery v);
        UPDATE @schema@.recovery
        SET history = @schema@.current_history(), recovered_start = pg_postmaster_start_time(),
            claims_history = CASE WHEN p_query @> '{"all_claims": true}' THEN @schema@.current_history() END;
    END IF;
    document := jsonb_strip_nulls(jsonb_build_object('after', v_runs[cardinality(v_runs)]));
    RETURN NEXT;
END $$;
