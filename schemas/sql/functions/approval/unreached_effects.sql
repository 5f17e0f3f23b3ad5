-- Nothing is passed over: the earlier effects for which a call or child of a retry waits. Internal; these functions write nothing.

-- unreached_effects: up to p_limit effects that the retry r has not reached and that began after p_since, closest to o first.
-- A call o waits for calls and a child for children. An event is both, and so is a NULL o.
-- Once an operator has approved a call of the retry, the effects of its tool hold only that tool, which is what "anyway" means.
CREATE OR REPLACE FUNCTION @schema@.unreached_effects(r @schema@.agent_runs, o @schema@.tool_operations, p_since timestamptz, p_limit integer)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_child    boolean := CASE WHEN NOT @schema@.is_event(o.tool_name, o.declaration) THEN o.tool_name = 'holdfast.task' END;
    v_approved text[] := ARRAY(SELECT DISTINCT @schema@.call_target(n.tool_name, n.declaration)
                               FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = r.run_id OFFSET 0) n
                               WHERE n.approval = 'approved' AND n.adopted_from IS NULL);
    e          @schema@.tool_operations;
BEGIN
    FOR e IN SELECT * FROM (SELECT * FROM @schema@.unreached_calls(r.first_run_id, r.run_id) WHERE v_child IS NOT TRUE
                            UNION ALL
                            SELECT * FROM @schema@.unreached_operations(r.first_run_id, r.run_id) c
                            WHERE v_child IS NOT FALSE AND c.tool_name = 'holdfast.task'
                              AND (v_child OR c.status <> 'succeeded' OR NOT @schema@.is_event(c.tool_name, c.declaration))) x
             WHERE x.created_at > p_since AND x.created_at < r.created_at AND (r.reached_all IS NULL OR x.request_digest = o.request_digest)
             ORDER BY x.tool_name = o.tool_name DESC, x.request_digest = o.request_digest DESC, x.created_at, x.operation_id
    LOOP
        -- Leaving an effect does not allow its request under another name, as when the numbered items of a list have shifted.
        CONTINUE WHEN ((@schema@.call_target(e.tool_name, e.declaration), e.request_digest)
                       = (@schema@.call_target(o.tool_name, o.declaration), o.request_digest)) IS NOT TRUE AND @schema@.is_left(e);
        CONTINUE WHEN CASE
            WHEN e.tool_name = 'holdfast.task' AND (e.status <> 'succeeded' OR NOT @schema@.is_event(e.tool_name, e.declaration))
                THEN NOT @schema@.is_unadopted(e, r.run_id, r.first_run_id)
            ELSE NOT @schema@.is_standing(e) OR @schema@.is_reused(e) END;
        CONTINUE WHEN (@schema@.call_target(e.tool_name, e.declaration) <> @schema@.call_target(o.tool_name, o.declaration)) IS TRUE
                      AND @schema@.call_target(e.tool_name, e.declaration) = ANY (v_approved);
        RETURN NEXT e;
        p_limit := p_limit - 1;
        EXIT WHEN p_limit = 0;
    END LOOP;
END $$;

-- stood_until: if the call or child repeats one that succeeded, when that one was undone; otherwise -infinity. It is not new to
-- the effects that stood beside it.
CREATE OR REPLACE FUNCTION @schema@.stood_until(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id);
    v_ids   text[];
    c       @schema@.tool_operations;
BEGIN
    SELECT * INTO c FROM @schema@.operations_of_chain(v_chain, o.step_id) x
    WHERE x.status = 'succeeded' AND x.tool_name = o.tool_name AND x.request_digest = o.request_digest
    ORDER BY x.created_at DESC LIMIT 1;
    IF NOT FOUND OR ((c.tool_name <> 'holdfast.task' OR c.declaration ? 'has_undo') AND @schema@.is_standing(c)) THEN
        RETURN '-infinity';
    END IF;
    v_ids := ARRAY(SELECT x.operation_id FROM @schema@.same_effect(c) x UNION SELECT u.operation_id FROM @schema@.call_undo(c) u);
    RETURN coalesce((SELECT min(u.created_at) FROM @schema@.tool_operations u WHERE u.compensates = ANY (v_ids)) - interval '1 microsecond',
                    (SELECT min(v.at) FROM @schema@.operation_evidence v WHERE v.operation_id = ANY (v_ids) AND v.kind = 'rollback'),
                    (SELECT (SELECT b.ended_at FROM @schema@.rollbacks b WHERE b.run_id = k.run_id)
                     FROM @schema@.child_runs k WHERE k.operation_id = coalesce(c.adopted_from, c.operation_id)),
                    (SELECT r.updated_at FROM @schema@.agent_runs r WHERE r.run_id = c.run_id));
END $$;

-- searching_retries: the retries among a run and the runs above it that may have an effect left to reach.
CREATE OR REPLACE FUNCTION @schema@.searching_retries(p_run_id uuid) RETURNS SETOF @schema@.agent_runs
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r @schema@.agent_runs;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
        EXIT WHEN r.fresh;
        IF r.prev_run_id IS NOT NULL AND r.reached_all IS NOT TRUE THEN
            RETURN NEXT r;
        END IF;
        EXIT WHEN r.entity_key IS NOT NULL; -- the event has waited as a whole
        p_run_id := (SELECT o.run_id FROM @schema@.started_by(p_run_id) o);
    END LOOP;
END $$;

-- passed_effects: the unreached_effects() of those retries. A child waits only for the children of its own parent.
CREATE OR REPLACE FUNCTION @schema@.passed_effects(o @schema@.tool_operations, p_since timestamptz, p_limit integer)
RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT e.* FROM (SELECT x FROM @schema@.searching_retries(o.run_id) x
                     WHERE x.run_id = o.run_id OR o.tool_name <> 'holdfast.task' OR @schema@.is_event(o.tool_name, o.declaration) OFFSET 0) AS s(r),
                    @schema@.unreached_effects(s.r, o, p_since, p_limit) e
$$;

-- own_rivals: the effects that hold only this call: one with its name and another request, and hook_rivals().
CREATE OR REPLACE FUNCTION @schema@.own_rivals(p_run_id uuid, p_step text, p_version integer, p_tool text,
    p_digest text, p_limit integer DEFAULT 1) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_changed text := (SELECT @schema@.changed_effect(r.run_id, r.first_run_id, p_step, p_version, p_tool, p_digest)
                       FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.prev_run_id IS NOT NULL);
BEGIN
    RETURN QUERY SELECT * FROM @schema@.tool_operations e WHERE e.operation_id = v_changed
                 UNION ALL
                 SELECT * FROM @schema@.hook_rivals(p_run_id, p_tool, p_digest, p_limit);
END $$;

-- rivals_of: the effects for which a registered call waits. One may appear twice. A NULL limit returns all.
CREATE OR REPLACE FUNCTION @schema@.rivals_of(o @schema@.tool_operations, p_limit integer) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.own_rivals(o.run_id, o.step_id, o.effect_version, o.tool_name, o.request_digest,
                                                   p_limit)
                 UNION ALL
                 SELECT * FROM @schema@.passed_effects(o, @schema@.stood_until(o), p_limit) LIMIT p_limit;
END $$;
