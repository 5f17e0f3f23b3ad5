-- Finds the effects of a failed run whose undo a call of its failure hook may repeat. Internal.

-- hooked_run: returns the failed run whose failure hook is this run, or a task above this run; or NULL.
CREATE OR REPLACE FUNCTION @schema@.hooked_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_task record;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT run.tenant_id, run.task_id INTO v_task FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
        IF v_task.task_id ~ '^failure:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
            RETURN (SELECT CASE failed.tenant_id WHEN v_task.tenant_id THEN failed.run_id END
                    FROM @schema@.agent_runs failed WHERE failed.run_id = substr(v_task.task_id, 9)::uuid);
        END IF;
        SELECT starter.run_id INTO p_run_id FROM @schema@.started_by(p_run_id) starter;
    END LOOP;
    RETURN NULL;
END $$;

-- naming_operations: returns the operations of a chain's family that name p_tool as their compensating tool. For
-- holdfast.task, these are the undos with the request p_digest. It is inlined, so a caller can stop early.
CREATE OR REPLACE FUNCTION @schema@.naming_operations(p_chain uuid, p_tool text, p_digest text)
RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE family(chain) AS (
        SELECT p_chain
        UNION
        SELECT link.child FROM family parent, @schema@.chain_of(parent.chain) AS member(run_id)
        CROSS JOIN LATERAL (SELECT started.operation_id FROM @schema@.child_runs started
                            WHERE started.parent_run_id = member.run_id
                              AND (started.stopped IS NOT TRUE OR started.undo_tools && ARRAY[p_tool, '*'])
                            OFFSET 0) starter
        CROSS JOIN LATERAL @schema@.child_link(starter.operation_id) AS link(child))
    SELECT op.* FROM family member, @schema@.operations_of_chain(member.chain) op
    WHERE op.declaration ->> 'compensate_tool' = p_tool
       OR (p_tool, op.tool_name, op.request_digest) = ('holdfast.task', 'holdfast.undo', p_digest)
$$;

-- family_effect: returns the operation, if any, by which a rollback of the chain would list the effect of o. It agrees
-- with rollback_effects(), but reads only the operations with that effect.
CREATE OR REPLACE FUNCTION @schema@.family_effect(p_chain uuid, o @schema@.tool_operations)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    WITH names AS MATERIALIZED (
        SELECT op, @schema@.sending_chain(op.operation_id) AS chain FROM @schema@.same_effect(o) op
        WHERE op.run_id = o.run_id OR @schema@.rollback_covers(p_chain, op.run_id))
    SELECT (candidate.op).* FROM names candidate
    WHERE @schema@.is_rollback_effect(candidate.op, ARRAY(SELECT covered.chain FROM names covered))
    ORDER BY (candidate.op).status <> 'succeeded', (candidate.op).created_at LIMIT 1;
END $$;

-- hook_rivals: for a failure hook's call of p_tool, returns up to p_limit (NULL: all) effects and undos of the failed
-- run that a rollback would compensate with that tool. The rollback would repeat the call, and without one a retry
-- would adopt an effect that is gone. If one tool does both the work and its undo, only the undo's request counts.
CREATE OR REPLACE FUNCTION @schema@.hook_rivals(p_run_id uuid, p_tool text, p_digest text, p_limit integer)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_failed uuid := @schema@.hooked_run(p_run_id);
    v_chain  uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = v_failed);
    v_naming refcursor; -- a loop over a query would fetch ten rows at once
    v_found  text[] := '{}';
    v_effect @schema@.tool_operations;
    v_undo   @schema@.tool_operations;
BEGIN
    IF v_chain IS NULL THEN
        RETURN;
    END IF;
    OPEN v_naming FOR SELECT * FROM @schema@.naming_operations(v_chain, p_tool, p_digest);
    LOOP
        FETCH v_naming INTO v_effect;
        EXIT WHEN NOT FOUND;
        v_effect := CASE WHEN @schema@.is_bookkeeping(v_effect)
                         THEN (SELECT its_call FROM @schema@.undone_call(v_effect) its_call) ELSE v_effect END;
        SELECT * INTO v_effect FROM @schema@.family_effect(v_chain, v_effect);
        CONTINUE WHEN NOT FOUND;
        SELECT * INTO v_undo FROM @schema@.call_undo(v_effect);
        IF FOUND THEN
            IF v_undo.declaration ->> 'compensate_tool' = p_tool
                   AND (v_effect.tool_name <> p_tool OR v_undo.request_digest = p_digest)
               OR (p_tool, p_digest) = ('holdfast.task', v_undo.request_digest) THEN
                v_found := v_found || v_undo.operation_id;
            END IF;
        ELSIF v_effect.declaration ->> 'compensate_tool' = p_tool AND v_effect.tool_name <> p_tool THEN
            v_found := v_found || v_effect.operation_id;
        END IF;
        EXIT WHEN cardinality(v_found) >= p_limit;
    END LOOP;
    CLOSE v_naming;
    RETURN QUERY SELECT * FROM @schema@.tool_operations op WHERE op.operation_id = ANY (v_found)
                 ORDER BY op.tool_name, op.external_key;
END $$;
