-- events_waiting(p_shards[], p_afters[], p_skip[]) → waiting                  interface; worker
--
-- Whether any of the shards has an event above its sequence in p_afters (NULL: any event), other than those in
-- p_skip. An idle relay polls with this instead of events_read().
-- It is only a hint, so it checks neither the gate nor the lease.
-- Errors: 25001. Locks: none. Tables: outbox_events.
CREATE OR REPLACE FUNCTION @iface@.events_waiting(p_shards integer[], p_afters bigint[], p_skip bigint[] DEFAULT '{}')
RETURNS TABLE (waiting boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_queue@
AS $$
BEGIN
    PERFORM @schema@.read_committed('events_waiting');
    waiting := false;
    FOR i IN 1 .. coalesce(cardinality(p_shards), 0) LOOP
        waiting := EXISTS (SELECT FROM @schema@.outbox_events e
                           WHERE e.shard = p_shards[i] AND e.seq > coalesce(p_afters[i], 0)
                             AND e.seq <> ALL (p_skip));
        EXIT WHEN waiting;
    END LOOP;
    RETURN NEXT;
END
$$;
