-- The ledger rows that commit_step() writes. Internal; the caller holds the locks of the runs.

-- is_own_call: whether the build that the run's pod has for the tool may take this call, without overtaking a higher
-- priority in its lane.
CREATE OR REPLACE FUNCTION @schema@.is_own_call(r @schema@.fenced_run, i @schema@.intent, p_routed boolean)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_lane constant text := @schema@.call_lane(r.run_id, i.tool, i.compensates IS NOT NULL);
BEGIN
    RETURN (v_lane = '' AND p_routed IS NOT TRUE)
        OR (@schema@.takes_lane(v_lane, @schema@.build_view(r.owner, 'tool', i.tool))
            AND (@schema@.top_call_priority(i.tool, v_lane) > r.priority) IS NOT TRUE);
END $$;

-- claim_intents: true at the position (ord) of each intent that its tool allows to be sent now. The caller has seen the gate open.
-- An intent is left to claim_operations() if it exceeds its tool's limits or would overtake a higher priority. With a limit, it does
-- not overtake its own priority either. Limits by key are applied only by claim_operations().
-- Locks: tool_limits (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.claim_intents(t timestamptz, p_runs @schema@.fenced_run[], p_intents @schema@.intent[]) RETURNS boolean[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_claimed boolean[];
    v_tools   text[];
    v_left    integer[]; -- by tool; NULL: no limit
    v_spent   integer[];
    v_waiting integer[]; -- by tool: the highest priority in its queue
    v_routed  boolean[]; -- by tool
    v_longest bigint;
    k         integer;
    i         @schema@.intent;
    x         record;
BEGIN
    FOREACH i IN ARRAY p_intents LOOP
        k := array_position(v_tools, i.tool);
        IF k IS NULL THEN
            v_tools := v_tools || i.tool;
            k := cardinality(v_tools);
            SELECT (SELECT m.key_interval IS NOT NULL FROM @schema@.tool_limits m WHERE m.tool_name = i.tool) AS by_key,
                   (SELECT p.probe_at IS NOT NULL FROM @schema@.tool_pauses p WHERE p.tool_name = i.tool) AS failing,
                   (SELECT i.tool = ANY (c.routed_tools) FROM @schema@.control c) AS routed,
                   (SELECT o.priority FROM @schema@.tool_operations o
                    WHERE o.status = 'prepared' AND o.tool_name = i.tool AND o.lane = ''
                      AND o.after_operation IS NULL AND o.priority IS NOT NULL
                    ORDER BY o.priority DESC LIMIT 1) INTO x;
            v_waiting[k] := x.priority;
            v_routed[k] := x.routed;
            IF x.by_key IS NOT NULL OR x.failing IS NOT NULL THEN
                v_left[k] := CASE WHEN x.by_key OR x.failing THEN 0 ELSE (@schema@.tool_allowance(ARRAY[i.tool]) ->> i.tool)::integer END;
                v_spent[k] := 0;
            END IF;
        END IF;
        CONTINUE WHEN v_waiting[k] > p_runs[i.item].priority;
        IF v_routed[k] OR p_runs[i.item].lane <> '' THEN
            CONTINUE WHEN NOT @schema@.is_own_call(p_runs[i.item], i, v_routed[k]);
        END IF;
        IF v_left[k] IS NOT NULL THEN
            CONTINUE WHEN v_spent[k] >= v_left[k] OR v_waiting[k] = p_runs[i.item].priority;
            v_spent[k] := v_spent[k] + 1;
        END IF;
        v_claimed[i.ord] := true;
        v_longest := greatest(v_longest, i.claim_ms);
    END LOOP;
    IF v_longest IS NOT NULL THEN
        PERFORM @schema@.note_claim_duration(v_longest);
    END IF;
    IF 0 < ANY (v_left) THEN
        UPDATE @schema@.tool_limits m SET tokens = @schema@.bucket(m, t) - v_spent[g.n], tokens_at = t
        FROM unnest(v_tools) WITH ORDINALITY AS g(tool, n) WHERE m.tool_name = g.tool AND v_spent[g.n] > 0 AND m.rate_per_s IS NOT NULL;
    END IF;
    RETURN v_claimed;
END $$;

-- register_intents: stores the new ones of p_intents, and claims those that may be sent now.
--   p_runs, p_commit_ids, p_end  by item; p_end is not NULL for a run that ends
--   p_max_claim_ms               NULL: claim nothing
--   p_retries                    some of the runs are retries or below one, so their calls may have to be held (held_calls.sql)
--   p_bodies, o_claimed          by the intents' ord
CREATE OR REPLACE FUNCTION @schema@.register_intents(t timestamptz, p_runs @schema@.fenced_run[], p_commit_ids uuid[], p_end text[],
    p_intents @schema@.intent[], p_bodies jsonb[], p_dispatcher text, p_max_claim_ms bigint, p_retries boolean,
    OUT o_claimed boolean[], OUT o_followups boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    i           @schema@.intent;
    v_sendable  @schema@.intent[];
    v_rollbacks uuid[];
    -- Operation IDs.
    v_adopted   text[];
    v_held      text[];
    v_replaced  text[];
    v_approve   text[];
    v_paused    text[];
    v_children  text[];
BEGIN
    IF p_retries THEN
        v_held := @schema@.intents_to_hold(p_runs, p_end, p_intents);
    END IF;
    FOREACH i IN ARRAY p_intents LOOP
        CONTINUE WHEN i.registered;
        IF i.replaces IS NOT NULL THEN
            v_replaced := v_replaced || i.replaces;
        END IF;
        IF i.adopted IS NOT NULL THEN
            v_adopted := v_adopted || i.operation_id;
        END IF;
        CONTINUE WHEN i.adopted IS NOT NULL;
        IF i.operation_id = ANY (v_held) THEN
            i.needs_approval := true;
        ELSIF i.tool = 'holdfast.task' THEN
            v_children := v_children || i.operation_id;
        END IF;
        IF i.tool = 'holdfast.rollback' THEN
            v_rollbacks := v_rollbacks || p_runs[i.item].run_id;
        END IF;
        CONTINUE WHEN p_end[i.item] IS NOT NULL;
        IF i.tool = 'holdfast.control' THEN
            INSERT INTO @schema@.followups (kind, subject, tenant_id) VALUES ('control_call', i.operation_id, p_runs[i.item].tenant_id);
            o_followups := true;
        END IF;
        IF i.needs_approval THEN
            v_approve := v_approve || i.operation_id;
        END IF;
        IF p_runs[i.item].paused THEN
            v_paused := v_paused || i.operation_id;
        ELSIF i.claim_ms BETWEEN 1 AND p_max_claim_ms AND i.needs_approval IS NOT TRUE AND i.after IS NULL
              AND (p_runs[i.item].epoch < @schema@.failover_epochs() OR NOT @schema@.is_lost_run(p_runs[i.item].run_id)) -- see restore_call()
              AND i.external_key = i.operation_id AND i.tool NOT IN ('holdfast.task', 'holdfast.undo', 'holdfast.rollback', 'holdfast.control') THEN
            v_sendable := v_sendable || i;
        END IF;
    END LOOP;
    IF v_sendable IS NOT NULL THEN
        o_claimed := @schema@.claim_intents(t, p_runs, v_sendable);
    END IF;
    IF v_replaced IS NOT NULL THEN
        PERFORM @schema@.cancel_operations(t, ARRAY(SELECT unnest(v_replaced) ORDER BY 1));
    END IF;

    -- A claimed operation starts as claim_take() would leave it.
    IF o_claimed IS NOT NULL THEN
        WITH claims AS (
            SELECT x.*, p_dispatcher || '/' || p_commit_ids[x.item] AS owner, t + x.claim_ms * interval '1 millisecond' AS until
            FROM unnest(v_sendable) x WHERE o_claimed[x.ord]
        ), evidence AS (
            INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind, detail)
            SELECT t, x.operation_id, 1, x.owner, 1, p_runs[x.item].epoch, 'claimed',
                   jsonb_build_object('token', p_commit_ids[x.item], 'until', x.until) FROM claims x)
        INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest, request_body,
            capability, declaration, retention_ms, external_key, compensates, created_at, updated_at, run_revision, priority,
            status, dispatch_owner, dispatch_until, first_sent_at, escalate_at, revision, attempts, claimed_revision, claimed_attempt,
            lane)
        SELECT x.operation_id, p_runs[x.item].run_id, x.step, x.version, x.tool, x.digest, p_bodies[x.ord],
               x.capability, x.declaration, trunc(@schema@.declared(x.declaration, 'retention_ms')), x.external_key, x.compensates, t, t,
               p_runs[x.item].revision + 1, p_runs[x.item].priority, 'dispatching', x.owner, x.until, t,
               t + @schema@.declared(x.declaration, 'escalate_after_ms')::float8 * interval '1 millisecond', 1, 1, 1, 1,
               CASE WHEN p_runs[x.item].lane <> ''
                    THEN @schema@.call_lane(p_runs[x.item].run_id, x.tool, x.compensates IS NOT NULL) ELSE '' END
        FROM claims x;
    END IF;
    IF num_nonnulls(VARIADIC o_claimed) IS DISTINCT FROM cardinality(p_intents) THEN
        INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest, request_body,
            capability, declaration, retention_ms, external_key, compensates, created_at, updated_at, run_revision, priority,
            status, settled_at, after_operation, adopted_from, remote_id, result, lane)
        SELECT x.operation_id, p_runs[x.item].run_id, x.step, x.version, x.tool, x.digest, p_bodies[x.ord],
               x.capability, x.declaration, trunc(@schema@.declared(x.declaration, 'retention_ms')), x.external_key, x.compensates, t, t,
               p_runs[x.item].revision + 1, p_runs[x.item].priority, CASE WHEN s.settled THEN 'succeeded' ELSE 'prepared' END,
               CASE WHEN s.settled THEN t END, x.after, a.operation_id, a.remote_id, a.result,
               CASE WHEN p_runs[x.item].lane <> ''
                    THEN @schema@.call_lane(p_runs[x.item].run_id, x.tool, x.compensates IS NOT NULL) ELSE '' END
        FROM (SELECT * FROM unnest(p_intents) u WHERE NOT u.registered AND o_claimed[u.ord] IS NULL ORDER BY u.operation_id OFFSET 0) x
        LEFT JOIN LATERAL (SELECT o.operation_id, o.remote_id, o.result FROM @schema@.tool_operations o
                           WHERE o.operation_id = x.adopted OFFSET 0) a ON true
        CROSS JOIN LATERAL (SELECT a.operation_id IS NOT NULL OR x.tool = 'holdfast.undo') AS s(settled);
    END IF;

    IF v_adopted IS NOT NULL THEN
        PERFORM @schema@.number_results(v_adopted);
    END IF;
    IF cardinality(v_held) > 0 THEN
        PERFORM @schema@.hold_calls(t, v_held);
    END IF;
    IF v_rollbacks IS NOT NULL THEN
        PERFORM @schema@.start_requested_rollbacks(t, v_rollbacks);
    END IF;
    IF v_children IS NOT NULL THEN
        INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT 'start_child', id, split_part(id, '/', 1) FROM unnest(v_children) id;
    END IF;
    o_followups := o_followups IS TRUE OR v_rollbacks IS NOT NULL OR v_children IS NOT NULL;
    IF p_retries THEN
        o_followups := @schema@.release_calls(t, array_agg(DISTINCT p_runs[x.item].run_id)) OR o_followups
        FROM unnest(p_intents) x WHERE p_end[x.item] IS NULL;
    END IF;
    IF v_approve IS NOT NULL THEN
        PERFORM @schema@.request_approvals(t, v_approve);
    END IF;
    IF v_paused IS NOT NULL THEN
        PERFORM @schema@.pause_calls(v_paused);
    END IF;
END $$;
