-- Counts of ready runs, at a cost that stops growing with the queue. Internal.

-- ready_sample: the fraction of the queue that has 2,000 pages, which is about 150,000 runs; 1 for a smaller queue.
CREATE OR REPLACE FUNCTION @schema@.ready_sample() RETURNS double precision
LANGUAGE sql VOLATILE
RETURN 2000.0 / greatest(2000, pg_relation_size('@schema@.ready') / current_setting('block_size')::integer);

-- ready_handlers: the handlers that have ready runs, with one index probe each.
CREATE OR REPLACE FUNCTION @schema@.ready_handlers() RETURNS text[]
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE h(name) AS (
            SELECT text ''
            UNION ALL
            SELECT (SELECT y.handler FROM @schema@.ready y WHERE y.handler > h.name ORDER BY y.handler LIMIT 1) FROM h WHERE h.name IS NOT NULL)
        SELECT h.name FROM h WHERE h.name <> '');
END $$;

-- ready_front: counts up to p_limit of a handler's ready runs.
CREATE OR REPLACE FUNCTION @schema@.ready_front(p_handler text, p_limit integer, OUT ready bigint, OUT oldest timestamptz)
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    SELECT count(*), min(f.since) INTO ready, oldest FROM (SELECT y.since FROM @schema@.ready y WHERE y.handler = p_handler LIMIT p_limit) f;
END $$;

-- oldest_ready: since when the longest-waiting run of a lane is ready. It reads the first run of each priority and
-- tenant, or all of the handler's runs if those are more than 2,000.
CREATE OR REPLACE FUNCTION @schema@.oldest_ready(p_handler text, p_lane text) RETURNS timestamptz
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
DECLARE
    v_priority integer; -- NULL, that of paused tenants, comes first
    v_tenant   text := '';
    v_since    timestamptz;
    v_oldest   timestamptz;
BEGIN
    FOR n IN 1 .. 2000 LOOP
        IF v_priority IS NULL THEN
            SELECT y.tenant_id, y.since INTO v_tenant, v_since FROM @schema@.ready y
            WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority IS NULL AND y.tenant_id > v_tenant
            ORDER BY y.priority DESC, y.tenant_id, y.since LIMIT 1;
        ELSE
            SELECT y.tenant_id, y.since INTO v_tenant, v_since FROM @schema@.ready y
            WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority = v_priority AND y.tenant_id > v_tenant
            ORDER BY y.tenant_id, y.since LIMIT 1;
        END IF;
        IF NOT FOUND THEN
            SELECT y.priority, y.tenant_id, y.since INTO v_priority, v_tenant, v_since FROM @schema@.ready y
            WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority < coalesce(v_priority, 2147483648)
            ORDER BY y.priority DESC, y.tenant_id, y.since LIMIT 1;
            IF NOT FOUND THEN
                RETURN v_oldest;
            END IF;
        END IF;
        v_oldest := least(v_oldest, v_since);
    END LOOP;
    RETURN @schema@.oldest_by_page(p_handler);
END $$;

CREATE OR REPLACE FUNCTION @schema@.oldest_by_page(p_handler text) RETURNS timestamptz
LANGUAGE plpgsql STABLE @plan_by_page@ AS $$
BEGIN
    RETURN (SELECT min(y.since) FROM @schema@.ready y WHERE y.handler = p_handler);
END $$;

-- ready_by_handler: in a large queue, the count of a handler with 10,000 runs or more is an estimate.
CREATE OR REPLACE FUNCTION @schema@.ready_by_handler() RETURNS TABLE (handler text, ready bigint, oldest timestamptz)
LANGUAGE plpgsql VOLATILE SET enable_seqscan = on SET jit = off AS $$
DECLARE
    v_exact  constant integer := 10000;
    v_sample double precision := @schema@.ready_sample();
BEGIN
    IF v_sample = 1 THEN
        RETURN QUERY SELECT y.handler, count(*), min(y.since) FROM @schema@.ready y GROUP BY y.handler;
        RETURN;
    END IF;
    RETURN QUERY
    WITH sampled AS MATERIALIZED (
        SELECT y.handler, (count(*) / v_sample)::bigint AS ready
        FROM @schema@.ready y TABLESAMPLE SYSTEM (100 * v_sample) REPEATABLE (0) GROUP BY y.handler)
    SELECT h.name, greatest(f.ready, CASE WHEN f.ready = v_exact THEN s.ready END),
           CASE WHEN f.ready = v_exact THEN (SELECT min(@schema@.oldest_ready(h.name, lane))
                                             FROM @schema@.ready_lanes(h.name) AS lane) ELSE f.oldest END
    FROM unnest(@schema@.ready_handlers()) AS h(name) CROSS JOIN LATERAL @schema@.ready_front(h.name, v_exact) f
    LEFT JOIN sampled s ON s.handler = h.name;
END $$;

-- served_queues: the lanes of these handlers, except those that are left behind.
CREATE OR REPLACE FUNCTION @schema@.served_queues(p_handlers text[]) RETURNS TABLE (handler text, lane text)
LANGUAGE sql STABLE AS $$
    SELECT h.name, w.lane FROM unnest(p_handlers) AS h(name), @schema@.ready_lanes(h.name) AS w(lane)
    WHERE w.lane = '' OR NOT @schema@.is_left_behind(w.lane, 'handler', h.name)
$$;

-- claimable_runs: counts up to p_limit ready runs of these handlers, and of p_tenant unless it is NULL. Those of paused
-- tenants do not count, nor do those that are left behind.
CREATE OR REPLACE FUNCTION @schema@.claimable_runs(p_handlers text[], p_tenant text, p_limit bigint) RETURNS bigint
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    IF p_tenant IS NULL THEN
        RETURN (SELECT count(*) FROM (
            SELECT FROM @schema@.served_queues(p_handlers) q CROSS JOIN LATERAL (
                SELECT FROM @schema@.ready y WHERE y.handler = q.handler AND y.lane = q.lane AND y.priority IS NOT NULL
                OFFSET 0) x LIMIT p_limit) c);
    END IF;
    RETURN (
        WITH RECURSIVE queues(handler, lane, priority) AS (
            SELECT s.handler, s.lane, 2147483648 FROM @schema@.served_queues(p_handlers) s
            UNION ALL
            SELECT q.handler, q.lane, (SELECT y.priority::bigint FROM @schema@.ready y
                                       WHERE y.handler = q.handler AND y.lane = q.lane AND y.priority < q.priority
                                       ORDER BY y.priority DESC LIMIT 1)
            FROM queues q WHERE q.priority IS NOT NULL)
        SELECT count(*) FROM (SELECT FROM queues q CROSS JOIN LATERAL (
            SELECT FROM @schema@.ready y WHERE y.handler = q.handler AND y.lane = q.lane AND y.priority = q.priority
                                           AND y.tenant_id = p_tenant OFFSET 0) x LIMIT p_limit) c);
END $$;
