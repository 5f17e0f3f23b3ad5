-- Makes schedules follow the declarations of the live pods. Internal, for pod_report().
--
-- A declaration stays in force while any live pod has it, so the pods of a rolling deploy do not overwrite each other.

-- held_until: the end of the last report among the holders; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.held_until(p_holders jsonb) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT max(h.value::timestamptz) FROM jsonb_each_text(p_holders) h);
END $$;

-- declared_refusal: why an operator cannot replace or delete the schedule, or NULL. Locks: the schedule.
CREATE OR REPLACE FUNCTION @schema@.declared_refusal(p_tenant text, p_name text) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT CASE WHEN s.declared_until > clock_timestamp()
                        THEN format('handler "%s" declares this schedule; change the declaration, or pause the schedule', s.handler) END
            FROM @schema@.schedules s WHERE s.tenant_id = p_tenant AND s.name = p_name FOR UPDATE);
END $$;

-- schedule_state: the value of declared_schedules.previous.
CREATE OR REPLACE FUNCTION @schema@.schedule_state(t timestamptz, s @schema@.schedules) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_build_object('at', t, 'cron', s.cron, 'time_zone', s.time_zone, 'next_at', s.next_at, 'last_at', s.last_at,
                              'moved_at', s.moved_at, 'moved_to', s.moved_to, 'handler', s.handler, 'last_run_id', s.last_run_id,
                              'kept_id', s.kept_id, 'kept_count', s.kept_count,
                              'paused', s.next_at IS NULL AND s.error IS NULL);
END $$;

-- apply_declaration: creates the schedule, or replaces the locked schedule s. Returns why it cannot, or NULL.
CREATE OR REPLACE FUNCTION @schema@.apply_declaration(t timestamptz, d @schema@.declared_schedules, s @schema@.schedules, p_spec jsonb)
RETURNS text LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_error  text;
    v_at     timestamptz := d.ends_at;
    v_paused boolean := CASE WHEN s.name IS NULL THEN (d.previous ->> 'paused')::boolean ELSE s.next_at IS NULL AND s.error IS NULL END;
    n        @schema@.schedules;
BEGIN
    UPDATE @schema@.schedules x SET declared_until = t WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
    SELECT r.detail INTO v_error
    FROM @iface@.schedule_set(d.tenant_id, d.name, p_spec ->> 'cron', p_spec ->> 'handler', p_spec -> 'input', p_spec ->> 'time_zone',
                              p_spec ->> 'missed', p_spec ->> 'overlap', p_by => 'handler.' || (p_spec ->> 'handler'),
                              p_expire_ms => (p_spec ->> 'expire_ms')::integer,
                              p_jitter_ms => (p_spec ->> 'jitter_ms')::integer, p_declared => true) r;
    IF v_error IS NOT NULL THEN
        RETURN v_error;
    END IF;
    SELECT * INTO n FROM @schema@.schedules x WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
    -- A restart of the only pod with a new schedule looks like a removal.
    IF s.name IS NULL AND d.previous IS NOT NULL THEN
        s := jsonb_populate_record(s, d.previous);
        -- An operator may have deleted the schedule, and with it the times.
        UPDATE @schema@.schedules x SET kept_id = s.kept_id, kept_count = s.kept_count
        WHERE x.tenant_id = d.tenant_id AND x.name = d.name
          AND EXISTS (SELECT FROM @schema@.missed_times m WHERE m.kept_id = s.kept_id);
        IF (d.previous ->> 'at')::timestamptz <= t - interval '5 min' THEN
            s.next_at := NULL;
        END IF;
    END IF;
    BEGIN
        IF s.cron IS NOT NULL THEN
            s.next_at := coalesce(s.next_at, @schema@.cron_resumed(s, v_at));
        END IF;
        IF (s.cron, s.time_zone) <> (n.cron, n.time_zone) THEN
            s.moved_at := t;
            s.moved_to := CASE WHEN coalesce(@schema@.cron_interval(s.cron), @schema@.cron_interval(n.cron)) IS NULL
                               THEN @schema@.cron_moved(s, n.cron, n.time_zone, least(v_at, s.next_at)) END;
            s.next_at := coalesce(s.moved_to, @schema@.cron_next(n.cron, n.time_zone, greatest(v_at, s.last_at)));
        END IF;
    EXCEPTION WHEN invalid_parameter_value THEN -- PostgreSQL no longer has the old time zone
        s.next_at := NULL;
        s.moved_to := NULL;
    END;
    UPDATE @schema@.schedules x
    SET declared_until = t, next_at = CASE WHEN v_paused IS NOT TRUE THEN coalesce(s.next_at, x.next_at) END,
        last_at = s.last_at, last_run_id = s.last_run_id, moved_at = s.moved_at, moved_to = s.moved_to
    WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
    RETURN NULL;
END $$;

-- follow_declaration: applies one pod's report to the locked row d, and returns the row as it is to be stored.
-- p_spec is NULL if the pod does not declare the schedule. p_serves: the pod has the handler and is not stopping.
-- Locks: the schedule.
CREATE OR REPLACE FUNCTION @schema@.follow_declaration(t timestamptz, d @schema@.declared_schedules, p_process text,
    p_until timestamptz, p_spec jsonb, p_serves boolean) RETURNS @schema@.declared_schedules
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    s      @schema@.schedules;
    v_own  jsonb := CASE WHEN p_spec IS NULL THEN '{}' ELSE jsonb_build_object(p_process, p_until) END;
BEGIN
    SELECT * INTO s FROM @schema@.schedules x WHERE x.tenant_id = d.tenant_id AND x.name = d.name FOR UPDATE;
    SELECT coalesce(jsonb_object_agg(h.key, h.value), '{}') INTO d.holders FROM jsonb_each_text(d.holders) h
    WHERE h.key IS DISTINCT FROM p_process AND h.value::timestamptz > t;

    IF s.name IS NOT NULL AND s.declared_until IS NULL THEN
        -- An operator's schedule is not taken over, because a rollback would then remove it.
        d.digest := NULL;
        d.holders := d.holders || v_own;
        d.previous := @schema@.schedule_state(t, s);
        d.error := 'schedule set created a schedule of this name, which fires instead; delete it to use the declaration';
        RETURN d;
    ELSIF s.name IS NOT NULL AND p_spec ->> 'digest' = d.digest THEN
        d.holders := d.holders || v_own;
        -- A rollback can interrupt the handover below, which has already changed the handler.
        UPDATE @schema@.schedules x SET handler = p_spec ->> 'handler'
        WHERE x.tenant_id = d.tenant_id AND x.name = d.name AND d.ends_at IS NOT NULL;
        d.ends_at := NULL;
    ELSIF p_serves AND (d.holders = '{}' OR (s.name IS NULL AND p_spec IS NOT NULL)) THEN
        d.ends_at := coalesce(d.ends_at, CASE WHEN p_spec IS NULL THEN least(t, s.declared_until) ELSE t END);
        IF s.next_at <= d.ends_at AND s.error IS NULL AND (s.cron, s.time_zone) IS DISTINCT FROM (p_spec ->> 'cron', p_spec ->> 'time_zone') THEN
            UPDATE @schema@.schedules x SET declared_until = d.ends_at, handler = coalesce(p_spec ->> 'handler', x.handler)
            WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
            RETURN d; -- a later report finds that the due times have fired
        ELSIF p_spec IS NULL THEN
            DELETE FROM @schema@.schedules x WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
            d.previous := CASE WHEN FOUND THEN @schema@.schedule_state(t, s) ELSE d.previous END;
            d.error := NULL;
        ELSE
            d.error := @schema@.apply_declaration(t, d, s, p_spec);
            d.previous := CASE WHEN d.error IS NOT NULL THEN d.previous END;
        END IF;
        d.digest := p_spec ->> 'digest';
        d.holders := v_own;
        d.ends_at := NULL;
    END IF;
    UPDATE @schema@.schedules x SET declared_until = coalesce(@schema@.held_until(d.holders), least(t, x.declared_until))
    WHERE x.tenant_id = d.tenant_id AND x.name = d.name AND x.declared_until IS NOT NULL;
    RETURN d;
END $$;

-- take_former_state: removes and returns the state that the schedule had under another tenant or name, or NULL.
CREATE OR REPLACE FUNCTION @schema@.take_former_state(d @schema@.declared_schedules, p_handler text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    f @schema@.declared_schedules;
BEGIN
    SELECT * INTO f FROM @schema@.declared_schedules x
    WHERE (x.name = d.name OR x.previous ->> 'handler' = p_handler) AND (x.tenant_id, x.name) <> (d.tenant_id, d.name) AND x.previous IS NOT NULL
      AND NOT EXISTS (SELECT FROM @schema@.schedules s WHERE s.tenant_id = x.tenant_id AND s.name = x.name)
    ORDER BY (x.previous ->> 'at')::timestamptz DESC LIMIT 1;
    UPDATE @schema@.declared_schedules x SET previous = NULL WHERE x.tenant_id = f.tenant_id AND x.name = f.name;
    RETURN f.previous;
END $$;

-- declare_schedules: applies a pod's report, whose "schedules" maps names to {digest, handler, tenant, cron, time_zone, input, missed,
-- overlap, expire_ms, jitter_ms, renamed_from}. Returns {handler: why its declaration is not applied}.
-- Locks: declarations (advisory), schedules. After a lock timeout, the pod's next report tries again.
CREATE OR REPLACE FUNCTION @schema@.declare_schedules(p_report jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_process text := @schema@.process_of(p_report ->> 'token');
    v_errors  jsonb := '{}';
    v_spec    jsonb;
    v_served  text[];
    v_name    text;
    v_refusal text;
    v_kept    text[]; -- a refused declaration does not count as the removal of these handlers' schedules
    v_until   timestamptz;
    d         @schema@.declared_schedules;
    t         timestamptz;
BEGIN
    IF NOT p_report ? 'schedules' AND NOT EXISTS (SELECT FROM @schema@.declared_schedules x WHERE x.digest IS NOT NULL) THEN
        RETURN v_errors;
    END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast declared schedules @schema@', 0));
    t := clock_timestamp();
    v_until := t + (p_report ->> 'ttl_ms')::bigint * interval '1 ms';
    -- A starting pod may report before it has registered its handlers.
    INSERT INTO @schema@.declared_schedules (tenant_id, name)
    SELECT e.value ->> 'tenant', e.key FROM jsonb_each(p_report -> 'schedules') e
    WHERE EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = e.value ->> 'handler')
    ON CONFLICT DO NOTHING;
    FOR v_name, v_spec IN SELECT * FROM jsonb_each(p_report -> 'schedules') LOOP
        v_refusal := @schema@.reserve_schedule_name(v_until, v_name, v_spec, p_report -> 'slots');
        CONTINUE WHEN v_refusal IS NULL;
        v_errors := v_errors || jsonb_build_object(v_spec ->> 'handler', v_refusal);
        p_report := p_report #- ARRAY['schedules', v_name];
        v_kept := v_kept || ARRAY[v_spec ->> 'handler', v_spec ->> 'renamed_from'] || @schema@.schedule_owners(v_name);
    END LOOP;
    v_kept := ARRAY(SELECT unnest(v_kept) EXCEPT SELECT e.value ->> 'handler' FROM jsonb_each(p_report -> 'schedules') e);
    v_served := ARRAY(SELECT x.name FROM @schema@.declared_schedules x LEFT JOIN @schema@.schedules s USING (tenant_id, name)
                      WHERE p_report -> 'slots' ? coalesce(p_report -> 'schedules' -> x.name ->> 'handler', s.handler, x.name)
                        AND (p_report -> 'schedules' ? x.name OR (s.handler = ANY (v_kept)) IS NOT TRUE));
    FOR d IN SELECT * FROM @schema@.declared_schedules x WHERE x.name = ANY (v_served) OR x.holders ? v_process
             ORDER BY (x.tenant_id = p_report -> 'schedules' -> x.name ->> 'tenant') IS TRUE, x.name, x.tenant_id -- former ones first
    LOOP
        v_spec := p_report -> 'schedules' -> d.name;
        v_spec := CASE WHEN v_spec ->> 'tenant' = d.tenant_id THEN v_spec END;
        CONTINUE WHEN v_spec IS NULL AND d.digest IS NULL AND d.holders = '{}';
        CONTINUE WHEN v_spec IS NOT NULL
            AND NOT EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = v_spec ->> 'handler');
        IF v_spec IS NOT NULL AND NOT EXISTS (SELECT FROM @schema@.schedules s WHERE s.tenant_id = d.tenant_id AND s.name = d.name) THEN
            -- After a change of tenant or name, the schedule continues where the former one ends.
            CONTINUE WHEN EXISTS (SELECT FROM @schema@.declared_schedules x JOIN @schema@.schedules s USING (tenant_id, name)
                                  WHERE (x.name = d.name OR s.handler = v_spec ->> 'handler') AND s.declared_until IS NOT NULL);
            d.previous := coalesce(@schema@.take_former_state(d, v_spec ->> 'handler'), d.previous);
        END IF;
        d := @schema@.follow_declaration(t, d, v_process, v_until, v_spec, d.name = ANY (v_served));
        UPDATE @schema@.declared_schedules x
        SET digest = d.digest, holders = d.holders, ends_at = d.ends_at, error = d.error, previous = d.previous
        WHERE x.tenant_id = d.tenant_id AND x.name = d.name;
        IF d.error IS NOT NULL AND d.holders ? v_process THEN
            v_errors := v_errors || jsonb_build_object(coalesce(v_spec ->> 'handler', d.name), d.error);
        END IF;
    END LOOP;
    RETURN v_errors;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    RETURN '{}';
END $$;
