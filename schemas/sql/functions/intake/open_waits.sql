-- What a run waits for, and up to which time its signals are known to be complete. Internal.

-- track_waits: the new open_waits of an SDK run. Its stored wait has neither the exact deadlines nor the waits that are open
-- while a step executes, so the pod passes what each commit's journal entries start and end.
--   p_changes  [{action, until} or {action, done}]; until is in Unix milliseconds
--   p_parks    the commit stores a wait for p_signals until p_until, which shows what the function still awaits
-- An item is {id, signal, hash, until, idle}. A sleep has no signal, and a keyed event's is NAME@, so no key is stored.
-- idle: not awaited at the last park. The function may await it later, so its own timeout still waits for intake.
-- A signal wait that ends beside a sleep leaves an idle item with the sleep's id and deadline, because a loop may race that sleep
-- against the next signal after a step or call.
CREATE OR REPLACE FUNCTION @schema@.track_waits(p_open jsonb, p_changes jsonb, p_parks boolean, p_signals text,
    p_until timestamptz, t timestamptz) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_awaited bigint[] := ARRAY(SELECT hashtextextended(unnest(string_to_array(p_signals, ' ')), 0));
    -- No earlier deadline is awaited. The stored wait ends later than the deadline by the time that the commit took.
    v_first   numeric := CASE WHEN p_until IS NULL THEN 'infinity' WHEN p_until > t THEN extract(epoch FROM p_until) * 1000 - 5000 END;
BEGIN
    RETURN (
        WITH changes AS (
            SELECT hashtextextended(c.item ->> 'action', 0) AS id, (c.item ->> 'until')::bigint AS until, c.item ? 'done' AS done, c.n,
                   substring(regexp_replace(c.item ->> 'action', '#[0-9]+$', '') FROM '^\$signal:(.*)') AS signal
            FROM jsonb_array_elements(p_changes) WITH ORDINALITY AS c(item, n)),
        started AS (
            SELECT o.id, o.signal, o.hash, o.until, o.idle, o.n
            FROM ROWS FROM (jsonb_to_recordset(p_open) AS (id bigint, signal text, hash bigint, until bigint, idle boolean))
                 WITH ORDINALITY AS o(id, signal, hash, until, idle, n)
            UNION ALL
            SELECT c.id, regexp_replace(c.signal, '@.*', '@'), hashtextextended(c.signal, 0), c.until, false, c.n + 2000
            FROM changes c WHERE NOT c.done),
        waits AS (
            SELECT * FROM started
            UNION ALL
            SELECT DISTINCT s.id, c.signal, hashtextextended(c.signal, 0), s.until, true, s.n
            FROM changes c JOIN started s ON s.signal IS NULL AND s.n < c.n + 2000
            WHERE c.done AND c.signal NOT LIKE '%@%' AND NOT EXISTS (SELECT FROM started x WHERE x.id = s.id AND x.signal = c.signal)),
        marked AS (
            SELECT w.id, w.signal, w.hash, w.until, w.n,
                   CASE WHEN p_parks THEN (w.until < v_first OR (w.hash IS NOT NULL AND w.hash <> ALL (v_awaited))) IS TRUE ELSE w.idle END AS idle
            FROM waits w WHERE w.id NOT IN (SELECT c.id FROM changes c WHERE c.done))
        SELECT jsonb_agg(jsonb_strip_nulls(to_jsonb(k) - '{n,timed,nth}'::text[]) ORDER BY k.n)
        FROM (SELECT m.*, x.timed, row_number() OVER (PARTITION BY x.timed ORDER BY m.idle, m.signal IS NULL, m.n DESC) AS nth
              FROM marked m, LATERAL (SELECT m.signal IS NOT NULL AND m.until IS NOT NULL AND NOT m.idle) AS x(timed)
              WHERE NOT m.idle OR (m.signal IS NOT NULL AND m.until IS NOT NULL)) k
        -- The losers of races never end, so the list needs a limit. That for timeouts is the number of events a run can wait for.
        WHERE k.nth <= CASE WHEN k.timed THEN 1000 ELSE 32 END);
END $$;

-- routes_of: a topic can satisfy a wait if it has one of these routes. * stands for any signal, but not for keyed events.
-- Before the slash, it stands for any tenant.
CREATE OR REPLACE FUNCTION @schema@.routes_of(p_tenant text, p_signal text) RETURNS text[]
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_signal LIKE '%@%' THEN ARRAY[p_tenant || '/' || split_part(p_signal, '@', 1) || '@',
                                                '*/' || split_part(p_signal, '@', 1) || '@']
            ELSE ARRAY['*', p_tenant || '/*', p_tenant || '/' || p_signal, '*/' || p_signal] END;

-- intake_bounds: where the clock of an overdue run stands.
--   as_of     no later deadline may fire; t if nothing holds the run back
--   topic     the topic that as_of waits for, and needed: the horizon that it must reach. NULL if as_of waits for a stored event.
--   cutoff    the earliest awaited deadline that has passed but may not fire. Later signals must not overtake it.
--   exact     that deadline is of a sleep or signal wait. Otherwise it is the end of the stored wait, which may be a step's back-off.
--   first_due, last_due   the earliest and latest awaited deadline up to as_of
--   waived    a topic that has not been read up to last_due
CREATE OR REPLACE FUNCTION @schema@.intake_bounds(p_run_id uuid, t timestamptz, OUT as_of timestamptz, OUT topic text,
    OUT needed timestamptz, OUT cutoff timestamptz, OUT exact boolean, OUT first_due timestamptz, OUT last_due timestamptz,
    OUT waived text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r         record;
    k         record;
    v_dues    timestamptz[];
    v_until   timestamptz;
    v_event   timestamptz;
    v_certain timestamptz := 'infinity';
BEGIN
    SELECT a.tenant_id, a.open_waits, a.wait_signal, a.wait_until, a.held_revision = a.revision AS was_held INTO r
    FROM @schema@.agent_runs a WHERE a.run_id = p_run_id;
    as_of := t;
    FOR k IN
        SELECT x.topic, w.idle_until, x.read_until + @schema@.intake_grace() AS certain,
               greatest(x.read_until + @schema@.intake_grace(), x.waived_until, w.idle_until - interval '1 us',
                        CASE WHEN x.max_delay_ms = 0 THEN t END) AS horizon
        FROM (SELECT s.name, NULL FROM unnest(string_to_array(r.wait_signal, ' ')) AS s(name)
              UNION
              SELECT o.signal, CASE WHEN o.idle THEN to_timestamp(o.until / 1000.0) END
              FROM jsonb_to_recordset(r.open_waits) AS o(signal text, until bigint, idle boolean) WHERE o.signal IS NOT NULL) AS w(name, idle_until)
        JOIN @schema@.intake_topics x ON x.routes && @schema@.routes_of(r.tenant_id, w.name)
        ORDER BY x.topic
    LOOP
        IF k.horizon < least(as_of, k.idle_until) THEN
            as_of := k.horizon;
            topic := k.topic;
            needed := coalesce(k.idle_until, r.wait_until);
        END IF;
        IF k.idle_until IS NULL AND k.certain < v_certain THEN
            v_certain := k.certain;
            waived := k.topic;
        END IF;
    END LOOP;
    SELECT min(coalesce(e.sent_at, e.received_at)) - interval '1 us' INTO v_event FROM @schema@.event_waits w
    CROSS JOIN LATERAL (SELECT * FROM @schema@.keyed_events x
                        WHERE x.tenant_id = w.tenant_id AND x.name = w.name AND x.seq > w.seq ORDER BY x.seq LIMIT 1) e
    WHERE w.run_id = p_run_id;
    IF v_event < as_of THEN
        as_of := v_event;
        topic := NULL;
    END IF;

    v_dues := ARRAY(SELECT to_timestamp(o.until / 1000.0) FROM jsonb_to_recordset(r.open_waits) AS o(until bigint, idle boolean)
                    WHERE NOT o.idle AND to_timestamp(o.until / 1000.0) <= t);
    SELECT min(d) FILTER (WHERE d > as_of), min(d) FILTER (WHERE d <= as_of), max(d) FILTER (WHERE d <= as_of)
    INTO cutoff, first_due, last_due FROM unnest(v_dues) d;
    exact := cutoff IS NOT NULL;
    v_until := CASE WHEN r.wait_signal IS NOT NULL AND r.wait_until <= t THEN r.wait_until END;
    -- A handler without an SDK takes any signal that it is shown, so its cutoff outlasts the hold.
    IF v_until > as_of OR (r.was_held AND r.open_waits IS NULL) THEN
        cutoff := least(cutoff, v_until);
    END IF;
    IF r.open_waits IS NULL AND v_until <= as_of THEN
        last_due := v_until;
    END IF;
    waived := CASE WHEN v_certain < last_due THEN waived END;
END $$;
