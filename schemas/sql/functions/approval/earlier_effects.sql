-- The effects of earlier runs that a retry has not adopted. Internal; these functions write nothing.

-- call_target: the tool of a call, or the handler of a child. Calls with the same target can repeat each other.
CREATE OR REPLACE FUNCTION @schema@.call_target(p_tool text, p_declaration jsonb) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE p_tool WHEN 'holdfast.task' THEN p_tool || '/' || coalesce(p_declaration ->> 'handler', '') ELSE p_tool END;

-- effect_steps: the step of an operation that was sent, and the other steps that an operator has let adopt it.
CREATE OR REPLACE FUNCTION @schema@.effect_steps(p_operation_id text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT o.step_id FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id
                 UNION
                 SELECT e.detail ->> 'step_id' FROM @schema@.operation_evidence e
                 WHERE e.operation_id = p_operation_id AND e.kind = 'renamed' AND e.detail ? 'step_id');
END $$;

-- child_has_effects: whether a call somewhere below a child task has had an effect that remains, or may have one.
CREATE OR REPLACE FUNCTION @schema@.child_has_effects(p_operation_id text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.child_runs c, @schema@.rollback_effects(@schema@.chain_family(c.run_id)) x
                   WHERE c.operation_id = p_operation_id AND (x.status <> 'succeeded' OR @schema@.effect_remains(x))
                     AND NOT (x.adopted_from IS NULL AND @schema@.has_moved(x.operation_id)));
END $$;

-- is_unadopted: whether an operation that an earlier run sent has an effect that run p_run_id does not build on. An effect or child
-- that several runs share counts once, as the last operation that was sent for it.
CREATE OR REPLACE FUNCTION @schema@.is_unadopted(o @schema@.tool_operations, p_run_id uuid, p_first_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_child boolean := o.tool_name = 'holdfast.task';
BEGIN
    IF o.tool_name IN ('holdfast.undo', 'holdfast.rollback') OR (o.status <> 'succeeded' AND NOT (v_child AND o.remote_id IS NOT NULL)) THEN
        RETURN false;
    END IF;
    IF EXISTS (SELECT FROM unnest(@schema@.effect_steps(o.operation_id)) AS s(step),
                           @schema@.operations_of_chain(p_first_run_id, s.step) x
               WHERE (x.tool_name = o.tool_name OR x.adopted_from = o.operation_id)
                 AND (x.run_id = p_run_id OR (x.adopted_from IS NULL AND x.created_at > o.created_at))
                 AND CASE WHEN v_child THEN x.remote_id = o.remote_id AND x.status <> 'cancelled'
                          ELSE x.status = 'succeeded' AND @schema@.remote_key(x) = o.external_key END)
       OR @schema@.has_moved(o.operation_id) THEN
        RETURN false;
    END IF;
    RETURN @schema@.effect_remains(o) OR (v_child AND @schema@.child_has_effects(o.operation_id));
END $$;

-- is_forgotten_step: whether the operation is the unsent undo of a step that a later run has executed again, or has left out.
-- A retry need not reach a step without an outcome, although that may have acted.
DROP FUNCTION IF EXISTS @schema@.is_repeated_step;
CREATE OR REPLACE FUNCTION @schema@.is_forgotten_step(o @schema@.tool_operations, p_first_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN o.tool_name = 'holdfast.undo' AND @schema@.effect_remains(o)
           AND (@schema@.has_evidence(o.operation_id, 'step_forgotten') OR o.created_at < @schema@.fresh_since(p_first_run_id)
                OR (@schema@.is_step_undo(o) AND NOT @schema@.has_evidence(o.operation_id, 'step_ended'))
                OR EXISTS (SELECT FROM @schema@.operations_of_chain(p_first_run_id, o.step_id) x
                           WHERE x.adopted_from IS NULL AND x.created_at > o.created_at));
END $$;

-- effect_summary: an earlier effect as operators and events show it.
CREATE OR REPLACE FUNCTION @schema@.effect_summary(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_build_object('operation_id', o.operation_id, 'step_id', o.step_id, 'tool_name', o.tool_name,
                              'child_task_id', CASE WHEN o.tool_name = 'holdfast.task' THEN o.remote_id END);
END $$;

-- left_over: {"left_over": [...]} with the oldest 100 effects that the last run of a chain has not adopted, and
-- "left_over_truncated" if there are more; {} if there are none.
CREATE OR REPLACE FUNCTION @schema@.left_over(p_run_id uuid, p_first_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_found jsonb[] := '{}';
    o       @schema@.tool_operations;
BEGIN
    FOR o IN SELECT x.* FROM @schema@.operations_of_chain(p_first_run_id) x
             WHERE x.run_id <> p_run_id AND x.adopted_from IS NULL AND x.compensates IS NULL
               AND NOT EXISTS (SELECT FROM @schema@.tool_operations n
                               WHERE n.run_id = p_run_id AND n.step_id = x.step_id AND n.adopted_from = x.operation_id OFFSET 0)
             ORDER BY x.created_at, x.operation_id
    LOOP
        CONTINUE WHEN NOT @schema@.is_unadopted(o, p_run_id, p_first_run_id) AND NOT @schema@.is_forgotten_step(o, p_first_run_id);
        IF cardinality(v_found) = 100 THEN
            RETURN jsonb_build_object('left_over', v_found, 'left_over_truncated', true);
        END IF;
        v_found := v_found || @schema@.effect_summary(o);
    END LOOP;
    RETURN CASE WHEN v_found = '{}' THEN '{}' ELSE jsonb_build_object('left_over', v_found) END;
END $$;

-- rival_effects: up to p_limit unadopted effects that the call p_step of a retry may repeat, those with its request first.
-- With a NULL step, those that any call of the target may repeat. p_planned: steps that the run is about to register.
-- An effect is no rival if the run has reached its step, if one earlier run made both calls, if it precedes a fresh retry, if a
-- higher version has replaced it, or if an operator has accepted it as left over.
CREATE OR REPLACE FUNCTION @schema@.rival_effects(p_run_id uuid, p_target text, p_step text, p_digest text, p_planned text[],
    p_limit integer) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_first uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_knew  uuid[]; -- the earlier runs that have the step, and did not roll it back themselves
    v_same  uuid[]; -- those in which it has this request
    v_like  text[] := p_target || @schema@.replaced_tools(p_target, false);
    v_older text[] := @schema@.replaced_tools(p_target, true);
    o       @schema@.tool_operations;
BEGIN
    SELECT coalesce(array_agg(x.run_id), '{}'), coalesce(array_agg(x.run_id) FILTER (WHERE x.request_digest = p_digest), '{}')
    INTO v_knew, v_same FROM @schema@.operations_of_chain(v_first, p_step) x
    WHERE x.run_id <> p_run_id AND @schema@.call_target(x.tool_name, x.declaration) = p_target AND NOT @schema@.precedes_rollback(x);
    FOR o IN
        SELECT x.* FROM (SELECT @schema@.chain_of(v_first) EXCEPT SELECT unnest(@schema@.superseded_runs(v_first))) AS e(run_id)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations y WHERE y.run_id = e.run_id OFFSET 0) x
        WHERE e.run_id <> p_run_id AND e.run_id <> ALL (v_same) AND (e.run_id <> ALL (v_knew) OR x.request_digest = p_digest)
          AND (@schema@.call_target(x.tool_name, x.declaration) = ANY (v_like)
               OR (x.tool_name = ANY (v_older) AND coalesce(x.request_digest = p_digest, true)))
          AND x.adopted_from IS NULL AND x.compensates IS NULL
          AND x.capability <> 'safe_to_repeat' AND x.step_id <> ALL (p_planned)
          AND NOT EXISTS (SELECT FROM @schema@.tool_operations n WHERE n.run_id = p_run_id AND n.step_id = x.step_id OFFSET 0)
        ORDER BY x.request_digest = p_digest DESC, x.created_at, x.operation_id
    LOOP
        CONTINUE WHEN EXISTS (SELECT FROM @schema@.operations_of_chain(v_first, o.step_id) x
                              WHERE x.run_id = ANY (CASE WHEN o.request_digest = p_digest THEN v_same ELSE v_knew END)
                                 OR (x.effect_version > o.effect_version AND x.status = 'succeeded' AND x.adopted_from IS NULL))
                   OR EXISTS (SELECT FROM @schema@.operation_evidence e WHERE e.operation_id = o.operation_id AND e.kind = 'left_over')
                   OR @schema@.effect_steps(o.operation_id) && p_planned
                   OR NOT @schema@.is_unadopted(o, p_run_id, v_first);
        RETURN NEXT o;
        p_limit := p_limit - 1;
        EXIT WHEN p_limit = 0;
    END LOOP;
END $$;

-- fallback_effects: for a call that an earlier run rolled back itself, the effects that the run then had instead. A handler
-- without a journal starts over, and would have both.
CREATE OR REPLACE FUNCTION @schema@.fallback_effects(p_run_id uuid, p_step text) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT x.* FROM (SELECT o.run_id, r.first_run_id FROM @schema@.agent_runs r, @schema@.operations_of_chain(r.first_run_id, p_step) o
                     WHERE r.run_id = p_run_id AND o.run_id <> p_run_id AND o.tool_name NOT IN ('holdfast.undo', 'holdfast.rollback')
                       AND CASE WHEN @schema@.precedes_rollback(o)
                                THEN NOT @schema@.has_journal(r.first_run_id) AND o.created_at >= @schema@.fresh_since(r.first_run_id) END
                     OFFSET 0) undone
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations y WHERE y.run_id = undone.run_id OFFSET 0) x
    WHERE NOT @schema@.precedes_rollback(x) AND x.adopted_from IS NULL AND x.compensates IS NULL AND x.capability <> 'safe_to_repeat'
      AND @schema@.is_unadopted(x, p_run_id, undone.first_run_id)
      AND NOT EXISTS (SELECT FROM @schema@.operation_evidence e WHERE e.operation_id = x.operation_id AND e.kind = 'left_over' OFFSET 0);
END $$;

-- rivals_of: rival_effects(), fallback_effects(), skipped_cleanup(), hook_rivals() and moved_effects() of a registered call.
-- A NULL limit returns all.
CREATE OR REPLACE FUNCTION @schema@.rivals_of(o @schema@.tool_operations, p_limit integer) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.rival_effects(o.run_id, @schema@.call_target(o.tool_name, o.declaration), o.step_id,
                                                      o.request_digest, '{}', p_limit)
                 UNION ALL
                 SELECT * FROM @schema@.fallback_effects(o.run_id, o.step_id) x WHERE x.tool_name <> o.tool_name
                 UNION ALL
                 SELECT * FROM @schema@.skipped_cleanup(o.run_id, @schema@.call_target(o.tool_name, o.declaration), o.step_id, '{}')
                 UNION ALL
                 SELECT * FROM @schema@.hook_rivals(o.run_id, o.tool_name, o.request_digest)
                 UNION ALL
                 SELECT * FROM @schema@.moved_effects(o.run_id, o.tool_name, o.step_id, o.request_digest, '{}') LIMIT p_limit;
END $$;

-- held_for: the first 20 effects that a held call may repeat; NULL if the operation is not held.
CREATE OR REPLACE FUNCTION @schema@.held_for(p_operation_id text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.pending_approvals p WHERE p.operation_id = p_operation_id AND p.held) THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT coalesce(jsonb_agg(s.effect ORDER BY s.n), '[]')
            FROM (SELECT r.effect, min(r.n) AS n -- several rules can find one effect
                  FROM (SELECT @schema@.effect_summary(x) || jsonb_build_object('same_request', x.request_digest = o.request_digest) AS effect,
                               row_number() OVER () AS n
                        FROM @schema@.tool_operations o, @schema@.rivals_of(o, 20) x WHERE o.operation_id = p_operation_id) r
                  GROUP BY r.effect) s);
END $$;
