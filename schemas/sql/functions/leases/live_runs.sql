-- A live run has a stored wait and still holds its lease. wake_runs() marks it as woken without queueing it, and its holder
-- continues in the same epoch. When the lease is released or expires, the run parks or becomes ready like any other.

-- may_stay_live: whether a run may wait, and continue afterwards, under its current lease. Internal.
-- Attempts are counted, and deadlines, pauses and handler limits are applied, when a lease is taken.
CREATE OR REPLACE FUNCTION @schema@.may_stay_live(p_max_attempts integer, p_deadline timestamptz, p_paused boolean,
    p_max_concurrency integer, p_rate_per_s double precision, t timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_max_attempts > 1 AND coalesce(p_deadline > t, true)
       AND p_paused IS NOT TRUE AND p_max_concurrency IS NULL AND p_rate_per_s IS NULL;

-- live_states: what the holder of each run needs to continue it, at the run's first position in p_run_ids. Internal; the caller
-- holds the runs' locks and read t after them, so nothing that was recorded up to t is missing.
--   woke_reason  NULL unless the run's wait is over
--   may_stay     false: the holder must release the run instead of continuing it. Also when the response would exceed 48 MiB.
--   operations, signals  for a woken run, as in a step context. With history_deferred, only the operations that it waited for
--                or, after a wide wait, unseen_operations(). A handler that replays also gets their undos.
CREATE OR REPLACE FUNCTION @schema@.live_states(p_run_ids uuid[], t timestamptz, p_gate_open boolean) RETURNS @schema@.live_state[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_states @schema@.live_state[];
    v_left   bigint := @schema@.max_context_bytes();
    v_id     text;
    r        record;
    o        record;
BEGIN
    FOR r IN
        SELECT a.run_id, a.revision, a.tenant_id, a.task_id, a.woke_reason, a.wait_operations AS ids, a.results_seen,
               a.wait_signal, a.awaited_signal, a.open_waits, a.wait_until, a.replays,
               @schema@.may_stay_live(a.max_attempts, a.deadline, m.paused OR z.paused, m.max_concurrency, m.rate_per_s, t) AS may_stay,
               a.revision >= 16 OR a.prev_run_id IS NOT NULL
                   OR EXISTS (SELECT FROM @schema@.run_journal j WHERE j.run_id = a.run_id OFFSET 0) AS deferred,
               a.plain IS NOT TRUE AND EXISTS (SELECT FROM @schema@.signals s
                       WHERE s.tenant_id = a.tenant_id AND s.task_id = a.task_id AND s.consumed_by IS NULL OFFSET 0) AS signalled,
               -- The usual wait, for one small result, needs no statement of its own.
               (SELECT @schema@.operation_context(x) FROM @schema@.tool_operations x
                WHERE a.woke_reason IS NOT NULL AND cardinality(a.wait_operations) = 1 AND x.operation_id = a.wait_operations[1]
                  AND (a.replays IS NULL OR NOT EXISTS (SELECT FROM @schema@.tool_operations u
                       WHERE u.run_id = a.run_id AND u.step_id = x.step_id || '.undo' OFFSET 0))
                  AND pg_column_compression(x.result) IS NULL AND coalesce(pg_column_size(x.result), 0) < 2000) AS single
        FROM @schema@.agent_runs a LEFT JOIN @schema@.handler_limits m ON m.handler = a.handler
        LEFT JOIN @schema@.tenant_pauses z ON z.tenant_id = ANY (ARRAY[a.tenant_id]) WHERE a.run_id = ANY (p_run_ids)
    LOOP
        DECLARE
            v_contexts jsonb[];
            v_signals  jsonb;
        BEGIN
            IF r.woke_reason IS NOT NULL THEN
                IF NOT r.deferred THEN
                    r.ids := ARRAY(SELECT x.operation_id FROM @schema@.tool_operations x WHERE x.run_id = r.run_id
                                   ORDER BY x.created_at, x.step_id, x.effect_version);
                ELSIF r.single IS NOT NULL THEN
                    r.ids := '{}';
                    v_contexts := ARRAY[r.single];
                    v_left := v_left - pg_column_size(r.single);
                ELSIF r.ids = '{}' THEN
                    r.ids := @schema@.unseen_operations(r.run_id, r.results_seen, r.woke_reason, r.ids);
                ELSIF r.replays THEN
                    r.ids := ARRAY(
                        SELECT x.operation_id
                        FROM @schema@.tool_operations w, unnest(ARRAY[w.step_id, w.step_id || '.undo']) AS s(step_id),
                             LATERAL (SELECT * FROM @schema@.tool_operations y
                                      WHERE y.run_id = r.run_id AND y.step_id = s.step_id OFFSET 0) x
                        WHERE w.operation_id = ANY (r.ids) ORDER BY x.created_at, x.step_id, x.effect_version);
                ELSIF cardinality(r.ids) > 1 THEN
                    r.ids := ARRAY(SELECT x.operation_id FROM @schema@.tool_operations x WHERE x.operation_id = ANY (r.ids)
                                   ORDER BY x.created_at, x.step_id, x.effect_version);
                END IF;
                FOREACH v_id IN ARRAY coalesce(r.ids, '{}') LOOP
                    EXIT WHEN v_left < 0;
                    SELECT coalesce(@schema@.body_bytes(x.result), 0) AS bytes, @schema@.operation_context(x) AS context INTO o
                    FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
                    CONTINUE WHEN NOT FOUND;
                    v_left := v_left - o.bytes;
                    v_contexts := v_contexts || o.context;
                END LOOP;
                IF r.signalled AND v_left >= 0 THEN
                    v_signals := @schema@.pending_signals(r.run_id, r.tenant_id, r.task_id, coalesce(r.wait_signal, r.awaited_signal));
                    v_left := v_left - coalesce(pg_column_size(v_signals), 0);
                END IF;
                IF @schema@.is_overdue(r.open_waits, r.wait_signal, r.wait_until, t) THEN -- only an acquisition can give an as_of before t
                    SELECT c.signals, r.may_stay AND c.as_of = t INTO v_signals, r.may_stay
                    FROM @schema@.timely_context(r.run_id, t, v_signals) c;
                END IF;
            END IF;
            r.may_stay := r.may_stay AND p_gate_open AND v_left >= 0;
            v_states[array_position(p_run_ids, r.run_id)] := ROW(r.revision, r.tenant_id, r.woke_reason, r.may_stay, r.deferred,
                CASE WHEN r.may_stay THEN to_jsonb(v_contexts) END, v_signals)::@schema@.live_state;
        END;
    END LOOP;
    RETURN v_states;
END $$;

-- run_updates: reads what was recorded for held runs, and ends waits whose time has come.              interface; worker
--   p_since      NULL for a waiting run. For a run whose step is executing: return the operations settled since then
--   p_from       with p_since: no operation that was registered before this revision is still of interest
-- Outcomes: ok; busy (the row is locked or the response is full: ask again); terminal; lost; context_too_large.
-- as_of: everything recorded up to this time is included. next_from: p_from for the next call. Other columns: live_states().
-- Errors: 22023, 25001. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.run_updates(p_run_ids uuid[], p_owners text[], p_epochs bigint[], p_since timestamptz[],
    p_from bigint[])
RETURNS TABLE (item integer, outcome text, run_id uuid, epoch bigint, revision bigint, tenant_id text, woke_reason text,
    may_stay boolean, history_deferred boolean, operations jsonb, signals jsonb, as_of timestamptz, next_from bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n      integer := @schema@.batch_check('run_updates', ARRAY[cardinality(p_run_ids), cardinality(p_owners),
                            cardinality(p_epochs), cardinality(p_since), cardinality(p_from)]);
    v_locked uuid[];
    v_total  bigint := 0;
    t        timestamptz;
    r        record;
BEGIN
    v_locked := ARRAY(SELECT a.run_id FROM @schema@.agent_runs a WHERE a.run_id = ANY (p_run_ids)
                      ORDER BY a.run_id FOR NO KEY UPDATE SKIP LOCKED);
    t := clock_timestamp();
    FOR n IN 1 .. v_n LOOP
        as_of := t;
        SELECT a.revision, a.tenant_id, a.task_id, @schema@.is_overdue(a.open_waits, a.wait_signal, a.wait_until, t) AS overdue,
               CASE WHEN a.status <> 'running' THEN 'terminal'
                    WHEN (l.owner = p_owners[n] AND l.epoch = p_epochs[n] AND l.expires_at > as_of) IS NOT TRUE THEN 'lost'
                    WHEN a.run_id <> ALL (v_locked) OR v_total > @schema@.max_context_bytes() THEN 'busy'
                    ELSE 'ok' END AS outcome
        INTO r FROM @schema@.agent_runs a JOIN @schema@.worker_leases l ON l.run_id = a.run_id WHERE a.run_id = p_run_ids[n];
        item := n;
        outcome := coalesce(r.outcome, 'lost');
        run_id := p_run_ids[n];
        epoch := p_epochs[n];
        revision := r.revision;
        tenant_id := r.tenant_id;
        woke_reason := NULL;
        operations := NULL;
        signals := NULL;
        IF outcome = 'ok' AND p_since[n] IS NULL THEN
            PERFORM @schema@.wake_runs(ARRAY[p_run_ids[n]], as_of, @schema@.process_of(p_owners[n]));
            SELECT s.woke_reason, s.may_stay, s.history_deferred, s.operations, s.signals
            INTO woke_reason, may_stay, history_deferred, operations, signals
            FROM unnest(@schema@.live_states(ARRAY[p_run_ids[n]], as_of, @schema@.gate_reason() IS NULL)) s;
        ELSIF outcome = 'ok' THEN
            SELECT s.o_outcome, s.o_operations, s.o_signals, coalesce(s.o_from, r.revision + 1) INTO outcome, operations, signals, next_from
            FROM @schema@.recorded_since(p_run_ids[n], r.tenant_id, r.task_id, least(p_since[n], as_of), p_from[n]) s;
            IF r.overdue THEN
                SELECT c.as_of, c.signals INTO as_of, signals FROM @schema@.timely_context(p_run_ids[n], t, signals) c;
            END IF;
        END IF;
        v_total := v_total + coalesce(pg_column_size(operations), 0) + coalesce(pg_column_size(signals), 0);
        RETURN NEXT;
    END LOOP;
END $$;

-- recorded_since: the part of run_updates() for an executing step. o_from: the revision of the oldest unsettled operation. Internal.
CREATE OR REPLACE FUNCTION @schema@.recorded_since(p_run_id uuid, p_tenant text, p_task text, p_since timestamptz, p_from bigint,
    OUT o_outcome text, OUT o_operations jsonb, OUT o_signals jsonb, OUT o_from bigint)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids   text[];
    v_bytes bigint;
    v_read  bigint;
BEGIN
    IF (SELECT r.results_seen IS NOT NULL FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) THEN
        v_ids := @schema@.results_since(p_run_id, p_since);
        SELECT @schema@.history_bytes(o.result) INTO v_bytes FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids);
    ELSE
        -- Only revisions above 16 are indexed.
        SELECT array_agg(o.operation_id) FILTER (WHERE o.settled_at >= p_since),
               @schema@.history_bytes(o.result) FILTER (WHERE o.settled_at >= p_since),
               min(coalesce(o.run_revision, 0)) FILTER (WHERE o.status IN ('prepared', 'dispatching', 'unknown')), count(*)
        INTO v_ids, v_bytes, o_from, v_read
        FROM (SELECT * FROM @schema@.tool_operations x WHERE p_from <= 16 AND x.run_id = p_run_id
              UNION ALL
              SELECT * FROM @schema@.tool_operations x
              WHERE p_from > 16 AND x.run_id = p_run_id AND x.run_revision > 16 AND x.run_revision >= p_from OFFSET 0) o;
        IF v_read > 100 AND o_from IS NOT NULL THEN -- a parent that keeps executing steps never has a wide wait
            PERFORM @schema@.start_numbering(p_run_id);
        END IF;
    END IF;
    IF v_bytes > @schema@.max_history_bytes() THEN
        o_outcome := 'context_too_large';
        RETURN;
    END IF;
    o_outcome := 'ok';
    o_signals := @schema@.pending_signals(p_run_id, p_tenant, p_task, NULL);
    SELECT jsonb_agg(@schema@.operation_context(o) ORDER BY o.settled_at) INTO o_operations
    FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids);
END $$;
