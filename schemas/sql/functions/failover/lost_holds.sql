-- Nothing is passed over: while a task or its children have a lost call that has not been reached, each new call waits. Internal.

-- watch_run: from now on, restore_call() decides the calls of this locked run.
CREATE OR REPLACE FUNCTION @schema@.watch_run(p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.lost_runs (run_id, tenant_id, task_id, family, applied, examined)
    SELECT r.run_id, r.tenant_id, r.task_id, @schema@.family_of(r.tenant_id, r.task_id), true, true FROM @schema@.agent_runs r WHERE r.run_id = p_run_id
    ON CONFLICT DO NOTHING;
    UPDATE @schema@.worker_leases l SET epoch = l.epoch + @schema@.failover_epochs() WHERE l.run_id = p_run_id AND l.epoch < @schema@.failover_epochs();
END $$;

-- hold_for_lost_calls: makes a locked, unsent call wait for approval if its family has unreached calls. A child may start, because
-- its own calls wait, but the event of an entity is an effect itself.
CREATE OR REPLACE FUNCTION @schema@.hold_for_lost_calls(t timestamptz, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_detail jsonb;
    r        record;
BEGIN
    IF o.tool_name = 'holdfast.rollback' OR (o.tool_name = 'holdfast.task' AND NOT EXISTS (
           SELECT FROM @schema@.flow_policies p WHERE p.handler = o.declaration ->> 'handler' AND p.entity)) THEN
        RETURN;
    END IF;
    SELECT x.tenant_id, x.task_id, @schema@.family_of(x.tenant_id, x.task_id) AS family, (x.prev_run_id IS NOT NULL OR x.below_retry) IS TRUE AS retries
    INTO r FROM @schema@.agent_runs x WHERE x.run_id = o.run_id;
    SELECT jsonb_build_object('lost_calls', jsonb_agg(u.id)) INTO v_detail FROM @schema@.unreached_lost_calls(r.family, r.retries) AS u(id) HAVING count(*) > 0;
    IF v_detail IS NULL THEN
        RETURN;
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (t, o.operation_id, CASE o.approval WHEN 'pending' THEN 'recovered' ELSE 'approval_requested' END, v_detail);
    IF o.approval = 'pending' THEN
        -- The hold of a retry could end by itself.
        UPDATE @schema@.pending_approvals p SET held = false, quiet = false WHERE p.operation_id = o.operation_id AND p.held;
        RETURN;
    END IF;
    UPDATE @schema@.tool_operations x SET approval = 'pending', priority = NULL, not_before = NULL, updated_at = t WHERE x.operation_id = o.operation_id;
    INSERT INTO @schema@.pending_approvals (operation_id, tenant_id, task_id, requested_at) VALUES (o.operation_id, r.tenant_id, r.task_id, t);
    INSERT INTO @schema@.lost_holds VALUES (o.operation_id, r.family, r.retries) ON CONFLICT DO NOTHING;
    IF o.tool_name = 'holdfast.task' THEN
        DELETE FROM @schema@.followups f WHERE f.kind = 'start_child' AND f.subject = o.operation_id;
    END IF;
    PERFORM @schema@.emit_operations(t, ARRAY[o.operation_id], '{operation.approval_requested}', ARRAY[v_detail]);
END $$;

-- hold_open_runs: applies the rule to the runs and calls that exist when the gate opens. The caller holds their locks.
CREATE OR REPLACE FUNCTION @schema@.hold_open_runs(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run uuid;
BEGIN
    FOR v_run IN SELECT r.run_id FROM @schema@.agent_runs r WHERE r.status IN ('pending', 'running') AND @schema@.has_lost_calls(r.tenant_id, r.task_id)
    LOOP
        PERFORM @schema@.watch_run(v_run);
        PERFORM @schema@.hold_for_lost_calls(t, o) FROM @schema@.tool_operations o
        WHERE o.run_id = v_run AND o.status IN ('prepared', 'unknown') AND o.attempts = o.attempts_not_sent
          AND NOT EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.operation_id = o.operation_id AND c.attempts > 0 AND c.request_digest = o.request_digest);
    END LOOP;
END $$;

-- release_lost_holds: ends the waits of a family whose lost calls have all been reached or dismissed.
-- Locks: runs and operations (SKIP LOCKED); the sweep repeats it.
CREATE OR REPLACE FUNCTION @schema@.release_lost_holds(t timestamptz, p_family text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_id text;
    o    @schema@.tool_operations;
    r    record;
BEGIN
    FOR v_id IN SELECT h.operation_id FROM @schema@.lost_holds h
                WHERE h.family = p_family AND NOT EXISTS (SELECT FROM @schema@.unreached_lost_calls(p_family, false))
                  AND NOT (h.retries AND EXISTS (SELECT FROM @schema@.unreached_lost_calls(p_family, true))) FOR UPDATE SKIP LOCKED
    LOOP
        IF EXISTS (SELECT FROM @schema@.pending_approvals p WHERE p.operation_id = v_id) THEN
            SELECT x.priority, x.handler INTO r FROM @schema@.agent_runs x WHERE x.run_id = split_part(v_id, '/', 2)::uuid FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = v_id;
            CONTINUE WHEN NOT FOUND;
            UPDATE @schema@.tool_operations x
            SET approval = CASE WHEN x.approved_at IS NOT NULL THEN 'approved' END, priority = r.priority, updated_at = t,
                not_before = CASE WHEN x.status = 'unknown' AND x.attempts = x.attempts_not_sent THEN t ELSE x.not_before END
            WHERE x.operation_id = v_id;
            INSERT INTO @schema@.operation_evidence (at, operation_id, kind) VALUES (t, v_id, 'hold_ended');
            PERFORM @schema@.request_approvals(t, ARRAY[v_id]), @schema@.queue_child(o);
            PERFORM @schema@.pause_calls(ARRAY[v_id]) FROM @schema@.handler_limits m WHERE m.paused AND m.handler = r.handler;
        END IF;
        DELETE FROM @schema@.lost_holds h WHERE h.operation_id = v_id;
    END LOOP;
END $$;
