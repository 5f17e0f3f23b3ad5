-- A waiting run registers the undos that a deploy has added only when it next executes. It is therefore woken once more
-- before it is cancelled, with the reason "deploy". It is still an ordinary open run then, and the cancellation follows
-- when it waits again, or after three seconds.

-- newer_build: returns the latest build of the run's handler if that is live and has not executed the run, or NULL.
-- Internal.
CREATE OR REPLACE FUNCTION @schema@.newer_build(r @schema@.agent_runs, l @schema@.worker_leases) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_deploy @schema@.deploys;
BEGIN
    SELECT * INTO v_deploy FROM @schema@.deploys deploy
    WHERE deploy.kind = 'handler' AND deploy.name = r.handler ORDER BY deploy.at DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    -- The build of a run is not known if its pod reported none.
    RETURN CASE WHEN coalesce(@schema@.run_build(r.run_id, 'infinity', NULL) <> v_deploy.build,
                              l.updated_at < v_deploy.at)
                     AND v_deploy.build = ANY (@schema@.handler_build_list(r.handler))
                THEN v_deploy.build END;
END $$;

-- handler_build_list: returns the live builds of a handler. Internal.
CREATE OR REPLACE FUNCTION @schema@.handler_build_list(p_handler text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT string_to_array(live.builds, ' ') FROM @schema@.build_sets('handler') live
            WHERE live.name = p_handler);
END $$;

-- build_may_take: returns whether the run's pin and the ramps let a live build execute it. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_may_take(r @schema@.agent_runs, p_build text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_process constant text := (SELECT report.process_id FROM @schema@.pod_builds report
                                WHERE report.expires_at > statement_timestamp() AND report.build = p_build
                                  AND r.handler = ANY (report.handlers) LIMIT 1);
BEGIN
    RETURN @schema@.takes_lane(r.lane, @schema@.build_view(v_process, 'handler', r.handler)
                                       || jsonb_build_object('own', p_build));
END $$;

-- can_replay_now: returns whether a parked run replays a journal, and would start at once if it were woken. Internal.
CREATE OR REPLACE FUNCTION @schema@.can_replay_now(r @schema@.agent_runs) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (r.replays OR (SELECT handler.declaration ->> 'kind' = 'worker' FROM @schema@.registry handler
                          WHERE handler.kind = 'handler' AND handler.name = r.handler)) IS TRUE
       AND @schema@.failing_state(r.run_id) IS NULL AND NOT @schema@.gate_is_closed()
       AND r.tenant_id <> ALL (@schema@.paused_tenants())
       AND (SELECT limits.paused FROM @schema@.handler_limits limits WHERE limits.handler = r.handler) IS NOT TRUE
       AND NOT EXISTS (SELECT FROM (SELECT queued.since FROM @schema@.ready queued
                                    WHERE queued.handler = r.handler AND queued.lane = coalesce(r.lane, '')
                                    ORDER BY queued.priority DESC, queued.tenant_id, queued.since LIMIT 1) first
                       WHERE first.since < statement_timestamp() - interval '1 second');
END $$;

-- start_last_replays: wakes those of these runs that are parked and that a newer build can replay. Returns them.
-- Internal. Locks: leases and runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.start_last_replays(p_run_ids uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run   @schema@.agent_runs;
    v_lease @schema@.worker_leases;
    v_build text;
    v_woken uuid[] := '{}';
BEGIN
    FOR v_run IN SELECT * FROM @schema@.agent_runs run WHERE run.run_id = ANY (p_run_ids) LOOP
        CONTINUE WHEN v_run.status <> 'running' OR v_run.wait_mode IS NULL;
        SELECT * INTO v_lease FROM @schema@.worker_leases lease WHERE lease.run_id = v_run.run_id;
        v_build := @schema@.newer_build(v_run, v_lease);
        CONTINUE WHEN v_build IS NULL;
        CONTINUE WHEN NOT @schema@.build_may_take(v_run, v_build);
        SELECT * INTO v_lease FROM @schema@.worker_leases lease
        WHERE lease.run_id = v_run.run_id FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND OR v_lease.owner IS NOT NULL;
        SELECT * INTO v_run FROM @schema@.agent_runs run WHERE run.run_id = v_run.run_id FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND OR v_run.status <> 'running' OR v_run.wait_mode IS NULL
                      OR v_run.woke_reason IS NOT NULL OR NOT @schema@.can_replay_now(v_run);
        UPDATE @schema@.agent_runs run SET woke_reason = 'deploy', updated_at = clock_timestamp()
        WHERE run.run_id = v_run.run_id;
        -- In a rolling deploy, the older builds leave it alone.
        PERFORM @schema@.set_refusals(v_run.run_id, v_run.lane,
                                      nullif(array_remove(@schema@.handler_build_list(v_run.handler), v_build), '{}'));
        v_woken := v_woken || v_run.run_id;
    END LOOP;
    IF v_woken <> '{}' THEN
        PERFORM @schema@.queue_runs(v_woken, clock_timestamp());
        DELETE FROM @schema@.timers timer WHERE timer.run_id = ANY (v_woken);
    END IF;
    RETURN v_woken;
END $$;

-- replaying_runs: returns those of these runs whose cancellation must still wait for that replay. Internal.
CREATE OR REPLACE FUNCTION @schema@.replaying_runs(p_run_ids uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN ARRAY(SELECT run.run_id FROM @schema@.agent_runs run
                 WHERE run.run_id = ANY (p_run_ids) AND run.woke_reason = 'deploy'
                   AND run.updated_at > clock_timestamp() - interval '3 seconds');
END $$;

-- give_up_last_replay: parks a run again whose last replay has diverged. It is no fault of the run, which keeps the
-- undos that it has. The caller holds the locks of the lease and the run. Internal.
CREATE OR REPLACE FUNCTION @schema@.give_up_last_replay(p_t timestamptz, p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.worker_leases lease SET owner = NULL, expires_at = p_t, updated_at = p_t
    WHERE lease.run_id = p_run_id;
    PERFORM @schema@.set_refusals(p_run_id, (SELECT run.lane FROM @schema@.agent_runs run WHERE run.run_id = p_run_id),
                                  NULL);
    UPDATE @schema@.agent_runs run SET woke_reason = NULL, attempts = greatest(run.attempts - 1, 0), updated_at = p_t
    WHERE run.run_id = p_run_id;
    PERFORM @schema@.park_runs(ARRAY[p_run_id], p_t);
END $$;

-- replay_before_cancel(p_query) → document                              interface; worker, operator
--
-- {runs} lists up to control.max_batch targets of cancel(), each as {tenant, task} or {tenant, run}. With {wake: true},
-- it starts their last replays. Returns {replaying, woken}: the number of runs for which the caller should ask again
-- before it cancels them, and [{run, epoch}] of those that it has made ready.
-- Errors: 22023, 25001. Locks: leases and runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.replay_before_cancel(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
DECLARE
    v_runs  uuid[];
    v_woken uuid[];
BEGIN
    PERFORM @schema@.batch_check('replay_before_cancel', ARRAY[coalesce(jsonb_array_length(p_query -> 'runs'), 0)]);
    v_runs := ARRAY(
        SELECT coalesce((SELECT run.run_id FROM @schema@.agent_runs run
                         WHERE run.run_id = target.run AND run.tenant_id || '' = target.tenant),
                        (SELECT task.active_run_id FROM @schema@.agent_tasks task
                         WHERE target.run IS NULL AND task.tenant_id = target.tenant AND task.task_id = target.task))
        FROM jsonb_to_recordset(p_query -> 'runs') AS target(tenant text, task text, run uuid));
    IF p_query @> '{"wake": true}' THEN
        v_woken := @schema@.start_last_replays(v_runs);
    END IF;
    RETURN QUERY SELECT jsonb_build_object('replaying', cardinality(@schema@.replaying_runs(v_runs)), 'woken', ARRAY(
        SELECT jsonb_build_object('run', lease.run_id, 'epoch', lease.epoch) FROM @schema@.worker_leases lease
        WHERE lease.run_id = ANY (v_woken)));
END $$;
