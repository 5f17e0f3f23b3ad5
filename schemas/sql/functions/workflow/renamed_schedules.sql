-- Passes a declared schedule on to its renamed handler, so that no time fires under both names. Internal, for declare_schedules().

-- schedule_traits: NULL if the declaration has a schedule_name. "content" is a digest of its times and input, "program" one of its
-- worker's name or its command, and "others" has the pod's handlers that declare no schedule.
CREATE OR REPLACE FUNCTION @schema@.schedule_traits(p_report jsonb, p_spec jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE WHEN p_spec ? 'content' THEN jsonb_build_object('content', p_spec -> 'content', 'program', p_spec -> 'program',
        'others', ARRAY(SELECT jsonb_object_keys((p_report -> 'slots') - 'plan')
                        EXCEPT SELECT e.value ->> 'handler' FROM jsonb_each(p_report -> 'schedules') e)) END;
END $$;

-- is_renamed: whether two declarations are equal, and their pods look like versions of one application.
CREATE OR REPLACE FUNCTION @schema@.is_renamed(p_old jsonb, p_new jsonb) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    v_fewer integer := least(jsonb_array_length(p_old -> 'others'), jsonb_array_length(p_new -> 'others'));
BEGIN
    RETURN p_old -> 'content' = p_new -> 'content'
       AND CASE v_fewer WHEN 0 THEN p_old -> 'program' = p_new -> 'program' AND jsonb_array_length((p_old -> 'others') || (p_new -> 'others')) <= 1
           ELSE (SELECT 2 * count(*) >= v_fewer FROM jsonb_array_elements_text(p_old -> 'others') h WHERE p_new -> 'others' ? h) END;
END $$;

-- follow_rename: for a declaration that has no schedule yet. Returns d with the state of the schedule that it continues, which is
-- deleted, or with an error if it has to wait. A declaration that waits keeps its times, in case it turns out to be a separate one.
-- Locks: the former schedule.
CREATE OR REPLACE FUNCTION @schema@.follow_rename(t timestamptz, d @schema@.declared_schedules, p_report jsonb, p_spec jsonb)
RETURNS @schema@.declared_schedules LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_traits jsonb := @schema@.schedule_traits(p_report, p_spec);
    f        @schema@.schedules;
BEGIN
    d.error := NULL;
    SELECT s.* INTO f FROM @schema@.declared_schedules x JOIN @schema@.schedules s USING (tenant_id, name)
    WHERE x.tenant_id = d.tenant_id AND (s.declared_until > t - interval '1 day' OR (s.declared_until IS NOT NULL AND s.name = d.previous ->> 'awaits'))
      AND NOT p_report -> 'slots' ? s.handler AND NOT p_report -> 'schedules' ? s.name AND @schema@.is_renamed(x.traits, v_traits)
    ORDER BY s.next_at IS NULL DESC, s.declared_until DESC, s.name LIMIT 1 FOR UPDATE OF s;
    IF NOT FOUND THEN
        RETURN d;
    ELSIF f.declared_until > t OR f.next_at IS NULL THEN
        d.error := format('it looks like schedule "%s" under a new name, and starts when that one is %s; '
                          'if it is a separate schedule, set schedule_name to "%s"',
                          f.name, CASE WHEN f.next_at IS NULL THEN 'resumed or deleted' ELSE 'no longer declared' END, d.name);
        IF (d.previous ? 'awaits' AND (d.previous ->> 'at')::timestamptz > t - interval '5 min') IS NOT TRUE THEN
            d.previous := jsonb_build_object('cron', f.cron, 'time_zone', f.time_zone, 'next_at', f.next_at);
        END IF;
        d.previous := d.previous || jsonb_build_object('at', t, 'awaits', f.name);
        RETURN d;
    END IF;
    DELETE FROM @schema@.schedules s WHERE s.tenant_id = f.tenant_id AND s.name = f.name;
    UPDATE @schema@.declared_schedules x SET digest = NULL, holders = '{}', ends_at = NULL, error = NULL, previous = NULL
    WHERE x.tenant_id = f.tenant_id AND x.name = f.name;
    d.previous := @schema@.schedule_state(t, f);
    RETURN d;
END $$;
