-- Cron expressions. They are evaluated here so that all pods share one clock and one time zone database. Internal.

-- is_time_zone: whether it is UTC or the exact name of a zone. PostgreSQL reads a name such as CET as a fixed offset,
-- and one with a digit may be a POSIX rule. Only those are looked up in pg_timezone_names, which reads every zone's
-- file. The SET clause undoes set_config().
CREATE OR REPLACE FUNCTION @schema@.is_time_zone(p_name text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET timezone = 'UTC' AS $$
BEGIN
    IF p_name = 'UTC' OR p_name NOT LIKE '%/%' THEN
        RETURN p_name = 'UTC';
    ELSIF p_name ~ '[0-9]' THEN
        RETURN EXISTS (SELECT FROM pg_timezone_names z WHERE z.name = p_name);
    END IF;
    RETURN set_config('timezone', p_name, true) = p_name;
EXCEPTION WHEN invalid_parameter_value THEN
    RETURN false;
END $$;

-- cron_interval: the seconds of "@every 90m", which fires at their multiples since 1970. NULL for other expressions. Raises 22023.
CREATE OR REPLACE FUNCTION @schema@.cron_interval(p_cron text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_match   text[] := regexp_match(p_cron, '^[[:space:]]*@every[[:space:]]+([0-9]{1,9})([smhd])[[:space:]]*$');
    v_seconds bigint := v_match[1]::bigint * (ARRAY[1, 60, 3600, 86400])[strpos('smhd', v_match[2])];
BEGIN
    IF strpos(p_cron, '@every') > 0 AND (v_seconds BETWEEN 1 AND 366 * 86400 AND length(p_cron) <= 1000) IS NOT TRUE THEN
        RAISE EXCEPTION 'cron: @every needs one number and unit (s, m, h or d), up to 366d' USING ERRCODE = '22023';
    END IF;
    RETURN v_seconds;
END $$;

-- cron_field: the sorted values that one field selects. p_names stand for p_min, p_min + 1, and so on. Raises 22023.
CREATE OR REPLACE FUNCTION @schema@.cron_field(p_text text, p_what text, p_min integer, p_max integer, p_names text[] DEFAULT NULL)
RETURNS integer[] LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_values integer[];
    v_part   text;
    v_match  text[];
    v_from   integer;
    v_to     integer;
BEGIN
    FOREACH v_part IN ARRAY string_to_array(p_text, ',') LOOP
        v_match := regexp_match(regexp_replace(v_part, '^[*](?=/|$)', p_min || '-' || p_max),
                                '^(?:([0-9]{1,2})|([a-z]{3}))(-([0-9]{1,2})|-([a-z]{3}))?(?:/([0-9]{1,2}))?$');
        v_from := coalesce(v_match[1]::integer, array_position(p_names, v_match[2]) + p_min - 1);
        v_to := CASE WHEN v_match[5] = 'sun' AND p_max = 7 AND v_from > 0 THEN 7
                     WHEN v_match[3] IS NOT NULL THEN coalesce(v_match[4]::integer, array_position(p_names, v_match[5]) + p_min - 1)
                     WHEN v_match[6] IS NOT NULL THEN p_max
                     ELSE v_from END;
        IF (v_from >= p_min AND v_to BETWEEN v_from AND p_max
            AND coalesce(v_match[6]::integer, 1) BETWEEN 1 AND p_max - p_min + 1) IS NOT TRUE THEN
            RAISE EXCEPTION 'cron: invalid % "%"; use *, or values, ascending ranges and /steps within %-%', p_what, v_part, p_min, p_max
                USING ERRCODE = '22023';
        END IF;
        v_values := v_values || ARRAY(SELECT generate_series(v_from, v_to, coalesce(v_match[6]::integer, 1)));
    END LOOP;
    RETURN ARRAY(SELECT DISTINCT u.n FROM unnest(v_values) AS u(n) ORDER BY 1);
END $$;

-- cron_parse: either_day means that a day needs to match only one of days and weekdays. Raises 22023.
CREATE OR REPLACE FUNCTION @schema@.cron_parse(p_cron text, OUT seconds integer[], OUT minutes integer[], OUT hours integer[],
    OUT days integer[], OUT months integer[], OUT weekdays integer[], OUT either_day boolean)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_aliases constant jsonb := '{"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
                                  "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *"}';
    v_text text := lower(btrim(p_cron) COLLATE "C");
    f      text[] := array_remove(regexp_split_to_array(coalesce(v_aliases ->> v_text, v_text), '[[:space:]]+'), '');
BEGIN
    IF cardinality(f) = 5 THEN
        f := ARRAY['0'] || f;
    END IF;
    IF cardinality(f) IS DISTINCT FROM 6 OR length(p_cron) > 1000 THEN
        RAISE EXCEPTION 'cron: expected five fields (minute hour day month weekday), or six with seconds first' USING ERRCODE = '22023';
    END IF;
    seconds := @schema@.cron_field(f[1], 'second', 0, 59);
    minutes := @schema@.cron_field(f[2], 'minute', 0, 59);
    hours := @schema@.cron_field(f[3], 'hour', 0, 23);
    days := @schema@.cron_field(f[4], 'day', 1, 31);
    months := @schema@.cron_field(f[5], 'month', 1, 12, '{jan,feb,mar,apr,may,jun,jul,aug,sep,oct,nov,dec}');
    weekdays := array_replace(@schema@.cron_field(f[6], 'weekday', 0, 7, '{sun,mon,tue,wed,thu,fri,sat}'), 7, 0);
    either_day := f[4] NOT LIKE '*%' AND f[6] NOT LIKE '*%';
END $$;

-- cron_instants: when a local time fires. With p_every_hour, each time the clock shows it: never, once or twice. Otherwise
-- exactly once: the first of two, or by the old UTC offset if the clock skips it.
CREATE OR REPLACE FUNCTION @schema@.cron_instants(p_local timestamp, p_zone text, p_every_hour boolean) RETURNS SETOF timestamptz
LANGUAGE sql STABLE AS $$
    SELECT u.at
    FROM (VALUES ((p_local - interval '24 hours') AT TIME ZONE p_zone + interval '24 hours', 1),
                 (p_local AT TIME ZONE p_zone, 2)) AS u(at, rank)
    WHERE u.at AT TIME ZONE p_zone = p_local OR (u.rank = 2 AND NOT p_every_hour)
    ORDER BY u.rank LIMIT CASE WHEN p_every_hour THEN 2 ELSE 1 END
$$;

-- cron_next: the first firing after p_after, or NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.cron_next(p_cron text, p_zone text, p_after timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    c       record;
    v_every bigint := @schema@.cron_interval(p_cron);
    v_shift constant interval := '2 hours'; -- the largest daylight-saving change
    v_from  timestamp := date_trunc('hour', p_after AT TIME ZONE p_zone - v_shift);
    v_day   date;
    v_hour  timestamp;
    v_best  timestamptz;
BEGIN
    IF v_every IS NOT NULL THEN
        RETURN to_timestamp((div(extract(epoch FROM p_after), v_every) + 1) * v_every);
    END IF;
    c := @schema@.cron_parse(p_cron);
    FOR n IN 0 .. 41 * 366 LOOP -- 29 February can take 40 years to return to a weekday
        v_day := v_from::date + n;
        EXIT WHEN v_day > v_best AT TIME ZONE p_zone + v_shift;
        CONTINUE WHEN extract(month FROM v_day)::integer <> ALL (c.months)
                      OR (extract(day FROM v_day)::integer = ANY (c.days))::integer
                         + (extract(dow FROM v_day)::integer = ANY (c.weekdays))::integer + c.either_day::integer < 2;
        FOR h IN 1 .. cardinality(c.hours) LOOP
            v_hour := v_day + c.hours[h] * interval '1 hour';
            CONTINUE WHEN v_hour < v_from OR v_hour > v_best AT TIME ZONE p_zone + v_shift;
            v_best := least(v_best, (
                SELECT min((SELECT i.at + s.n * interval '1 second' FROM unnest(c.seconds) AS s(n)
                            WHERE i.at + s.n * interval '1 second' > p_after LIMIT 1))
                FROM unnest(c.minutes) AS m(n),
                     @schema@.cron_instants(v_hour + m.n * interval '1 minute', p_zone, cardinality(c.hours) = 24) AS i(at)
                WHERE i.at > p_after - interval '1 minute'));
        END LOOP;
    END LOOP;
    RETURN v_best;
END $$;

-- cron_latest: the last firing up to p_until, given an earlier firing p_first. Bisects, as an outage can span many firings.
CREATE OR REPLACE FUNCTION @schema@.cron_latest(p_cron text, p_zone text, p_first timestamptz, p_until timestamptz)
RETURNS timestamptz LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_latest timestamptz := p_first;
    v_limit  timestamptz := p_until;
    v_middle timestamptz := p_first; -- usually no firing was missed, which the first round then proves
    v_next   timestamptz;
BEGIN
    WHILE v_limit - v_latest >= interval '1 second' LOOP
        v_next := @schema@.cron_next(p_cron, p_zone, v_middle);
        IF v_next <= v_limit THEN
            v_latest := v_next;
        ELSE
            v_limit := v_middle;
        END IF;
        v_middle := v_latest + make_interval(secs => extract(epoch FROM v_limit - v_latest) / 2);
    END LOOP;
    RETURN v_latest;
END $$;

-- cron_count: the number of firings from p_from up to, but excluding, p_until. Only the hours near either end or near a
-- daylight-saving change are enumerated, as an outage can span millions of firings.
CREATE OR REPLACE FUNCTION @schema@.cron_count(p_cron text, p_zone text, p_from timestamptz, p_until timestamptz)
RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    c        record;
    v_every  bigint := @schema@.cron_interval(p_cron);
    v_margin constant interval := '3 hours';
BEGIN
    IF v_every IS NOT NULL THEN
        RETURN (ceil(extract(epoch FROM p_until) / v_every) - ceil(extract(epoch FROM p_from) / v_every))::bigint;
    END IF;
    c := @schema@.cron_parse(p_cron);
    RETURN (
        WITH hours AS (
            SELECT h.local, z.before >= p_from AND z.after <= p_until AND z.after - z.before = 2 * v_margin AS whole
            FROM generate_series(date_trunc('hour', p_from AT TIME ZONE p_zone - v_margin),
                                 p_until AT TIME ZONE p_zone + v_margin, interval '1 hour') AS h(local),
                 LATERAL (SELECT (h.local - v_margin) AT TIME ZONE p_zone, (h.local + v_margin) AT TIME ZONE p_zone) AS z(before, after)
            WHERE extract(hour FROM h.local)::integer = ANY (c.hours) AND extract(month FROM h.local)::integer = ANY (c.months)
              AND (extract(day FROM h.local)::integer = ANY (c.days))::integer
                  + (extract(dow FROM h.local)::integer = ANY (c.weekdays))::integer + c.either_day::integer >= 2
        ), minutes AS (
            SELECT DISTINCT i.at FROM hours h, unnest(c.minutes) AS m(n),
                   @schema@.cron_instants(h.local + m.n * interval '1 minute', p_zone, cardinality(c.hours) = 24) AS i(at)
            WHERE NOT h.whole AND i.at > p_from - interval '1 minute' AND i.at < p_until)
        SELECT (SELECT count(*) FROM hours h WHERE h.whole) * cardinality(c.minutes) * cardinality(c.seconds)
             + (SELECT count(*) FROM minutes m, unnest(c.seconds) AS s(n)
                WHERE m.at + s.n * interval '1 second' >= p_from AND m.at + s.n * interval '1 second' < p_until));
END $$;
