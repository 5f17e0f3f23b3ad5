-- Locks on the runs of chains, and on the submission of a compensation.

-- lock_submissions(p_operation_ids[]): so that nobody adopts what is undone, or gone, meanwhile: who commits an intent holds its
-- run, and who adds a run to the chain its task. Locks: tasks, runs (in key order).
CREATE OR REPLACE FUNCTION @schema@.lock_submissions(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM FROM @schema@.tool_operations o
       CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_runs x WHERE x.run_id = o.run_id OFFSET 0) r
       JOIN @schema@.agent_tasks k ON k.tenant_id = ANY (ARRAY[r.tenant_id]) AND k.task_id = r.task_id
      WHERE o.operation_id = ANY (p_operation_ids)
      ORDER BY k.tenant_id || '', k.task_id FOR NO KEY UPDATE OF k;
    PERFORM FROM @schema@.agent_runs r
      WHERE r.run_id IN (SELECT h.run_id FROM @schema@.tool_operations o
                           JOIN @schema@.agent_runs a ON a.run_id = o.run_id
                          CROSS JOIN LATERAL @schema@.chain_of(a.first_run_id) AS h(run_id)
                          WHERE o.operation_id = ANY (p_operation_ids))
      ORDER BY r.run_id FOR NO KEY UPDATE;
END $$;

-- lock_chain_runs: locks the tasks, leases and runs of these chains without waiting. Returns the chains that are completely
-- locked. Internal.
CREATE OR REPLACE FUNCTION @schema@.lock_chain_runs(p_chains uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    -- Separate statements: the task's lock fixes the set of runs, and a run's lock fixes its set of operations.
    p_chains := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_chains) AND r.run_id = r.first_run_id
        AND EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id FOR UPDATE SKIP LOCKED));
    RETURN ARRAY(SELECT r.first_run_id FROM @schema@.runs_of_chains(p_chains) r GROUP BY 1 HAVING bool_and(
        EXISTS (SELECT FROM @schema@.worker_leases l WHERE l.run_id = r.run_id FOR UPDATE SKIP LOCKED)
        AND EXISTS (SELECT FROM @schema@.agent_runs x WHERE x.run_id = r.run_id FOR UPDATE SKIP LOCKED)));
END $$;

-- lock_chains: the same, and their operations. Internal.
CREATE OR REPLACE FUNCTION @schema@.lock_chains(p_chains uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    p_chains := @schema@.lock_chain_runs(p_chains);
    RETURN ARRAY(SELECT unnest(p_chains) EXCEPT
        SELECT c.id FROM unnest(p_chains) AS c(id), @schema@.operations_of_chain(c.id) o
         WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations x WHERE x.operation_id = o.operation_id FOR UPDATE SKIP LOCKED));
END $$;
