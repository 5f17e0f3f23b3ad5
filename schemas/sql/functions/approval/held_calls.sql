-- Holds and releases the calls that wait for an earlier effect (unreached_effects.sql). Internal.
-- A held call is a pending approval without a timeout. It stays out of the inbox while its run can still adopt that effect, because
-- parallel branches arrive in any order. Unless stated otherwise, the caller holds the locks of the runs.

-- has_reached_all: whether no retry at or above the run has an effect left to reach. It stores that, so that the calls of a large
-- fan-out do not each search their parent's ledger. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.has_reached_all(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_all boolean := true;
    r     @schema@.agent_runs;
BEGIN
    FOR r IN SELECT * FROM @schema@.searching_retries(p_run_id) LOOP
        PERFORM FROM @schema@.agent_runs x WHERE x.run_id = r.run_id AND x.status = 'running' AND r.reached_all IS NULL FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND AND NOT EXISTS (SELECT FROM @schema@.unreached_effects(r, NULL, '-infinity', 1)) THEN
            r.reached_all := NOT EXISTS (SELECT FROM @schema@.unreached_operations(r.first_run_id, r.run_id) e WHERE @schema@.is_left(e))
                         AND NOT EXISTS (SELECT FROM @schema@.unreached_calls(r.first_run_id, r.run_id) e WHERE @schema@.is_left(e));
            UPDATE @schema@.agent_runs x SET reached_all = r.reached_all WHERE x.run_id = r.run_id;
        END IF;
        v_all := v_all AND r.reached_all IS TRUE;
    END LOOP;
    RETURN v_all;
END $$;

-- intents_to_hold: the new intents of a batch of commits that may have to wait. release_calls() decides that once they are stored,
-- because the other intents of a commit can reach effects.
CREATE OR REPLACE FUNCTION @schema@.intents_to_hold(p_runs @schema@.fenced_run[], p_end text[], p_intents @schema@.intent[]) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_held    text[];
    v_reached boolean[]; -- by item
    r         @schema@.fenced_run;
    i         @schema@.intent;
BEGIN
    FOREACH i IN ARRAY p_intents LOOP
        r := p_runs[i.item];
        CONTINUE WHEN i.registered OR i.adopted IS NOT NULL OR p_end[i.item] IS NOT NULL OR (r.is_retry OR r.below_retry) IS NOT TRUE
                   OR NOT @schema@.is_effect(i.tool, i.capability, i.declaration, i.compensates);
        v_reached[i.item] := coalesce(v_reached[i.item], @schema@.has_reached_all(r.run_id));
        IF NOT v_reached[i.item] OR EXISTS (SELECT FROM @schema@.own_rivals(r.run_id, i.step, i.version, i.tool, i.digest)) THEN
            v_held := v_held || i.operation_id;
        END IF;
    END LOOP;
    RETURN v_held;
END $$;

-- hold_calls: holds operations that this transaction has registered.
CREATE OR REPLACE FUNCTION @schema@.hold_calls(p_t timestamptz, p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH held AS (UPDATE @schema@.tool_operations o SET approval = 'pending', priority = NULL
                  WHERE o.operation_id = ANY (p_operation_ids) RETURNING o.operation_id, o.run_id)
    INSERT INTO @schema@.pending_approvals (operation_id, tenant_id, task_id, requested_at, held, quiet)
    SELECT h.operation_id, r.tenant_id, r.task_id, p_t, true, true
    FROM held h CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_runs x WHERE x.run_id = h.run_id OFFSET 0) r;
END $$;

-- queue_child: lets a child task that was held start.
CREATE OR REPLACE FUNCTION @schema@.queue_child(o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'start_child', o.operation_id, split_part(o.operation_id, '/', 1) WHERE o.tool_name = 'holdfast.task';
END $$;

-- release_calls: ends the hold of those calls of these runs that have no rival any more. A call whose tool needs approval then
-- waits for that. Returns whether follow-ups were queued. Locks: operations.
CREATE OR REPLACE FUNCTION @schema@.release_calls(p_t timestamptz, p_run_ids uuid[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_followups boolean := false;
    v_waits     jsonb := '{}'; -- the calls of a fan-out share one search
    v_since     timestamptz;
    v_key       text;
    v_any       @schema@.tool_operations; -- stands for every request
    o           @schema@.tool_operations;
    h           record;
BEGIN
    FOR h IN SELECT p.operation_id, p.quiet, r.run_id, r.priority
             FROM (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = ANY (p_run_ids) OFFSET 0) r
             CROSS JOIN LATERAL (SELECT * FROM @schema@.pending_approvals x WHERE x.task_id = r.task_id OFFSET 0) p
             WHERE (r.prev_run_id IS NOT NULL OR r.below_retry) AND p.held AND starts_with(p.operation_id, r.tenant_id || '/' || r.run_id)
             ORDER BY p.operation_id
    LOOP
        SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = h.operation_id FOR NO KEY UPDATE;
        CONTINUE WHEN o.status <> 'prepared';
        IF NOT @schema@.is_notice(o.tool_name, o.declaration) THEN
            v_key := o.run_id || @schema@.call_target(o.tool_name, o.declaration);
            IF NOT v_waits ? v_key THEN
                PERFORM @schema@.has_reached_all(o.run_id);
                v_any := o;
                v_any.request_digest := NULL;
                v_waits := v_waits || jsonb_build_object(v_key, EXISTS (SELECT FROM @schema@.passed_effects(v_any, '-infinity', 1)));
            END IF;
            v_since := @schema@.stood_until(o);
            CONTINUE WHEN (v_waits -> v_key)::boolean AND v_since = '-infinity';
            CONTINUE WHEN EXISTS (SELECT FROM @schema@.passed_effects(o, v_since, 1));
            CONTINUE WHEN EXISTS (SELECT FROM @schema@.own_rivals(o.run_id, o.step_id, o.effect_version, o.tool_name, o.request_digest));
        END IF;
        DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = o.operation_id;
        UPDATE @schema@.tool_operations x SET approval = NULL, priority = h.priority, updated_at = p_t WHERE x.operation_id = o.operation_id;
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind) SELECT p_t, o.operation_id, 'hold_ended' WHERE NOT h.quiet;
        PERFORM @schema@.request_approvals(p_t, ARRAY[o.operation_id]), @schema@.queue_child(o);
        PERFORM @schema@.pause_calls(ARRAY[o.operation_id]) FROM @schema@.handler_limits m
        WHERE m.paused AND m.handler = (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = h.run_id);
        v_followups := v_followups OR o.tool_name = 'holdfast.task';
    END LOOP;
    RETURN v_followups;
END $$;

-- review_held_calls: the sweep's release_calls(), for holds that an undo or the progress of another task ends. It stops after
-- 20 runs that stay held, or after 200 ms. Locks: runs, then operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.review_held_calls() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_until timestamptz := clock_timestamp() + interval '200 milliseconds';
    v_left  integer := 20;
    h       record;
BEGIN
    FOR h IN SELECT split_part(p.operation_id, '/', 2)::uuid AS run_id, min(p.operation_id) AS operation_id
             FROM @schema@.pending_approvals p WHERE p.held GROUP BY 1 ORDER BY random() LIMIT 500
    LOOP
        PERFORM FROM @schema@.agent_runs r WHERE r.run_id = h.run_id FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        PERFORM @schema@.release_calls(clock_timestamp(), @schema@.endable_runs(ARRAY[h.run_id]));
        v_left := v_left - (SELECT count(*) FROM @schema@.pending_approvals p WHERE p.operation_id = h.operation_id AND p.held)::integer;
        EXIT WHEN v_left = 0 OR clock_timestamp() > v_until;
    END LOOP;
END $$;

-- announce_held_calls: the sweep's part. Puts a held call into the inbox once its run waits for nothing else that ends by itself, or
-- after a minute. Locks: runs, then operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.announce_held_calls(p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t      timestamptz := clock_timestamp();
    v_ids  text[] := ARRAY(SELECT p.operation_id FROM @schema@.pending_approvals p WHERE p.quiet ORDER BY p.requested_at LIMIT p_limit);
    v_runs uuid[];
    n      record;
BEGIN
    IF v_ids = '{}' THEN
        RETURN;
    END IF;
    v_runs := ARRAY(SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids) AND o.created_at < t - interval '1 minute'
                    UNION
                    SELECT r.run_id FROM @schema@.agent_runs r
                    WHERE r.run_id = ANY (ARRAY(SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids)))
                      AND r.wait_mode IS NOT NULL AND r.woke_reason IS NULL AND coalesce(r.wait_until, 'infinity') > t + interval '1 minute'
                      AND NOT EXISTS (SELECT FROM @schema@.tool_operations o
                                      WHERE o.operation_id = ANY (@schema@.waited_operations(r.run_id, r.wait_operations)) AND o.approval IS DISTINCT FROM 'pending'
                                        AND o.status IN ('prepared', 'dispatching', 'unknown') OFFSET 0));
    v_runs := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) FOR NO KEY UPDATE SKIP LOCKED);
    v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                   WHERE o.operation_id = ANY (v_ids) AND o.run_id = ANY (v_runs) FOR NO KEY UPDATE SKIP LOCKED);
    t := clock_timestamp();
    WITH listed AS (UPDATE @schema@.pending_approvals p SET quiet = false, requested_at = t
                    WHERE p.operation_id = ANY (v_ids) AND p.quiet RETURNING p.operation_id)
    SELECT array_agg(l.operation_id) AS ids, array_agg('operation.approval_requested'::text) AS types,
           array_agg(jsonb_build_object('earlier_effects', @schema@.held_for(l.operation_id))) AS details
    INTO n FROM listed l;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind) SELECT t, u.id, 'held' FROM unnest(n.ids) AS u(id);
    PERFORM @schema@.emit_operations(t, n.ids, n.types, n.details);
END $$;
