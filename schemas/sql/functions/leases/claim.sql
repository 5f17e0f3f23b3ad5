-- claim(p_owner, p_token, p_limit, p_ttl_ms, p_handlers[], p_except[], p_careful) → items with their step context
--                                                                                                     interface; worker
--
-- Takes up to p_limit ready runs, by priority, then tenants in turn, then the oldest, within the limits of their handlers.
-- It reads only the lanes of the owner's build (model/lanes.sql), which take turns.
-- Never waits for a row. Otherwise as acquire.
-- Runs whose lease has run out are ready once the sweep has seen them.
--   p_except  runs that are left to others: this pod has no key for what they hold (may be left out)
--   p_careful a claim has failed: runs that cannot be taken are passed over (possible())
--   p_slots, p_prefetch, p_suspects  as for acquire. With them, handlers share p_limit evenly among runs of equal priority.
--   p_defer     the caller uses step_history() for rows with history_deferred
--
-- Outcomes: acquired, attempts_exhausted, deadline_exceeded, context_too_large; asked again: acquired, token_used or busy (its rows
--           are locked: ask once more, or let it run out) for what the first call took; gate_closed (one row). No row: nothing was ready.
-- Errors: 22023, 25001.
-- Locks: token (advisory), gate (shared), leases and runs (SKIP LOCKED), operations of runs that it ends.
-- Tables: as acquire.
CREATE OR REPLACE FUNCTION @iface@.claim(p_owner text, p_token uuid, p_limit integer, p_ttl_ms bigint, p_handlers text[],
                                         p_except uuid[] DEFAULT NULL, p_careful boolean DEFAULT false,
    p_slots bigint[] DEFAULT NULL, p_prefetch bigint[] DEFAULT NULL, p_suspects integer DEFAULT NULL, p_defer boolean DEFAULT false)
RETURNS TABLE (item integer, outcome text, run_id uuid, epoch bigint, revision bigint, tenant_id text, task_id text,
    handler text, attempt integer, failures integer, takeover boolean, takeover_ms bigint, started boolean,
    checkpoint jsonb, input jsonb, woke_reason text, operations jsonb, signals jsonb, earlier jsonb,
    deadline timestamptz, first_run_id uuid, prev_run_id uuid, traceparent text, tracestate text, history_deferred boolean,
    as_of timestamptz, max_attempts integer, kafka_record jsonb, entity_state jsonb, priority integer,
    labels jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
SET enable_sort = off
AS $$
#variable_conflict use_column
DECLARE
    v_control  @schema@.control := @schema@.lease_check('claim', p_owner, p_token, p_ttl_ms);
    v_handlers text[];
    v_except   uuid[] := coalesce(p_except, '{}');
    v_ids      uuid[];
    v_fair     uuid[];
    v_allowed  jsonb;
    v_front    record;
    v_most     integer := @schema@.spare(p_limit, p_careful);
    t          timestamptz;
    k          record;
BEGIN
    PERFORM @schema@.check_capacity('claim', p_handlers, p_slots, p_prefetch);
    IF coalesce(p_limit, 0) <= 0 OR p_limit > v_control.max_batch THEN
        RAISE EXCEPTION 'claim: the limit must be between 1 and control.max_batch, not %', p_limit USING ERRCODE = '22023';
    END IF;

    IF EXISTS (SELECT 1 FROM @schema@.claims c WHERE c.token = p_token) THEN
        RETURN QUERY SELECT a.* FROM @schema@.take_again(p_owner, p_token, NULL, p_defer) a;
        RETURN;
    END IF;
    IF @schema@.why_closed(v_control) IS NOT NULL THEN
        PERFORM @schema@.keep_empty_token(clock_timestamp(), p_owner, p_token, true);
        RETURN QUERY SELECT c.* FROM @schema@.step_contexts('{1}', '{NULL}', '{gate_closed}', NULL, NULL, NULL) c;
        RETURN;
    END IF;

    IF cardinality(p_handlers) > 8 THEN
        -- Most of so many are idle, and finding the others takes fewer index probes than trying each.
        v_handlers := ARRAY(SELECT u.handler FROM unnest(@schema@.ready_handlers()) AS u(handler) WHERE u.handler = ANY (p_handlers));
    ELSIF p_handlers IS NOT NULL THEN
        -- Each once: a second look would find what the first has locked, and hand it out twice.
        v_handlers := ARRAY(SELECT DISTINCT u.handler FROM unnest(p_handlers) AS u(handler));
    ELSE
        v_handlers := @schema@.ready_handlers();
    END IF;

    v_allowed := @schema@.handler_allowance(v_handlers);

    -- Lock: each handler's front, the row locks taken in that order and under the limit; what somebody else holds is
    -- passed over.
    SELECT array_agg(q.run_id) AS ids, array_agg(q.handler) AS handlers, array_agg(q.priority) AS priorities,
           array_agg(q.tenant_id) AS tenants, array_agg(q.lane) AS lanes INTO v_front
    FROM (SELECT c.run_id, h.handler, w.lane, c.tenant_id, c.priority, c.since,
                 CASE WHEN p_slots IS NOT NULL THEN
                     row_number() OVER (PARTITION BY h.handler, w.n ORDER BY c.priority DESC, c.since, c.run_id)
                 END AS turn
          FROM (SELECT u.handler, array_position(p_handlers, u.handler) AS n FROM unnest(v_handlers) AS u(handler)) h
          CROSS JOIN LATERAL unnest(CASE WHEN h.handler = ANY (v_control.routed_handlers)
                                           OR (SELECT true FROM @schema@.ready y
                                               WHERE y.handler = h.handler AND y.lane > ''
                                               ORDER BY y.lane LIMIT 1)
                                         THEN @schema@.open_lanes(p_owner, h.handler) ELSE '{""}' END)
              WITH ORDINALITY AS w(lane, n)
          CROSS JOIN LATERAL (SELECT y.run_id, y.tenant_id, y.priority, y.since
                              FROM @schema@.ready y JOIN @schema@.worker_leases l ON l.run_id = ANY (ARRAY[y.run_id])
                              WHERE y.handler = h.handler AND y.lane = w.lane AND y.run_id <> ALL (v_except)
                                AND y.priority IS NOT NULL AND y.tenant_id <> ALL ((SELECT @schema@.paused_tenants())::text[])
                                -- Rechecked under the lock: a run that another claim just took must not count towards the limit.
                                AND (l.owner IS NULL OR l.expires_at <= clock_timestamp()) AND @schema@.lingers(l.lingering, now()) IS NOT TRUE
                                AND (l.failed_on IS NULL OR NOT @schema@.is_for_another_pod(l.failed_on, p_owner, y.since))
                                AND (NOT l.ran_out OR p_suspects IS DISTINCT FROM 0
                                     OR (SELECT NOT @schema@.is_crash_suspect(r.attempts, r.max_attempts)
                                         FROM @schema@.agent_runs r WHERE r.run_id = y.run_id))
                              ORDER BY y.priority DESC, y.tenant_id, y.since, y.run_id
                              LIMIT least(v_most, @schema@.claim_window(h.handler, w.lane, p_slots[h.n], p_prefetch[h.n], v_except)
                                                      + v_most - p_limit,
                                          (v_allowed ->> h.handler)::bigint)
                              FOR NO KEY UPDATE OF l SKIP LOCKED) c
          ORDER BY c.priority DESC, turn, w.n, c.since, c.run_id LIMIT v_most) q;
    v_fair := @schema@.fair_share(v_front.ids, v_front.handlers, v_front.lanes, v_front.priorities, v_front.tenants,
                                  v_except, p_suspects, p_owner);
    v_ids := coalesce(v_fair, v_front.ids);
    IF v_allowed IS NOT NULL AND '' <> ANY (v_front.lanes) THEN -- each lane has offered the handler's whole allowance
        v_ids := ARRAY(SELECT u.run_id
                       FROM (SELECT i.*, row_number() OVER (PARTITION BY i.handler ORDER BY i.ord) AS nth
                             FROM unnest(v_ids, v_front.handlers) WITH ORDINALITY AS i(run_id, handler, ord)) u
                       WHERE (u.nth > (v_allowed ->> u.handler)::bigint) IS NOT TRUE ORDER BY u.ord);
    END IF;
    SELECT array_agg(i.run_id ORDER BY i.ord) INTO v_ids
    FROM unnest(v_ids) WITH ORDINALITY AS i(run_id, ord)
    CROSS JOIN LATERAL (SELECT 1 FROM @schema@.agent_runs r WHERE r.run_id = i.run_id
                        FOR NO KEY UPDATE SKIP LOCKED) x;
    t := clock_timestamp();
    IF p_careful THEN
        v_ids := nullif(@schema@.possible(format(
            'SELECT count(c) FROM @schema@.take_runs(%L, %L, %L, $1::uuid[], %L, %L, true) k, @schema@.step_contexts(''{1}'', '
            '$1::uuid[], k.o_outcomes, k.o_takeovers, k.o_takeover_ms, k.o_started) c', t, p_owner, p_token, p_ttl_ms, v_handlers),
            v_ids::text[], p_limit)::uuid[], '{}');
    END IF;
    IF v_ids IS NULL THEN
        PERFORM @schema@.keep_empty_token(t, p_owner, p_token, true);
        RETURN;
    END IF;

    -- Decide and write. What somebody else took between the look and the lock is dropped.
    k := @schema@.take_runs(t, p_owner, p_token, v_ids, p_ttl_ms, p_handlers, true, p_slots, p_prefetch, p_suspects, p_defer,
                            v_control.routed_handlers);
    IF v_allowed IS NOT NULL THEN
        PERFORM @schema@.spend_handler_tokens(t, v_allowed, v_ids, k.o_outcomes);
    END IF;
    IF v_fair IS NOT NULL THEN
        PERFORM @schema@.end_turns(v_ids, k.o_outcomes, v_fair, v_front.lanes);
    END IF;
    RETURN QUERY
    SELECT c.* FROM @schema@.step_contexts(@schema@.ordinals(cardinality(v_ids)), v_ids, k.o_outcomes, k.o_takeovers,
                                           k.o_takeover_ms, k.o_started, p_defer) c
    WHERE c.outcome IN ('acquired', 'attempts_exhausted', 'deadline_exceeded', 'context_too_large');
END $$;
