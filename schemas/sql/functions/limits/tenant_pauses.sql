-- Pausing a tenant: no pod leases its runs or sends a call of it for the first time.

-- sweep_tenant_pauses: clears the priority of paused tenants' ready runs, so that claims do not read past them and they do not stop
-- intake, and restores it after a resume. Internal. Locks (SKIP LOCKED): tenant_pauses, ready.
CREATE OR REPLACE FUNCTION @schema@.sweep_tenant_pauses(p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handler  text;
    v_lane     text;
    v_priority bigint;
    v_remain   boolean;
    p          @schema@.tenant_pauses;
BEGIN
    FOR p IN SELECT * FROM @schema@.tenant_pauses FOR UPDATE SKIP LOCKED LOOP
        v_remain := p.paused;
        FOR v_handler, v_lane IN SELECT h.name, w.lane FROM unnest(@schema@.ready_handlers()) AS h(name),
                                                            @schema@.ready_lanes(h.name) AS w(lane)
        LOOP
            v_priority := 2147483648;
            WHILE p.paused LOOP
                v_priority := (SELECT y.priority FROM @schema@.ready y
                               WHERE y.handler = v_handler AND y.lane = v_lane AND y.priority < v_priority
                               ORDER BY y.priority DESC LIMIT 1);
                EXIT WHEN v_priority IS NULL;
                UPDATE @schema@.ready x SET priority = NULL WHERE x.run_id = ANY (ARRAY(
                    SELECT y.run_id FROM @schema@.ready y
                    WHERE y.handler = v_handler AND y.lane = v_lane AND y.priority = v_priority
                      AND y.tenant_id = p.tenant_id
                    LIMIT p_limit FOR UPDATE SKIP LOCKED));
            END LOOP;
            CONTINUE WHEN p.paused;
            UPDATE @schema@.ready x SET priority = (SELECT r.priority FROM @schema@.agent_runs r WHERE r.run_id = x.run_id)
            WHERE x.run_id = ANY (ARRAY(
                SELECT y.run_id FROM @schema@.ready y
                WHERE y.handler = v_handler AND y.lane = v_lane AND y.priority IS NULL AND y.tenant_id = p.tenant_id
                ORDER BY y.priority DESC, y.since LIMIT p_limit FOR UPDATE SKIP LOCKED));
            v_remain := v_remain OR EXISTS (SELECT FROM @schema@.ready y
                                            WHERE y.handler = v_handler AND y.lane = v_lane AND y.priority IS NULL
                                              AND y.tenant_id = p.tenant_id);
        END LOOP;
        DELETE FROM @schema@.tenant_pauses x WHERE x.tenant_id = p.tenant_id AND NOT v_remain;
    END LOOP;
END $$;

-- tenant_pause(p_tenant, p_paused, p_by, p_reason) → outcome                 interface; operator
--
-- Pauses or resumes a tenant on all pods. Invocations and calls in progress finish, and submissions are still accepted.
-- Outcomes: ok; missing (the tenant has no task). Errors: 22023, 25001, 54000. Locks: one row of tenant_pauses.
CREATE OR REPLACE FUNCTION @iface@.tenant_pause(p_tenant text, p_paused boolean, p_by text, p_reason text)
RETURNS TABLE (outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_by_index@
AS $$
BEGIN
    PERFORM @schema@.read_committed('tenant_pause');
    IF p_paused IS NULL THEN
        RAISE EXCEPTION 'tenant_pause: p_paused must be true or false' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_texts('tenant_pause', 'by', ARRAY[p_by]), @schema@.check_texts('tenant_pause', 'reason', ARRAY[p_reason]);
    INSERT INTO @schema@.tenant_pauses (tenant_id, paused, paused_by, pause_reason)
    SELECT p_tenant, p_paused, p_by, p_reason
    WHERE EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant)
       OR EXISTS (SELECT FROM @schema@.tenant_pauses p WHERE p.tenant_id = p_tenant)
    ON CONFLICT (tenant_id) DO UPDATE SET paused = p_paused, paused_by = p_by, pause_reason = p_reason;
    RETURN QUERY SELECT CASE WHEN FOUND THEN 'ok' ELSE 'missing' END;
END $$;
