-- Which retry chains can be purged. A chain is named by its first run. OFFSET 0 forces lookups by key.

-- chain_blockers: for each chain that exists, why it must stay (active, recent, rule, unsettled, stopped, state, signals), or NULL.
-- p_before applies unless a retention rule matches the chain's last run.
CREATE OR REPLACE FUNCTION @schema@.chain_blockers(p_chains uuid[], p_before timestamptz)
RETURNS TABLE (chain uuid, blocker text)
LANGUAGE sql STABLE AS $$
    SELECT r.first_run_id, CASE
               WHEN bool_or(r.status IN ('pending', 'running')) THEN 'active'
               WHEN bool_or((SELECT l.owner IS NOT NULL FROM @schema@.worker_leases l WHERE l.run_id = r.run_id)) THEN 'active'
               WHEN bool_or(o.unsettled) THEN 'unsettled'
               WHEN bool_or((SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = r.run_id)) THEN 'unsettled'
               WHEN bool_or((SELECT f.state <> 'ended' OR (SELECT b.state = 'forming' FROM @schema@.flow_runs b WHERE b.run_id = f.merged_into)
                               FROM @schema@.flow_runs f WHERE f.run_id = r.run_id)) THEN 'active'
               WHEN bool_or(o.child_active) THEN 'active'
               WHEN bool_or(r.status = 'failed' AND r.run_id::text IN (
                   SELECT split_part(f.subject, ' ', 1) FROM @schema@.followups f WHERE f.kind = 'failure_hook')) THEN 'active'
               WHEN bool_or(r.status <> 'succeeded' AND (SELECT true FROM @schema@.flow_stops s WHERE s.run_id = r.run_id)) THEN 'stopped'
               WHEN bool_or((SELECT e.run_id = r.run_id FROM @schema@.entities e WHERE e.key = r.entity_key)) THEN 'state'
               WHEN bool_or(@schema@.holds_signals(r)) THEN 'signals'
               -- Only through its input can an erasure find the copy in a batch.
               WHEN bool_or((SELECT bool_or((SELECT b.updated_at >= coalesce(
                                                        statement_timestamp() - @schema@.rule_age(b.handler, b.status), p_before)
                                               FROM @schema@.agent_runs b WHERE b.run_id = u.id))
                               FROM @schema@.flow_runs f, unnest(f.split_from || f.merged_into) u(id) WHERE f.run_id = r.run_id)) THEN 'recent'
               WHEN max(greatest(r.updated_at, o.changed_at)) >= coalesce(statement_timestamp() - @schema@.rule_age(
                        min(r.handler), (array_agg(r.status ORDER BY r.created_at DESC))[1]), p_before)
                   THEN CASE WHEN max(greatest(o.changed_at, r.updated_at)) >= p_before THEN 'recent' ELSE 'rule' END END
      FROM @schema@.runs_of_chains(p_chains) r
     CROSS JOIN LATERAL (
           SELECT bool_or(x.status IN ('prepared', 'dispatching', 'unknown')
                          OR (x.undo IS NOT NULL AND @schema@.is_to_be_undone(x))) AS unsettled,
                  -- The end of a child queues a follow-up, which needs the parent's operation.
                  bool_or(x.tool_name = 'holdfast.task' AND (
                      x.operation_id IN (SELECT f.subject FROM @schema@.followups f)
                      OR (SELECT (SELECT y.status IN ('pending', 'running') FROM @schema@.agent_runs y WHERE y.run_id = c.run_id)
                            FROM @schema@.child_runs c WHERE c.operation_id = x.operation_id))) AS child_active,
                  max(greatest(x.updated_at, (SELECT max(e.at) FROM (
                      SELECT v.at FROM @schema@.operation_evidence v WHERE v.operation_id = x.operation_id OFFSET 0) e))) AS changed_at
             FROM @schema@.tool_operations x WHERE x.run_id = r.run_id) o
     GROUP BY r.first_run_id
$$;

-- chain_prerequisites: the chains that must be purged before these, or together with them. They are always older.
CREATE OR REPLACE FUNCTION @schema@.chain_prerequisites(p_chains uuid[]) RETURNS TABLE (chain uuid, prerequisite uuid)
LANGUAGE sql STABLE AS $$
    SELECT r.first_run_id, p.id FROM @schema@.runs_of_chains(p_chains) r
     CROSS JOIN LATERAL (
           -- A retried parent that did not find its child would repeat the child's effects.
           SELECT (SELECT y.first_run_id FROM @schema@.agent_runs y WHERE y.run_id = c.parent_run_id)
             FROM @schema@.child_runs c WHERE c.run_id = r.run_id
           UNION ALL
           -- A retried member that did not find its batch would repeat the batch's effects.
           SELECT (SELECT y.first_run_id FROM @schema@.agent_runs y WHERE y.run_id = m.run_id)
             FROM @schema@.flow_runs m WHERE m.merged_into = r.run_id AND m.item IS NOT NULL
           UNION ALL
           -- A retry checks what the run's failure hook has done.
           SELECT y.first_run_id FROM @schema@.agent_runs y
            WHERE r.task_id ^@ 'failure:' AND y.run_id = @schema@.as_uuid(substr(r.task_id, 9)) AND y.has_hook
           UNION ALL
           -- The IDs of earlier links lead to the last one.
           SELECT e.id FROM @schema@.run_links k
            CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.run_links x WHERE x.origin_run_id = k.origin_run_id AND x.link < k.link
                                UNION ALL
                                SELECT x.run_id FROM @schema@.agent_runs x WHERE x.run_id = k.origin_run_id) e(id)
            WHERE k.run_id = r.run_id AND k.run_id = @schema@.last_link(k.run_id)
           UNION ALL
           -- The task row is deleted with the task's latest run.
           SELECT y.first_run_id FROM @schema@.agent_runs y
            WHERE y.tenant_id = r.tenant_id AND y.task_id = r.task_id AND y.first_run_id <> r.first_run_id
              AND r.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k
                               WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id)
           OFFSET 0) p(id)
$$;

-- purge_candidates: the next batch of chains created before p_before, oldest first. o_cursor is NULL at the end.
CREATE OR REPLACE FUNCTION @schema@.purge_candidates(p_before timestamptz, p_cursor text, OUT o_chains uuid[], OUT o_cursor text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_max_runs   constant integer := 200;
    v_max_weight constant integer := 5000; -- commits and operations, so that long runs make smaller batches
    v_page   record := @schema@.page_request(jsonb_build_object('cursor', p_cursor), '-infinity');
    v_runs   integer := 0;
    v_weight bigint := 0;
    r        record;
BEGIN
    o_chains := '{}';
    FOR r IN SELECT x.run_id, x.first_run_id, x.created_at, x.revision FROM @schema@.agent_runs x
              WHERE x.created_at >= v_page.at AND x.created_at < p_before AND (x.created_at > v_page.at OR x.run_id > v_page.uuid)
              ORDER BY x.created_at, x.run_id LIMIT v_max_runs
    LOOP
        v_runs := v_runs + 1;
        IF r.run_id = r.first_run_id THEN
            o_chains := o_chains || r.run_id;
            v_weight := v_weight + r.revision + (SELECT count(*) FROM @schema@.operations_of_chain(r.run_id));
        END IF;
        IF v_runs = v_max_runs OR v_weight >= v_max_weight THEN
            o_cursor := @schema@.page_cursor(r.created_at, r.run_id::text);
            RETURN;
        END IF;
    END LOOP;
END $$;

-- purge_plan(p_query) → document                                        interface; operator
--
-- Examines one batch and changes nothing. Start with {older_than}, which defaults to the policy, and pass each result as the
-- next query until its cursor is null. Returns {before, cursor, chains, runs, kept}; kept counts runs by reason.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.purge_plan(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    v_max_depth constant integer := 8; -- limits the cost of the forecast; purge_chains() checks every prerequisite
    v_before timestamptz;
    v_batch  record;
BEGIN
    PERFORM @schema@.read_committed('purge_plan');
    SELECT coalesce((p_query ->> 'before')::timestamptz, clock_timestamp()
                    - coalesce(@schema@.age_ms(p_query ->> 'older_than'), c.run_keep_ms) * interval '1 millisecond')
      INTO v_before FROM @schema@.control c;
    IF v_before IS NULL THEN
        RAISE EXCEPTION 'retention is off; give an age, such as --older-than 30d' USING ERRCODE = '22023';
    END IF;
    v_batch := @schema@.purge_candidates(v_before, p_query ->> 'cursor');
    RETURN QUERY
    WITH RECURSIVE needs(chain, other, depth) AS (
        SELECT c.id, c.id, 0 FROM unnest(v_batch.o_chains) AS c(id)
        UNION
        SELECT n.chain, p.prerequisite, n.depth + 1
          FROM needs n, @schema@.chain_prerequisites(ARRAY[n.other]) p WHERE n.depth < v_max_depth
    ), blocked AS MATERIALIZED (
        SELECT jsonb_object_agg(b.chain, b.blocker) AS reasons
          FROM (SELECT array_agg(DISTINCT n.other) AS ids FROM needs n) a, @schema@.chain_blockers(a.ids, v_before) b
         WHERE b.blocker IS NOT NULL
    ), judged AS (
        SELECT n.chain, (SELECT count(*) FROM @schema@.chain_of(n.chain)) AS runs,
               coalesce(min(b.reasons ->> n.chain::text), CASE WHEN bool_or(b.reasons ? n.other::text) THEN 'related' END) AS reason
          FROM needs n, blocked b GROUP BY n.chain
    )
    SELECT jsonb_build_object('before', v_before, 'cursor', v_batch.o_cursor, 'runs', coalesce(sum(j.runs), 0),
               'chains', coalesce(jsonb_agg(j.chain ORDER BY array_position(v_batch.o_chains, j.chain)), '[]'),
               'kept', (SELECT coalesce(jsonb_object_agg(k.reason, k.runs), '{}')
                          FROM (SELECT x.reason, sum(x.runs) AS runs FROM judged x WHERE x.reason IS NOT NULL GROUP BY 1) k))
      FROM judged j WHERE j.reason IS NULL;
END $$;
