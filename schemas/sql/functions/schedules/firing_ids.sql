-- The run IDs of scheduled firings.

-- scheduled_run_id: for the firing at the Unix time p_ms.
CREATE OR REPLACE FUNCTION @schema@.scheduled_run_id(s @schema@.schedules, p_ms bigint) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.hashed_run_id(p_ms, concat_ws('/', (SELECT v.salt FROM @schema@.recovery v WHERE v.the_one), s.tenant_id, s.name, p_ms));
END $$;

-- time_of_firing: the time of the schedule for which scheduled_run_id() has returned p_run_id, or NULL.
CREATE OR REPLACE FUNCTION @schema@.time_of_firing(s @schema@.schedules, p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_ms constant bigint := ('x' || left(replace(p_run_id::text, '-', ''), 12))::bit(48)::bigint;
BEGIN
    RETURN CASE WHEN @schema@.scheduled_run_id(s, v_ms) = p_run_id THEN to_timestamp(v_ms / 1000.0) END;
END $$;

-- firing_run_id: for the firing that fire_schedules() would start at t.
CREATE OR REPLACE FUNCTION @schema@.firing_run_id(p_firing_id bigint, t timestamptz) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.scheduled_run_id(s, f.ms)
            FROM @schema@.schedules s,
                 LATERAL (SELECT (1000 * extract(epoch FROM CASE s.missed WHEN 'all' THEN s.next_at
                              ELSE @schema@.cron_latest(s.cron, s.time_zone, s.next_at, least(t, s.declared_until)) END))::bigint OFFSET 0) AS f(ms)
            WHERE s.firing_id = p_firing_id);
EXCEPTION WHEN data_exception THEN
    RETURN NULL; -- fire_schedules() meets the same error, and pauses the schedule
END $$;
