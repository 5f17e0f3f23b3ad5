-- delete_chains: deletes locked chains and returns the number of runs. Internal.
CREATE OR REPLACE FUNCTION @schema@.delete_chains(p_chains uuid[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs  uuid[];
    v_tasks tid[]; -- stable, because the rows are locked
    v_handlers jsonb;
    v_cancelled jsonb;
    t       timestamptz := clock_timestamp();
    g       record;
BEGIN
    SELECT array_agg(r.run_id), array_agg((SELECT k.ctid FROM @schema@.agent_tasks k
               WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id AND k.active_run_id = r.run_id))
      INTO v_runs, v_tasks FROM @schema@.runs_of_chains(p_chains) r;
    IF v_runs IS NULL THEN
        RETURN 0;
    END IF;
    FOR g IN SELECT r.run_id, s.tenant_id, s.task_id, s.signal_id
               FROM @schema@.runs_of_chains(p_chains) r, @schema@.signals_of_run(r.tenant_id, r.task_id, r.run_id) s
    LOOP
        UPDATE @schema@.signals s
           SET payload = NULL, start = NULL, start_input = NULL, start_record = NULL, signal_record = NULL,
               purged_at = t, consumed_by = g.run_id,
               consumed_at = coalesce(s.consumed_at, t), set_aside = CASE WHEN s.consumed_by IS NULL THEN 'unconsumed' ELSE s.set_aside END
         WHERE s.tenant_id = g.tenant_id AND s.task_id = g.task_id AND s.signal_id = g.signal_id;
    END LOOP;
    PERFORM @schema@.copy_unpublished_results(v_runs);
    WITH gone AS (DELETE FROM @schema@.tool_operations o WHERE o.run_id = ANY (v_runs) RETURNING o.operation_id),
    unindexed AS (DELETE FROM @schema@.remote_ids i WHERE i.operation_id = ANY (ARRAY(SELECT x.operation_id FROM gone x)))
    DELETE FROM @schema@.operation_evidence e WHERE e.operation_id = ANY (ARRAY(SELECT x.operation_id FROM gone x));
    DELETE FROM @schema@.child_runs x WHERE x.parent_run_id = ANY (v_runs);
    PERFORM @schema@.purge_flow_runs(v_runs);
    DELETE FROM @schema@.keyed_runs x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.run_labels x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.purge_queue q WHERE q.ctid = ANY (ARRAY(
        SELECT x.ctid FROM @schema@.purge_queue x WHERE x.run_id = ANY (p_chains) FOR UPDATE SKIP LOCKED));
    DELETE FROM @schema@.run_links x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.deadlines x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.rollbacks x WHERE x.run_id = ANY (v_runs);
    FOR g IN DELETE FROM @schema@.rollback_plans x WHERE x.run_id = ANY (v_runs) RETURNING x.run_id LOOP
        PERFORM @schema@.clear_plan(g.run_id, NULL);
    END LOOP;
    DELETE FROM @schema@.refusals x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.run_epochs x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.run_events x WHERE x.run_id = ANY (v_runs);
    PERFORM @schema@.release_input_parts(v_runs, @schema@.delete_journals(v_runs));
    DELETE FROM @schema@.run_data x WHERE x.run_id = ANY (v_runs);
    DELETE FROM @schema@.worker_leases x WHERE x.run_id = ANY (v_runs);
    WITH gone AS (DELETE FROM @schema@.agent_runs x WHERE x.run_id = ANY (v_runs) RETURNING x.run_id, x.handler, x.status)
    SELECT jsonb_object_agg(x.run_id, x.handler), jsonb_object_agg(x.run_id, true) FILTER (WHERE x.status = 'cancelled')
      INTO v_handlers, v_cancelled FROM gone x;
    WITH gone AS (DELETE FROM @schema@.agent_tasks k WHERE k.ctid = ANY (v_tasks)
                  RETURNING k.active_run_id, @schema@.task_key(k.tenant_id, k.task_id) AS task, k.input_digest,
                            k.not_before, k.delay_ms)
    INSERT INTO @schema@.purged_runs (run_id, task, handler, input_digest, not_before, delay_ms, cancelled)
    SELECT u.run_id, max(u.task), v_handlers ->> u.run_id::text, (array_agg(u.input_digest ORDER BY u.task))[1],
           max(u.not_before), max(u.delay_ms), (v_cancelled -> u.run_id::text)::boolean
      FROM (SELECT * FROM gone UNION ALL SELECT unnest(v_runs), NULL, NULL, NULL, NULL)
           AS u(run_id, task, input_digest, not_before, delay_ms)
     GROUP BY 1 ORDER BY 1 ON CONFLICT DO NOTHING;
    RETURN cardinality(v_runs);
END $$;

-- purge_chains: deletes those of the chains that can be purged and returns the number of runs. The caller has checked the gate.
-- p_digests, unless NULL, maps each chain to the digest of its archive. Internal.
CREATE OR REPLACE FUNCTION @schema@.purge_chains(p_chains uuid[], p_before timestamptz, p_digests jsonb) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chains  uuid[] := @schema@.lock_chains(p_chains);
    v_waiting uuid[];
BEGIN
    v_chains := ARRAY(SELECT b.chain FROM @schema@.chain_blockers(v_chains, p_before) b WHERE b.blocker IS NULL);
    IF p_digests IS NOT NULL THEN
        v_chains := ARRAY(SELECT c.id FROM unnest(v_chains) AS c(id)
                           WHERE p_digests ->> c.id::text = @schema@.archive_digest(@schema@.chain_archive(c.id)));
    END IF;
    WITH RECURSIVE edges AS MATERIALIZED (SELECT * FROM @schema@.chain_prerequisites(v_chains)),
    waiting AS (SELECT e.chain FROM edges e WHERE e.prerequisite <> ALL (v_chains)
                UNION SELECT e.chain FROM waiting w JOIN edges e ON e.prerequisite = w.chain)
    SELECT array_agg(w.chain) INTO v_waiting FROM waiting w;
    RETURN @schema@.delete_chains(ARRAY(SELECT unnest(v_chains) EXCEPT SELECT unnest(v_waiting)));
END $$;

-- purge_apply(p_query) → document                                       interface; operator
--
-- Deletes the {chains} of a plan that still qualify for its {before}. With {digests}, a map from chain to the digest from
-- purge_export(), a chain is deleted only if it has not changed since. Returns {runs, run_ids}, or {gate_closed: reason}.
-- Errors: 22023, 25001, 55P03. Locks: gate (shared); tasks, leases, runs, operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.purge_apply(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '500ms'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    v_chains uuid[] := ARRAY(SELECT jsonb_array_elements_text(p_query -> 'chains')::uuid);
    v_runs   uuid[];
    v_count  integer;
BEGIN
    PERFORM @schema@.batch_check('purge_apply', ARRAY[cardinality(v_chains)]);
    IF p_query ->> 'before' IS NULL THEN
        RAISE EXCEPTION 'purge_apply: before is required' USING ERRCODE = '22023';
    END IF;
    IF NOT @schema@.gate_open() THEN
        RETURN QUERY SELECT jsonb_build_object('gate_closed', coalesce(@schema@.gate_reason(), 'closed'));
        RETURN;
    END IF;
    v_runs := ARRAY(SELECT r.run_id FROM @schema@.runs_of_chains(v_chains) r);
    v_count := @schema@.purge_chains(v_chains, (p_query ->> 'before')::timestamptz, p_query -> 'digests');
    RETURN QUERY SELECT jsonb_build_object('runs', v_count, 'run_ids', ARRAY(
        SELECT u.id FROM unnest(v_runs) AS u(id) WHERE NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = u.id OFFSET 0)));
END $$;
