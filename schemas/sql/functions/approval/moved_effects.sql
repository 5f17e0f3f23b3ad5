-- The earlier effects that a call may repeat because new code has moved it into or out of a child task. Internal.

-- started_by: the latest operation that has the run's chain as its child, if there is one.
CREATE OR REPLACE FUNCTION @schema@.started_by(p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT o.* FROM @schema@.agent_runs r CROSS JOIN @schema@.chain_of(r.first_run_id) AS h(run_id)
    CROSS JOIN LATERAL (SELECT x.operation_id FROM @schema@.child_runs x WHERE x.run_id = h.run_id OFFSET 0) c
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
    WHERE r.run_id = p_run_id ORDER BY o.created_at DESC LIMIT 1;
END $$;

-- is_current_run: whether the run is the last of its chain, and the last run of each task above it builds on it.
CREATE OR REPLACE FUNCTION @schema@.is_current_run(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT @schema@.last_of_chain(r.first_run_id) <> p_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) THEN
        RETURN false;
    END IF;
    RETURN coalesce((SELECT bool_or(@schema@.is_current_run(x.run_id)) FROM @schema@.started_by(p_run_id) o, @schema@.same_effect(o) x), true);
END $$;

-- moved_names: the operations of other tasks that have adopted the effect of the operation p_sent.
CREATE OR REPLACE FUNCTION @schema@.moved_names(p_sent text) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT x.* FROM (SELECT DISTINCT (e.detail ->> 'chain')::uuid AS chain, e.detail ->> 'step_id' AS step FROM @schema@.operation_evidence e
                     WHERE e.operation_id = p_sent AND e.kind = 'moved') m, @schema@.operations_of_chain(m.chain, m.step) x
    WHERE x.adopted_from = p_sent;
END $$;

-- has_moved: whether another task now builds on the effect.
CREATE OR REPLACE FUNCTION @schema@.has_moved(p_sent text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.moved_names(p_sent) x WHERE @schema@.is_current_run(x.run_id));
END $$;

-- sending_chain: the chain that sent an operation; NULL if it was purged.
CREATE OR REPLACE FUNCTION @schema@.sending_chain(p_sent text) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id) FROM @schema@.tool_operations o WHERE o.operation_id = p_sent);
END $$;

-- note_changed_child: a child with another request may drop calls or take over those of a sibling, as when a list is divided anew.
-- The caller holds the parent's lock.
CREATE OR REPLACE FUNCTION @schema@.note_changed_child(p_operation_id text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o @schema@.tool_operations;
BEGIN
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id;
    UPDATE @schema@.agent_runs r SET changed_children = true, accounted = NULL
    WHERE r.run_id = o.run_id AND r.changed_children IS NULL
      AND EXISTS (SELECT FROM @schema@.operations_of_chain(r.first_run_id, o.step_id) x
                  WHERE x.request_digest <> o.request_digest AND x.created_at >= @schema@.fresh_since(r.first_run_id));
END $$;

-- effects_elsewhere: the calls of a tool that the runs before the retry r made in another task than the caller's, each with the step of
-- r's task that led to it. p_via: the call target of the child that leads to the caller, or '' if r is the caller.
-- sibling: the effect is below a child with that target. rival_effects() compares those as a whole, which suffices until one changes.
CREATE OR REPLACE FUNCTION @schema@.effects_elsewhere(r @schema@.agent_runs, p_via text, p_tool text)
RETURNS TABLE (step text, sibling boolean, effect @schema@.tool_operations)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_since timestamptz := @schema@.fresh_since(r.first_run_id);
    v_tools text[] := p_tool || @schema@.replaced_tools(p_tool, false);
BEGIN
    RETURN QUERY
    SELECT x.step_id, @schema@.call_target(x.tool_name, x.declaration) = p_via, b.e FROM @schema@.operations_of_chain(r.first_run_id) x
    CROSS JOIN LATERAL (SELECT x WHERE p_via <> ''
                        UNION ALL
                        SELECT y FROM (SELECT k.run_id FROM @schema@.child_runs k WHERE k.operation_id = x.operation_id OFFSET 0) c,
                                      unnest(@schema@.chain_family(c.run_id)) AS f(chain), @schema@.operations_of_chain(f.chain) y OFFSET 0) AS b(e)
    WHERE x.run_id <> r.run_id AND (x.tool_name = ANY (v_tools) OR x.tool_name = 'holdfast.task')
      AND (r.changed_children OR @schema@.call_target(x.tool_name, x.declaration) <> p_via)
      AND (b.e).tool_name = ANY (v_tools) AND (b.e).adopted_from IS NULL AND (b.e).compensates IS NULL AND (b.e).capability <> 'safe_to_repeat'
      AND (b.e).status NOT IN ('cancelled', 'failed_final') AND (b.e).created_at BETWEEN v_since AND r.created_at;
END $$;

-- retries_above: the retries among a run and the runs above it. step and via describe the child that leads to the run.
-- search_key is in a retry's `accounted` once effects_elsewhere() is known to be empty; those retries are left out.
CREATE OR REPLACE FUNCTION @schema@.retries_above(p_run_id uuid, p_tool text)
RETURNS TABLE (retry @schema@.agent_runs, step text, via text, search_key text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    via := '';
    WHILE p_run_id IS NOT NULL AND NOT starts_with(p_tool, 'holdfast.') LOOP
        SELECT * INTO retry FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
        EXIT WHEN retry.fresh;
        search_key := via || ' ' || p_tool;
        IF retry.prev_run_id IS NOT NULL AND search_key <> ALL (coalesce(retry.accounted, '{}')) THEN
            RETURN NEXT;
        END IF;
        SELECT o.run_id, o.step_id, @schema@.call_target(o.tool_name, o.declaration) INTO p_run_id, step, via FROM @schema@.started_by(p_run_id) o;
    END LOOP;
END $$;

-- skip_empty_searches: keeps a large fan-out from searching its parent's ledger for every call. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.skip_empty_searches(p_run_id uuid, p_tool text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    a record;
BEGIN
    FOR a IN SELECT * FROM @schema@.retries_above(p_run_id, p_tool) LOOP
        CONTINUE WHEN EXISTS (SELECT FROM @schema@.effects_elsewhere(a.retry, a.via, p_tool));
        UPDATE @schema@.agent_runs r SET accounted = r.accounted || a.search_key
        WHERE r.run_id = (SELECT x.run_id FROM @schema@.agent_runs x
                          WHERE x.run_id = (a.retry).run_id AND x.status = 'running' FOR NO KEY UPDATE SKIP LOCKED);
    END LOOP;
END $$;

-- moved_effects: the effects of other tasks of the family that the call p_step may repeat. p_planned: as for rival_effects().
-- If the retry has reached the step that led to an effect, or an earlier run had that step beside the caller's, the two are probably
-- distinct. They are then rivals only if the call is new to its task and has the effect's name and request.
-- Once a child's request has changed, a new call also waits for every effect that no current run has adopted.
CREATE OR REPLACE FUNCTION @schema@.moved_effects(p_run_id uuid, p_tool text, p_step text, p_digest text, p_planned text[])
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_new     boolean := NOT EXISTS (SELECT FROM @schema@.agent_runs r, @schema@.operations_of_chain(r.first_run_id, p_step) x
                                     WHERE r.run_id = p_run_id AND x.run_id <> p_run_id AND x.approval IS DISTINCT FROM 'pending'
                                       AND x.approval IS DISTINCT FROM 'denied');
    v_reached boolean;
    v_beside  boolean;
    v_dropped boolean;
    c         record;
    e         @schema@.tool_operations;
BEGIN
    FOR c IN SELECT DISTINCT ON ((x.effect).operation_id) (a.retry).run_id, (a.retry).first_run_id AS chain,
                    coalesce(a.step, p_step) AS own_step, x.step, x.sibling, x.effect, (a.retry).changed_children
             FROM @schema@.retries_above(p_run_id, p_tool) a, @schema@.effects_elsewhere(a.retry, a.via, p_tool) x
             ORDER BY (x.effect).operation_id
    LOOP
        e := c.effect;
        v_dropped := CASE WHEN c.changed_children AND v_new
                          THEN NOT EXISTS (SELECT FROM @schema@.same_effect(e) x WHERE @schema@.is_current_run(x.run_id)) ELSE false END;
        CONTINUE WHEN c.sibling AND NOT v_dropped;
        SELECT bool_or(x.run_id = c.run_id) OR (c.run_id = p_run_id AND c.step = ANY (p_planned)),
               bool_or(EXISTS (SELECT FROM @schema@.tool_operations y WHERE y.run_id = x.run_id AND y.step_id = c.own_step
                                                                AND NOT @schema@.precedes_rollback(y) OFFSET 0))
        INTO v_reached, v_beside
        FROM (SELECT DISTINCT unnest(@schema@.effect_steps(o.operation_id)) FROM @schema@.operations_of_chain(c.chain, c.step) o) AS s(step),
             @schema@.operations_of_chain(c.chain, s.step) x;
        CONTINUE WHEN c.step <> c.own_step AND (v_reached OR v_beside) AND NOT (v_new AND e.step_id = p_step AND e.request_digest = p_digest)
                      AND NOT v_dropped;
        CONTINUE WHEN v_reached AND @schema@.sending_chain(e.operation_id) = c.chain; -- the retry still makes the call itself
        CONTINUE WHEN NOT @schema@.effect_remains(e) OR @schema@.has_moved(e.operation_id)
                   OR @schema@.sending_chain(e.operation_id) = (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
                   OR EXISTS (SELECT FROM @schema@.operation_evidence v WHERE v.operation_id = e.operation_id AND v.kind = 'left_over');
        RETURN NEXT e;
    END LOOP;
    RETURN QUERY SELECT * FROM @schema@.dropped_by_siblings(p_run_id, p_tool, p_digest) WHERE v_new;
END $$;
