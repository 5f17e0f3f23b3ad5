-- backlog(p_limit) → ready                                                        interface; worker, operator, viewer
--
-- How many runs could be claimed now, counted no further than p_limit: what a pod before 0.7.0 asks every two seconds to see
-- whether it should go on reading. stats() answers the same number among others that cost a scan.
-- Errors: 22023, 25001. Locks: none. Tables: ready.
CREATE OR REPLACE FUNCTION @iface@.backlog(p_limit bigint)
RETURNS TABLE (ready bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET plan_cache_mode = force_generic_plan
SET jit = off
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('backlog');
    IF p_limit IS NULL OR p_limit < 0 THEN
        RAISE EXCEPTION 'backlog: invalid limit %', coalesce(p_limit::text, 'NULL') USING ERRCODE = '22023';
    END IF;
    RETURN QUERY SELECT count(*) FROM (SELECT FROM @schema@.ready y WHERE y.priority IS NOT NULL LIMIT p_limit) r;
END $$;

-- handler_backlog() → handler, ready, oldest_seconds                              interface; worker, operator, viewer
--
-- Ready runs and the longest wait of each handler. A registered handler without ready runs has a row of zeros, because
-- autoscalers treat a missing series as an error.
-- Errors: 25001. Locks: none. Tables: ready, registry.
CREATE OR REPLACE FUNCTION @iface@.handler_backlog()
RETURNS TABLE (handler text, ready bigint, oldest_seconds double precision)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET jit = off
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('handler_backlog');
    RETURN QUERY
    SELECT coalesce(b.handler, r.name), coalesce(b.ready, 0), greatest(extract(epoch FROM clock_timestamp() - b.oldest), 0)::double precision
      FROM @schema@.ready_by_handler() b
      FULL JOIN (SELECT g.name FROM @schema@.registry g WHERE g.kind = 'handler') r ON r.name = b.handler;
END $$;
