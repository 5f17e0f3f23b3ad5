-- Where a schedule continues when a deploy changes its expression or time zone. Internal.

-- cron_periods: the calendar periods by which an expression's firings can be numbered, longest first. Only a day may have several.
CREATE OR REPLACE FUNCTION @schema@.cron_periods(p_cron text) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    c record := @schema@.cron_parse(p_cron);
BEGIN
    RETURN CASE
        WHEN cardinality(c.seconds) > 1 OR cardinality(c.minutes) > 1 THEN '{}'
        WHEN cardinality(c.hours) = 24 THEN '{hour}'
        WHEN cardinality(c.hours) > 1 OR c.either_day THEN '{day}'
        WHEN cardinality(c.days) = 1 AND cardinality(c.months) = 1 THEN '{year,month,day}'
        WHEN cardinality(c.days) = 1 THEN '{month,day}'
        WHEN c.weekdays <@ c.weekdays[1:1] THEN '{week,day}'
        ELSE '{day}' END::text[];
END $$;

-- cron_nearest: the firing that is closest to p_at. p_earlier decides a tie.
CREATE OR REPLACE FUNCTION @schema@.cron_nearest(p_cron text, p_zone text, p_at timestamptz, p_earlier boolean) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_after  timestamptz := @schema@.cron_next(p_cron, p_zone, p_at - interval '1 second');
    v_before timestamptz := @schema@.cron_next(p_cron, p_zone,
                                               p_at - make_interval(secs => extract(epoch FROM v_after - p_at) + p_earlier::integer));
BEGIN
    RETURN CASE WHEN v_before < p_at THEN @schema@.cron_latest(p_cron, p_zone, v_before, p_at) ELSE v_after END;
END $$;

-- cron_moved: the time to which a change at p_at moves the next firing of s, which may have passed. NULL if the expressions do not
-- fire equally often. The opposite change moves it back, so a rollback neither adds nor drops a firing.
CREATE OR REPLACE FUNCTION @schema@.cron_moved(s @schema@.schedules, p_cron text, p_zone text, p_at timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_old    record := @schema@.cron_parse(s.cron);
    v_new    record := @schema@.cron_parse(p_cron);
    v_period text := (SELECT u.period FROM unnest(@schema@.cron_periods(s.cron)) WITH ORDINALITY AS u(period, n)
                      WHERE u.period = ANY (@schema@.cron_periods(p_cron)) ORDER BY u.n LIMIT 1);
    v_start  timestamptz;
    v_end    timestamptz;
    v_next   timestamptz;
BEGIN
    IF v_period IS NULL OR cardinality(v_old.hours) <> cardinality(v_new.hours) THEN
        RETURN NULL;
    ELSIF s.time_zone <> p_zone THEN
        -- Two zones share no calendar: 23:00 in one may be 01:00 in the other.
        RETURN CASE WHEN (cardinality(v_old.days), cardinality(v_old.months), cardinality(v_old.weekdays))
                         = (cardinality(v_new.days), cardinality(v_new.months), cardinality(v_new.weekdays))
                    THEN @schema@.cron_nearest(p_cron, p_zone, s.next_at, p_zone < s.time_zone) END;
    END IF;
    v_start := date_trunc(v_period, p_at, p_zone);
    v_end := CASE v_period WHEN 'hour' THEN v_start + interval '1 hour'
                           ELSE (date_trunc(v_period, p_at AT TIME ZONE p_zone) + ('1 ' || v_period)::interval) AT TIME ZONE p_zone END;
    v_next := @schema@.cron_next(p_cron, p_zone, v_start - interval '1 second');
    IF s.next_at >= v_end THEN
        RETURN CASE WHEN s.last_at >= v_start THEN @schema@.cron_next(p_cron, p_zone, v_end - interval '1 second') END;
    END IF;
    FOR n IN 1 .. @schema@.cron_count(s.cron, p_zone, v_start, s.next_at)::integer LOOP
        EXIT WHEN v_next >= v_end;
        v_next := @schema@.cron_next(p_cron, p_zone, v_next);
    END LOOP;
    RETURN v_next;
END $$;

-- cron_resumed: the first firing of a paused schedule after p_at. A time that a move has passed over stays dropped.
CREATE OR REPLACE FUNCTION @schema@.cron_resumed(s @schema@.schedules, p_at timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN greatest(s.moved_to, @schema@.cron_next(s.cron, s.time_zone, p_at));
END $$;
