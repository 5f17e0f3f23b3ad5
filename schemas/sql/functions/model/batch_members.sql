-- The runs that a batch has collected.

CREATE OR REPLACE FUNCTION @schema@.is_batch(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT f.batch_size IS NOT NULL FROM @schema@.flow_runs f WHERE f.run_id = p_run_id) IS TRUE;
END $$;

-- members_of: the members of a batch and of its earlier runs, including their retries. No rows for another run.
CREATE OR REPLACE FUNCTION @schema@.members_of(p_run_id uuid) RETURNS SETOF @schema@.flow_runs
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF @schema@.is_batch(p_run_id) THEN
        RETURN QUERY SELECT * FROM @schema@.flow_runs m
        WHERE m.merged_into = ANY (ARRAY(SELECT @schema@.chain_of(r.first_run_id) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id));
    END IF;
END $$;

-- batch_has_effects: whether a batch may have changed something. Only such a batch is retried, and its members stay with it,
-- because a new batch would repeat the effects. The members of any other batch join new ones. Once retried, it stays true
-- unless the batch is split.
CREATE OR REPLACE FUNCTION @schema@.batch_has_effects(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT r.ended_by = 'split' FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) THEN
        RETURN false;
    END IF;
    RETURN (SELECT r.prev_run_id IS NOT NULL FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) IS TRUE
        OR @schema@.chain_steps(p_run_id) IS NOT NULL
        OR (SELECT bool_or(o.status IN ('dispatching', 'unknown', 'succeeded') OR (o.status = 'prepared' AND o.detached)
                           OR (o.tool_name = 'holdfast.task' AND o.remote_id IS NOT NULL))
            FROM @schema@.tool_operations o WHERE o.run_id = p_run_id) IS TRUE;
END $$;
