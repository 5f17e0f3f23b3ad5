-- admin_result(p_query) → document                                      interface; worker, operator, viewer
--
-- The outcome of "run", or else of the latest run of "tenant" and "task"; {} if there is neither. The document has the
-- shape of a story(), so the same code decrypts and masks it, but it reads neither the input nor the history.
-- output and failure are null for a viewer.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_result(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_key@
AS $$
DECLARE
    v_values boolean := @schema@.sees_values();
BEGIN
    PERFORM @schema@.read_committed('admin_result');
    -- One statement, so that a task's run cannot continue as new between being chosen and being read.
    SELECT jsonb_build_object('tenant_id', r.tenant_id, 'task_id', r.task_id, 'runs', jsonb_build_array(
               jsonb_build_object(
                   'run_id', r.run_id, 'status', r.status, 'handler', r.handler, 'updated_at', r.updated_at,
                   'continued_as', r.continued_as,
                   'output', CASE WHEN v_values THEN d.output END,
                   'failure', CASE WHEN v_values AND r.status NOT IN ('running', 'succeeded') THEN d.failure END,
                   'waiting', CASE WHEN r.status IN ('pending', 'running') THEN @schema@.explain_run(r.run_id) END)
               || CASE WHEN r.status IN ('failed', 'cancelled') THEN @schema@.ending_calls(r.run_id) ELSE '{}' END))
      INTO document
      FROM @schema@.agent_runs r
      LEFT JOIN LATERAL (SELECT x.output, x.failure FROM @schema@.run_data x WHERE x.run_id = r.run_id OFFSET 0) d
        ON true
     WHERE r.run_id = coalesce(
               (SELECT x.run_id FROM @schema@.agent_runs x WHERE x.run_id = (p_query ->> 'run')::uuid),
               (SELECT k.active_run_id FROM @schema@.agent_tasks k
                 WHERE k.tenant_id = coalesce(p_query ->> 'tenant', 'default') AND k.task_id = p_query ->> 'task'));
    document := coalesce(document, '{}');
    RETURN NEXT;
END $$;
