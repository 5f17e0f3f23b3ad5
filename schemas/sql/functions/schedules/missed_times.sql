-- The times that a schedule with missed = keep has not fired. Internal.

-- keeps_missed: an expiry says that a late firing is useless.
CREATE OR REPLACE FUNCTION @schema@.keeps_missed(s @schema@.schedules) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN s.missed = 'keep' AND s.expire_ms IS NULL;

-- keep_times: keeps the times of a locked schedule from its time p_first up to and including p_until.
CREATE OR REPLACE FUNCTION @schema@.keep_times(s @schema@.schedules, p_first timestamptz, p_until timestamptz)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_id   uuid := coalesce(s.kept_id, gen_random_uuid());
    v_kept timestamptz := (SELECT m.last_at FROM @schema@.missed_times m WHERE m.kept_id = v_id
                           ORDER BY m.first_at DESC LIMIT 1);
    v_last timestamptz;
BEGIN
    IF p_first <= v_kept THEN -- a deploy or the clock has moved the schedule back
        p_first := @schema@.cron_next(s.cron, s.time_zone, v_kept);
    END IF;
    IF (p_first <= p_until) IS NOT TRUE THEN
        RETURN;
    END IF;
    v_last := @schema@.cron_latest(s.cron, s.time_zone, p_first, p_until);
    INSERT INTO @schema@.missed_times (kept_id, first_at, last_at, cron, time_zone)
    VALUES (v_id, p_first, v_last, s.cron, s.time_zone);
    UPDATE @schema@.schedules x
    SET kept_id = v_id, kept_count = x.kept_count + 1 + @schema@.cron_count(s.cron, s.time_zone, p_first, v_last)
    WHERE x.tenant_id = s.tenant_id AND x.name = s.name;
END $$;

-- keep_due_times: keeps the overdue times of a locked schedule that is about to continue from the present.
-- p_zone stands in for a time zone that PostgreSQL no longer has.
CREATE OR REPLACE FUNCTION @schema@.keep_due_times(s @schema@.schedules, p_zone text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_first timestamptz := coalesce(s.next_at, s.stalled_at);
BEGIN
    IF (@schema@.keeps_missed(s) AND v_first <= clock_timestamp()) IS NOT TRUE THEN
        RETURN;
    END IF;
    BEGIN
        PERFORM now() AT TIME ZONE s.time_zone;
    EXCEPTION WHEN invalid_parameter_value THEN
        s.time_zone := p_zone;
        v_first := @schema@.cron_nearest(s.cron, p_zone, v_first, true);
    END;
    PERFORM @schema@.keep_times(s, v_first, clock_timestamp());
END $$;

-- take_missed_time: removes p_at from the kept times of a locked schedule. Returns whether it was one.
CREATE OR REPLACE FUNCTION @schema@.take_missed_time(s @schema@.schedules, p_at timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before constant timestamptz := p_at - interval '1 microsecond';
    m        @schema@.missed_times;
BEGIN
    SELECT * INTO m FROM @schema@.missed_times x WHERE x.kept_id = s.kept_id AND x.first_at <= p_at
    ORDER BY x.first_at DESC LIMIT 1;
    IF NOT FOUND OR p_at > m.last_at THEN
        RETURN false;
    ELSIF p_at > m.first_at AND @schema@.cron_next(m.cron, m.time_zone, v_before) <> p_at THEN
        RETURN false;
    END IF;
    DELETE FROM @schema@.missed_times x WHERE x.kept_id = m.kept_id AND x.first_at = m.first_at;
    INSERT INTO @schema@.missed_times (kept_id, first_at, last_at, cron, time_zone)
    SELECT m.kept_id, m.first_at, @schema@.cron_latest(m.cron, m.time_zone, m.first_at, v_before), m.cron, m.time_zone
    WHERE m.first_at < p_at
    UNION ALL
    SELECT m.kept_id, @schema@.cron_next(m.cron, m.time_zone, p_at), m.last_at, m.cron, m.time_zone
    WHERE p_at < m.last_at;
    UPDATE @schema@.schedules x SET kept_count = x.kept_count - 1 WHERE x.tenant_id = s.tenant_id AND x.name = s.name;
    RETURN true;
END $$;

-- oldest_missed_times: the first p_limit kept times of a schedule.
CREATE OR REPLACE FUNCTION @schema@.oldest_missed_times(s @schema@.schedules, p_limit integer) RETURNS timestamptz[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_times timestamptz[] := '{}';
    m       @schema@.missed_times;
BEGIN
    FOR m IN SELECT * FROM @schema@.missed_times x WHERE x.kept_id = s.kept_id ORDER BY x.first_at LIMIT p_limit LOOP
        WHILE m.first_at <= m.last_at AND cardinality(v_times) < p_limit LOOP
            v_times := v_times || m.first_at;
            m.first_at := @schema@.cron_next(m.cron, m.time_zone, m.first_at);
        END LOOP;
    END LOOP;
    RETURN v_times;
END $$;

-- missed_summary: {count, first_at, last_at} of a schedule's kept times, or NULL.
CREATE OR REPLACE FUNCTION @schema@.missed_summary(s @schema@.schedules) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF s.kept_count = 0 THEN
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('count', s.kept_count,
        'first_at', (SELECT m.first_at FROM @schema@.missed_times m WHERE m.kept_id = s.kept_id
                     ORDER BY m.first_at LIMIT 1),
        'last_at', (SELECT m.last_at FROM @schema@.missed_times m WHERE m.kept_id = s.kept_id
                    ORDER BY m.first_at DESC LIMIT 1));
END $$;

-- schedules_with_missed_times: up to 100, as [{tenant_id, name, handler, count, first_at, last_at}].
CREATE OR REPLACE FUNCTION @schema@.schedules_with_missed_times() RETURNS jsonb
LANGUAGE plpgsql STABLE SET enable_seqscan = on SET jit = off SET TimeZone = 'UTC' AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT @schema@.missed_summary(s)
               || jsonb_build_object('tenant_id', s.tenant_id, 'name', s.name, 'handler', s.handler)
        FROM @schema@.schedules s WHERE s.kept_count > 0 ORDER BY s.tenant_id, s.name LIMIT 100));
END $$;
