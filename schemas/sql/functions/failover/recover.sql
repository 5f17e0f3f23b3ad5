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
    UPDATE @schema@.failover_watch w SET audit_at = clock_timestamp() -- no other pod starts while this one makes progress
    WHERE w.audit_at < clock_timestamp() - interval '5 seconds';
END $$;

-- failover_status(p_query) → document                                                  interface; worker, operator, viewer
--
--   closed, in_doubt   why the gate is closed, and whether writes may have been lost
--   recovered          a recovery has finished since the server started
--   since_ms           every lost write is later than this Unix time, with a minute for clock differences; 0 if unknown
--   wait_ms            for how long lost claims can still be sent
--   replaying          the number of partitions that pods have yet to read again
--   cluster            the accepted Kafka cluster
--   lost_from, lost_until   the interval in which writes may be lost: of the latest recovery, or of one that would start now
--   left               with {left: true}: the first 1,000 entries of list_losses()
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.failover_status(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET timezone = 'UTC'
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.read_committed('failover_status');
    SELECT jsonb_build_object('closed', @schema@.why_closed(c), 'in_doubt', @schema@.history_in_doubt(),
               'recovered', v.recovered_start = pg_postmaster_start_time(),
               'since_ms', coalesce((extract(epoch FROM p.open_at) * 1000)::bigint - 60000, 0),
               'wait_ms', greatest(0, ceil(extract(epoch FROM c.lost_claims_until - clock_timestamp()) * 1000)), 'replaying', p.replaying,
               'cluster', v.cluster, 'lost_from', CASE WHEN p_query ? 'left' THEN v.lost_from ELSE p.open_at END,
               'lost_until', CASE WHEN p_query ? 'left' THEN v.lost_until ELSE coalesce(c.foreign_since, clock_timestamp()) END)
    INTO document FROM @schema@.control c, @schema@.recovery v,
         (SELECT max(x.open_at) AS open_at, count(x.replay_until) AS replaying FROM @schema@.intake_positions x) p;
    IF p_query @> '{"left": true}' THEN
        document := document || jsonb_build_object('left', @schema@.list_losses(1000));
    END IF;
    RETURN NEXT;
END $$;

-- failover_record(p_query) → document                                                  interface; worker, operator
--
-- Stores those of Kafka's facts that this database lacks, unless {dry_run}.
--   runs    [{run_id, tenant_id, task_id, epoch, revision, ending, at_ms, result, facts, state}]; at_ms is the time of the ending
--   calls   [{operation_id, task_id, tool, digest, attempts, status, remote_id, at_ms, result, corrected, key_options}]; at_ms is that of
--           the first record, and `corrected` the revision of an operator's correction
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
    v_settled text[];
    f        record;
BEGIN
    PERFORM @schema@.batch_check('failover_record',
        ARRAY[coalesce(jsonb_array_length(p_query -> 'runs'), 0) + coalesce(jsonb_array_length(p_query -> 'calls'), 0)]);
    PERFORM @schema@.check_recovery('failover_record') WHERE v_writes;
    FOR f IN SELECT k.*, u.item -> 'result' AS result, r.status,
                    l.run_id IS NOT NULL AND l.ending IS NOT DISTINCT FROM k.ending AS known
             FROM jsonb_array_elements(p_query -> 'runs') AS u(item)
             CROSS JOIN jsonb_to_record(u.item) AS k(run_id uuid, tenant_id text, task_id text, epoch bigint, revision bigint, ending text,
                                                     at_ms bigint, facts jsonb, state jsonb)
             LEFT JOIN @schema@.agent_runs r ON r.run_id = k.run_id
             LEFT JOIN @schema@.lost_runs l ON l.run_id = k.run_id
             WHERE (r.run_id IS NULL OR k.ending IS NOT NULL) AND NOT EXISTS (SELECT FROM @schema@.purged_runs p WHERE p.run_id = k.run_id)
    LOOP
        IF f.status NOT IN ('pending', 'running') THEN
            IF (f.facts ? 'child') IS NOT TRUE THEN
                v_ended := v_ended || f.run_id;
            END IF;
            CONTINUE WHEN f.ending IN (f.status, 'continued');
        END IF;
        v_found := v_found || jsonb_build_object('run_id', f.run_id, 'tenant_id', f.tenant_id, 'task_id', f.task_id, 'status_in_kafka', f.ending,
            'verdict', CASE WHEN f.status IS NULL THEN 'lost' WHEN f.status IN ('pending', 'running') THEN 'reopened' ELSE 'forked' END, 'known', f.known);
        CONTINUE WHEN NOT v_writes OR f.known;
        IF f.status NOT IN ('pending', 'running') THEN
            PERFORM @schema@.note_loss('forked', f.tenant_id, f.task_id, f.run_id, f.ending);
        END IF;
        INSERT INTO @schema@.lost_runs AS l (run_id, tenant_id, task_id, epoch, revision, ending, ended_at, result, facts, key, batch, state)
        VALUES (f.run_id, f.tenant_id, f.task_id, f.epoch, f.revision, f.ending, to_timestamp(f.at_ms / 1000.0), f.result,
                coalesce(f.facts, '{}'), (f.facts ->> 'key')::uuid, (f.facts ->> 'batch')::uuid, f.state)
        ON CONFLICT (run_id) DO UPDATE
        SET (task_id, epoch, revision, ending, ended_at, result, facts, key, batch, state, applied, examined, closed) =
            (f.task_id, f.epoch, f.revision, f.ending, excluded.ended_at, f.result, excluded.facts, excluded.key, excluded.batch, f.state, false, false, false)
        WHERE l.ending IS NULL;
    END LOOP;
    -- A pod can have ended the run once more, under a lease that survived.
    IF v_writes AND v_ended IS NOT NULL THEN
        WITH repeated AS (DELETE FROM @schema@.outbox_events e WHERE e.run_id = ANY (v_ended) AND e.type ^@ 'run.' RETURNING e.run_id, e.type)
        UPDATE @schema@.run_data d SET output = u.item -> 'result' FROM jsonb_array_elements(p_query -> 'runs') AS u(item)
        WHERE d.run_id = (u.item ->> 'run_id')::uuid AND u.item ->> 'ending' = 'succeeded' AND u.item ? 'result' AND d.erased_at IS NULL
          AND d.run_id = ANY (ARRAY(SELECT x.run_id FROM repeated x WHERE x.type = 'run.succeeded'));
    END IF;

    FOR f IN SELECT k.*, u.item -> 'result' AS result, n.run_id, split_part(k.operation_id, '/', 1) AS tenant_id,
                    coalesce(r.task_id, k.task_id, l.task_id) AS task, o.status IN ('succeeded', 'failed_final', 'cancelled') AS forked,
                    o.status = 'succeeded' AND k.corrected IS NOT NULL AS corrects, o.status IN ('dispatching', 'unknown') AS in_doubt,
                    c.attempts >= k.attempts AND (k.status IS NULL OR c.status = k.status) AND (c.request_digest <> k.digest) IS NOT TRUE AS known
             FROM jsonb_array_elements(p_query -> 'calls') AS u(item)
             CROSS JOIN jsonb_to_record(u.item) AS k(operation_id text, task_id text, tool text, digest text, attempts integer, status text,
                                                     remote_id text, at_ms bigint, corrected bigint, key_options jsonb)
             CROSS JOIN @schema@.as_uuid(split_part(k.operation_id, '/', 2)) AS n(run_id)
             LEFT JOIN @schema@.tool_operations o ON o.operation_id = k.operation_id
             LEFT JOIN @schema@.lost_calls c ON c.operation_id = k.operation_id
             LEFT JOIN @schema@.agent_runs r ON r.run_id = n.run_id
             LEFT JOIN @schema@.lost_runs l ON l.run_id = n.run_id
             WHERE n.run_id IS NOT NULL AND length(k.operation_id) <= 200 AND k.operation_id ~ '^[^/]+/[^/]+/[^/]+/[1-9][0-9]{0,8}$'
               AND CASE WHEN o.status = 'succeeded' AND k.corrected IS NOT NULL THEN o.revision < k.corrected
                        WHEN o.operation_id IS NOT NULL -- a call that was withdrawn as unsent can have a lost claim
                        THEN o.status <> k.status OR (o.attempts < k.attempts AND (o.settled_at IS NULL OR (o.status <> 'succeeded' AND k.status IS NULL)))
                        ELSE (r.status = 'succeeded' AND l.applied) IS NOT TRUE
                             AND NOT EXISTS (SELECT FROM @schema@.purged_runs p WHERE p.run_id = n.run_id) END
    LOOP
        v_found := v_found || jsonb_build_object('operation_id', f.operation_id, 'tenant_id', f.tenant_id, 'task_id', f.task,
            'status_in_kafka', f.status, 'attempt_in_kafka', f.attempts, 'verdict', CASE WHEN f.forked AND NOT f.corrects THEN 'forked' ELSE 'lost' END,
            'known', (f.known OR f.forked) IS TRUE AND f.corrects IS NOT TRUE);
        CONTINUE WHEN NOT v_writes;
        IF f.status IS NOT NULL AND f.in_doubt THEN
            v_settled := v_settled || f.operation_id;
        END IF;
        IF f.corrects THEN
            PERFORM @schema@.restore_correction(f.operation_id, f.corrected, f.status, f.remote_id, f.result);
        ELSIF f.forked THEN
            PERFORM @schema@.note_loss('forked', f.tenant_id, f.task, f.run_id, coalesce(f.status, 'unknown'), f.operation_id);
        END IF;
        CONTINUE WHEN f.forked OR f.known;
        INSERT INTO @schema@.lost_calls AS c (operation_id, run_id, tool_name, request_digest, attempts, status, remote_id, result, first_at, key_options)
        VALUES (f.operation_id, f.run_id, f.tool, f.digest, f.attempts, f.status, f.remote_id, f.result, to_timestamp(f.at_ms / 1000.0), f.key_options)
        ON CONFLICT (operation_id) DO UPDATE
        SET (tool_name, request_digest, attempts, status, remote_id, result, key_options, state) =
            (coalesce(f.tool, c.tool_name), coalesce(f.digest, c.request_digest), greatest(f.attempts, c.attempts), f.status, f.remote_id, f.result,
             coalesce(c.key_options, f.key_options), 'unreached');
        INSERT INTO @schema@.lost_runs AS l (run_id, tenant_id, task_id) VALUES (f.run_id, f.tenant_id, f.task)
        ON CONFLICT (run_id) DO UPDATE SET applied = false, examined = false, task_id = f.task WHERE l.examined OR l.task_id IS NULL;
    END LOOP;

    -- A claim can have expired here before the recovery, but Kafka's outcome is the last word.
    DELETE FROM @schema@.outbox_events e
    WHERE v_writes AND v_settled IS NOT NULL AND e.type = 'operation.unknown' AND e.body #>> '{operation,operation_id}' = ANY (v_settled);

    -- Read again, such a submission could find its task finished, and run it a second time. See decide_submission().
    INSERT INTO @schema@.requests (tenant_id, request_key, verb, digest, source, task_id, run_id, outcome)
    SELECT k.tenant_id, concat_ws(':', 'lost', k.source, k.task_id), 'submit', 'lost', k.source, k.task_id, k.joined, 'task_active'
    FROM jsonb_to_recordset(p_query -> 'refusals') AS k(tenant_id text, task_id text, source text, joined uuid)
    WHERE v_writes AND @schema@.partition_of(k.source) IS NOT NULL
      AND NOT EXISTS (SELECT FROM @schema@.requests_of_task(k.tenant_id, k.task_id) q WHERE q.source = k.source)
    ON CONFLICT DO NOTHING;
    document := jsonb_build_object('found', jsonb_strip_nulls(to_jsonb(v_found)));
    RETURN NEXT;
END $$;

-- failover_apply(p_query) → document                                                   interface; worker, operator
--
-- Makes two passes over the recorded runs: the first examines them, and the second applies them to the runs that exist. Each call
-- handles 500, and returns {after} for the next call and their number as {runs}. The last call returns {}, and lets the pods read
-- the lost records again. {all_claims} states that every lost claim has been recorded.
-- Errors: as failover_record. Locks: gate (exclusive); at the commit, those of restore_run().
CREATE OR REPLACE FUNCTION @iface@.failover_apply(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v_applies boolean := (p_query ->> 'after' ^@ 'apply ') IS TRUE;
    v_after   uuid := coalesce(@schema@.as_uuid(split_part(p_query ->> 'after', ' ', 2)), '00000000-0000-0000-0000-000000000000');
    v_page    uuid[];
    v_runs    uuid[];
BEGIN
    PERFORM @schema@.read_committed('failover_apply'), @schema@.check_recovery('failover_apply');
    v_page := ARRAY(SELECT l.run_id FROM @schema@.lost_runs l WHERE l.run_id > v_after ORDER BY l.run_id LIMIT 500);
    document := jsonb_build_object('runs', cardinality(v_page), 'after',
                                   concat(CASE WHEN v_applies OR v_page = '{}' THEN 'apply ' ELSE 'examine ' END, v_page[cardinality(v_page)]));
    IF NOT v_applies THEN
        PERFORM @schema@.examine_lost_run(l.run_id, (SELECT p_query @> '{"all_claims": true}' AND v.keyed_claims FROM @schema@.recovery v))
        FROM @schema@.lost_runs l WHERE l.run_id = ANY (v_page) AND NOT l.examined;
    ELSIF v_page <> '{}' THEN
        v_runs := ARRAY(SELECT l.run_id FROM @schema@.lost_runs l
                        WHERE l.run_id = ANY (v_page) AND NOT l.applied AND EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = l.run_id OFFSET 0));
        PERFORM FROM @schema@.worker_leases w WHERE w.run_id = ANY (v_runs) ORDER BY w.run_id FOR NO KEY UPDATE;
        PERFORM FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) ORDER BY r.run_id FOR NO KEY UPDATE;
        UPDATE @schema@.lost_runs l SET applied = true WHERE l.run_id = ANY (v_runs);
    ELSE
        document := '{}';
        IF @schema@.history_in_doubt() OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE NOT l.applied) THEN
            UPDATE @schema@.control SET lost_before = clock_timestamp();
        END IF;
        IF @schema@.history_in_doubt() THEN
            UPDATE @schema@.intake_positions SET replay_until = -1 WHERE (SELECT v.history <> @schema@.current_history() FROM @schema@.recovery v);
            UPDATE @schema@.recovery
            SET history = @schema@.current_history(), recovered_start = pg_postmaster_start_time(),
                claims_history = CASE WHEN p_query @> '{"all_claims": true}' THEN @schema@.current_history() END,
                lost_from = (SELECT max(p.open_at) FROM @schema@.intake_positions p),
                lost_until = (SELECT coalesce(c.foreign_since, clock_timestamp()) FROM @schema@.control c);
        END IF;
    END IF;
    RETURN NEXT;
END $$;
