-- add_routes(p_topics): creates the routes that are missing, in a fixed order so that two callers cannot deadlock.
CREATE OR REPLACE FUNCTION @schema@.add_routes(p_topics text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.relay_routes (topic)
    SELECT t.topic FROM (SELECT DISTINCT unnest(p_topics)) t (topic)
     WHERE NOT EXISTS (SELECT FROM @schema@.relay_routes r WHERE r.topic = t.topic)
     ORDER BY t.topic
        ON CONFLICT (topic) DO NOTHING;
END $$;

-- routes_of_events(p_run_ids, p_tenants, p_types) → the route of each event, or NULL for the results topic.
-- The type 'publish/TOPIC' marks a message for TOPIC. A tenant's route wins, because a handler's topic is shared by tenants.
CREATE OR REPLACE FUNCTION @schema@.routes_of_events(p_run_ids uuid[], p_tenants text[], p_types text[]) RETURNS integer[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_topics text[] := ARRAY(SELECT substr(t, 9) FROM unnest(p_types) t WHERE starts_with(t, 'publish/'));
BEGIN
    IF cardinality(v_topics) > 0 THEN
        PERFORM @schema@.add_routes(v_topics);
    END IF;
    RETURN ARRAY(
        SELECT CASE WHEN starts_with(e.type, 'publish/')
                    THEN (SELECT r.shard FROM @schema@.relay_routes r WHERE r.topic = substr(e.type, 9))
                    ELSE coalesce(
                        (SELECT max(r.shard) FROM @schema@.relay_routes r WHERE r.selector = 'tenant:' || e.tenant_id),
                        (SELECT max(r.shard) FROM @schema@.relay_routes r
                          WHERE r.selector = (SELECT 'handler:' || a.handler FROM @schema@.agent_runs a WHERE a.run_id = e.run_id))) END
          FROM unnest(p_run_ids, p_tenants, p_types) WITH ORDINALITY e (run_id, tenant_id, type, ord)
         ORDER BY e.ord);
END $$;

-- relay_routes(p_topics[], p_selectors[]) → shard, topic                     interface; worker
--
-- A relay declares the routes of its configuration, every few seconds, and learns which routes to serve: those that any pod
-- has declared within a minute, and those that still have events. Result events follow a selector until no pod has declared
-- it for a minute, so pods that differ during a deploy do not switch it on and off.
-- Errors: 22023 for arrays of unequal length or more than 64 topics, 25001.
-- Locks: routes (SKIP LOCKED). Tables: relay_routes, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.relay_routes(p_topics text[], p_selectors text[])
RETURNS TABLE (shard integer, topic text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_queue@
AS $$
#variable_conflict use_column
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('relay_routes');
    IF (cardinality(p_topics) = cardinality(p_selectors) AND cardinality(p_topics) <= 64) IS NOT TRUE THEN
        RAISE EXCEPTION 'relay_routes: give at most 64 topics, and a selector or NULL for each' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.add_routes(p_topics);
    UPDATE @schema@.relay_routes r
       SET selector = p_selectors[array_position(p_topics, r.topic)],
           wanted_at = CASE WHEN r.topic = ANY (p_topics) THEN t ELSE r.wanted_at END
     WHERE r.shard = ANY (ARRAY(
               SELECT x.shard FROM @schema@.relay_routes x
                WHERE CASE WHEN x.topic = ANY (p_topics) THEN x.wanted_at NOT BETWEEN t - interval '15 seconds' AND t
                           ELSE x.selector IS NOT NULL AND x.wanted_at < t - interval '1 minute' END
                  FOR NO KEY UPDATE SKIP LOCKED));
    RETURN QUERY
    SELECT r.shard, r.topic FROM @schema@.relay_routes r
     WHERE r.topic = ANY (p_topics) OR r.wanted_at >= t - interval '1 minute'
        OR EXISTS (SELECT FROM @schema@.outbox_events e WHERE e.shard = r.shard OFFSET 0)
     ORDER BY r.shard;
END
$$;
