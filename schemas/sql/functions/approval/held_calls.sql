-- Holds the calls of a retry that may repeat an earlier effect under another name. Internal.
-- A held call is a pending approval without a timeout. It stays out of the inbox while its run can still adopt that effect, because
-- parallel branches arrive in any order. Unless stated otherwise, the caller holds the locks of the runs.

-- intents_to_hold: the positions of the new intents of a batch of commits that must be held; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.intents_to_hold(p_run_ids uuid[], p_write boolean[], p_end text[], p_item integer[], p_step text[],
    p_tool text[], p_digest text[], p_capability text[], p_declaration jsonb[], p_compensates text[], p_verdict text[],
    p_adopted text[]) RETURNS integer[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_held    integer[];
    v_planned text[];
    g         record;
BEGIN
    FOR g IN SELECT i.item, r.run_id, i.target, i.intents, r.prev_run_id IS NULL OR i.target = ANY (r.accounted) AS accounted
             FROM (SELECT p_item[n] AS item, @schema@.call_target(p_tool[n], p_declaration[n]) AS target, array_agg(n) AS intents
                   FROM generate_series(1, cardinality(p_item)) n
                   WHERE p_verdict[n] = 'new' AND p_adopted[n] IS NULL AND p_compensates[n] IS NULL AND p_write[p_item[n]]
                     AND p_end[p_item[n]] IS NULL AND p_capability[n] IS DISTINCT FROM 'safe_to_repeat' GROUP BY 1, 2) i
             CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = p_run_ids[i.item] OFFSET 0) r
             WHERE (r.prev_run_id IS NOT NULL OR r.below_retry) AND NOT r.fresh
    LOOP
        v_planned := ARRAY(SELECT p_step[n] FROM unnest(array_positions(p_item, g.item)) n);
        PERFORM @schema@.skip_empty_searches(g.run_id, g.target), @schema@.end_cleanup_search(g.run_id, v_planned);
        v_held := v_held || ARRAY(SELECT n FROM unnest(g.intents) n WHERE EXISTS (
            SELECT FROM @schema@.moved_effects(g.run_id, g.target, p_step[n], p_digest[n], v_planned))
            OR EXISTS (SELECT FROM @schema@.hook_rivals(g.run_id, p_tool[n], p_digest[n]))
            OR EXISTS (SELECT FROM @schema@.skipped_cleanup(g.run_id, g.target, p_step[n], v_planned))
            OR EXISTS (SELECT FROM @schema@.fallback_effects(g.run_id, p_step[n]) x WHERE x.tool_name <> p_tool[n]));
        CONTINUE WHEN g.accounted;
        IF EXISTS (SELECT FROM @schema@.rival_effects(g.run_id, g.target, NULL, NULL, v_planned, 1)) THEN
            v_held := v_held || ARRAY(SELECT n FROM unnest(g.intents) n WHERE EXISTS (
                SELECT FROM @schema@.rival_effects(g.run_id, g.target, p_step[n], p_digest[n], v_planned, 1)));
        ELSE
            UPDATE @schema@.agent_runs r SET accounted = r.accounted || g.target WHERE r.run_id = g.run_id;
        END IF;
    END LOOP;
    RETURN nullif(v_held, '{}');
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
        CONTINUE WHEN o.status <> 'prepared' OR EXISTS (SELECT FROM @schema@.rivals_of(o, 1));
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

-- review_held_calls: the sweep's release_calls(), for holds that the progress of another task ends. It looks at 20 runs at a time.
-- Locks: runs, then operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.review_held_calls() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(SELECT (SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = h.operation_id)
                           FROM (SELECT p.operation_id FROM @schema@.pending_approvals p WHERE p.held ORDER BY random() LIMIT 20) h);
BEGIN
    IF v_runs <> '{}' THEN
        v_runs := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs) AND r.below_retry FOR NO KEY UPDATE SKIP LOCKED);
        PERFORM @schema@.release_calls(clock_timestamp(), @schema@.endable_runs(v_runs));
    END IF;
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
                                      WHERE o.operation_id = ANY (r.wait_operations) AND o.approval IS DISTINCT FROM 'pending'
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

-- adopt_effect: lets the held call o stand for the earlier effect e, in this run and in later ones. A child whose result cannot be
-- used is continued instead: it is retried in its own task, and so keeps its effects. The operation is locked.
CREATE OR REPLACE FUNCTION @schema@.adopt_effect(p_t timestamptz, o @schema@.tool_operations, e @schema@.tool_operations, p_by text)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_settles boolean := @schema@.effect_remains(e);
    v_chain   uuid := @schema@.sending_chain(o.operation_id);
BEGIN
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (p_t, e.operation_id, CASE v_chain WHEN @schema@.sending_chain(e.operation_id) THEN 'renamed' ELSE 'moved' END,
            jsonb_build_object('step_id', o.step_id, 'chain', v_chain, 'who', p_by));
    UPDATE @schema@.tool_operations x
    SET status = CASE WHEN v_settles THEN 'succeeded' ELSE x.status END, settled_at = CASE WHEN v_settles THEN p_t END,
        adopted_from = CASE WHEN v_settles THEN e.operation_id END, remote_id = e.remote_id
    WHERE x.operation_id = o.operation_id;
    -- The event has no result, which is encrypted for the earlier operation and was published with it.
    PERFORM @schema@.emit_operations(p_t, ARRAY[o.operation_id], '{operation.approved}',
                                     ARRAY[jsonb_build_object('approved_by', p_by, 'adopts', e.operation_id)]);
    IF v_settles THEN
        UPDATE @schema@.tool_operations x SET result = e.result WHERE x.operation_id = o.operation_id;
        PERFORM @schema@.wake_runs(ARRAY[o.run_id], p_t);
    ELSE
        PERFORM @schema@.queue_child(o);
    END IF;
END $$;

-- adopted_child: the task that an operator has made the child of this step; NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.adopted_child(p_first_run_id uuid, p_step text, p_version integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT x.remote_id FROM @schema@.operations_of_chain(p_first_run_id, p_step) x
            WHERE x.effect_version = p_version AND x.tool_name = 'holdfast.task' AND x.approval = 'approved' AND x.remote_id IS NOT NULL
            ORDER BY x.created_at DESC LIMIT 1);
END $$;
