-- installation(p_query) → document                                                  interface; worker, operator, viewer
--
-- Returns {id, is_new}. A database is new until a pod has started on it or an operator has accepted its topics.
-- The ID is null until failover_topics() has been called.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.installation(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
BEGIN
    PERFORM @schema@.read_committed('installation'), p_query;
    -- Releases before 0.6.0 recorded no prefix, but a database that has had an event has been used. So has a backup
    -- from before its first event, once a recovery has found its lost runs in Kafka.
    RETURN QUERY
    SELECT jsonb_build_object('id', v.installation_id,
                              'is_new', v.topics_prefix IS NULL AND NOT events.is_called
                                        AND NOT EXISTS (SELECT FROM @schema@.lost_runs))
    FROM @schema@.recovery v, @schema@.outbox_seq events WHERE v.the_one;
END $$;
