-- cancel: records that end a run. One item a record; its request key is answered once and for ever.   interface; worker, operator
--
--   p_tenant, p_task, p_key, p_own_key, p_digest, p_source, p_by   the record, as in submit; p_task may be NULL with a run
--   p_run_id    NULL: the task's active run, or its last
--   p_reason    in words, for the event and the history
--   p_record    the record itself, kept while it waits for a task that is not there yet
--   p_task_wait_ms   as in submit
--   p_keep_ms   if positive, how long it waits for that task, in place of control_grace
--
-- Outcomes: cancelled; already_terminal (status says how it ended, unless it was purged;
--           detached: operations that may still go on);
--           run_mismatch (the run is not this task's); missing; waiting (no such task yet: applied by the submission that
--           makes it within control_grace, else missing); duplicate (first_outcome), request_conflict; too_old; invalid.
-- The run ends first; then, in a later statement, its prepared and unsent operations. Others keep their state and are
-- named in detached, and policies says what happens to each: [{"operation_id", "status", "policy", "what"}]. A holder
-- hears it from renew.
-- Errors: 22023, 25001; 55P03; 40001 as in submit.
-- Locks: tasks, runs, operations; requests by insert in key order. A task that is not there is inserted and deleted again:
--        lock_controls().
-- Tables: as submit.
CREATE OR REPLACE FUNCTION @iface@.cancel(
    p_tenant text[], p_task text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_run_id uuid[], p_reason text[], p_record jsonb[], p_task_wait_ms bigint DEFAULT NULL, p_keep_ms bigint[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, run_id uuid, status text, detached text[],
    policies jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n integer := @schema@.batch_check('cancel', ARRAY[cardinality(p_tenant), cardinality(p_task), cardinality(p_key),
        cardinality(p_own_key), cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_run_id),
        cardinality(p_reason), cardinality(p_record)]);
    v_keys    text[] := @schema@.request_keys(p_key, p_own_key);
    v_tasks   text[] := @schema@.control_tasks(p_tenant, p_task, p_run_id);
    v_bad     boolean[];
    v_lock    record;
    v_outcome text[];
    v_first   text[];
    v_run     uuid[];
    v_cancel  integer[];
    v_grace   bigint;
    t         timestamptz;
    v_oldest  timestamptz;
BEGIN
    PERFORM @schema@.check_records('cancel', p_tenant, v_tasks, v_keys);
    SELECT c.control_grace_ms INTO STRICT v_grace FROM @schema@.control c WHERE c.the_one;
    v_bad := @schema@.bad_controls(p_tenant, v_tasks, v_keys, p_digest, p_run_id, p_source, p_by, p_reason, p_record);

    -- Lock.
    v_lock := @schema@.lock_controls(p_tenant, p_task, v_tasks, p_run_id, v_bad, p_task_wait_ms);
    t := clock_timestamp();
    v_oldest := @schema@.oldest_record(t);

    -- Decide.
    SELECT array_agg(d.outcome), array_agg(d.first_outcome),
           array_agg(CASE WHEN d.outcome IN ('duplicate', 'request_conflict') THEN d.known_run_id
                          WHEN d.outcome IN ('cancelled', 'already_terminal') THEN d.run_id END),
           array_agg(d.n) FILTER (WHERE d.outcome = 'cancelled')
    INTO v_outcome, v_first, v_run, v_cancel
    FROM (SELECT g.n, coalesce(r.run_id, x.purged) AS run_id, q.outcome AS first_outcome, q.run_id AS known_run_id, CASE
              WHEN v_bad[g.n] THEN 'invalid'
              WHEN q.tenant_id IS NOT NULL
                  THEN CASE WHEN q.digest = p_digest[g.n] AND q.verb = 'cancel' THEN 'duplicate' ELSE 'request_conflict' END
              WHEN @schema@.record_too_old(p_source[g.n], v_oldest) THEN 'too_old'
              WHEN x.purged IS NOT NULL THEN 'already_terminal'
              WHEN r.run_id IS NULL AND p_run_id[g.n] IS NOT NULL
                  THEN CASE WHEN k.active_run_id IS NULL THEN 'missing' ELSE 'run_mismatch' END
              WHEN r.run_id IS NULL THEN 'waiting'
              WHEN r.tenant_id <> p_tenant[g.n] OR r.task_id <> v_tasks[g.n] THEN 'run_mismatch'
              WHEN r.status NOT IN ('pending', 'running') THEN 'already_terminal'
              ELSE 'cancelled' END AS outcome
          FROM generate_series(1, v_n) AS g(n)
          LEFT JOIN @schema@.requests q ON q.tenant_id = p_tenant[g.n] AND q.request_key = v_keys[g.n]
          LEFT JOIN @schema@.agent_tasks k ON k.tenant_id = p_tenant[g.n] AND k.task_id = v_tasks[g.n]
          LEFT JOIN @schema@.agent_runs r ON r.run_id = v_lock.o_runs[g.n]
          LEFT JOIN LATERAL (SELECT @schema@.purged_target(p_tenant[g.n], v_tasks[g.n], p_run_id[g.n])
                             WHERE r.run_id IS NULL OFFSET 0) AS x(purged) ON true
          ORDER BY g.n OFFSET 0) d;

    -- Write.
    PERFORM @schema@.forget_tasks(v_lock.o_made_tenants, v_lock.o_made_tasks);
    PERFORM @schema@.cancel_runs(t, array_agg(v_run[k.n] ORDER BY k.ord), array_agg(p_reason[k.n] ORDER BY k.ord),
                                 array_agg(p_by[k.n] ORDER BY k.ord))
    FROM unnest(v_cancel) WITH ORDINALITY AS k(n, ord);
    PERFORM @schema@.keep_requests(t, 'cancel', array_agg(p_tenant[g.n] ORDER BY g.n), array_agg(v_keys[g.n] ORDER BY g.n),
        array_agg(p_digest[g.n] ORDER BY g.n), array_agg(p_source[g.n] ORDER BY g.n),
        array_agg(coalesce(v_tasks[g.n], '') ORDER BY g.n), array_agg(v_run[g.n] ORDER BY g.n),
        array_agg(v_outcome[g.n] ORDER BY g.n),
        array_agg(CASE WHEN p_reason[g.n] IS NOT NULL THEN jsonb_build_object('reason', p_reason[g.n]) END ORDER BY g.n),
        array_agg(p_by[g.n] ORDER BY g.n), array_agg(p_record[g.n] ORDER BY g.n), t + v_grace * interval '1 millisecond')
    FROM generate_series(1, v_n) AS g(n) WHERE v_outcome[g.n] NOT IN ('invalid', 'duplicate', 'request_conflict', 'too_old');
    PERFORM @schema@.keep_waiting(t, p_tenant, v_keys, v_outcome, p_keep_ms);

    RETURN QUERY
    SELECT g.n, v_outcome[g.n], v_first[g.n], v_run[g.n], r.status,
           CASE WHEN r.status NOT IN ('pending', 'running') THEN @schema@.in_doubt(r.run_id) END,
           CASE WHEN r.status NOT IN ('pending', 'running') THEN @schema@.cancel_policies(@schema@.in_doubt(r.run_id)) END
    FROM generate_series(1, v_n) AS g(n)
    LEFT JOIN @schema@.agent_runs r ON r.run_id = v_run[g.n];
END $$;

-- cancel_policies(p_operation_ids[]): what becomes of operations that may go on after their run was cancelled, in the order
-- given; NULL when there is none.
CREATE OR REPLACE FUNCTION @schema@.cancel_policies(p_operation_ids text[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT jsonb_agg(jsonb_build_object('operation_id', o.operation_id, 'status', o.status,
                                 'policy', @schema@.policy_of(o.declaration),
                                 'what', @schema@.explain_reason(@schema@.cancel_outlook(o))) ORDER BY u.ord)
            FROM unnest(p_operation_ids) WITH ORDINALITY AS u(operation_id, ord)
            JOIN @schema@.tool_operations o ON o.operation_id = ANY (ARRAY[u.operation_id]));
END $$;
