-- take_runs: what acquire and claim have in common: decide, then write. Internal.
-- The caller holds the locks of lease and run of everything in p_run_ids that exists (claim drops what it did not get),
-- and read p_t after the last of them. Order of the answer: that of p_run_ids.
-- p_skip: the caller may not wait for a row; a run that would end is left alone (busy) when somebody works on one of its
-- operations.
-- p_slots, p_prefetch, p_suspects: the free capacity of the pod (admit_runs). A run that does not fit is not_ready.
-- p_routed: control.routed_handlers. A run whose lane is not for the owner's build is not_ready too.
-- Outcomes: acquired, busy, missing, terminal, not_ready, attempts_exhausted, deadline_exceeded, context_too_large. The
-- last three end the run.
-- Locks: operations (of runs that end).
CREATE OR REPLACE FUNCTION @schema@.take_runs(p_t timestamptz, p_owner text, p_token uuid, p_run_ids uuid[],
    p_ttl_ms bigint, p_handlers text[], p_skip boolean,
    p_slots bigint[] DEFAULT NULL, p_prefetch bigint[] DEFAULT NULL, p_suspects integer DEFAULT NULL, p_defer boolean DEFAULT false,
    p_routed text[] DEFAULT NULL,
    OUT o_outcomes text[], OUT o_takeovers boolean[], OUT o_takeover_ms bigint[], OUT o_started boolean[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ends    constant text[] := '{attempts_exhausted,deadline_exceeded,context_too_large}';
    v_queued  text[] := CASE WHEN NOT p_skip THEN @schema@.limited_handlers() END; -- only claim applies their limits
    v_take    uuid[];
    v_epochs  bigint[];
    v_limited boolean;
    v_routed  boolean;
    v_views   jsonb;
    v_held    uuid[];
    v_waiting uuid[];
    v_lapsed  uuid[];
    v_fail    uuid[];
    v_free    uuid[];
    v_reasons text[];
    v_events  @schema@.new_event[];
    v_until   timestamptz := p_t + p_ttl_ms * interval '1 millisecond';
BEGIN
    SELECT array_agg(d.outcome),
           array_agg(d.outcome = 'acquired' AND d.lapsed_at IS NOT NULL),
           array_agg((extract(epoch FROM p_t - d.lapsed_at) * 1000)::bigint),
           array_agg(d.outcome = 'acquired' AND d.status = 'pending'),
           array_agg(d.run_id) FILTER (WHERE d.outcome = 'acquired'),
           array_agg(d.run_id) FILTER (WHERE d.lapsed_at IS NOT NULL),
           array_agg(d.run_id) FILTER (WHERE d.outcome = ANY (v_ends)),
           array_agg(d.outcome) FILTER (WHERE d.outcome = ANY (v_ends)),
           bool_or(d.attempts > 0 OR d.ord > p_slots[array_position(p_handlers, d.handler)]) FILTER (WHERE d.outcome = 'acquired'),
           bool_or(d.routed)
    INTO o_outcomes, o_takeovers, o_takeover_ms, o_started, v_take, v_lapsed, v_fail, v_reasons, v_limited, v_routed
    FROM (SELECT i.ord, i.run_id, r.status, r.handler, r.attempts, r.lane <> '' OR r.handler = ANY (p_routed) AS routed,
                 CASE WHEN l.ran_out THEN l.lapsed_at WHEN l.owner IS NOT NULL THEN l.expires_at END AS lapsed_at,
                 CASE WHEN r.run_id IS NULL OR l.run_id IS NULL THEN 'missing'
                      WHEN r.status NOT IN ('pending', 'running') THEN 'terminal'
                      WHEN NOT coalesce(r.handler = ANY (p_handlers), p_handlers IS NULL) THEN 'not_ready'
                      WHEN @schema@.may_execute(l, p_t) THEN 'busy'
                      WHEN l.owner IS NULL AND y.run_id IS NULL THEN 'not_ready'
                      WHEN r.wait_mode IS NOT NULL AND r.woke_reason IS NULL THEN 'not_ready' -- the sweep parks it
                      WHEN r.deadline <= p_t THEN 'deadline_exceeded'
                      WHEN r.attempts >= r.max_attempts THEN 'attempts_exhausted'
                      WHEN r.attempts >= @schema@.crash_limit() AND r.max_attempts = @schema@.no_attempt_limit() THEN 'crashing'
                      WHEN l.failed_on IS NOT NULL AND @schema@.is_for_another_pod(l.failed_on, p_owner, y.since) THEN 'not_ready'
                      WHEN (r.lane <> '' OR r.handler = ANY (p_routed)) IS TRUE
                           AND NOT @schema@.takes_lane(coalesce(r.lane, y.lane),
                                   (SELECT @schema@.run_views(p_owner, p_run_ids)) -> r.handler) THEN 'not_ready'
                      WHEN r.status = 'pending' AND r.admitted IS NULL
                           AND (SELECT p.key_concurrency FROM @schema@.flow_policies p
                                WHERE p.handler = r.handler) IS NOT NULL
                           AND @schema@.escapes_key_concurrency(r.run_id, r.handler) THEN 'unqueued'
                      WHEN r.handler = ANY (v_queued) THEN 'not_ready'
                      WHEN r.tenant_id = ANY (ARRAY(SELECT z.tenant_id FROM @schema@.tenant_pauses z WHERE z.paused)) THEN 'not_ready'
                      ELSE coalesce(i.too_much, 'acquired') END AS outcome
          FROM unnest(p_run_ids, @schema@.context_limits(p_run_ids, p_defer, p_owner)) WITH ORDINALITY AS i(run_id, too_much, ord)
          LEFT JOIN @schema@.worker_leases l ON l.run_id = i.run_id
          LEFT JOIN @schema@.agent_runs r ON r.run_id = i.run_id
          LEFT JOIN @schema@.ready y ON y.run_id = i.run_id
          ORDER BY i.ord OFFSET 0) d;

    IF 'unqueued' = ANY (o_outcomes) THEN
        PERFORM @schema@.adopt_claimed_runs(p_t, ARRAY(SELECT DISTINCT p_run_ids[n]
                                                       FROM unnest(array_positions(o_outcomes, 'unqueued')) n));
        o_outcomes := array_replace(o_outcomes, 'unqueued', 'not_ready');
    END IF;
    IF 'crashing' = ANY (o_outcomes) THEN
        PERFORM @schema@.block_crashing_runs(p_t, ARRAY(SELECT p_run_ids[n] FROM unnest(array_positions(o_outcomes, 'crashing')) n));
        o_outcomes := array_replace(o_outcomes, 'crashing', 'not_ready');
    END IF;
    IF v_routed AND v_take IS NOT NULL THEN
        v_views := @schema@.run_views(p_owner, v_take);
        p_prefetch := @schema@.prefetch_without_pins(p_handlers, p_prefetch, v_views);
    END IF;
    v_limited := v_limited AND p_slots IS NOT NULL;
    IF v_limited THEN
        SELECT a.o_admitted, a.o_prefetched INTO v_take, v_waiting
        FROM @schema@.admit_runs(v_take, p_handlers, p_slots, p_prefetch, p_suspects) a;
    END IF;
    IF v_views IS NOT NULL THEN
        v_held := @schema@.bind_runs(v_take, v_views);
    END IF;
    IF v_held IS NOT NULL THEN
        v_take := (SELECT array_agg(u.run_id) FROM unnest(v_take) AS u(run_id) WHERE u.run_id <> ALL (v_held));
    END IF;
    IF v_limited OR v_held IS NOT NULL THEN
        SELECT array_agg(CASE WHEN o.outcome = 'acquired' AND NOT o.taken THEN 'not_ready' ELSE o.outcome END),
               array_agg(o.takeover AND o.taken), array_agg(o.started AND o.taken)
        INTO o_outcomes, o_takeovers, o_started
        FROM (SELECT u.*, (u.run_id = ANY (v_take)) IS TRUE AS taken
              FROM unnest(p_run_ids, o_outcomes, o_takeovers, o_started) AS u(run_id, outcome, takeover, started) OFFSET 0) o;
    END IF;
    IF p_skip AND v_fail IS NOT NULL THEN
        v_free := @schema@.endable_runs(v_fail);
        SELECT array_agg(CASE WHEN o.outcome = ANY (v_ends) AND NOT p_run_ids[o.ord] = ANY (v_free) THEN 'busy' ELSE o.outcome END ORDER BY o.ord)
        INTO o_outcomes FROM unnest(o_outcomes) WITH ORDINALITY AS o(outcome, ord);
        SELECT array_agg(u.run_id), array_agg(u.reason) INTO v_fail, v_reasons
        FROM unnest(v_fail, v_reasons) AS u(run_id, reason) WHERE u.run_id = ANY (v_free);
    END IF;
    IF v_fail IS NOT NULL THEN
        PERFORM @schema@.fail_runs(p_t, v_fail, v_reasons);
    END IF;
    IF v_take IS NULL THEN
        PERFORM @schema@.keep_empty_token(p_t, p_owner, p_token, v_fail IS NULL);
        RETURN;
    END IF;

    -- Before the leases are written: what the previous term left behind.
    IF true = ANY (o_started || o_takeovers) THEN
        WITH begun AS (
            SELECT r.run_id, r.tenant_id, r.task_id, r.handler, r.status, l.epoch, l.owner,
                   r.inline_created AND l.epoch = 0 AND r.revision = 0 AS inline,
                   r.revision + (r.status = 'pending')::integer AS revision,
                   CASE WHEN r.status = 'pending' THEN 'started' ELSE 'taken_over' END AS kind,
                   CASE WHEN r.status <> 'pending' THEN jsonb_build_object('from_epoch', l.epoch, 'after_ms',
                       (extract(epoch FROM p_t - CASE WHEN l.ran_out THEN l.lapsed_at ELSE l.expires_at END) * 1000)::bigint)
                   END AS takeover
            FROM @schema@.agent_runs r JOIN @schema@.worker_leases l ON l.run_id = r.run_id
            WHERE r.run_id = ANY (v_take) AND (r.status = 'pending' OR l.ran_out OR l.owner IS NOT NULL)
        ), stored AS (
            INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, owner, detail)
            SELECT p_t, u.tenant_id, u.task_id, u.run_id, u.kind, u.status, 'running', u.epoch + 1, u.revision, p_owner,
                   jsonb_strip_nulls(u.takeover || jsonb_build_object('from_owner', u.owner))
            FROM begun u WHERE NOT u.inline
        )
        SELECT array_agg(ROW(u.run_id, u.tenant_id, u.task_id, 'run.' || u.kind, u.epoch + 1, u.revision,
                             CASE WHEN u.takeover IS NOT NULL THEN jsonb_build_object('takeover', u.takeover) END)::@schema@.new_event)
        INTO v_events FROM begun u WHERE u.kind <> 'started' OR u.handler <> @schema@.call_handler();
        PERFORM @schema@.emit_events(p_t, v_events);
    END IF;

    -- A first acquisition is in run_history, so a run with one step writes nothing here.
    IF cardinality(array_positions(o_started, true)) < cardinality(v_take) THEN
        INSERT INTO @schema@.run_epochs (run_id, slot, epoch, at, previous_ended_at, ready_at, pod, build_process, cause)
        SELECT l.run_id, (l.epoch + 1) % 100, l.epoch + 1, p_t, l.expires_at,
               (SELECT y.since FROM @schema@.ready y WHERE y.run_id = l.run_id), @schema@.pod_of(p_owner), @schema@.connected_build_of(p_owner),
               CASE WHEN l.ran_out OR l.owner IS NOT NULL THEN 'taken_over'
                    WHEN r.commit_id IS NULL THEN NULL
                    WHEN r.failures > 0 AND r.wait_until IS NOT NULL THEN 'retry' ELSE r.woke_reason END
        FROM @schema@.worker_leases l JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[l.run_id])
        WHERE l.run_id = ANY (v_take) AND r.status <> 'pending'
        ON CONFLICT (run_id, slot) DO UPDATE
        SET epoch = excluded.epoch, at = excluded.at, previous_ended_at = excluded.previous_ended_at,
            ready_at = excluded.ready_at, pod = excluded.pod, build_process = excluded.build_process, cause = excluded.cause;
    END IF;

    WITH dequeued AS (DELETE FROM @schema@.ready y WHERE y.run_id = ANY (v_take)),
    leased AS (
        UPDATE @schema@.worker_leases l
        SET owner = p_owner, epoch = l.epoch + 1, expires_at = v_until, ran_out = false, lapsed_at = NULL, updated_at = p_t,
            handler = coalesce(l.handler, @schema@.handler_of(l.run_id)), failed_on = NULL
        WHERE l.run_id = ANY (v_take) RETURNING l.run_id, l.epoch)
    INSERT INTO @schema@.claims (token, owner, run_ids, epochs, made_at)
    SELECT p_token, p_owner, array_agg(l.run_id), array_agg(l.epoch), p_t FROM leased l
    RETURNING run_ids, epochs INTO v_take, v_epochs;
    -- The last write of the term before is kept beside its number: the answer to its COMMIT may have been lost.
    UPDATE @schema@.agent_runs r
    SET status = 'running', revision = r.revision + (r.status = 'pending')::integer,
        interrupted_at = CASE WHEN r.run_id = ANY (v_lapsed) AND r.wait_mode IS NULL THEN p_t ELSE r.interrupted_at END,
        attempts = r.attempts + ((r.run_id = ANY (v_waiting)) IS NOT TRUE)::integer,
        deadline = CASE WHEN r.deadline_to_start IS NULL THEN r.deadline END,
        -- The run may be older than its handler's first declaration.
        max_attempts = CASE WHEN r.attempts_unset AND r.max_attempts = 3
                            THEN @schema@.default_attempts(r.handler) ELSE r.max_attempts END,
        started_at = CASE WHEN r.inline_created AND l.epoch = 1 AND r.revision = 0 THEN p_t ELSE r.started_at END,
        started_by = CASE WHEN r.inline_created AND l.epoch = 1 AND r.revision = 0 THEN p_owner ELSE r.started_by END,
        prev_commit_id = r.commit_id, prev_commit_epoch = r.commit_epoch, prev_commit_revision = r.commit_revision,
        prev_commit_digest = r.commit_digest,
        commit_id = NULL, commit_epoch = l.epoch, commit_revision = NULL, commit_digest = NULL, updated_at = p_t
    FROM unnest(v_take, v_epochs) AS l(run_id, epoch)
    WHERE r.run_id = ANY (ARRAY[l.run_id]);
END $$;

-- A token that took nothing is kept too: a call that arrives late, after its repetition was answered, must not take
-- anything for nobody. Nothing but this row was written (p_alone): it need not wait for the disk, or every idle pod would
-- flush the log at each look. A standby keeps nothing, and gives nothing out.
CREATE OR REPLACE FUNCTION @schema@.keep_empty_token(p_t timestamptz, p_owner text, p_token uuid, p_alone boolean)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF current_setting('transaction_read_only') = 'on' THEN
        RETURN;
    END IF;
    IF p_alone THEN
        PERFORM set_config('synchronous_commit', 'off', true);
    END IF;
    INSERT INTO @schema@.claims (token, owner, run_ids, epochs, made_at) VALUES (p_token, p_owner, '{}', '{}', p_t);
END $$;
