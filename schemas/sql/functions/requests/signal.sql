-- signal: records that tell a run something it may wait for. One item a record; its request key is answered once and for
-- ever.                                                                                      interface; worker, operator
--
--   p_tenant … p_by   the record, as in submit; p_task may be NULL with a run
--   p_run_id          NULL: whichever run of the task sees it first. Else that run alone; what answers a run must name it
--   p_signal_id       identity within the task, for the commit that consumes it
--   p_name, p_payload what a run waits for, and what it is told
--   p_record          the record itself, kept while it waits for a task that is not there yet
--   p_task_wait_ms    as in submit
--   p_keep_ms         if positive, how long it waits for that task, in place of control_grace
--   p_start, p_start_input, p_start_record   for signal_or_start(): the run that the signal starts if it is left waiting
--   p_signal_record   the position, key and headers of a source's record, for the handler
-- A batch may have several signals of one task, with different IDs. They are stored in order.
--
-- Outcomes: delivered (it waits in the task's mailbox); terminal (the run has ended; the signal is set aside, unless
--           the run was purged);
--           run_mismatch (the run is not this task's); missing; waiting (no such task yet: applied by the submission that
--           makes it within control_grace, else missing); duplicate (first_outcome), request_conflict; too_old; invalid.
-- woke: the run became ready by this call (asked again: is ready); epoch: of its lease, it would get the next one. A run
-- that is held finds the signal when it parks; one that woke for another reason keeps that reason.
-- Errors: 22023, 25001; 55P03; 40001 as in submit.
-- Locks: tasks, runs, then inserts of signals, and of requests in key order; ready, timers by wake_runs(). Signals are added
--        under their task's lock. A task that is not there is inserted and deleted again: lock_controls().
-- Tables: control, requests, agent_tasks, agent_runs, worker_leases, signals, tool_operations, ready, timers.
CREATE OR REPLACE FUNCTION @iface@.signal(
    p_tenant text[], p_task text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_run_id uuid[], p_signal_id text[], p_name text[], p_payload jsonb[], p_record jsonb[],
    p_task_wait_ms bigint DEFAULT NULL, p_keep_ms bigint[] DEFAULT NULL, p_start jsonb[] DEFAULT NULL,
    p_start_input jsonb[] DEFAULT NULL, p_start_record jsonb[] DEFAULT NULL, p_signal_record jsonb[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, run_id uuid, woke boolean, epoch bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n integer := @schema@.batch_check('signal', ARRAY[cardinality(p_tenant), cardinality(p_task), cardinality(p_key),
        cardinality(p_own_key), cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_run_id),
        cardinality(p_signal_id), cardinality(p_name), cardinality(p_payload), cardinality(p_record)]);
    v_keys    text[] := @schema@.request_keys(p_key, p_own_key);
    v_tasks   text[] := @schema@.control_tasks(p_tenant, p_task, p_run_id);
    c         @schema@.control%ROWTYPE;
    v_bad     boolean[];
    v_lock    record;
    v_outcome text[];
    v_first   text[];
    v_run     uuid[];
    v_woken   uuid[];
    t         timestamptz;
    v_oldest  timestamptz;
BEGIN
    PERFORM @schema@.check_signal_records('signal', p_tenant, v_tasks, p_signal_id, v_keys);
    SELECT * INTO STRICT c FROM @schema@.control k WHERE k.the_one;
    v_bad := @schema@.bad_controls(p_tenant, v_tasks, v_keys, p_digest, p_run_id, p_source, p_by, '{}', p_record);
    SELECT coalesce(array_agg(v_bad[g.n] OR @schema@.bad_signal(p_signal_id[g.n], p_name[g.n], p_payload[g.n], c.max_body_bytes)
                              ORDER BY g.n), '{}')
    INTO v_bad FROM generate_series(1, v_n) AS g(n);

    -- Lock.
    v_lock := @schema@.lock_controls(p_tenant, p_task, v_tasks, p_run_id, v_bad, p_task_wait_ms);
    t := clock_timestamp();
    v_oldest := @schema@.oldest_record(t);

    -- Decide.
    SELECT array_agg(d.outcome),
           array_agg(CASE WHEN d.outcome IN ('duplicate', 'request_conflict') THEN coalesce(d.first_outcome, 'delivered') END),
           array_agg(CASE WHEN d.first_outcome IS NOT NULL THEN d.known_run_id
                          WHEN d.outcome IN ('delivered', 'duplicate', 'terminal') THEN d.run_id END)
    INTO v_outcome, v_first, v_run
    FROM (SELECT g.n, coalesce(r.run_id, x.purged) AS run_id, q.outcome AS first_outcome, q.run_id AS known_run_id, CASE
              WHEN v_bad[g.n] THEN 'invalid'
              WHEN q.tenant_id IS NOT NULL
                  THEN CASE WHEN q.digest = p_digest[g.n] AND q.verb = 'signal' THEN 'duplicate' ELSE 'request_conflict' END
              WHEN @schema@.record_too_old(p_source[g.n], v_oldest) THEN 'too_old'
              -- No mailbox is left to set it aside in. A producer cannot be told, so its record becomes a dead letter.
              WHEN x.purged IS NOT NULL
                  THEN CASE WHEN p_source[g.n] ~ '/[0-9]+/[0-9]+/-?[0-9]+$' THEN 'missing' ELSE 'terminal' END
              WHEN r.run_id IS NULL AND p_run_id[g.n] IS NOT NULL
                  THEN CASE WHEN k.active_run_id IS NULL THEN 'missing' ELSE 'run_mismatch' END
              WHEN r.run_id IS NULL THEN 'waiting'
              WHEN r.tenant_id <> p_tenant[g.n] OR r.task_id <> v_tasks[g.n] THEN 'run_mismatch'
              WHEN s.signal_id IS NOT NULL AND (s.set_aside = 'run_ended' AND s.purged_at IS NULL) IS NOT TRUE
                  THEN 'duplicate' -- under another request key
              WHEN p_start[g.n] IS NOT NULL AND @schema@.awaits_retry(r) THEN 'delivered'
              WHEN r.status NOT IN ('pending', 'running')
                   AND (p_run_id[g.n] IS NOT NULL OR NOT @schema@.outlives_run(r, p_source[g.n])) THEN 'terminal'
              ELSE 'delivered' END AS outcome
          FROM generate_series(1, v_n) AS g(n)
          LEFT JOIN @schema@.requests q ON q.tenant_id = ANY (ARRAY[p_tenant[g.n]]) AND q.request_key = v_keys[g.n]
          LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = v_tasks[g.n]
          LEFT JOIN @schema@.agent_runs r ON r.run_id = v_lock.o_runs[g.n]
          LEFT JOIN @schema@.signals s ON s.tenant_id = p_tenant[g.n] AND s.task_id = v_tasks[g.n]
                                      AND s.signal_id = p_signal_id[g.n]
          LEFT JOIN LATERAL (SELECT @schema@.purged_target(p_tenant[g.n], v_tasks[g.n], p_run_id[g.n])
                             WHERE r.run_id IS NULL OFFSET 0) AS x(purged) ON true
          ORDER BY g.n OFFSET 0) d;

    -- Write.
    PERFORM @schema@.forget_tasks(v_lock.o_made_tenants, v_lock.o_made_tasks);
    INSERT INTO @schema@.signals AS s (tenant_id, task_id, signal_id, run_id, name, payload, created_at, start, start_input, started_run,
                                       set_aside, consumed_by, consumed_at, sent_at, sent_via, start_record, signal_record)
    SELECT p_tenant[g.n], v_tasks[g.n], p_signal_id[g.n], CASE WHEN p_run_id[g.n] IS NOT NULL THEN v_run[g.n] END,
           p_name[g.n], p_payload[g.n], t, p_start[g.n], p_start_input[g.n],
           CASE WHEN p_start[g.n] ->> 'run_id' = v_run[g.n]::text THEN v_run[g.n] END,
           CASE WHEN e.ended THEN 'run_ended' END, CASE WHEN e.ended THEN v_run[g.n] END, CASE WHEN e.ended THEN t END,
           @schema@.sent_time(p_source[g.n], t), @schema@.partition_of(p_source[g.n]), p_start_record[g.n], p_signal_record[g.n]
    FROM generate_series(1, v_n) AS g(n), LATERAL (SELECT v_outcome[g.n] = 'terminal') AS e(ended)
    WHERE v_outcome[g.n] = 'delivered'
       OR (e.ended AND (SELECT true FROM @schema@.agent_runs r WHERE r.run_id = v_run[g.n]))
    ORDER BY g.n
    -- The sender was told that the run had ended, and has sent the signal again.
    ON CONFLICT (tenant_id, task_id, signal_id) DO UPDATE
    SET (run_id, name, payload, created_at, seq, start, start_input, started_run, set_aside, consumed_by, consumed_at, sent_at, sent_via) =
        (excluded.run_id, excluded.name, excluded.payload, t, excluded.seq, excluded.start, excluded.start_input, excluded.started_run,
         excluded.set_aside, excluded.consumed_by, excluded.consumed_at, excluded.sent_at, excluded.sent_via),
        start_record = excluded.start_record, signal_record = excluded.signal_record;
    PERFORM @schema@.note_stalled(t, r) FROM @schema@.agent_runs r
    WHERE r.run_id = ANY (ARRAY(SELECT v_run[n] FROM unnest(array_positions(v_outcome, 'delivered')) n)) AND r.status = 'failed';
    PERFORM @schema@.keep_requests(t, 'signal', array_agg(p_tenant[g.n] ORDER BY g.n), array_agg(v_keys[g.n] ORDER BY g.n),
        array_agg(p_digest[g.n] ORDER BY g.n), array_agg(p_source[g.n] ORDER BY g.n),
        array_agg(coalesce(v_tasks[g.n], '') ORDER BY g.n), array_agg(v_run[g.n] ORDER BY g.n),
        array_agg(v_outcome[g.n] ORDER BY g.n),
        array_agg(jsonb_build_object('signal_id', p_signal_id[g.n], 'name', p_name[g.n])
                  || CASE WHEN v_outcome[g.n] = 'waiting' AND g.n > 1 THEN jsonb_build_object('position', g.n) ELSE '{}' END ORDER BY g.n),
        array_agg(p_by[g.n] ORDER BY g.n), array_agg(p_record[g.n] ORDER BY g.n),
        t + c.control_grace_ms * interval '1 millisecond')
    FROM generate_series(1, v_n) AS g(n) WHERE v_outcome[g.n] NOT IN ('invalid', 'duplicate', 'request_conflict', 'too_old');
    PERFORM @schema@.keep_waiting(t, p_tenant, v_keys, v_outcome, p_keep_ms);
    UPDATE @schema@.requests q SET payload = p_payload[g.n], signal_record = p_signal_record[g.n]
    FROM generate_series(1, v_n) AS g(n)
    WHERE v_outcome[g.n] = 'waiting' AND coalesce(p_payload[g.n], p_signal_record[g.n]) IS NOT NULL
      AND q.tenant_id = ANY (ARRAY[p_tenant[g.n]]) AND q.request_key = v_keys[g.n];
    v_woken := @schema@.wake_runs(
        (SELECT array_agg(v_run[g.n]) FROM generate_series(1, v_n) AS g(n) WHERE v_outcome[g.n] = 'delivered'), t);

    RETURN QUERY
    SELECT g.n, v_outcome[g.n], v_first[g.n], v_run[g.n],
           CASE v_outcome[g.n] WHEN 'delivered' THEN v_run[g.n] = ANY (v_woken)
                WHEN 'duplicate' THEN EXISTS (SELECT FROM @schema@.ready y WHERE y.run_id = v_run[g.n] OFFSET 0)
                ELSE false END,
           l.epoch
    FROM generate_series(1, v_n) AS g(n)
    LEFT JOIN @schema@.worker_leases l ON l.run_id = v_run[g.n];
END $$;

-- check_signal_records: check_records() for batches that may name a task several times. Internal.
CREATE OR REPLACE FUNCTION @schema@.check_signal_records(p_verb text, p_tenants text[], p_tasks text[], p_signal_ids text[], p_keys text[])
RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF cardinality(p_tenants) > 1 THEN
        PERFORM @schema@.check_records(p_verb, p_tenants, array_agg(@schema@.task_key(u.task, u.id)), p_keys)
        FROM unnest(p_tasks, p_signal_ids) AS u(task, id);
    END IF;
END $$;

-- outlives_run: whether a signal for the task waits although its last run r has ended. It does if the next run is about to
-- start. After a failure, a Kafka record does too: its producer cannot be told, and a retry needs the events in order. Internal.
CREATE OR REPLACE FUNCTION @schema@.outlives_run(r @schema@.agent_runs, p_source text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE r.status WHEN 'failed' THEN coalesce(p_source ~ '/[0-9]+/[0-9]+/-?[0-9]+$', false) AND NOT @schema@.is_erased(r.run_id)
                         WHEN 'succeeded' THEN (@schema@.next_starter(r)).seq IS NOT NULL
                         ELSE false END;
END $$;
