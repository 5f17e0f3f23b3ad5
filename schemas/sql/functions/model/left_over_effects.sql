-- The effects of earlier runs that a retry has neither reused nor undone.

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

-- unreached_operations: the operations that a chain has sent, and that its run p_run_id has not made again under the same name.
CREATE OR REPLACE FUNCTION @schema@.unreached_operations(p_chain uuid, p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT x.* FROM @schema@.operations_of_chain(p_chain) x
    WHERE x.run_id IS DISTINCT FROM p_run_id AND x.adopted_from IS NULL AND x.compensates IS NULL
      AND x.created_at >= (SELECT @schema@.fresh_since(p_chain))
      AND NOT EXISTS (SELECT FROM @schema@.tool_operations n
                      WHERE n.run_id = p_run_id AND n.step_id = x.step_id
                        AND (n.effect_version > x.effect_version OR n.tool_name = x.tool_name AND CASE x.tool_name
                                WHEN 'holdfast.task' THEN x.status <> 'succeeded'
                                    OR n.request_digest = x.request_digest AND (n.adopted_from IS NOT NULL OR NOT x.declaration ? 'has_undo')
                                ELSE n.request_digest = x.request_digest AND n.adopted_from IS NOT NULL END) OFFSET 0)
$$;

-- unreached_calls: the calls and applied events among those, and among those of the chain's children. A NULL run has reached nothing.
-- A child that runs again with its earlier request answers for its own calls until it has ended. Otherwise children that take turns
-- would wait for each other. A spawned task outlives its parent, so its calls count from its start.
CREATE OR REPLACE FUNCTION @schema@.unreached_calls(p_chain uuid, p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last uuid;
    c      record;
    e      @schema@.tool_operations;
BEGIN
    RETURN QUERY SELECT * FROM @schema@.unreached_operations(p_chain, p_run_id) x
                 WHERE (NOT x.tool_name ^@ 'holdfast.' OR x.tool_name = 'holdfast.control'
                        OR @schema@.is_event(x.tool_name, x.declaration)) AND x.undo_state IS DISTINCT FROM 'gone'
                   AND (x.status = 'succeeded' OR (p_run_id IS NULL AND x.status IN ('dispatching', 'unknown') AND x.attempts > x.attempts_not_sent));
    FOR c IN SELECT s.o, s.joined, (SELECT (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = k.run_id) FROM @schema@.child_runs k
                                    WHERE k.operation_id = coalesce((s.o).adopted_from, (s.o).operation_id)) AS chain
             FROM (SELECT DISTINCT ON (o.remote_id) o, bool_or(o.run_id = p_run_id) OVER (PARTITION BY o.remote_id) AS joined
                   FROM @schema@.operations_of_chain(p_chain) o
                   WHERE o.tool_name = 'holdfast.task' AND o.remote_id IS NOT NULL AND (o.attempts > 0 OR o.adopted_from IS NOT NULL)
                     AND o.created_at >= (SELECT @schema@.fresh_since(p_chain))
                   ORDER BY o.remote_id, o.run_id = p_run_id, o.created_at DESC) s
             WHERE (s.o).run_id IS DISTINCT FROM p_run_id
               AND NOT ((s.o).status = 'succeeded' AND @schema@.is_event((s.o).tool_name, (s.o).declaration))
               AND NOT EXISTS (SELECT FROM @schema@.tool_operations n
                               WHERE n.run_id = p_run_id AND n.step_id = (s.o).step_id
                                 AND (n.effect_version > (s.o).effect_version OR (n.tool_name = 'holdfast.task'
                                      AND n.status IN ('prepared', 'dispatching') AND n.request_digest = (s.o).request_digest)) OFFSET 0)
    LOOP
        v_last := CASE WHEN c.joined THEN @schema@.last_of_chain(c.chain) END;
        CONTINUE WHEN c.chain IS NULL OR CASE WHEN c.joined THEN v_last = c.chain ELSE @schema@.is_left(c.o) END;
        FOR e IN SELECT * FROM @schema@.unreached_calls(c.chain, v_last) LOOP
            e.created_at := CASE WHEN @schema@.is_spawn((c.o).declaration) THEN least((c.o).created_at, e.created_at)
                                 ELSE e.created_at END;
            RETURN NEXT e;
        END LOOP;
    END LOOP;
END $$;
