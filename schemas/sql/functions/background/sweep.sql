-- sweep(p_owner, p_epoch, p_limit, p_careful) → one row                                               interface; worker
--
-- What time alone brings about. By the holder of the service lease 'sweep'; every part is bounded by p_limit (at most
-- control.max_batch), is decided
-- under its row locks, and never waits for a row: what it did not get it leaves for the next time. So a sweeper that
-- lost its lease in the middle does no harm.
-- p_careful: the call before has failed; runs and operations that cannot be changed are passed over (possible()).
--   leases_expired    leases that ran out: their runs are ready, and their next acquisition is a takeover
--                     (of runs that have ended: cleared, not counted)
--   exhausted         of these, those at their attempt limit: failed
--   timers_due        parked runs that became ready by time
--   deadlines         runs without a lease whose deadline has passed: failed
--   claims_expired    dispatches whose claim ran out; doubtful: the tool of each operation that is in doubt by it for the
--                     first time
--   requests_missing  controls whose task never came; missing: of those that are records, to be dead-lettered,
--                     [{"tenant_id", "task_id", "request_key", "verb", "source", "by", "record"}, …], a few MB of them at
--                     a time. Told again, ever more seldom, until letters_sent() acknowledges it, for this answer may be lost
--   escalated         doubts that have lasted as long as their tool declares a person need not be asked
--   tokens_pruned     claim tokens past control.token_keep_ms; requests_pruned: answers that no record can ask for any more
--   due               run ids that may be acquired now: worth a hint
-- Outcomes: ok; not_holder (nothing was done).
-- Errors: 22023, 25001.
-- Locks (all SKIP LOCKED): requests, leases, runs, operations.
-- Tables: control, service_leases, requests, worker_leases, agent_runs, ready, timers, claims, tool_operations,
--         operation_evidence, run_history, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.sweep(p_owner text, p_epoch bigint, p_limit integer, p_careful boolean DEFAULT false)
RETURNS TABLE (outcome text, leases_expired integer, timers_due integer, deadlines integer, exhausted integer,
    claims_expired integer, requests_missing integer, tokens_pruned integer, due uuid[], missing jsonb, escalated integer,
    doubtful text[], requests_pruned integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
SET enable_bitmapscan = off -- only a plain index scan marks dead entries
AS $$
#variable_conflict use_column
DECLARE
    c          @schema@.control%ROWTYPE;
    v_keys     record;
    v_letters  record;
    v_leases   uuid[];
    v_parked   uuid[];
    v_ready    uuid[];
    v_fail     uuid[];
    v_woken    uuid[];
    v_expired  uuid[];
    v_refused  uuid[]; -- woken because an approval timed out
    v_claims   integer;
    v_missing  integer := 0;
    v_records  jsonb;
    v_pruned   integer;
    v_escalated integer;
    v_doubtful text[];
    v_old      boolean;
    t          timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('sweep');
    SELECT * INTO STRICT c FROM @schema@.control k WHERE k.the_one;
    IF coalesce(p_limit, 0) NOT BETWEEN 1 AND c.max_batch THEN
        RAISE EXCEPTION 'sweep: a limit of % is outside 1 … %', p_limit, c.max_batch USING ERRCODE = '22023';
    END IF;
    IF NOT EXISTS (SELECT 1 FROM @schema@.service_leases s
                   WHERE s.name = 'sweep' AND s.owner = p_owner AND s.epoch = p_epoch AND s.expires_at > t) THEN
        RETURN QUERY SELECT 'not_holder', 0, 0, 0, 0, 0, 0, 0, '{}'::uuid[], NULL::jsonb, 0, '{}'::text[], 0;
        RETURN;
    END IF;
    PERFORM @schema@.note_foreign(t), @schema@.note_horizon(t);
    v_old := @schema@.snapshot_is_old();
    PERFORM @schema@.release_lost_holds(t, h.family) FROM (SELECT DISTINCT x.family FROM @schema@.lost_holds x) h;

    -- Lock: found with an earlier reading of the clock, decided by the later one.
    SELECT array_agg(x.tenant_id) AS tenants, array_agg(x.request_key) AS keys INTO v_keys
    FROM (SELECT q.tenant_id, q.request_key FROM @schema@.requests q
          WHERE q.outcome = 'waiting' AND q.waiting_until <= t
          ORDER BY q.waiting_until LIMIT p_limit FOR NO KEY UPDATE SKIP LOCKED) x;
    SELECT array_agg(x.tenant_id) AS tenants, array_agg(x.request_key) AS keys INTO v_letters
    FROM (SELECT q.tenant_id, q.request_key FROM @schema@.requests q
          WHERE q.letter_due <= t
          ORDER BY q.letter_due LIMIT p_limit FOR NO KEY UPDATE SKIP LOCKED) x;
    v_leases := ARRAY(SELECT l.run_id FROM @schema@.owned_leases(v_old) l WHERE l.expires_at <= t);
    SELECT array_agg(x.run_id) INTO v_leases
    FROM (SELECT l.run_id FROM @schema@.worker_leases l
          WHERE l.run_id = ANY (v_leases) AND num_nulls(l.owner) = 0 AND l.expires_at <= t
            AND NOT @schema@.may_execute(l, t)
          LIMIT p_limit FOR NO KEY UPDATE SKIP LOCKED) x;
    SELECT array_agg(x.run_id) INTO v_leases
    FROM (SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_leases)
          ORDER BY r.run_id FOR NO KEY UPDATE SKIP LOCKED) x;
    SELECT array_agg(x.run_id) INTO v_parked
    FROM (SELECT m.run_id FROM @schema@.timers m JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[m.run_id])
          WHERE m.at <= t ORDER BY m.at LIMIT p_limit FOR NO KEY UPDATE OF r SKIP LOCKED) x;
    v_parked := v_parked || @schema@.release_timeouts(t, p_limit - coalesce(cardinality(v_parked), 0));
    t := clock_timestamp();

    IF p_careful THEN
        v_leases := @schema@.possible(format('SELECT @schema@.sweep_leases(%L, $1::uuid[])', t), v_leases::text[])::uuid[];
        v_parked := @schema@.possible(format('SELECT @schema@.wake_runs($1::uuid[], %L)', t), v_parked::text[])::uuid[];
    END IF;
    IF v_leases IS NOT NULL THEN
        SELECT l.o_ready, l.o_failed INTO v_ready, v_fail FROM @schema@.sweep_leases(t, v_leases) l;
    END IF;

    -- Times reached. A timer of a run that does not wait any more is nobody's; it should not be there.
    IF v_parked IS NOT NULL THEN
        v_woken := @schema@.wake_runs(v_parked, t);
        DELETE FROM @schema@.timers m USING @schema@.agent_runs r
        WHERE m.run_id = ANY (v_parked) AND r.run_id = m.run_id
          AND (r.status NOT IN ('pending', 'running') OR r.wait_mode IS NULL OR r.woke_reason IS NOT NULL);
    END IF;

    v_expired := @schema@.expire_runs(p_limit, p_careful);

    -- Controls that waited in vain.
    IF v_keys.keys IS NOT NULL OR v_letters.keys IS NOT NULL THEN
        UPDATE @schema@.requests q
        SET outcome = 'missing', waiting_until = NULL, letter_due = CASE WHEN q.record IS NOT NULL THEN t END
        FROM unnest(v_keys.tenants, v_keys.keys) AS u(tenant_id, request_key)
        WHERE q.tenant_id = u.tenant_id AND q.request_key = u.request_key AND q.outcome = 'waiting' AND q.waiting_until <= t;
        GET DIAGNOSTICS v_missing = ROW_COUNT;
        -- The keys' collation would apply to the tenants too, which then could not use the index.
        v_records := @schema@.tell_letters(t, v_keys.tenants || v_letters.tenants, (v_keys.keys || v_letters.keys) COLLATE "default");
    END IF;

    SELECT x.expired, x.doubtful INTO v_claims, v_doubtful FROM @iface@.expire_claims(p_limit, p_careful) x;
    v_escalated := @schema@.escalate(p_limit, p_careful);
    PERFORM @schema@.sweep_watched_calls(clock_timestamp(), p_limit, p_careful);
    v_refused := @schema@.sweep_approvals(p_limit, p_careful);
    PERFORM @schema@.sweep_budgets(t, (p_limit + 4) / 5); -- second, so no account is held while waiting for one
    DELETE FROM @schema@.claims o WHERE o.token = ANY (ARRAY(
        SELECT k.token FROM @schema@.claims k WHERE k.made_at < t - c.token_keep_ms * interval '1 millisecond' LIMIT p_limit FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS v_pruned = ROW_COUNT;
    -- A check of failing work reads 25 buffers, and the next timer waits for it, so it gets small batches.
    PERFORM @schema@.prune_notices(t, p_limit), @schema@.prune_failing_work(t, (p_limit + 4) / 5), @schema@.probe_failing_runs(t);
    PERFORM @schema@.resume_calls(p_limit), @schema@.sweep_tenant_pauses(10 * p_limit);

    RETURN QUERY SELECT 'ok', coalesce(cardinality(v_ready), 0) + coalesce(cardinality(v_fail), 0),
        coalesce(cardinality(v_woken), 0), cardinality(v_expired), coalesce(cardinality(v_fail), 0), coalesce(v_claims, 0), v_missing,
        v_pruned, ARRAY(SELECT u.id FROM unnest(v_ready || v_woken || v_refused) AS u(id) WHERE u.id <> ALL (v_expired)),
        v_records, v_escalated, v_doubtful,
        @schema@.prune_requests(t, p_limit);
END $$;

-- sweep_leases(t, p_run_ids[]): of these leases, whose rows the caller has locked, those that have run out. o_ready: their runs are
-- ready; o_failed: they were at their attempt limit.
CREATE OR REPLACE FUNCTION @schema@.sweep_leases(t timestamptz, p_run_ids uuid[], OUT o_ready uuid[], OUT o_failed uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_clear uuid[];
    v_live  uuid[];
BEGIN
    -- No step of a waiting run was interrupted, so it parks and its next lease is no takeover.
    WITH waiting AS (
        UPDATE @schema@.worker_leases l SET owner = NULL, updated_at = t
        WHERE l.run_id = ANY (p_run_ids) AND num_nulls(l.owner) = 0 AND l.expires_at <= t
          AND (SELECT r.wait_mode IS NOT NULL AND r.woke_reason IS NULL FROM @schema@.agent_runs r WHERE r.run_id = l.run_id)
        RETURNING l.run_id)
    SELECT array_agg(w.run_id) INTO v_live FROM waiting w;
    SELECT array_agg(l.run_id ORDER BY l.run_id) FILTER (WHERE r.status NOT IN ('pending', 'running')),
           array_agg(l.run_id ORDER BY l.run_id) FILTER (WHERE r.status IN ('pending', 'running') AND r.attempts < r.max_attempts),
           array_agg(l.run_id ORDER BY l.run_id) FILTER (WHERE r.status IN ('pending', 'running') AND r.attempts >= r.max_attempts)
    INTO v_clear, o_ready, o_failed
    FROM @schema@.worker_leases l JOIN @schema@.agent_runs r ON r.run_id = l.run_id
    WHERE l.run_id = ANY (p_run_ids) AND num_nulls(l.owner) = 0 AND l.expires_at <= t;
    UPDATE @schema@.worker_leases l SET owner = NULL, updated_at = t WHERE l.run_id = ANY (v_clear);
    UPDATE @schema@.worker_leases l SET owner = NULL, ran_out = true, lapsed_at = l.expires_at, updated_at = t
    WHERE l.run_id = ANY (o_ready);
    -- At its old place in the queue: it has waited long enough.
    INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane)
    SELECT r.run_id, r.tenant_id, r.handler, r.priority, r.created_at, coalesce(r.lane, '')
    FROM @schema@.agent_runs r WHERE r.run_id = ANY (o_ready)
    ORDER BY r.run_id ON CONFLICT (run_id) DO NOTHING;
    o_ready := nullif(o_ready || @schema@.park_runs(v_live, t), '{}');
    IF o_failed IS NOT NULL THEN
        o_failed := @schema@.endable_runs(o_failed);
        PERFORM @schema@.fail_runs(t, o_failed, array_fill('attempts_exhausted'::text, ARRAY[cardinality(o_failed)]));
    END IF;
END
$$;

-- sweep_is_urgent: whether sweep(), presence_check() or expire_events() may have work that should not wait. A pod calls them
-- in every tenth round regardless, so a condition that is missing here delays work and loses none. Internal.
-- Locks: presence (advisory), of missing pods only; never waits.
CREATE OR REPLACE FUNCTION @schema@.sweep_is_urgent(t timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_old boolean := @schema@.snapshot_is_old();
BEGIN
    -- Each ORDER BY selects the index that the sweep uses.
    RETURN coalesce(
        (SELECT true FROM @schema@.timers m WHERE m.at <= t ORDER BY m.at LIMIT 1),
        (SELECT true FROM @schema@.owned_leases(v_old) l WHERE l.expires_at <= t LIMIT 1),
        (SELECT true FROM @schema@.deadlines d WHERE d.at <= t ORDER BY d.at LIMIT 1),
        (SELECT true FROM @schema@.requests q WHERE q.outcome = 'waiting' AND q.waiting_until <= t ORDER BY q.waiting_until LIMIT 1),
        (SELECT true FROM @schema@.requests q WHERE q.letter_due <= t ORDER BY q.letter_due LIMIT 1),
        (SELECT true FROM @schema@.claimed_calls(v_old) o WHERE o.dispatch_until <= t LIMIT 1),
        (SELECT true FROM @schema@.tool_operations o WHERE o.status = 'unknown' AND o.escalate_at <= t ORDER BY o.escalate_at LIMIT 1),
        (SELECT true FROM @schema@.tool_operations o
         WHERE o.status = 'failed_final' AND o.detached AND o.compensates IS NOT NULL AND o.escalated_at IS NULL LIMIT 1),
        (SELECT true FROM @schema@.watched_calls w WHERE w.check_at <= t ORDER BY w.check_at LIMIT 1),
        (SELECT true FROM @schema@.keyed_events e WHERE e.expires_at <= t ORDER BY e.expires_at LIMIT 1),
        (SELECT true FROM @schema@.intake_topics k WHERE k.read_until < t - @schema@.intake_grace() AND k.routes <> '{}' LIMIT 1),
        (SELECT true FROM @schema@.failing_work f WHERE f.check_at <= t ORDER BY f.check_at LIMIT 1),
        (SELECT true FROM @schema@.held_timeouts LIMIT 1),
        (SELECT true FROM @schema@.pending_approvals LIMIT 1),
        (SELECT true FROM @schema@.budget_accounts b WHERE b.check_at <= t ORDER BY b.check_at LIMIT 1),
        (SELECT true FROM @schema@.budget_settlements s ORDER BY s.account LIMIT 1),
        (SELECT true FROM @schema@.approval_rules a WHERE a.review_priority IS NOT NULL LIMIT 1),
        (SELECT true FROM @schema@.paused_calls LIMIT 1),
        (SELECT true FROM @schema@.tenant_pauses LIMIT 1),
        (SELECT true FROM @schema@.pod_presence p WHERE pg_try_advisory_xact_lock(@schema@.presence_key(p.process_id)) LIMIT 1),
        false);
END $$;

-- note_horizon: notes the time of the next transaction ID, every two seconds at most, and forgets the notes that every
-- snapshot has passed. Only the owner of a snapshot may see when it began, so its age is read from these notes.
CREATE OR REPLACE FUNCTION @schema@.note_horizon(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_queue@ AS $$
DECLARE
    v_next   bigint;
    v_oldest bigint;
BEGIN
    IF t - (SELECT n.at FROM @schema@.horizon_notes n ORDER BY n.xid DESC LIMIT 1) BETWEEN '0' AND '2 seconds' THEN
        RETURN;
    ELSIF NOT pg_try_advisory_xact_lock(hashtextextended('@schema@.note_horizon', 0)) THEN
        RETURN; -- the insert would wait for another sweep's note of the same ID
    END IF;
    v_next := @schema@.next_xid();
    v_oldest := v_next - coalesce((@schema@.oldest_xid()).o_age, 0);
    -- Those beyond v_next are from another server, whose dump was restored here.
    DELETE FROM @schema@.horizon_notes n WHERE n.xid = ANY (ARRAY(
        SELECT x.xid FROM @schema@.horizon_notes x WHERE x.xid <= v_oldest FOR UPDATE SKIP LOCKED));
    DELETE FROM @schema@.horizon_notes n WHERE n.xid = ANY (ARRAY(
        SELECT x.xid FROM @schema@.horizon_notes x WHERE x.xid > v_next FOR UPDATE SKIP LOCKED));
    INSERT INTO @schema@.horizon_notes (xid, at, dead_rows) VALUES (v_next, t, @schema@.dead_rows_made())
    ON CONFLICT DO NOTHING;
END $$;
