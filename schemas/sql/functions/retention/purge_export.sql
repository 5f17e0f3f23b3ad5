-- signals_of_run: the signals that are purged with a run. Those that no run consumed belong to the task's latest run. Internal.
CREATE OR REPLACE FUNCTION @schema@.signals_of_run(p_tenant text, p_task text, p_run_id uuid) RETURNS SETOF @schema@.signals
LANGUAGE sql STABLE AS $$
    SELECT * FROM (SELECT * FROM @schema@.signals s WHERE s.consumed_by = p_run_id OFFSET 0) c WHERE c.purged_at IS NULL
    UNION ALL
    SELECT * FROM @schema@.signals s
     WHERE s.tenant_id = p_tenant AND s.task_id = p_task AND s.consumed_by IS NULL
       AND p_run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = p_task)
    OFFSET 0
$$;

-- chain_archive: everything that a purge deletes of a chain, as one line of JSON per run. Equal rows give equal text. Internal.
CREATE OR REPLACE FUNCTION @schema@.chain_archive(p_chain uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT string_agg((to_jsonb(r)
        || coalesce((SELECT to_jsonb(d) || jsonb_build_object('input', @schema@.whole_input(d.input, d.input_parts), 'input_parts', NULL)
                            || jsonb_build_object('failure', @schema@.final_failure(d))
                       FROM @schema@.run_data d WHERE d.run_id = r.run_id), '{}')
        || jsonb_build_object(
            'archive_version', 1,
            'lease', (SELECT to_jsonb(l) FROM @schema@.worker_leases l WHERE l.run_id = r.run_id),
            'flow', (SELECT to_jsonb(k) FROM @schema@.flow_runs k WHERE k.run_id = r.run_id),
            'concurrency', (SELECT to_jsonb(k) FROM @schema@.keyed_runs k WHERE k.run_id = r.run_id),
            'rollback', (SELECT to_jsonb(b) FROM @schema@.rollbacks b WHERE b.run_id = r.run_id),
            'link', (SELECT to_jsonb(k) FROM @schema@.run_links k WHERE k.run_id = r.run_id),
            'history', ARRAY(SELECT to_jsonb(h) FROM @schema@.run_history h WHERE h.run_id = r.run_id ORDER BY h.history_id),
            'epochs', ARRAY(SELECT to_jsonb(e) FROM @schema@.run_epochs e WHERE e.run_id = r.run_id ORDER BY e.epoch),
            'journal', ARRAY(SELECT to_jsonb(j) || jsonb_build_object('entries', @schema@.whole_input(j.entries, j.input_parts), 'input_parts', NULL)
                               FROM @schema@.run_journal j WHERE j.run_id = r.run_id ORDER BY j.revision),
            'refusals', ARRAY(SELECT to_jsonb(f) FROM @schema@.refusals f WHERE f.run_id = r.run_id ORDER BY f.first_at, 1),
            'children', ARRAY(SELECT to_jsonb(c) FROM @schema@.child_runs c WHERE c.parent_run_id = r.run_id ORDER BY 1),
            'signals', ARRAY(SELECT to_jsonb(s) FROM @schema@.signals_of_run(r.tenant_id, r.task_id, r.run_id) s
                              ORDER BY s.created_at, s.signal_id),
            'operations', ARRAY(
                SELECT to_jsonb(o) || jsonb_build_object('evidence', ARRAY(
                           SELECT to_jsonb(e) || jsonb_build_object('detail', @schema@.whole_evidence(e.detail, o.result))
                             FROM @schema@.operation_evidence e WHERE e.operation_id = o.operation_id
                            ORDER BY e.at, e.evidence_id))
                  FROM @schema@.tool_operations o WHERE o.run_id = r.run_id ORDER BY o.created_at, o.operation_id)
        ))::text || chr(10), '' ORDER BY r.created_at, r.run_id)
        FROM @schema@.runs_of_chains(ARRAY[p_chain]) r);
END $$;

CREATE OR REPLACE FUNCTION @schema@.archive_digest(p_lines text) RETURNS text
LANGUAGE sql STABLE
RETURN encode(sha256(convert_to(p_lines, 'UTF8')), 'hex');

-- purge_export(p_query) → chain, lines, digest                          interface; operator
--
-- The archive of {chains}, without the first {skip}. Stops after about 8 MB. A chain that no longer exists has no lines.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.purge_export(p_query jsonb)
RETURNS TABLE (chain text, lines text, digest text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    v_bytes bigint := 0;
BEGIN
    PERFORM @schema@.read_committed('purge_export');
    FOR chain IN SELECT jsonb_array_elements_text(p_query -> 'chains') OFFSET (p_query ->> 'skip')::integer LOOP
        lines := coalesce(@schema@.chain_archive(chain::uuid), '');
        digest := @schema@.archive_digest(lines);
        RETURN NEXT;
        v_bytes := v_bytes + octet_length(lines);
        EXIT WHEN v_bytes > 8000000;
    END LOOP;
END $$;
