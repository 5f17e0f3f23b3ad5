-- The queues of handlers and tools, for the findings: how long they are, what limits them, and whether they shrink.
-- Internal. The work of paused tenants is left out, and a count stops at queue_cap().

CREATE OR REPLACE FUNCTION @schema@.queue_cap() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 100000;

-- handler_queues: the ready runs of each handler that has some.
CREATE OR REPLACE FUNCTION @schema@.handler_queues() RETURNS TABLE (name text, queued bigint, since timestamptz)
LANGUAGE plpgsql VOLATILE @plan_queue@ AS $$
DECLARE
    v_paused text[] := @schema@.paused_tenants();
BEGIN
    IF v_paused = '{}' THEN
        RETURN QUERY SELECT b.handler, b.ready, b.oldest FROM @schema@.ready_by_handler() b;
        RETURN;
    END IF;
    RETURN QUERY
    SELECT h.name, count(*), min(x.since) FROM unnest(@schema@.ready_handlers()) AS h(name)
    CROSS JOIN LATERAL @schema@.ready_lanes(h.name) AS w(lane)
    CROSS JOIN LATERAL (SELECT y.since, y.tenant_id FROM @schema@.ready y
                        WHERE y.handler = h.name AND y.lane = w.lane AND y.priority IS NOT NULL
                        LIMIT @schema@.queue_cap()) x
    WHERE x.tenant_id <> ALL (v_paused) GROUP BY h.name;
END $$;

-- tool_queues: the calls that were never sent, and wait for neither an approval nor another call. by_key: the oldest
-- waits for the rate limit of its key.
CREATE OR REPLACE FUNCTION @schema@.tool_queues()
RETURNS TABLE (name text, queued bigint, since timestamptz, by_key boolean)
LANGUAGE plpgsql VOLATILE @plan_queue@ AS $$
DECLARE
    v_paused text[] := @schema@.paused_tenants();
BEGIN
    RETURN QUERY
    SELECT t.name, count(*), min(c.since), (min(c.since) FILTER (WHERE c.priority IS NULL) = min(c.since)) IS TRUE
    FROM unnest(@schema@.open_tools()) AS t(name)
    CROSS JOIN LATERAL (
        SELECT greatest(o.created_at, o.approved_at) AS since, o.priority, o.operation_id,
               o.approval IS DISTINCT FROM 'pending' AND o.after_operation IS NULL
                   AND (o.priority IS NOT NULL OR o.declaration ? 'rate_key') AS is_due
        FROM @schema@.tool_operations o WHERE o.status = 'prepared' AND o.tool_name = t.name
        LIMIT @schema@.queue_cap()) c
    WHERE NOT starts_with(t.name, 'holdfast.') AND c.is_due AND split_part(c.operation_id, '/', 1) <> ALL (v_paused)
    GROUP BY t.name;
END $$;

-- queue_lengths: the value of activity.queues. It maps "handler NAME", "keys NAME" and "tool NAME" to a length.
CREATE OR REPLACE FUNCTION @schema@.queue_lengths() RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_object_agg(q.name, q.queued), '{}')
            FROM (SELECT 'handler ' || h.name, h.queued FROM @schema@.handler_queues() h
                  UNION ALL
                  SELECT 'keys ' || k.key, (k.value ->> 'waiting')::bigint
                  FROM jsonb_each(@schema@.count_key_backlog()) k
                  UNION ALL
                  SELECT 'tool ' || t.name, t.queued FROM @schema@.tool_queues() t) AS q(name, queued));
END $$;

-- queue_trend: {trend, before, seconds}, or {} without a sample. It looks back half as far as the oldest item has
-- waited, and at most ten minutes. So it sees neither the burst that filled the queue, nor only the pause between two
-- long jobs.
CREATE OR REPLACE FUNCTION @schema@.queue_trend(p_queue text, p_queued bigint, p_since timestamptz) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
DECLARE
    v_from   timestamptz := now() - least((now() - p_since) / 2, interval '10 min');
    v_at     timestamptz;
    v_before bigint;
BEGIN
    SELECT a.at + interval '5 s', coalesce((a.queues ->> p_queue)::bigint, 0) INTO v_at, v_before
    FROM @schema@.activity a
    WHERE a.at >= v_from - interval '15 s' AND a.at < now() - interval '15 s' AND a.queues IS NOT NULL
    ORDER BY a.at LIMIT 1;
    IF NOT FOUND OR (p_queued = v_before AND p_queued = @schema@.queue_cap()) THEN
        RETURN '{}';
    END IF;
    RETURN jsonb_build_object('before', v_before, 'seconds', round(extract(epoch FROM now() - v_at)), 'trend',
        CASE WHEN p_queued < v_before THEN 'shrinking' WHEN p_queued > v_before THEN 'growing' ELSE 'steady' END);
END $$;

-- handler_bottleneck: {limit, value, others} for a handler with ready runs. The limit is max_concurrency, rate_limit,
-- slots, shared_slots (with the handlers "others" of the same worker), or NULL if none is known.
CREATE OR REPLACE FUNCTION @schema@.handler_bottleneck(p_handler text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    m          @schema@.handler_limits := (SELECT x FROM @schema@.handler_limits x WHERE x.handler = p_handler);
    v_siblings text[] := ARRAY(SELECT unnest(b.handlers) FROM @schema@.pod_builds b
                               WHERE b.expires_at > now() AND NOT b.program AND p_handler = ANY (b.handlers));
    u          record;
    v_limit    text;
BEGIN
    SELECT sum(s.slots) FILTER (WHERE s.handler = p_handler) AS slots, sum(s.running) AS shared,
           sum(s.running) FILTER (WHERE s.handler = p_handler) AS running,
           array_agg(DISTINCT s.handler) FILTER (WHERE s.handler <> p_handler AND s.running > 0) AS others
    INTO u FROM @schema@.pod_slots() s WHERE s.handler = ANY (v_siblings || p_handler);
    -- Between two claims no limit is reached exactly, so the last two cases name the likeliest.
    v_limit := CASE
        WHEN u.running >= m.max_concurrency THEN 'max_concurrency'
        WHEN @schema@.handler_tokens(m, clock_timestamp()) < m.burst AND m.tokens < 1 THEN 'rate_limit'
        WHEN u.running >= u.slots THEN 'slots'
        WHEN u.shared >= u.slots THEN 'shared_slots'
        WHEN m.max_concurrency IS NOT NULL THEN 'max_concurrency'
        WHEN m.rate_per_s IS NOT NULL THEN 'rate_limit'
        WHEN u.others IS NOT NULL THEN 'shared_slots' END;
    RETURN jsonb_build_object('limit', v_limit, 'others', u.others, 'value',
        CASE v_limit WHEN 'max_concurrency' THEN m.max_concurrency WHEN 'rate_limit' THEN m.rate_per_s
                     ELSE u.slots END);
END $$;

-- tool_bottleneck: {limit, value}. The limit is key_rate, rate_limit, max_in_flight_total, max_in_flight (of all pods
-- together), or NULL if none is known.
CREATE OR REPLACE FUNCTION @schema@.tool_bottleneck(p_tool text, p_by_key boolean) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_default constant integer := 100; -- of max_in_flight; a lower one was declared
    m @schema@.tool_limits := (SELECT x FROM @schema@.tool_limits x WHERE x.tool_name = p_tool);
    u record;
BEGIN
    SELECT sum((p.tool_slots -> p_tool)::integer)::integer AS slots, min((p.tool_slots -> p_tool)::integer) AS lowest
    INTO u FROM @schema@.pod_reports p WHERE p.expires_at > now();
    RETURN CASE
        WHEN p_by_key THEN jsonb_build_object('limit', 'key_rate')
        WHEN m.rate_per_s IS NOT NULL AND m.tokens < 1
            THEN jsonb_build_object('limit', 'rate_limit', 'value', m.rate_per_s)
        WHEN m.max_in_flight <= coalesce(u.slots, m.max_in_flight)
            THEN jsonb_build_object('limit', 'max_in_flight_total', 'value', m.max_in_flight)
        WHEN u.lowest < v_default OR @schema@.in_flight(p_tool, coalesce(u.slots, 0), now()) >= u.slots
            THEN jsonb_build_object('limit', 'max_in_flight', 'value', u.slots)
        WHEN m.rate_per_s IS NOT NULL THEN jsonb_build_object('limit', 'rate_limit', 'value', m.rate_per_s)
        ELSE '{}' END;
END $$;

-- old_queues: [{kind, name, queued, since}] of the queues whose oldest item has waited for a minute, each with the
-- fields of its trend and bottleneck. The kind is handler, tool, or keys for a handler's runs that wait behind keys.
CREATE OR REPLACE FUNCTION @schema@.old_queues() RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT to_jsonb(q) - 'by_key' || @schema@.queue_trend(q.kind || ' ' || q.name, q.queued, q.since)
               || CASE q.kind WHEN 'handler' THEN @schema@.handler_bottleneck(q.name)
                              WHEN 'tool' THEN @schema@.tool_bottleneck(q.name, q.by_key) ELSE '{}' END
        FROM (SELECT 'tool' AS kind, t.* FROM @schema@.tool_queues() t
              UNION ALL
              SELECT 'handler', h.*, false FROM @schema@.handler_queues() h
              UNION ALL
              SELECT 'keys', k.key, (k.value ->> 'waiting')::bigint, (k.value ->> 'since')::timestamptz, false
              FROM jsonb_each(@schema@.count_key_backlog()) k) q
        WHERE q.since <= now() - interval '1 minute' ORDER BY q.since));
END $$;
