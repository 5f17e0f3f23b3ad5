-- What cancel, retry and signal have in common.                                                       internal, @schema@

-- control_tasks: the task that each control record speaks of, out of its run where it names only that. A run's task never
-- changes, so it may be read before any lock.
CREATE OR REPLACE FUNCTION @schema@.control_tasks(p_tenants text[], p_tasks text[], p_run_ids uuid[]) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN ARRAY(SELECT coalesce(p_tasks[g.n], r.task_id) FROM generate_series(1, cardinality(p_tenants)) AS g(n)
                 -- OFFSET 0: or a plan made for a small table reads all runs of the tenant.
                 LEFT JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_runs x
                                     WHERE x.run_id = @schema@.current_run(p_run_ids[g.n]) OFFSET 0) r ON r.tenant_id = p_tenants[g.n]
                 ORDER BY g.n);
END $$;

-- bad_signal: the limits of a signal. signal_or_start relies on signal() accepting exactly what passes here.
CREATE OR REPLACE FUNCTION @schema@.bad_signal(p_signal_id text, p_name text, p_payload jsonb, p_max_bytes integer) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT NOT coalesce(length(p_signal_id) BETWEEN 1 AND 200 AND length(p_name) BETWEEN 1 AND 64, false)
           OR coalesce(@schema@.payload_bytes(p_payload, p_max_bytes) > p_max_bytes, false)
$$;

-- lock_controls: the locking half of cancel and signal: tasks, then runs, each in key order. For a task that is not there a row
-- is inserted, and forget_tasks() deletes it again: the submission that makes it at this moment waits, and then sees what is
-- waiting for it.
--   made   the rows inserted: their tenants, and their tasks
--   runs   by item: the run it names or that continues it, else the task's active or last one
CREATE OR REPLACE FUNCTION @schema@.lock_controls(p_tenant text[], p_task text[], p_tasks text[], p_run_id uuid[],
    p_bad boolean[], p_task_wait_ms bigint, OUT o_made_tenants text[], OUT o_made_tasks text[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_n integer := cardinality(p_tenant);
    v_locked integer[];
    v_timeout text := @schema@.shorten_lock_wait(p_task_wait_ms);
BEGIN
    LOOP
        WITH made AS (
            INSERT INTO @schema@.agent_tasks (tenant_id, task_id)
            SELECT p_tenant[g.n], p_task[g.n]
            FROM generate_series(1, v_n) AS g(n)
            WHERE NOT p_bad[g.n] AND p_run_id[g.n] IS NULL
              AND NOT EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant[g.n] AND k.task_id = p_task[g.n] OFFSET 0)
            ORDER BY p_tenant[g.n], p_task[g.n]
            ON CONFLICT DO NOTHING
            RETURNING tenant_id, task_id)
        SELECT o_made_tenants || array_agg(m.tenant_id), o_made_tasks || array_agg(m.task_id)
        INTO o_made_tenants, o_made_tasks FROM made m;
        v_locked := ARRAY(SELECT g.n FROM generate_series(1, v_n) AS g(n)
                          JOIN @schema@.agent_tasks k ON k.tenant_id = ANY (ARRAY[p_tenant[g.n]]) AND k.task_id = p_tasks[g.n]
                          ORDER BY k.tenant_id || '', k.task_id FOR NO KEY UPDATE OF k);
        -- Repeat if a purge deleted a task between the two statements.
        EXIT WHEN v_locked @> ARRAY(SELECT g.n FROM generate_series(1, v_n) AS g(n) WHERE NOT p_bad[g.n] AND p_run_id[g.n] IS NULL);
    END LOOP;
    PERFORM set_config('lock_timeout', v_timeout, true) WHERE v_timeout IS NOT NULL;
    SELECT array_agg(coalesce(@schema@.current_run(p_run_id[g.n]), k.active_run_id) ORDER BY g.n) INTO o_runs
    FROM generate_series(1, v_n) AS g(n)
    LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = ANY (ARRAY[p_tenant[g.n]]) AND k.task_id = p_tasks[g.n];
    PERFORM 1 FROM @schema@.agent_runs r WHERE r.run_id = ANY (o_runs) ORDER BY r.run_id FOR NO KEY UPDATE;
END $$;

-- forget_tasks(p_tenants[], p_tasks[]): rows that lock_controls() made.
CREATE OR REPLACE FUNCTION @schema@.forget_tasks(p_tenants text[], p_tasks text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    DELETE FROM @schema@.agent_tasks k USING unnest(p_tenants, p_tasks) AS m(tenant_id, task_id)
    WHERE k.tenant_id = ANY (ARRAY[m.tenant_id]) AND k.task_id = m.task_id;
END $$;
