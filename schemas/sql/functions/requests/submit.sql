-- submit: records that ask for a run. One item a record; its request key is answered once and for ever.  interface; worker, operator
--
--   p_tenant, p_task, p_key, p_own_key, p_digest, p_source, p_by   the record: p_own_key says that p_key is the producer's
--                      own request_id (else it is the record's position in Kafka, a space that producers cannot write)
--   p_reject           not NULL: found invalid before SQL; recorded as such, with one submission.rejected event
--   p_handler … p_tracestate   the run to make. p_run_id is made by the caller, the same when the batch is repeated
--   p_cancel_previous  cancels the task's active run, unless an operation of it may have been sent and is not settled
--                      (p_allow_unsettled: all the same; kept with p_by and p_reason, which a pod of
--                      before has none of)
--   p_dedup            if the task already has a run, in any status, the record is a duplicate whatever its key:
--                      run_id is the task's last run, and submission.duplicate is emitted once. If that run has another
--                      handler, the record is invalid, with the reason handler_mismatch
--   p_default_dedup    the record has no field that decides this. It counts as p_dedup, unless it is older than
--                      control.dedup_since
--   p_input_digest     see input_digest(). Such a duplicate is a request_conflict if its input or start time differs
--                      from the task's; see resend_conflict()
--   p_must_be_new      the record has a request_id or on_active "reject", and no dedup. A used task ID is a
--                      request_conflict, unless the record is older than control.once_since
--   p_join             like p_dedup, but for any input and only while the task has an active run; detail has "joined"
--   p_concurrency_key, p_concurrency_limit   the run waits until fewer than that many (default 1) with its key are active
--   p_owner, p_ttl_ms, p_attempt   workers only: lease a new task's run as it is created, in epoch 1 and revision 1. p_attempt is
--                      1 for a free slot, 0 to prefetch, NULL for no lease. A run that has to wait, or would overtake a
--                      ready run of its handler, is queued as usual. p_owner is new for each batch and the same for a repeat.
--   p_kafka_record     the position, key and headers of a source's record, for the handler
--   p_reply            what the record's answer repeats of it; see event_details.sql
--   p_task_wait_ms     if 1 to 5000, replaces the 5 s wait for a task that another transaction holds, such as an open enqueue()
--
-- attempt, input: set if p_owner holds the run. A repeated call reports the leases that are still valid and extends none.
-- Outcomes: created; duplicate (first_outcome, run_id and detail are the first delivery's); request_conflict (the key was
--           used with another content, or the task ID was used);
--           task_active, unsettled_operations, invalid (detail says what);
--           too_old (older than request keys are kept: not applied; an event only with a returned header).
--           A redelivery (same source) emits nothing; another record with a producer's key emits submission.duplicate,
--           once. Refusals emit submission.rejected, once.
-- due, epoch: the run may be acquired now and would get epoch + 1.
-- A cancel that waited for its task is applied to the new run.
-- Errors: 22023, 25001; 55P03; 40001 when another transaction used one of the keys meanwhile: repeat the call.
-- Locks: gate (shared, to lease), tasks, requests that wait for them, runs and operations of what is cancelled; then inserts, requests in key order.
--        A waiting request is locked under its task's lock; the sweep, its only other taker, skips what is locked.
-- Tables: control, requests, agent_tasks, agent_runs, run_data, worker_leases, ready, timers, tool_operations,
--         run_history, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.submit(
    p_tenant text[], p_task text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_reject jsonb[], p_handler text[], p_run_id uuid[], p_input jsonb[], p_priority integer[],
    p_not_before timestamptz[], p_deadline timestamptz[], p_max_attempts integer[], p_cancel_previous boolean[],
    p_allow_unsettled boolean[], p_labels jsonb[], p_traceparent text[], p_tracestate text[], p_reason text[] DEFAULT NULL,
    p_dedup boolean[] DEFAULT NULL, p_concurrency_key text[] DEFAULT NULL, p_concurrency_limit integer[] DEFAULT NULL,
    p_owner text DEFAULT NULL, p_ttl_ms bigint DEFAULT NULL, p_attempt integer[] DEFAULT NULL,
    p_task_wait_ms bigint DEFAULT NULL, p_kafka_record jsonb[] DEFAULT NULL, p_join boolean[] DEFAULT NULL,
    p_reply jsonb[] DEFAULT NULL, p_default_dedup boolean[] DEFAULT NULL, p_input_digest text[] DEFAULT NULL,
    p_must_be_new boolean[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, run_id uuid, due boolean, epoch bigint, detail jsonb,
    attempt integer, input jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_leases    boolean := p_owner IS NOT NULL AND num_nonnulls(VARIADIC p_attempt) > 0;
    c           @schema@.control := @schema@.read_control(p_hold_gate => v_leases);
    v_n         integer;
    v_ttl       interval;
    v_plain     boolean;   -- every item is a new task under a new key, with nothing else to do
    v_oldest    timestamptz;
    v_events    @schema@.new_event[];
    v_runs      @schema@.new_run[];
    t           timestamptz;
    i           integer;
    s           @schema@.submission;
    tasks       record;    -- lock_submitted_tasks()
    d           record;    -- decide_submission()
    -- By item.
    v_keys      text[];    -- after the decision, NULL if nothing is to be stored
    v_bad       text[];    -- why it is invalid, whatever is stored
    v_outcome   text[];
    v_first     text[];
    v_run       uuid[] := p_run_id;
    v_detail    jsonb[];
    v_attempt   integer[]; -- not NULL if the run is created leased
    -- Lists of items.
    v_new       integer[];
    v_unusual   integer[];
    v_cancel    integer[];
BEGIN
    v_keys := @schema@.request_keys(p_key, p_own_key);
    FOR n IN 1 .. coalesce(cardinality(p_input_digest), 0) LOOP
        IF p_default_dedup[n] AND NOT @schema@.record_too_old(p_source[n], c.dedup_since) THEN
            p_dedup[n] := true;
        END IF;
        -- The run may end before a conflicting submission is refused, whose sender must not take that for its result.
        IF p_input_digest[n] IS NOT NULL THEN
            p_reply[n] := coalesce(p_reply[n], '{}')
                || jsonb_build_object('submission', CASE WHEN p_own_key[n] THEN substr(v_keys[n], 3) ELSE '-' END);
        END IF;
    END LOOP;

    -- The usual batch is one small record without conditions, for which the pod has a slot; see submit_plain().
    IF cardinality(p_tenant) = 1 AND v_leases THEN
        IF 1 = ALL (ARRAY[cardinality(p_task), cardinality(p_key), cardinality(p_own_key), cardinality(p_digest),
                cardinality(p_source), cardinality(p_by), cardinality(p_reject), cardinality(p_handler),
                cardinality(p_run_id), cardinality(p_input), cardinality(p_priority), cardinality(p_not_before),
                cardinality(p_deadline), cardinality(p_max_attempts), cardinality(p_cancel_previous),
                cardinality(p_allow_unsettled), cardinality(p_labels), cardinality(p_traceparent),
                cardinality(p_tracestate), coalesce(cardinality(p_reason), 1), coalesce(cardinality(p_dedup), 1),
                coalesce(cardinality(p_concurrency_key), 1), coalesce(cardinality(p_concurrency_limit), 1),
                cardinality(p_attempt), p_attempt[1]])
           AND num_nonnulls(p_reject[1], p_not_before[1], p_deadline[1], p_reason[1], p_concurrency_key[1],
                            c.lost_before) + num_nulls(p_digest[1], p_run_id[1], p_handler[1]) = 0
           AND '' <> ALL (ARRAY[p_tenant[1], p_task[1], v_keys[1], p_owner]) AND length(p_tenant[1]) <= 64
           AND greatest(length(p_task[1]), length(p_owner), length(p_by[1]), length(p_handler[1])) <= 200
           AND greatest(length(v_keys[1]), length(p_source[1])) <= 1000
           AND greatest(pg_column_size(p_input[1]), pg_column_size(p_labels[1]), 0) <= c.max_output_bytes
           AND p_max_attempts[1] > 0 AND p_ttl_ms BETWEEN 1 AND c.max_lease_ttl_ms AND @schema@.may_lease()
           AND NOT @schema@.record_too_old(p_source[1], clock_timestamp() - c.request_keep_ms * interval '1 ms')
           AND current_setting('transaction_isolation') = 'read committed' AND @schema@.why_closed(c) IS NULL THEN
            input := coalesce(p_input[1], '{}');
            IF @schema@.submit_plain(c, p_tenant[1], p_task[1], v_keys[1], p_digest[1], p_source[1], p_by[1],
                   p_dedup[1] OR p_must_be_new[1], p_handler[1], p_run_id[1], p_priority[1], p_max_attempts[1], input,
                   p_labels[1], p_traceparent[1], p_tracestate[1], p_kafka_record[1], p_reply[1], p_owner, p_ttl_ms,
                   p_task_wait_ms, p_input_digest[1]) THEN
                RETURN QUERY SELECT 1, 'created', NULL, p_run_id[1], false, 1::bigint, NULL::jsonb, 1, submit.input;
                RETURN;
            END IF;
        END IF;
    END IF;

    v_n := @schema@.batch_size('submit', ARRAY[cardinality(p_tenant), cardinality(p_task), cardinality(p_key),
        cardinality(p_own_key), cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_reject),
        cardinality(p_handler), cardinality(p_run_id), cardinality(p_input), cardinality(p_priority),
        cardinality(p_not_before), cardinality(p_deadline), cardinality(p_max_attempts), cardinality(p_cancel_previous),
        cardinality(p_allow_unsettled), cardinality(p_labels), cardinality(p_traceparent), cardinality(p_tracestate),
        coalesce(cardinality(p_reason), cardinality(p_tenant)), coalesce(cardinality(p_dedup), cardinality(p_tenant)),
        coalesce(cardinality(p_concurrency_key), cardinality(p_tenant)),
        coalesce(cardinality(p_concurrency_limit), cardinality(p_tenant)),
        coalesce(cardinality(p_attempt), cardinality(p_tenant))], c.max_batch);
    v_ttl := CASE WHEN p_owner IS NOT NULL THEN @schema@.lessee_ttl(p_owner, p_ttl_ms, c.max_lease_ttl_ms) END;
    v_outcome := array_fill('created'::text, ARRAY[v_n]);
    v_new := @schema@.ordinals(v_n);
    IF v_n > 1 THEN
        PERFORM @schema@.check_records('submit', p_tenant, p_task, v_keys);
    END IF;
    FOR n IN 1 .. v_n LOOP
        IF (length(p_tenant[n]) BETWEEN 1 AND 64 AND length(p_task[n]) BETWEEN 1 AND 200 AND length(v_keys[n]) BETWEEN 1 AND 1000
            AND p_digest[n] IS NOT NULL AND @schema@.too_long('source', p_source[n]) IS NULL) IS NOT TRUE THEN
            v_keys[n] := NULL;
        END IF;
        v_bad[n] := coalesce(
            CASE WHEN v_keys[n] IS NULL THEN 'tenant, task, request key, source and digest must be within their lengths'
                 WHEN p_reject[n] IS NOT NULL THEN 'rejected' END,
            @schema@.too_long('by', p_by[n]), @schema@.too_long('reason', p_reason[n]),
            CASE WHEN p_handler[n] IS NULL OR p_run_id[n] IS NULL THEN 'handler and run_id must be given' END,
            'the handler''s ' || @schema@.too_long('name', p_handler[n]),
            CASE WHEN NOT isfinite(p_not_before[n]) OR NOT isfinite(p_deadline[n]) THEN 'not_before or deadline is infinite'
                 WHEN NOT (@schema@.is_record_time(p_not_before[n]) AND @schema@.is_record_time(p_deadline[n]))
                     THEN 'not_before and deadline must be in the years 1 to 9999, in UTC'
                 WHEN length(p_concurrency_key[n]) NOT BETWEEN 1 AND 200 THEN 'concurrency_key must have 1 to 200 characters'
                 WHEN p_concurrency_key[n] IS NOT NULL AND p_concurrency_limit[n] < 1 THEN 'concurrency_limit must be positive'
                 WHEN p_max_attempts[n] < 1 THEN 'max_attempts must be positive'
                 WHEN pg_column_size(p_labels[n]) > c.max_output_bytes THEN format('the labels are larger than %s bytes', c.max_output_bytes)
                 WHEN pg_column_size(p_input[n]) > c.max_output_bytes THEN format('the input is larger than %s bytes', c.max_output_bytes) END);
    END LOOP;

    tasks := @schema@.lock_submitted_tasks(p_tenant, p_task, p_run_id, v_bad, p_cancel_previous, p_task_wait_ms,
                                           p_input_digest, p_not_before, p_source);

    -- Decide. A recent record for a new task under a new key is created without further questions.
    v_oldest := clock_timestamp() - c.request_keep_ms * interval '1 millisecond';
    v_unusual := ARRAY(
        SELECT n FROM unnest(v_new) n
        WHERE tasks.o_made[n] IS NULL OR p_reason[n] IS NOT NULL OR @schema@.record_too_old(p_source[n], v_oldest)
           OR ((p_dedup[n] OR p_must_be_new[n]) IS TRUE
               AND (SELECT true FROM @schema@.purged_runs p WHERE p.task = @schema@.task_key(p_tenant[n], p_task[n]) LIMIT 1))
           OR (SELECT true FROM @schema@.requests q WHERE q.tenant_id = p_tenant[n] AND q.request_key = v_keys[n]));
    v_plain := cardinality(v_unusual) = 0 AND NOT tasks.o_controls AND (num_nonnulls(VARIADIC p_concurrency_key) > 0) IS NOT TRUE;
    IF c.lost_before IS NOT NULL THEN
        FOR i IN SELECT n FROM unnest(v_new) n WHERE @schema@.may_be_lost(p_run_id[n], p_tenant[n], p_task[n], c.lost_before) LOOP
            p_attempt[i] := NULL; -- it does not start in epoch 1
            v_plain := false;
        END LOOP;
    END IF;
    FOREACH i IN ARRAY v_unusual LOOP
        s := ROW(p_tenant[i], p_task[i], v_keys[i], p_own_key[i], p_digest[i], p_source[i], p_by[i], p_reason[i], p_handler[i],
                 p_run_id[i], p_dedup[i], p_cancel_previous[i], p_allow_unsettled[i],
                 CASE WHEN v_bad[i] IS NOT NULL
                      THEN coalesce(p_reject[i], jsonb_build_object('reason', 'invalid', 'detail', v_bad[i])) END,
                 @schema@.stored_digest(p_input_digest[i]));
        d := @schema@.decide_submission(s, v_oldest, p_join[i], p_not_before[i], p_must_be_new[i], c.once_since);
        IF d.o_outcome = 'too_old' AND p_reply[i] ? 'headers' THEN
            d.o_key := @schema@.position_key(s.tenant_id, s.source);
        END IF;
        v_outcome[i] := d.o_outcome;
        v_first[i] := d.o_first;
        v_run[i] := d.o_run_id;
        v_detail[i] := d.o_detail;
        v_keys[i] := d.o_key;
        IF d.o_key <> s.key THEN -- sources with fan_out can repeat several requests in one record, whose position is stored once
            v_keys[i] := (SELECT d.o_key WHERE NOT EXISTS (
                SELECT FROM unnest(array_positions(v_keys, d.o_key)) n WHERE n < i AND p_tenant[n] = s.tenant_id));
        END IF;
        IF d.o_outcome <> 'created' OR tasks.o_made[i] IS NULL THEN
            p_attempt[i] := NULL; -- an existing task may have signals, which only acquire and claim return
        END IF;
        IF d.o_outcome = 'created' THEN
            v_cancel := CASE WHEN d.o_detail ? 'cancelled_run_id' THEN v_cancel || i ELSE v_cancel END;
            UPDATE @schema@.agent_tasks k
            SET input_digest = s.input_digest, not_before = p_not_before[i],
                delay_ms = @schema@.start_delay_ms(p_not_before[i], s.source)
            WHERE k.tenant_id = s.tenant_id AND k.task_id = s.task_id
              AND (k.input_digest IS DISTINCT FROM s.input_digest OR num_nonnulls(k.not_before, p_not_before[i]) > 0);
            CONTINUE;
        END IF;
        v_new := array_remove(v_new, i);
        IF d.o_key IS NOT NULL THEN
            v_events := v_events || @schema@.submission_event(s, d.o_outcome, d.o_first, d.o_run_id, d.o_detail,
                                                              p_reply[i]);
        END IF;
        IF tasks.o_made[i] THEN
            DELETE FROM @schema@.agent_tasks k WHERE k.tenant_id = s.tenant_id AND k.task_id = s.task_id;
        END IF;
    END LOOP;

    -- Write: first what ends, so that its last event comes before anything of the new run. The clock is read after the decision,
    -- because the previous run may have ended by itself until then.
    t := clock_timestamp();
    IF v_leases AND NOT tasks.o_controls AND @schema@.why_closed(c) IS NULL THEN
        v_attempt := @schema@.leasable(t, p_attempt, p_handler, p_max_attempts, p_not_before, p_deadline, p_concurrency_key, p_reason, p_tenant);
    END IF;
    IF v_cancel IS NOT NULL THEN
        PERFORM @schema@.cancel_runs(t, array_agg((v_detail[n] ->> 'cancelled_run_id')::uuid),
                                     array_agg('replaced by a new submission'::text), array_agg(p_by[n])) FROM unnest(v_cancel) n;
    END IF;
    IF cardinality(v_unusual) > 0 THEN
        PERFORM @schema@.close_for_submissions(t, ARRAY(SELECT unnest(v_unusual) INTERSECT SELECT unnest(v_new)), p_tenant, p_task);
    END IF;
    FOREACH i IN ARRAY v_new LOOP
        v_runs := v_runs || ROW(p_run_id[i], p_tenant[i], p_task[i], p_handler[i], p_priority[i], p_max_attempts[i],
            p_deadline[i], p_not_before[i], NULL, NULL, false, p_input[i], p_labels[i], p_traceparent[i],
            p_tracestate[i], p_kafka_record[i], p_reply[i], v_detail[i], v_attempt[i])::@schema@.new_run;
    END LOOP;
    PERFORM @schema@.create_runs(t, v_runs, v_plain, p_owner, t + v_ttl);
    PERFORM @schema@.keep_requests(t, 'submit', p_tenant, v_keys, p_digest, p_source, p_task, v_run, v_outcome, v_detail, p_by);
    IF v_plain THEN
        RETURN QUERY
        SELECT g.n, 'created', NULL, p_run_id[g.n], v_attempt[g.n] IS NULL AND coalesce(p_not_before[g.n] <= t, true)
                   AND p_handler[g.n] <> ALL (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.enabled)),
               num_nonnulls(v_attempt[g.n])::bigint, NULL::jsonb, v_attempt[g.n],
               CASE WHEN v_attempt[g.n] IS NOT NULL THEN coalesce(p_input[g.n], '{}') END
        FROM generate_series(1, v_n) AS g(n);
        RETURN;
    END IF;
    IF v_events IS NOT NULL THEN
        PERFORM @schema@.emit_events(t, v_events);
    END IF;
    IF num_nonnulls(VARIADIC p_concurrency_key) > 0 THEN
        PERFORM @schema@.queue_by_key(array_agg(p_run_id[k.n] ORDER BY k.n), array_agg(p_concurrency_key[k.n] ORDER BY k.n),
                                      array_agg(p_concurrency_limit[k.n] ORDER BY k.n))
        FROM unnest(v_new) AS k(n);
    END IF;
    PERFORM @schema@.delay_starts(array_agg(p_run_id[n])) FROM unnest(v_new) n WHERE tasks.o_made[n] IS NULL HAVING count(*) > 0;

    -- Controls that came before their task.
    IF tasks.o_controls AND cardinality(v_new) > 0 THEN
        PERFORM @schema@.apply_waiting(t, array_agg(p_tenant[k.n] ORDER BY k.ord), array_agg(p_task[k.n] ORDER BY k.ord),
                                       array_agg(p_run_id[k.n] ORDER BY k.ord))
        FROM unnest(v_new) WITH ORDINALITY AS k(n, ord);
    END IF;

    RETURN QUERY
    SELECT g.n, v_outcome[g.n], v_first[g.n], v_run[g.n], y.run_id IS NOT NULL, coalesce(l.epoch, 0), v_detail[g.n],
           held.attempts, held.input
    FROM generate_series(1, v_n) AS g(n)
    LEFT JOIN @schema@.ready y ON y.run_id = v_run[g.n] AND v_outcome[g.n] IN ('created', 'duplicate')
    LEFT JOIN @schema@.worker_leases l ON l.run_id = v_run[g.n]
    LEFT JOIN LATERAL (SELECT r.attempts, (SELECT x.input FROM @schema@.run_data x WHERE x.run_id = r.run_id)
                       FROM @schema@.agent_runs r
                       WHERE l.owner = p_owner AND l.epoch = 1 AND l.expires_at > t AND l.run_id = p_run_id[g.n]
                         AND r.run_id = l.run_id AND r.revision = 1 OFFSET 0) held ON true;
END $$;
