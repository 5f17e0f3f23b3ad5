-- Shows and skips the failed runs that stop a key.

-- key_queue_length: the runs that wait for a key, counted up to 100,000. Internal.
CREATE OR REPLACE FUNCTION @schema@.key_queue_length(p_key uuid) RETURNS bigint
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    RETURN (SELECT count(*) FROM (SELECT FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state = 'waiting' LIMIT 100000) w);
END $$;

-- stopped_loops: the failed runs behind which signal_or_start events wait. They count as stopped keys. Internal.
CREATE OR REPLACE FUNCTION @schema@.stopped_loops() RETURNS TABLE (run_id uuid, tenant_id text, task_id text)
LANGUAGE sql STABLE AS $$
    SELECT task.stopped_by, task.tenant_id, task.task_id FROM @schema@.stalled_tasks task
    WHERE task.stopped_by IS NOT NULL AND task.skipped IS NULL
$$;

-- skip_loop: lets the events behind such a run start the next one. Returns the run, or NULL if it stops nothing.
-- The caller holds the task's lock. Internal.
CREATE OR REPLACE FUNCTION @schema@.skip_loop(p_tenant text, p_task text, p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.stalled_tasks task SET skipped = true
    WHERE task.tenant_id = p_tenant AND task.task_id = p_task AND task.stopped_by = p_run_id AND task.skipped IS NULL;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    INSERT INTO @schema@.followups (kind, subject, tenant_id) VALUES ('next_run', p_run_id || ' 0', p_tenant);
    RETURN p_run_id;
END $$;

-- stop_state: 'stopped' while a run stops its key, 'skipped' once an operator has skipped it, otherwise NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.stop_state(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN CASE WHEN (SELECT s.state FROM @schema@.flow_stops s WHERE s.run_id = p_run_id) = 'stopped' THEN 'stopped'
                WHEN EXISTS (SELECT FROM @schema@.agent_runs r JOIN @schema@.stopped_loops() l
                                 USING (tenant_id, task_id, run_id) WHERE r.run_id = p_run_id) THEN 'stopped'
                WHEN (SELECT f.skipped FROM @schema@.flow_runs f WHERE f.run_id = p_run_id)
                     OR (SELECT r.ended_by = 'skip' FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) THEN 'skipped' END;
END $$;

-- stop_report: {stop}, and while the run stops its key also {stopped_key: {key, waiting, failed}}. Internal.
CREATE OR REPLACE FUNCTION @schema@.stop_report(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_state text := @schema@.stop_state(p_run_id);
BEGIN
    RETURN jsonb_strip_nulls(jsonb_build_object('stop', v_state, 'stopped_key', (
        SELECT jsonb_build_object('key', (SELECT k.label FROM @schema@.flow_keys k WHERE k.key = s.key AND @schema@.sees_values()),
                                  'waiting', @schema@.key_queue_length(s.key),
                                  'failed', (SELECT count(*) FROM @schema@.flow_stops x WHERE x.key = s.key AND x.state = 'stopped'))
        FROM @schema@.flow_stops s WHERE s.run_id = p_run_id AND v_state = 'stopped')));
END $$;

-- admin_skip(p_query) → document                                        interface; operator
--
-- Skips the run of {tenant, task}, or {run}, which stops its key or waits after an error. Returns {outcome, detail, run_id}.
-- Outcomes: ok; duplicate (it was skipped before); missing; not_allowed (see detail).
-- Errors: 25001, 55P03. Locks: task, an open run; then as skip_waiting_run().
CREATE OR REPLACE FUNCTION @iface@.admin_skip(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_tenant  text := coalesce(p_query ->> 'tenant', 'default');
    v_task    text := p_query ->> 'task';
    v_named   uuid := p_query ->> 'run';
    v_run     uuid;
    v_skipped uuid;
    v_open    @schema@.agent_runs;
    v_why     jsonb;
    v_answer  text[]; -- outcome and detail
BEGIN
    PERFORM @schema@.read_committed('admin_skip');
    v_run := @schema@.named_run(p_query);
    v_named := coalesce((SELECT b.run_id FROM @schema@.failing_source(v_run) b -- the only input of a batch stands for it
                         WHERE (SELECT f.batch_size = 1 FROM @schema@.flow_runs f WHERE f.run_id = b.run_id)), v_named);
    IF v_named IS NOT NULL THEN
        SELECT r.tenant_id, r.task_id INTO v_tenant, v_task FROM @schema@.agent_runs r WHERE r.run_id = v_named;
    END IF;
    SELECT coalesce(v_named, k.active_run_id) INTO v_run FROM @schema@.agent_tasks k
    WHERE k.tenant_id = v_tenant AND k.task_id = v_task FOR NO KEY UPDATE;
    IF v_named IS NULL OR @schema@.stop_state(v_named) = 'stopped' THEN
        v_skipped := coalesce(@schema@.skip_task(v_tenant, v_task), @schema@.skip_loop(v_tenant, v_task, v_run));
    END IF;
    SELECT * INTO v_open FROM @schema@.agent_runs r WHERE r.run_id = v_run AND r.status IN ('pending', 'running') AND v_skipped IS NULL
    FOR NO KEY UPDATE;
    IF FOUND THEN
        v_why := @schema@.repair_refusal(v_open);
        PERFORM @schema@.skip_waiting_run(v_open) WHERE v_why IS NULL;
    END IF;
    v_answer := CASE WHEN v_skipped IS NOT NULL THEN ARRAY['ok', 'the run stays failed, and no longer stops its key']
                     WHEN v_why IS NOT NULL AND @schema@.stop_state(v_run) IS NULL
                         THEN ARRAY['not_allowed', @schema@.explain_reason(v_why)]
                     WHEN v_open.run_id IS NOT NULL AND v_why IS NULL THEN ARRAY['ok', 'the run has ended as failed, and its effects remain']
                     WHEN v_run IS NULL THEN ARRAY['missing', 'there is no such task or run']
                     WHEN @schema@.stop_state(v_run) = 'skipped' THEN ARRAY['duplicate', 'the run was already skipped']
                     ELSE ARRAY['not_allowed', 'the run stops no key; holdfast list --stopped shows the runs that do'] END;
    RETURN QUERY SELECT jsonb_build_object('outcome', v_answer[1], 'detail', v_answer[2], 'run_id', coalesce(v_skipped, v_run));
END $$;
