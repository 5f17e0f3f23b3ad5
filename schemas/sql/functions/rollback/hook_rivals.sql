-- Finds the effects of a failed run whose undo a call of its failure hook may repeat. Internal.

-- hooked_run: the failed run whose hook is this run or a task above it; or NULL.
CREATE OR REPLACE FUNCTION @schema@.hooked_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r record;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT x.tenant_id, x.task_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
        IF r.task_id ~ '^failure:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
            RETURN (SELECT CASE x.tenant_id WHEN r.tenant_id THEN x.run_id END FROM @schema@.agent_runs x WHERE x.run_id = substr(r.task_id, 9)::uuid);
        END IF;
        SELECT o.run_id INTO p_run_id FROM @schema@.started_by(p_run_id) o;
    END LOOP;
    RETURN NULL;
END $$;

-- naming_operations: the operations of a chain's family that name a tool for a rollback. For holdfast.task, these are
-- the undos with the request p_digest. It is inlined, so a caller can stop early.
CREATE OR REPLACE FUNCTION @schema@.naming_operations(p_chain uuid, p_tool text, p_digest text)
RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE family(chain) AS (
        SELECT p_chain
        UNION
        SELECT l.child FROM family f, @schema@.chain_of(f.chain) AS h(run_id)
        CROSS JOIN LATERAL (SELECT x.operation_id FROM @schema@.child_runs x
                            WHERE x.parent_run_id = h.run_id
                              AND (x.stopped IS NOT TRUE OR x.undo_tools && ARRAY[p_tool, '*']) OFFSET 0) c
        CROSS JOIN LATERAL @schema@.child_link(c.operation_id) AS l(child))
    SELECT o.* FROM family f, @schema@.operations_of_chain(f.chain) o
    WHERE o.declaration ->> 'compensate_tool' = p_tool
       OR (p_tool, o.tool_name, o.request_digest) = ('holdfast.task', 'holdfast.undo', p_digest)
$$;

-- family_effect: the name, if any, under which rollback_effects() of a chain's family has an operation's effect.
CREATE OR REPLACE FUNCTION @schema@.family_effect(p_chain uuid, o @schema@.tool_operations)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    WITH names AS MATERIALIZED (SELECT x, @schema@.sending_chain(x.operation_id) AS chain FROM @schema@.same_effect(o) x
                                WHERE x.run_id = o.run_id OR @schema@.rollback_covers(p_chain, x.run_id))
    SELECT (n.x).* FROM names n WHERE @schema@.is_rollback_effect(n.x, ARRAY(SELECT m.chain FROM names m))
    ORDER BY (n.x).status <> 'succeeded', (n.x).created_at LIMIT 1;
END $$;

-- hook_rivals: for a call of a failure hook, up to p_limit (NULL: all) effects and undos of the failed run that name
-- its tool for a rollback. The rollback would repeat the call, and without one a retry would adopt an effect that is
-- gone. If one tool does both the work and its undo, only the undo's request counts.
CREATE OR REPLACE FUNCTION @schema@.hook_rivals(p_run_id uuid, p_tool text, p_digest text, p_limit integer)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_failed uuid := @schema@.hooked_run(p_run_id);
    v_chain  uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = v_failed);
    v_naming refcursor; -- a loop over a query would fetch ten rows at once
    v_found  text[] := '{}';
    e        @schema@.tool_operations;
    u        @schema@.tool_operations;
BEGIN
    IF v_chain IS NULL THEN
        RETURN;
    END IF;
    OPEN v_naming FOR SELECT * FROM @schema@.naming_operations(v_chain, p_tool, p_digest);
    LOOP
        FETCH v_naming INTO e;
        EXIT WHEN NOT FOUND;
        e := CASE WHEN @schema@.is_bookkeeping(e) THEN (SELECT c FROM @schema@.undone_call(e) c) ELSE e END;
        SELECT * INTO e FROM @schema@.family_effect(v_chain, e);
        CONTINUE WHEN NOT FOUND;
        SELECT * INTO u FROM @schema@.call_undo(e);
        IF FOUND THEN
            IF u.declaration ->> 'compensate_tool' = p_tool AND (e.tool_name <> p_tool OR u.request_digest = p_digest)
               OR (p_tool, p_digest) = ('holdfast.task', u.request_digest) THEN
                v_found := v_found || u.operation_id;
            END IF;
        ELSIF e.declaration ->> 'compensate_tool' = p_tool AND e.tool_name <> p_tool THEN
            v_found := v_found || e.operation_id;
        END IF;
        EXIT WHEN cardinality(v_found) >= p_limit;
    END LOOP;
    CLOSE v_naming;
    RETURN QUERY SELECT * FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_found)
                 ORDER BY o.tool_name, o.external_key;
END $$;
