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
