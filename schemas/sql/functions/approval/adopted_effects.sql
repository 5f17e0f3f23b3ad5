-- Which runs of a family of tasks build on an effect. An operator can let one task adopt the effect of another. Internal.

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

-- is_reused: whether a current run builds on the effect, under any name.
CREATE OR REPLACE FUNCTION @schema@.is_reused(e @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.same_effect(e) x WHERE x.status NOT IN ('cancelled', 'failed_final') AND @schema@.is_current_run(x.run_id));
END $$;
