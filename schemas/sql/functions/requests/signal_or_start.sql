-- signal_or_start: signals the task's active run. Without one, it starts a run in the same transaction, so that the run's
-- first step has the signal. One item a record; its request key is answered once.               interface; worker, operator
--
--   p_tenant … p_payload, p_signal_record   as in signal
--   p_handler … p_concurrency_limit   as in submit; kept with the signal, which starts a run later if it is left waiting
--   p_is_input                  the input is the payload; NULL: if the two are equal
--   p_task_wait_ms, p_kafka_record, p_reply, p_input_digest   as in submit
--
-- Outcomes: created (a run was started and signalled); otherwise those of signal, except waiting.
-- No run is started after a failed link of continue_as_new. The signal is delivered to the mailbox, and waits for a retry.
-- woke, epoch: the run may be acquired now, and would get epoch + 1.
-- Errors: as in submit. Locks: tasks, runs, then those of submit and signal.
CREATE OR REPLACE FUNCTION @iface@.signal_or_start(
    p_tenant text[], p_task text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_signal_id text[], p_name text[], p_payload jsonb[],
    p_handler text[], p_run_id uuid[], p_input jsonb[], p_priority integer[], p_not_before timestamptz[],
    p_deadline timestamptz[], p_max_attempts integer[], p_labels jsonb[], p_traceparent text[], p_tracestate text[],
    p_concurrency_key text[], p_concurrency_limit integer[], p_task_wait_ms bigint DEFAULT NULL,
    p_is_input boolean[] DEFAULT NULL, p_kafka_record jsonb[] DEFAULT NULL, p_signal_record jsonb[] DEFAULT NULL,
    p_reply jsonb[] DEFAULT NULL, p_input_digest text[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, run_id uuid, woke boolean, epoch bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n integer := @schema@.batch_check('signal_or_start', ARRAY[cardinality(p_tenant), cardinality(p_task), cardinality(p_key),
        cardinality(p_own_key), cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_signal_id),
        cardinality(p_name), cardinality(p_payload), cardinality(p_handler), cardinality(p_run_id), cardinality(p_input),
        cardinality(p_priority), cardinality(p_not_before), cardinality(p_deadline), cardinality(p_max_attempts),
        cardinality(p_labels), cardinality(p_traceparent), cardinality(p_tracestate), cardinality(p_concurrency_key),
        cardinality(p_concurrency_limit)]);
    v_keys    text[] := @schema@.request_keys(p_key, p_own_key);
    v_no_runs uuid[] := array_fill(NULL::uuid, ARRAY[v_n]);
    v_start   text[] := array_fill(NULL::text, ARRAY[v_n]); -- by item: the outcome of its submission
    v_due     boolean[] := array_fill(false, ARRAY[v_n]);
    v_oldest  timestamptz := @schema@.oldest_record(clock_timestamp());
    v_bad     boolean[];
    v_lock    record;
    v_idle    integer[];  -- acceptable items whose task has no active run
    v_new     integer[];
    s         record;
BEGIN
    PERFORM @schema@.check_signal_records('signal_or_start', p_tenant, p_task, p_signal_id, v_keys);
    v_bad := @schema@.bad_controls(p_tenant, p_task, v_keys, p_digest, v_no_runs, p_source, p_by, '{}', '{}');
    -- Holding the active run keeps it from ending between this decision and the signal.
    v_lock := @schema@.lock_controls(p_tenant, p_task, p_task, v_no_runs, v_bad, p_task_wait_ms);
    PERFORM @schema@.forget_tasks(v_lock.o_made_tenants, v_lock.o_made_tasks);

    -- No run is started for a signal that would be refused.
    SELECT array_agg(g.n ORDER BY g.n) INTO v_idle FROM @schema@.control c CROSS JOIN generate_series(1, v_n) AS g(n)
    WHERE NOT v_bad[g.n]
      AND NOT @schema@.bad_signal(p_signal_id[g.n], p_name[g.n], p_payload[g.n], c.max_body_bytes)
      AND NOT @schema@.record_too_old(p_source[g.n], v_oldest)
      AND NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = v_lock.o_runs[g.n]
                        AND (r.status IN ('pending', 'running') OR @schema@.awaits_retry(r)
                             OR (c.lost_before IS NOT NULL AND @schema@.may_have_received(r.run_id, p_run_id[g.n]))) OFFSET 0)
      AND NOT EXISTS (SELECT FROM @schema@.requests q WHERE q.tenant_id = p_tenant[g.n] AND q.request_key = v_keys[g.n] OFFSET 0)
      AND NOT EXISTS (SELECT FROM @schema@.signals x
                      WHERE x.tenant_id = p_tenant[g.n] AND x.task_id = p_task[g.n] AND x.signal_id = p_signal_id[g.n]
                        AND (x.set_aside = 'run_ended' AND x.purged_at IS NULL) IS NOT TRUE OFFSET 0);

    -- An older signal that is still waiting goes first, and its input starts the run.
    FOR s IN SELECT min(n) AS item, (SELECT r FROM @schema@.agent_runs r WHERE r.run_id = v_lock.o_runs[min(n)]) AS last
             FROM unnest(v_idle) n WHERE v_lock.o_runs[n] IS NOT NULL GROUP BY p_tenant[n], p_task[n]
             HAVING @schema@.has_waiting_signals(p_tenant[n], p_task[n])
    LOOP
        IF (@schema@.advance_mailbox(clock_timestamp(), s.last)).o_run IS NOT NULL THEN
            v_start[s.item] := 'created';
            v_due[s.item] := EXISTS (SELECT FROM @schema@.agent_tasks k JOIN @schema@.ready y ON y.run_id = k.active_run_id
                                     WHERE k.tenant_id = p_tenant[s.item] AND k.task_id = p_task[s.item]);
        END IF;
    END LOOP;
    -- The first item of each task submits. If that is refused, or a waiting cancel ends the run, the next one does.
    WHILE v_idle IS NOT NULL LOOP
        SELECT array_agg(x.n ORDER BY x.n) INTO v_new
        FROM (SELECT min(n) AS n FROM unnest(v_idle) n WHERE v_start[n] IS NULL GROUP BY p_tenant[n], p_task[n]) x
        WHERE NOT EXISTS (SELECT FROM @schema@.agent_tasks k
                          CROSS JOIN LATERAL (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = k.active_run_id OFFSET 0) r
                          WHERE k.tenant_id = p_tenant[x.n] AND k.task_id = p_task[x.n] AND r.status IN ('pending', 'running') OFFSET 0);
        EXIT WHEN v_new IS NULL;
        FOR s IN SELECT r.item, r.outcome, r.due
                 FROM (SELECT array_agg(p_tenant[n]) AS tenants, array_agg(p_task[n]) AS tasks, array_agg('s:' || v_keys[n]) AS keys,
                              array_agg(p_digest[n]) AS digests, array_agg(p_source[n]) AS sources, array_agg(p_by[n]) AS bys,
                              array_agg(p_handler[n]) AS handlers, array_agg(p_run_id[n]) AS run_ids, array_agg(p_input[n]) AS inputs,
                              array_agg(p_priority[n]) AS priorities, array_agg(p_not_before[n]) AS not_before,
                              array_agg(p_deadline[n]) AS deadlines, array_agg(p_max_attempts[n]) AS attempts,
                              array_agg(p_labels[n]) AS labels, array_agg(p_traceparent[n]) AS parents, array_agg(p_kafka_record[n]) AS records,
                              array_agg(p_tracestate[n]) AS states, array_agg(p_concurrency_key[n]) AS groups,
                              array_agg(p_concurrency_limit[n]) AS limits, array_agg(false) AS never,
                              array_agg(NULL::jsonb) AS rejects, array_agg(p_reply[n]) AS replies,
                              array_agg(p_input_digest[n]) AS input_digests
                       FROM unnest(v_new) n) a,
                      @iface@.submit(a.tenants, a.tasks, a.keys, a.never, a.digests, a.sources, a.bys, a.rejects, a.handlers, a.run_ids,
                          a.inputs, a.priorities, a.not_before, a.deadlines, a.attempts, a.never, a.never, a.labels, a.parents, a.states,
                          p_concurrency_key => a.groups, p_concurrency_limit => a.limits, p_kafka_record => a.records,
                          p_reply => a.replies, p_input_digest => a.input_digests) r
        LOOP
            v_start[v_new[s.item]] := s.outcome;
            v_due[v_new[s.item]] := s.due;
        END LOOP;
    END LOOP;

    -- Without a name, signal() stores nothing for a submission that was refused.
    RETURN QUERY
    SELECT g.item, CASE WHEN v_start[g.item] = 'too_old' THEN 'too_old'
                        WHEN v_start[g.item] = 'created' AND g.outcome = 'delivered' THEN 'created' ELSE g.outcome END,
           g.first_outcome, g.run_id, g.woke OR v_due[g.item], g.epoch
    FROM @iface@.signal(p_tenant, p_task, p_key, p_own_key, p_digest, p_source, p_by, v_no_runs, p_signal_id,
             ARRAY(SELECT CASE WHEN coalesce(v_start[n], 'created') = 'created' THEN p_name[n] END FROM generate_series(1, v_n) n),
             p_payload, array_fill(NULL::jsonb, ARRAY[v_n]),
             p_start => ARRAY(SELECT @schema@.start_options(p_run_id[n], p_handler[n], p_priority[n], p_not_before[n], p_deadline[n],
                                         p_max_attempts[n], p_labels[n], p_traceparent[n], p_tracestate[n], p_concurrency_key[n],
                                         p_concurrency_limit[n], p_by[n], coalesce(p_is_input[n], p_input[n] = p_payload[n]))
                                     || jsonb_strip_nulls(jsonb_build_object('reply', p_reply[n]))
                              FROM generate_series(1, v_n) n),
             p_start_input => ARRAY(SELECT coalesce(u.input, '{}') FROM unnest(p_input) AS u(input)), p_start_record => p_kafka_record,
             p_signal_record => p_signal_record) g;
END $$;
