-- A chain is a run and its retries. These functions read its runs, operations and steps.

CREATE OR REPLACE FUNCTION @schema@.chain_has_succeeded(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[v_chain]) r
                   WHERE r.status = 'succeeded');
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

-- in_doubt(p_run_id) → the operations of a run that may have been sent and are not settled; of a run that has ended also
-- those that are still to be sent (what undoes an effect outlives it), and the effects that are to be undone. NULL when there
-- is none.
CREATE OR REPLACE FUNCTION @schema@.in_doubt(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
    SELECT array_agg(o.operation_id ORDER BY o.operation_id || '') FROM @schema@.tool_operations o
    WHERE o.run_id = p_run_id
      AND (o.status = 'dispatching' OR (o.status = 'unknown' AND o.attempts <> o.attempts_not_sent)
           OR (((o.status IN ('prepared', 'unknown') AND o.detached) OR @schema@.is_to_be_undone(o))
               AND EXISTS (SELECT FROM @schema@.agent_runs r
                            WHERE r.run_id = p_run_id AND r.status NOT IN ('pending', 'running')))));
END $$;

-- The runs of one submission: the first, and its retries.
CREATE OR REPLACE FUNCTION @schema@.chain_of(p_first_run_id uuid) RETURNS SETOF uuid
LANGUAGE sql STABLE AS $$
    SELECT p_first_run_id
    UNION ALL
    SELECT c.run_id FROM @schema@.agent_runs c WHERE c.first_run_id = p_first_run_id AND c.prev_run_id IS NOT NULL
$$;

-- Their operations; of that step alone, where one is named. OFFSET 0: by its key, run after run. A planner that believes the table
-- to be small would read all operations that any run has under that step's name.
CREATE OR REPLACE FUNCTION @schema@.operations_of_chain(p_first_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT x.* FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
     CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations o WHERE o.run_id = h.run_id OFFSET 0) x
$$;
CREATE OR REPLACE FUNCTION @schema@.operations_of_chain(p_first_run_id uuid, p_step text) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT x.* FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
     CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations o WHERE o.run_id = h.run_id AND o.step_id = p_step OFFSET 0) x
$$;

-- chain_steps: the recorded steps of a run and its earlier runs, back to the last fresh retry; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.chain_steps(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_steps text[];
    v_own   text[];
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        v_own := (SELECT f.steps FROM @schema@.flow_runs f WHERE f.run_id = p_run_id);
        v_steps := v_steps || v_own;
        p_run_id := (SELECT CASE WHEN NOT r.fresh THEN r.prev_run_id END FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    END LOOP;
    RETURN v_steps;
END $$;

-- last_of_chain: the run of a retry chain that no other run retries. Internal.
CREATE OR REPLACE FUNCTION @schema@.last_of_chain(p_chain uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT h.run_id FROM @schema@.chain_of(p_chain) AS h(run_id)
            EXCEPT SELECT r.prev_run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) r);
END $$;

-- in_doubt_before(p_run_id) → what a new run after this one could do beside what is not settled: in_doubt() of it; and of all
-- earlier runs of the submission what undoes an effect and is not settled, and the effects that are to be undone. NULL: nothing.
CREATE OR REPLACE FUNCTION @schema@.in_doubt_before(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT array_agg(DISTINCT d.id ORDER BY d.id) FROM (
        SELECT unnest(@schema@.in_doubt(p_run_id))
        UNION ALL
        SELECT coalesce(u.operation_id, o.operation_id)
          FROM @schema@.agent_runs r
         CROSS JOIN LATERAL @schema@.operations_of_chain(r.first_run_id) o
          LEFT JOIN @schema@.tool_operations u ON u.compensates = o.operation_id AND u.detached
                                              AND u.status IN ('prepared', 'dispatching', 'unknown')
         WHERE r.run_id = p_run_id AND o.run_id <> p_run_id AND o.status = 'succeeded'
           AND (u.operation_id IS NOT NULL OR @schema@.is_to_be_undone(o))) d(id));
END $$;

-- retries_of: all runs of this run's retry chain, which share the signals that they consume. Internal.
CREATE OR REPLACE FUNCTION @schema@.retries_of(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN ARRAY(SELECT h.run_id FROM @schema@.agent_runs r, @schema@.chain_of(r.first_run_id) AS h(run_id) WHERE r.run_id = p_run_id);
END $$;

-- continued_runs: the earlier runs whose progress a retry has kept, in a journal or a resumed checkpoint.
CREATE OR REPLACE FUNCTION @schema@.continued_runs(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_runs uuid[] := '{}';
BEGIN
    LOOP
        SELECT r.prev_run_id INTO p_run_id FROM @schema@.agent_runs r
        WHERE r.run_id = p_run_id AND NOT r.fresh
          AND (@schema@.has_journal(r.first_run_id)
               OR EXISTS (SELECT FROM @schema@.run_events h WHERE h.run_id = r.run_id AND h.kind = 'created' AND h.detail ? 'resumed_from' OFFSET 0));
        EXIT WHEN p_run_id IS NULL;
        v_runs := v_runs || p_run_id;
    END LOOP;
    RETURN v_runs;
END $$;

CREATE OR REPLACE FUNCTION @schema@.runs_of_chains(p_chains uuid[]) RETURNS SETOF @schema@.agent_runs
LANGUAGE sql STABLE AS $$
    SELECT r.* FROM unnest(p_chains) AS c(id)
     CROSS JOIN LATERAL @schema@.chain_of(c.id) AS h(run_id)
     CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = h.run_id OFFSET 0) r
$$;
