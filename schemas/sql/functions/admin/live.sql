-- admin_live(p_query) → document                                                interface; worker, operator
--
-- What a reader of a stream polls: {run, tenant_id, task_id, handler, status, revision, erased, idle_ms, run_id, checkpoint} of
-- "run", or else of the latest run of "tenant" and "task". Null if there is none. The checkpoint is left out if the run is still at
-- "revision"; run_id is the run that it is encrypted for. idle_ms is the time since the run's last change. A run that has ended also has its last
-- epoch, and interrupted: it may have been ended while an SDK function was running. Every run has its link_facts().
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_live(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_once@
AS $$
DECLARE
    v_run uuid := @schema@.as_uuid(p_query ->> 'run');
BEGIN
    PERFORM @schema@.read_committed('admin_live');
    IF p_query ->> 'run' IS NULL THEN
        SELECT k.active_run_id INTO v_run FROM @schema@.agent_tasks k
        WHERE k.tenant_id = coalesce(p_query ->> 'tenant', 'default') AND k.task_id = p_query ->> 'task';
    END IF;
    RETURN QUERY SELECT coalesce((
        SELECT jsonb_build_object('run', r.run_id, 'tenant_id', r.tenant_id, 'task_id', r.task_id, 'handler', r.handler,
                                  'status', r.status, 'revision', r.revision,
                                  'erased', r.status NOT IN ('pending', 'running') AND @schema@.is_erased(r.run_id),
                                  'idle_ms', round(extract(epoch FROM clock_timestamp() - r.updated_at) * 1000))
               || @schema@.link_facts(r)
               || CASE WHEN r.status IN ('pending', 'running') THEN '{}' ELSE coalesce((
                      SELECT jsonb_build_object('epoch', l.epoch, 'interrupted', CASE r.status
                          WHEN 'cancelled' THEN l.ran_out OR EXISTS (SELECT FROM @schema@.run_events e
                              WHERE e.run_id = v_run AND e.kind = 'cancelled' AND e.owner IS NOT NULL)
                          WHEN 'failed' THEN EXISTS (SELECT FROM @schema@.run_data d
                              WHERE d.run_id = v_run AND d.failure ->> 'reason' IN ('deadline_exceeded', 'attempts_exhausted'))
                          ELSE false END AND NOT EXISTS (SELECT FROM @schema@.registry g
                              WHERE g.kind = 'handler' AND g.name = r.handler AND g.declaration ->> 'kind' <> 'worker'))
                      FROM @schema@.worker_leases l WHERE l.run_id = v_run), '{}') END
               || CASE WHEN r.revision = (p_query ->> 'revision')::bigint THEN '{}'
                       ELSE jsonb_build_object('run_id', @schema@.checkpoint_origin(r.run_id, r.first_run_id, r.checkpoint),
                                               'checkpoint', r.checkpoint) END
        FROM @schema@.agent_runs r -- the latest run may have continued since it was looked up
        WHERE r.run_id = CASE WHEN p_query ->> 'run' IS NULL THEN @schema@.current_run(v_run) ELSE v_run END), 'null');
END $$;

-- admin_reply_rows(p_query) → document                                          interface; worker, operator
--
-- The next journal rows that may hold the reply to "signal" of "tenant" and "task". The journal may be encrypted, so the caller
-- searches them: {run_id, handler, rows: [{revision, entries}], retry, ended}. It passes "run" and "revision" to continue after a row.
-- The search begins at the commit that consumed the signal. Once a run has no more rows, it goes on in the run named by retry.
-- ended: no later row can come. Until the signal is consumed, the document has only that field.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_reply_rows(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_once@
AS $$
DECLARE
    v_tenant text := coalesce(p_query ->> 'tenant', 'default');
    v_run    uuid := @schema@.as_uuid(p_query ->> 'run');
    v_after  bigint := (p_query ->> 'revision')::bigint;
    v_ended  boolean;
BEGIN
    PERFORM @schema@.read_committed('admin_reply_rows');
    IF v_run IS NULL THEN
        SELECT CASE WHEN s.set_aside IS NULL THEN s.consumed_by END, coalesce(s.consumed_revision - 1, 0),
               s.set_aside IS NOT NULL
               OR (SELECT r.status NOT IN ('pending', 'running') AND NOT (r.status = 'succeeded' AND @schema@.holds_signals(r))
                   FROM @schema@.agent_runs r WHERE r.run_id = coalesce(s.run_id, k.active_run_id))
        INTO v_run, v_after, v_ended
        FROM @schema@.agent_tasks k
        LEFT JOIN LATERAL (SELECT x.* FROM @schema@.signals x
                           WHERE x.tenant_id = k.tenant_id AND x.task_id = k.task_id AND x.signal_id = p_query ->> 'signal' OFFSET 0) s ON true
        WHERE k.tenant_id = v_tenant AND k.task_id = p_query ->> 'task';
    END IF;
    RETURN QUERY SELECT coalesce((
        SELECT jsonb_build_object('run_id', r.run_id, 'handler', r.handler, 'ended', r.status NOT IN ('pending', 'running'),
                   'rows', ARRAY(SELECT jsonb_build_object('revision', j.revision, 'entries', @schema@.whole_input(j.entries, j.input_parts))
                                 FROM @schema@.run_journal j
                                 WHERE j.run_id = r.run_id AND j.revision > v_after ORDER BY j.revision LIMIT 16),
                   'retry', CASE WHEN r.status NOT IN ('pending', 'running')
                                 THEN (SELECT n.run_id FROM @schema@.runs_of_chains(ARRAY[r.first_run_id]) n
                                       WHERE n.prev_run_id = r.run_id LIMIT 1) END)
        FROM @schema@.agent_runs r WHERE r.run_id = v_run), jsonb_build_object('ended', v_ended IS TRUE OR v_run IS NOT NULL));
END $$;
