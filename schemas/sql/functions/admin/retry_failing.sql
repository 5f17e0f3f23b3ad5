-- admin_retry_now(p_query) → document                                   interface; worker, operator
--
-- Ends the backoff of the open run {run} or {tenant, task}, and of its calls. Returns {outcome, run_id}: resumed, or not_allowed
-- if nothing of it is failing.
-- {dry_run} changes nothing. Errors: 25001, 55P03. Locks: the run; operations and tool_pauses (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.admin_retry_now(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_tenant  text := coalesce(p_query ->> 'tenant', 'default');
    v_run     uuid := coalesce(@schema@.as_uuid(p_query ->> 'run'),
        (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = v_tenant AND k.task_id = p_query ->> 'task'));
    v_failing boolean;
    v_calls   text[];
BEGIN
    PERFORM @schema@.read_committed('admin_retry_now');
    PERFORM FROM @schema@.agent_runs r
    WHERE r.run_id = v_run AND r.tenant_id = v_tenant AND r.status = 'running'
    FOR NO KEY UPDATE;
    IF FOUND THEN
        v_failing := @schema@.failing_state(v_run) IS NOT NULL;
        SELECT array_agg(o.operation_id) INTO v_calls FROM @schema@.tool_operations o
        WHERE o.run_id = v_run AND o.status || '' = 'unknown' AND ((o.not_before IS NOT NULL AND NOT o.taken) OR @schema@.keeps_crashing(o));
    END IF;
    IF NOT p_query @> '{"dry_run": true}' THEN
        IF v_failing THEN
            DELETE FROM @schema@.build_waits w WHERE w.subject = v_run::text;
            PERFORM @schema@.retry_runs_now(clock_timestamp(), ARRAY[v_run]);
        END IF;
        PERFORM @schema@.retry_calls_now(clock_timestamp(), v_calls) WHERE v_calls IS NOT NULL;
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', CASE WHEN v_failing OR v_calls IS NOT NULL THEN 'resumed' ELSE 'not_allowed' END,
                                           'run_id', v_run);
END $$;
