-- The schedules that should have fired and have not, for the findings and the gauge. Internal.

-- schedule_grace: how late a firing may be, and how long the run that holds a schedule may pause or fail.
CREATE OR REPLACE FUNCTION @schema@.schedule_grace() RETURNS interval LANGUAGE sql IMMUTABLE RETURN interval '15 s';

-- why_not_executing: NULL if the run, or its children or calls, execute without errors. A run that has just changed,
-- or waits for its jitter, counts as executing.
CREATE OR REPLACE FUNCTION @schema@.why_not_executing(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_runs  uuid[] := @schema@.open_descendants(p_run_id);
    v_after timestamptz := now() - @schema@.schedule_grace();
    r       @schema@.agent_runs := (SELECT x FROM @schema@.agent_runs x WHERE x.run_id = p_run_id);
BEGIN
    IF EXISTS (SELECT FROM unnest(v_runs) AS u(id)
               WHERE (@schema@.failing_state(u.id) ->> 'since')::timestamptz < v_after) THEN
        RETURN 'keeps failing';
    ELSIF EXISTS (
        SELECT FROM unnest(v_runs) AS u(id)
        WHERE (SELECT greatest(x.updated_at, x.due_at) > v_after FROM @schema@.agent_runs x WHERE x.run_id = u.id)
           OR (SELECT l.owner IS NOT NULL AND l.expires_at > now() AND x.wait_mode IS NULL
               FROM @schema@.worker_leases l, @schema@.agent_runs x WHERE l.run_id = u.id AND x.run_id = u.id)
           OR EXISTS (SELECT FROM @schema@.tool_operations o
                      WHERE o.run_id = u.id AND NOT starts_with(o.tool_name, 'holdfast.')
                        AND ((o.status = 'dispatching' AND o.attempts = 1) OR @schema@.call_is_running(o)
                             OR o.settled_at > v_after) OFFSET 0)) THEN
        RETURN NULL;
    END IF;
    RETURN CASE WHEN r.status NOT IN ('pending', 'running') THEN 'has undos to send'
                WHEN r.status = 'pending' THEN 'has not started'
                WHEN r.wait_signal IS NOT NULL THEN 'waits for signal ' || replace(r.wait_signal, ' ', ' or ')
                WHEN r.wait_operations IS NOT NULL THEN 'waits for a call or child'
                ELSE 'is waiting' END;
END $$;

-- held_firing: {since, why, run} if a firing was skipped, waits or is queued for a run that is not executing; else NULL.
CREATE OR REPLACE FUNCTION @schema@.held_firing(s @schema@.schedules) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_holder uuid;
    v_since  timestamptz;
    v_why    text;
BEGIN
    IF s.overlap = 'queue' THEN
        SELECT greatest(r.created_at, r.due_at) INTO v_since FROM @schema@.agent_runs r
        WHERE r.status = 'pending' AND r.run_id = (
            SELECT k.run_id FROM @schema@.keyed_runs k
            WHERE k.tenant_id = s.tenant_id AND k.key = 'schedule:' || s.name AND k.state = 'waiting'
            ORDER BY k.position LIMIT 1);
        SELECT k.run_id INTO v_holder FROM @schema@.keyed_runs k
        WHERE k.tenant_id = s.tenant_id AND k.key = 'schedule:' || s.name AND k.state IN ('admitted', 'stopping')
        LIMIT 1;
    ELSIF @schema@.firing_is_active(s.last_run_id) AND @schema@.time_zone_error(s.time_zone) IS NULL THEN
        v_since := least(now(), @schema@.cron_next(s.cron, s.time_zone, s.last_at));
        v_holder := @schema@.last_of_chain(@schema@.last_link(s.last_run_id));
    END IF;
    IF v_holder IS NOT NULL AND v_since <= now() THEN
        v_why := @schema@.why_not_executing(v_holder);
    END IF;
    RETURN (SELECT jsonb_build_object('since', v_since, 'why', v_why, 'run',
                       jsonb_build_object('tenant_id', r.tenant_id, 'task_id', r.task_id, 'run_id', r.run_id))
            FROM @schema@.agent_runs r WHERE r.run_id = v_holder AND v_why IS NOT NULL);
END $$;

-- overdue_schedules: up to 100, as [{tenant_id, name, handler, state, since, seconds}]. The state is one of:
--   error      it cannot fire; with {error}
--   suspended  no live pod declares it
--   late       it is due, and no pod has fired it
--   held       see held_firing()
CREATE OR REPLACE FUNCTION @schema@.overdue_schedules() RETURNS jsonb
LANGUAGE plpgsql STABLE SET enable_seqscan = on SET jit = off AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT x.facts || jsonb_build_object('tenant_id', s.tenant_id, 'name', s.name, 'handler', s.handler,
                   'seconds', extract(epoch FROM now() - (x.facts ->> 'since')::timestamptz))
        FROM @schema@.schedules s
        CROSS JOIN LATERAL (SELECT CASE
            WHEN s.error IS NOT NULL THEN jsonb_build_object('state', 'error', 'error', s.error, 'since', s.next_at)
            WHEN s.next_at IS NOT NULL AND greatest(s.next_at, s.held_until) < now() - @schema@.schedule_grace()
                THEN jsonb_build_object(
                'state', CASE WHEN s.declared_until <= now() THEN 'suspended' ELSE 'late' END, 'since', s.next_at)
            WHEN s.next_at IS NOT NULL AND (s.overlap = 'queue' OR s.skipped_for = s.last_run_id)
                THEN @schema@.held_firing(s) || '{"state": "held"}' END OFFSET 0) AS x(facts)
        WHERE x.facts IS NOT NULL ORDER BY (x.facts ->> 'since')::timestamptz, s.tenant_id, s.name LIMIT 100));
END $$;
