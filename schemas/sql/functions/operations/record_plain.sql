-- record_plain: record_result() for the success of the only call that a plain run waits for, if the process p_caller
-- holds that run and may continue it. Internal. In any other case it only takes the locks, and returns no run.
-- Locks: run, operation.
CREATE OR REPLACE FUNCTION @schema@.record_plain(c @schema@.control, p_operation_id text, p_owner text,
    p_revision bigint, p_attempt integer, p_digest text, p_remote_id text, p_result jsonb, p_evidence jsonb,
    p_caller text, p_ends boolean,
    OUT o_run_id uuid, OUT o_epoch bigint, OUT o_state @schema@.live_state, OUT o_ended boolean, OUT t timestamptz)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r      record;
    s      record;
    o      @schema@.tool_operations;
    v_done boolean; -- unused: an assignment is cheaper than PERFORM
BEGIN
    -- Lock, and then read the clock.
    SELECT x.run_id, x.tenant_id, x.task_id, x.handler, x.revision, x.max_attempts, x.deadline,
           x.plain AND x.status = 'running' AND x.wait_mode <> 'none' AND x.wait_operations = ARRAY[p_operation_id]
               AND num_nonnulls(x.woke_reason, x.wait_until, x.open_waits, x.results_seen) = 0 AS waits
    INTO r FROM @schema@.agent_runs x
    WHERE x.run_id = (SELECT y.run_id FROM @schema@.tool_operations y WHERE y.operation_id = p_operation_id)
    FOR NO KEY UPDATE;
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id FOR NO KEY UPDATE;
    t := clock_timestamp();

    -- Decide.
    IF (r.waits AND @schema@.answers_claim(o, p_owner, p_revision, p_attempt, p_digest)
        AND @schema@.may_stay_live(r.max_attempts, r.deadline, NULL, NULL, NULL, t)
        AND @schema@.why_closed(c) IS NULL) IS NOT TRUE THEN
        RETURN;
    END IF;
    SELECT l.epoch,
           r.revision >= 16 OR EXISTS (SELECT FROM @schema@.run_journal j WHERE j.run_id = r.run_id) AS deferred
    INTO s -- OFFSET, so that no plan reads the index of all owned leases
    FROM (SELECT x.owner, x.epoch FROM @schema@.worker_leases x WHERE x.run_id = r.run_id OFFSET 0) l
    WHERE @schema@.process_of(l.owner) = p_caller AND l.epoch < @schema@.failover_epochs()
      AND NOT EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = r.handler AND @schema@.is_limited(m))
      AND NOT EXISTS (SELECT FROM @schema@.tenant_pauses z WHERE z.tenant_id = r.tenant_id AND z.paused)
      AND NOT EXISTS (SELECT FROM @schema@.tool_pauses p WHERE p.tool_name = o.tool_name);
    IF NOT FOUND THEN
        RETURN;
    END IF;

    -- Write.
    UPDATE @schema@.tool_operations x
    SET status = 'succeeded', remote_id = coalesce(p_remote_id, x.remote_id), result = p_result, dispatch_until = NULL,
        revision = x.revision + 1, updated_at = t, settled_at = t
    WHERE x.operation_id = p_operation_id RETURNING x.* INTO o;
    INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind,
        detail)
    VALUES (t, p_operation_id, p_attempt, p_owner, p_revision, s.epoch, 'response',
        @schema@.response_evidence('succeeded', p_evidence));
    v_done := @schema@.emit_event(t, c, r.run_id, r.tenant_id, r.task_id, 'operation.succeeded', s.epoch, r.revision,
                                  @schema@.success_event(o, pg_column_size(p_result)));
    o_run_id := r.run_id;
    o_epoch := s.epoch;
    o_ended := CASE WHEN p_ends THEN @schema@.end_calls(ARRAY[r.run_id], ARRAY[p_result], p_caller) <> '{}'
                    ELSE false END;
    IF o_ended THEN
        RETURN;
    END IF;
    UPDATE @schema@.agent_runs x SET woke_reason = 'operations', updated_at = t WHERE x.run_id = r.run_id;
    IF s.deferred THEN
        o_state := ROW(r.revision, r.tenant_id, 'operations'::text, true, true,
                       jsonb_build_array(@schema@.operation_context(o)), NULL::jsonb);
    ELSE -- the holder needs all operations of the run
        o_state := (@schema@.live_states(ARRAY[r.run_id], t, true))[1];
    END IF;
END $$;
