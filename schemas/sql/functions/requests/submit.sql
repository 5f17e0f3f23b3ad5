-- submit: records that ask for a run. One item a record; its request key is answered once and for ever.  interface; worker, operator
--
--   p_tenant, p_task, p_key, p_own_key, p_digest, p_source, p_by   the record: p_own_key says that p_key is the producer's
--                      own request_id (else it is the record's position in Kafka, a space that producers cannot write)
--   p_reject           not NULL: found invalid before SQL; recorded as such, with one submission.rejected event
--   p_handler … p_tracestate   the run to make. p_run_id is made by the caller, the same when the batch is repeated
--   p_cancel_previous  cancels the task's active run, unless an operation of it may have been sent and is not settled
--                      (p_allow_unsettled: all the same; kept with p_by and p_reason, which a pod of
--                      before has none of)
--   p_dedup            if the task already has a run, in any status, the record is a duplicate whatever its key and content:
--                      run_id is the task's last run, and submission.duplicate is emitted once. If that run has another
--                      handler, the record is invalid, with the reason handler_mismatch
--   p_concurrency_key, p_concurrency_limit   the run waits until fewer than that many (default 1) with its key are active
--   p_owner, p_ttl_ms, p_attempt   workers only: lease a new task's run as it is created, in epoch 1 and revision 1. p_attempt is
--                      1 for a free slot, 0 to prefetch, NULL for no lease. A run that has to wait, or would overtake a
--                      ready run of its handler, is queued as usual. p_owner is new for each batch and the same for a repeat.
--   p_kafka_record     the position, key and headers of a source's record, for the handler
--   p_task_wait_ms     if 1 to 5000, replaces the 5 s wait for a task that another transaction holds, such as an open enqueue()
--
-- attempt, input: set if p_owner holds the run. A repeated call reports the leases that are still valid and extends none.
-- Outcomes: created; duplicate (first_outcome, run_id and detail are the first delivery's); request_conflict (the key was
--           used with another content); task_active, unsettled_operations, invalid (detail says what);
--           too_old (older than request keys are kept: not applied, not recorded, no event).
--           A redelivery (same source) emits nothing; another record with a producer's key emits submission.duplicate,
--           once. Refusals emit submission.rejected, once.
-- due, epoch: the run may be acquired now and would get epoch + 1.
-- A cancel that waited for its task is applied to the new run.
-- Errors: 22023, 25001; 55P03; 40001 when another transaction used one of the keys meanwhile: repeat the call.
-- Locks: gate (shared, to lease), tasks, requests that wait for them, runs and operations of what is cancelled; then inserts, requests in key order.
--        A waiting request is locked under its task's lock; the sweep, its only other taker, skips what is locked.
-- Tables: control, requests, agent_tasks, agent_runs, run_data, worker_leases, ready, timers, tool_operations,
--         run_history, outbox_events.
DROP FUNCTION IF EXISTS @iface@.submit(text[], text[], text[], boolean[], text[], text[], text[], jsonb[], text[], uuid[], jsonb[],
    integer[], timestamptz[], timestamptz[], integer[], boolean[], boolean[], jsonb[], text[], text[]);
DROP FUNCTION IF EXISTS @iface@.submit(text[], text[], text[], boolean[], text[], text[], text[], jsonb[], text[], uuid[], jsonb[],
    integer[], timestamptz[], timestamptz[], integer[], boolean[], boolean[], jsonb[], text[], text[], text[]);
CREATE OR REPLACE FUNCTION @iface@.submit(
    p_tenant text[], p_task text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_reject jsonb[], p_handler text[], p_run_id uuid[], p_input jsonb[], p_priority integer[],
    p_not_before timestamptz[], p_deadline timestamptz[], p_max_attempts integer[], p_cancel_previous boolean[],
    p_allow_unsettled boolean[], p_labels jsonb[], p_traceparent text[], p_tracestate text[], p_reason text[] DEFAULT NULL,
    p_dedup boolean[] DEFAULT NULL, p_concurrency_key text[] DEFAULT NULL, p_concurrency_limit integer[] DEFAULT NULL,
    p_owner text DEFAULT NULL, p_ttl_ms bigint DEFAULT NULL, p_attempt integer[] DEFAULT NULL,
    p_task_wait_ms bigint DEFAULT NULL, p_kafka_record jsonb[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, run_id uuid, due boolean, epoch bigint, detail jsonb,
    attempt integer, input jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n integer := @schema@.batch_check('submit', ARRAY[cardinality(p_tenant), cardinality(p_task), cardinality(p_key),
        cardinality(p_own_key), cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_reject),
        cardinality(p_handler), cardinality(p_run_id), cardinality(p_input), cardinality(p_priority),
        cardinality(p_not_before), cardinality(p_deadline), cardinality(p_max_attempts), cardinality(p_cancel_previous),
        cardinality(p_allow_unsettled), cardinality(p_labels), cardinality(p_traceparent), cardinality(p_tracestate),
        coalesce(cardinality(p_reason), cardinality(p_tenant)), coalesce(cardinality(p_dedup), cardinality(p_tenant)),
        coalesce(cardinality(p_concurrency_key), cardinality(p_tenant)), coalesce(cardinality(p_concurrency_limit), cardinality(p_tenant)),
        coalesce(cardinality(p_attempt), cardinality(p_tenant))]);
    v_keys      text[] := @schema@.request_keys(p_key, p_own_key);
    v_max       bigint;
    v_max_ttl   bigint;
    v_may_lease boolean := false;
    v_attempt   integer[]; -- by item: not NULL if the run is created leased
    v_made_runs uuid[];
    v_locked    integer;
    v_timeout   text;
    v_controls  boolean;   -- a cancel or signal waits for one of the tasks
    v_plain     boolean;   -- every item is a new task under a new key, with nothing else to do
    v_bad       text[];    -- why an item is invalid, from what it says alone
    v_nameless  boolean[]; -- nothing to record it under
    v_made      integer[]; -- items whose task did not exist before
    v_prev      uuid[];    -- by item: the active run that it would cancel
    v_outcome   text[];
    v_first     text[];
    v_run       uuid[];
    v_detail    jsonb[];
    v_news      boolean[]; -- this record was never seen: its event is due, its row is to be written
    v_known     boolean[]; -- its request key is already recorded
    v_new       integer[];
    v_cancel    integer[];
    t           timestamptz;
    v_oldest    timestamptz;
    h           record;
BEGIN
    PERFORM @schema@.check_records('submit', p_tenant, p_task, v_keys);
    SELECT c.max_output_bytes, c.max_lease_ttl_ms INTO STRICT v_max, v_max_ttl FROM @schema@.control c;
    IF p_owner IS NOT NULL THEN
        PERFORM @schema@.check_lessee(p_owner), @schema@.check_ttl('submit', p_ttl_ms, v_max_ttl);
        v_may_lease := num_nonnulls(VARIADIC p_attempt) > 0 AND @schema@.gate_open();
    END IF;
    SELECT array_agg(d.nameless), array_agg(CASE
               WHEN d.nameless THEN 'tenant, task, request key, source and digest must be within their lengths'
               WHEN p_reject[d.n] IS NOT NULL THEN coalesce(p_reject[d.n] ->> 'detail', 'rejected')
               WHEN @schema@.too_long('by', p_by[d.n]) IS NOT NULL THEN @schema@.too_long('by', p_by[d.n])
               WHEN @schema@.too_long('reason', p_reason[d.n]) IS NOT NULL THEN @schema@.too_long('reason', p_reason[d.n])
               WHEN p_handler[d.n] IS NULL OR p_run_id[d.n] IS NULL THEN 'handler and run_id must be given'
               WHEN @schema@.too_long('name', p_handler[d.n]) IS NOT NULL
                   THEN 'the handler''s ' || @schema@.too_long('name', p_handler[d.n])
               WHEN NOT isfinite(p_not_before[d.n]) OR NOT isfinite(p_deadline[d.n]) THEN 'not_before or deadline is infinite'
               WHEN NOT (@schema@.is_record_time(p_not_before[d.n]) AND @schema@.is_record_time(p_deadline[d.n]))
                   THEN 'not_before and deadline must be in the years 1 to 9999, in UTC'
               WHEN length(p_concurrency_key[d.n]) NOT BETWEEN 1 AND 200 THEN 'concurrency_key must have 1 to 200 characters'
               WHEN p_concurrency_key[d.n] IS NOT NULL AND p_concurrency_limit[d.n] < 1 THEN 'concurrency_limit must be positive'
               WHEN p_max_attempts[d.n] < 1 THEN 'max_attempts must be positive'
               WHEN pg_column_size(p_labels[d.n]) > v_max THEN 'the labels are larger than ' || v_max || ' bytes'
               WHEN pg_column_size(p_input[d.n]) > v_max THEN 'the input is larger than ' || v_max || ' bytes'
               END)
    INTO v_nameless, v_bad
    FROM (SELECT g.n, NOT coalesce(length(p_tenant[g.n]) BETWEEN 1 AND 64 AND length(p_task[g.n]) BETWEEN 1 AND 200
                                   AND length(v_keys[g.n]) BETWEEN 1 AND 1000 AND p_digest[g.n] IS NOT NULL, false)
                      OR @schema@.too_long('source', p_source[g.n]) IS NOT NULL AS nameless
          FROM generate_series(1, v_n) AS g(n) OFFSET 0) d;

    -- Lock. A new task is its own lock: whoever else makes it waits here for us. It already names its run; the run is
    -- made below, or the task goes again. (A run_id that is somebody else's names no run of this task; making it fails.)
    v_timeout := @schema@.shorten_lock_wait(p_task_wait_ms);
    LOOP
        WITH made AS (
            INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id)
            SELECT p_tenant[g.n], p_task[g.n], p_run_id[g.n]
            FROM generate_series(1, v_n) AS g(n)
            LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = p_task[g.n]
            WHERE v_bad[g.n] IS NULL AND k.tenant_id IS NULL
            ORDER BY p_tenant[g.n], p_task[g.n]
            ON CONFLICT DO NOTHING
            RETURNING active_run_id)
        SELECT v_made_runs || array_agg(m.active_run_id) INTO v_made_runs FROM made m;
        IF cardinality(v_made_runs) = v_n THEN
            v_made := @schema@.ordinals(v_n);
            EXIT;
        END IF;
        SELECT array_agg(array_position(p_run_id, m)) INTO v_made FROM unnest(v_made_runs) m;
        PERFORM 1 FROM generate_series(1, v_n) AS g(n)
        JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = p_task[g.n]
        WHERE v_bad[g.n] IS NULL
        ORDER BY k.tenant_id, k.task_id FOR NO KEY UPDATE OF k;
        -- Repeat if a purge deleted a task between the two statements.
        GET DIAGNOSTICS v_locked = ROW_COUNT;
        EXIT WHEN v_locked = coalesce(num_nulls(VARIADIC v_bad), 0);
    END LOOP;
    IF v_timeout IS NOT NULL THEN
        PERFORM set_config('lock_timeout', v_timeout, true);
    END IF;
    PERFORM 1 FROM generate_series(1, v_n) AS g(n)
    CROSS JOIN LATERAL (SELECT FROM @schema@.requests q
                        WHERE q.tenant_id = p_tenant[g.n] AND q.task_id = p_task[g.n] AND q.outcome = 'waiting' OFFSET 0) q;
    IF FOUND THEN -- rare; a plan for this join that was made on an empty table may read all requests
        PERFORM 1 FROM generate_series(1, v_n) AS g(n)
        JOIN @schema@.requests q ON q.tenant_id = p_tenant[g.n] AND q.task_id = p_task[g.n] AND q.outcome = 'waiting'
        WHERE v_bad[g.n] IS NULL
        ORDER BY q.tenant_id, q.request_key FOR NO KEY UPDATE OF q;
    END IF;
    v_controls := FOUND;
    IF true = ANY (p_cancel_previous) THEN
        SELECT array_agg(r.run_id ORDER BY g.n) INTO v_prev
        FROM generate_series(1, v_n) AS g(n)
        LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = p_task[g.n]
                                        AND p_cancel_previous[g.n] AND v_bad[g.n] IS NULL
        LEFT JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id AND r.tenant_id = k.tenant_id AND r.task_id = k.task_id;
        PERFORM 1 FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_prev) ORDER BY r.run_id FOR NO KEY UPDATE;
        PERFORM 1 FROM @schema@.tool_operations o
        WHERE o.run_id = ANY (v_prev) AND o.status IN ('prepared', 'dispatching', 'unknown')
        ORDER BY o.operation_id FOR NO KEY UPDATE;
    END IF;
    t := clock_timestamp();
    v_oldest := @schema@.oldest_record(t);

    IF v_may_lease AND NOT v_controls THEN
        v_attempt := @schema@.leasable(t, p_attempt, p_handler, p_max_attempts, p_not_before, p_deadline, p_concurrency_key, p_reason, p_tenant);
    END IF;
    v_plain := cardinality(v_made) = v_n AND NOT v_controls AND NOT EXISTS (
        SELECT FROM generate_series(1, v_n) AS g(n)
        WHERE p_reason[g.n] IS NOT NULL OR p_concurrency_key[g.n] IS NOT NULL OR @schema@.record_too_old(p_source[g.n], v_oldest)
           OR (p_dedup[g.n] AND (SELECT true FROM @schema@.purged_runs p
                                 WHERE p.task = @schema@.task_key(p_tenant[g.n], p_task[g.n]) LIMIT 1))
           OR (SELECT true FROM @schema@.requests q WHERE q.tenant_id = p_tenant[g.n] AND q.request_key = v_keys[g.n]));
    IF v_plain THEN
        PERFORM @schema@.create_runs(t, p_run_id, p_tenant, p_task, p_handler, p_priority, p_max_attempts, p_deadline, p_not_before,
            NULL, NULL, NULL, p_input, p_labels, p_traceparent, p_tracestate, NULL, NULL, true, v_attempt, p_owner,
            t + p_ttl_ms * interval '1 millisecond', p_kafka_record);
        PERFORM @schema@.keep_requests(t, 'submit', p_tenant, v_keys, p_digest, p_source, p_task, p_run_id,
                                       array_fill('created'::text, ARRAY[v_n]), NULL, p_by);
        RETURN QUERY
        SELECT g.n, 'created', NULL, p_run_id[g.n], v_attempt[g.n] IS NULL AND coalesce(p_not_before[g.n] <= t, true)
                   AND p_handler[g.n] <> ALL (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.enabled)),
               num_nonnulls(v_attempt[g.n])::bigint, NULL::jsonb, v_attempt[g.n],
               CASE WHEN v_attempt[g.n] IS NOT NULL THEN coalesce(p_input[g.n], '{}') END
        FROM generate_series(1, v_n) AS g(n);
        RETURN;
    END IF;

    -- Decide.
    SELECT array_agg(d.outcome), array_agg(d.first_outcome IS NOT NULL),
           array_agg(coalesce(d.first_outcome, CASE WHEN d.outcome = 'duplicate' THEN 'created' END)),
           array_agg(CASE d.outcome WHEN 'created' THEN p_run_id[d.n] WHEN 'task_active' THEN d.active_run_id
                                    WHEN 'unsettled_operations' THEN d.active_run_id
                                    WHEN 'duplicate' THEN CASE WHEN d.first_outcome IS NULL THEN d.dedup_run_id
                                                               ELSE d.known_run_id END
                                    WHEN 'invalid' THEN NULL ELSE d.known_run_id END),
           array_agg(CASE d.outcome
               WHEN 'duplicate' THEN CASE WHEN d.first_outcome IS NULL THEN @schema@.duplicate_detail(d.dedup_run_id, p_digest[d.n])
                                          ELSE d.known_detail END
               WHEN 'request_conflict'
                   THEN jsonb_build_object('detail', 'this request_id was already used with different content; use a new ID')
               WHEN 'invalid' THEN CASE WHEN v_bad[d.n] IS NULL THEN @schema@.handler_mismatch(d.dedup_run_id, p_task[d.n], p_handler[d.n])
                                        ELSE coalesce(p_reject[d.n], jsonb_build_object('reason', 'invalid', 'detail', v_bad[d.n])) END
               WHEN 'task_active' THEN jsonb_build_object('run_id', d.active_run_id)
               WHEN 'unsettled_operations' THEN jsonb_build_object('run_id', d.active_run_id, 'operations', to_jsonb(d.doubt))
               WHEN 'created' THEN CASE WHEN d.active_run_id IS NOT NULL OR p_reason[d.n] IS NOT NULL
                   THEN jsonb_strip_nulls(jsonb_build_object('cancelled_run_id', d.active_run_id,
                        'allow_unsettled', to_jsonb(d.doubt), 'reason', p_reason[d.n], 'by', p_by[d.n])) END
               END),
           array_agg(NOT v_nameless[d.n] AND CASE
               WHEN d.first_outcome IS NOT NULL
                   THEN coalesce(p_own_key[d.n], false) AND p_source[d.n] IS NOT NULL
                        AND p_source[d.n] IS DISTINCT FROM d.known_source AND NOT d.seen
               ELSE d.outcome <> 'too_old' END),
           array_agg(d.n) FILTER (WHERE d.outcome = 'created'),
           array_agg(d.n) FILTER (WHERE d.outcome = 'created' AND d.active_run_id IS NOT NULL)
    INTO v_outcome, v_known, v_first, v_run, v_detail, v_news, v_new, v_cancel
    FROM (SELECT b.*, CASE
              WHEN v_nameless[b.n] THEN 'invalid'
              WHEN b.first_outcome IS NOT NULL THEN CASE WHEN b.same THEN 'duplicate' ELSE 'request_conflict' END
              WHEN @schema@.record_too_old(p_source[b.n], v_oldest) THEN 'too_old'
              WHEN v_bad[b.n] IS NOT NULL THEN 'invalid'
              WHEN b.dedup_run_id IS NOT NULL AND @schema@.handler_mismatch(b.dedup_run_id, p_task[b.n], p_handler[b.n]) IS NOT NULL THEN 'invalid'
              WHEN b.dedup_run_id IS NOT NULL THEN 'duplicate'
              WHEN b.active_run_id IS NOT NULL AND NOT coalesce(p_cancel_previous[b.n], false) THEN 'task_active'
              WHEN b.doubt IS NOT NULL AND NOT coalesce(p_allow_unsettled[b.n], false) THEN 'unsettled_operations'
              ELSE 'created' END AS outcome
          FROM (SELECT g.n, q.outcome AS first_outcome, q.digest = p_digest[g.n] AND q.verb = 'submit' AS same,
                       q.run_id AS known_run_id, q.source AS known_source, q.detail AS known_detail,
                       s.tenant_id IS NOT NULL AS seen, r.run_id AS active_run_id,
                       -- A task inserted above names a run that does not exist yet.
                       CASE WHEN p_dedup[g.n] THEN coalesce((SELECT x.run_id FROM @schema@.agent_runs x WHERE x.run_id = k.active_run_id),
                           @schema@.remembered_run(p_tenant[g.n], p_task[g.n])) END AS dedup_run_id,
                       CASE WHEN p_cancel_previous[g.n] AND r.run_id IS NOT NULL THEN @schema@.in_doubt(r.run_id) END AS doubt
                FROM generate_series(1, v_n) AS g(n)
                LEFT JOIN @schema@.requests q ON q.tenant_id = p_tenant[g.n] AND q.request_key = v_keys[g.n]
                LEFT JOIN @schema@.requests s ON s.tenant_id = p_tenant[g.n] AND s.request_key = 'd:' || p_source[g.n]
                LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = p_task[g.n]
                LEFT JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id AND r.status IN ('pending', 'running')
                                                AND r.tenant_id = k.tenant_id AND r.task_id = k.task_id
                OFFSET 0) b ORDER BY b.n OFFSET 0) d;

    -- Write: first what ends, so that its last event comes before anything of the new run. The run before may have ended by
    -- itself since the clock was read.
    t := clock_timestamp();
    IF v_cancel IS NOT NULL THEN
        SELECT array_agg((v_detail[k.n] ->> 'cancelled_run_id')::uuid ORDER BY k.ord) AS run_ids,
               array_agg('replaced by a new submission'::text) AS reasons, array_agg(p_by[k.n] ORDER BY k.ord) AS bys
        INTO h FROM unnest(v_cancel) WITH ORDINALITY AS k(n, ord);
        PERFORM @schema@.cancel_runs(t, h.run_ids, h.reasons, h.bys);
    END IF;
    IF v_made IS NOT NULL AND EXISTS (SELECT 1 FROM unnest(v_made) AS m(n) WHERE v_outcome[m.n] <> 'created') THEN
        DELETE FROM @schema@.agent_tasks k USING unnest(v_made) AS m(n)
        WHERE v_outcome[m.n] <> 'created' AND k.tenant_id = p_tenant[m.n] AND k.task_id = p_task[m.n];
    END IF;
    IF v_new IS NOT NULL THEN
        -- An existing task may have signals, which only acquire and claim return. A deadline may have passed since leasable().
        v_attempt := ARRAY(SELECT CASE WHEN v_outcome[g.n] = 'created' AND g.n = ANY (v_made)
                                            AND (p_deadline[g.n] <= t) IS NOT TRUE THEN v_attempt[g.n] END
                           FROM generate_series(1, v_n) AS g(n));
        PERFORM @schema@.create_runs(t, p_run_id, p_tenant, p_task, p_handler, p_priority, p_max_attempts, p_deadline, p_not_before,
            NULL, NULL, NULL, p_input, p_labels, p_traceparent, p_tracestate, v_detail, v_new, false, v_attempt, p_owner,
            t + p_ttl_ms * interval '1 millisecond', p_kafka_record);
    END IF;
    PERFORM @schema@.keep_requests(t, 'submit',
        array_agg(p_tenant[g.n] ORDER BY g.n),
        array_agg(CASE WHEN v_known[g.n] THEN 'd:' || p_source[g.n]
                       ELSE v_keys[g.n] END ORDER BY g.n),
        array_agg(p_digest[g.n] ORDER BY g.n), array_agg(p_source[g.n] ORDER BY g.n), array_agg(p_task[g.n] ORDER BY g.n),
        array_agg(v_run[g.n] ORDER BY g.n), array_agg(v_outcome[g.n] ORDER BY g.n), array_agg(v_detail[g.n] ORDER BY g.n),
        array_agg(p_by[g.n] ORDER BY g.n))
    FROM generate_series(1, v_n) AS g(n) WHERE v_news[g.n]
      -- Sources with fan_out can repeat several requests in one record, whose position is stored once.
      AND NOT (v_known[g.n] AND EXISTS (SELECT FROM unnest(array_positions(p_source, p_source[g.n])) m
                                        WHERE m < g.n AND v_news[m] AND v_known[m] AND p_tenant[m] = p_tenant[g.n]));

    SELECT array_agg(CASE WHEN v_outcome[g.n] = 'duplicate' THEN v_run[g.n] END ORDER BY g.n) AS run_ids,
           array_agg(p_tenant[g.n] ORDER BY g.n) AS tenants, array_agg(p_task[g.n] ORDER BY g.n) AS tasks,
           array_agg(CASE WHEN v_outcome[g.n] = 'duplicate' THEN 'submission.duplicate' ELSE 'submission.rejected' END
                     ORDER BY g.n) AS types,
           array_agg(0::bigint) AS zeros,
           array_agg(CASE WHEN v_outcome[g.n] = 'duplicate'
                 THEN jsonb_build_object('submission', jsonb_strip_nulls(jsonb_build_object(
                     'request_id', CASE WHEN p_own_key[g.n] THEN substr(v_keys[g.n], 3) END,
                     'first_outcome', v_first[g.n], 'source', p_source[g.n])))
                 ELSE jsonb_build_object('failure', jsonb_strip_nulls(jsonb_build_object(
                     'reason', v_outcome[g.n], 'request_id', CASE WHEN p_own_key[g.n] THEN substr(v_keys[g.n], 3) END,
                     'source', p_source[g.n])) || coalesce(v_detail[g.n], '{}')) END ORDER BY g.n) AS bodies
    INTO h
    FROM generate_series(1, v_n) AS g(n) WHERE v_news[g.n] AND v_outcome[g.n] <> 'created';
    PERFORM @schema@.emit(t, h.run_ids, h.tenants, h.tasks, h.types, h.zeros, h.zeros, h.bodies);

    IF num_nonnulls(VARIADIC p_concurrency_key) > 0 THEN
        PERFORM @schema@.queue_by_key(array_agg(p_run_id[k.n] ORDER BY k.n), array_agg(p_concurrency_key[k.n] ORDER BY k.n),
                                      array_agg(p_concurrency_limit[k.n] ORDER BY k.n))
        FROM unnest(v_new) AS k(n);
    END IF;

    -- Controls that came before their task.
    IF v_controls AND v_new IS NOT NULL THEN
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
    LEFT JOIN LATERAL (SELECT r.attempts, (SELECT d.input FROM @schema@.run_data d WHERE d.run_id = r.run_id)
                       FROM @schema@.agent_runs r
                       WHERE l.owner = p_owner AND l.epoch = 1 AND l.expires_at > t AND l.run_id = p_run_id[g.n]
                         AND r.run_id = l.run_id AND r.revision = 1 OFFSET 0) held ON true;
END $$;
