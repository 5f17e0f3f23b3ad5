-- The effects of earlier runs that a retry has not adopted. Internal; these functions write nothing.

-- call_target: the tool of a call, or the handler of a child.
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
-- The calls of an applied event are part of that event.
CREATE OR REPLACE FUNCTION @schema@.child_has_effects(p_operation_id text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT @schema@.is_event(o.tool_name, o.declaration) AND @schema@.chain_has_succeeded(c.run_id)
        FROM @schema@.tool_operations o, @schema@.child_runs c WHERE o.operation_id = p_operation_id AND c.operation_id = p_operation_id) THEN
        RETURN false;
    END IF;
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
