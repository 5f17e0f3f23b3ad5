-- Facts about the database for doctor, status and the gauges, at a cost that does not grow with the data.

-- vacuum_horizon() → {transactions, seconds, dead_rows, holder, held_back} of oldest_xid(). The seconds and dead rows
-- count from the sweep's first note after it began. The thresholds are about 10,000 runs, which doubles the cost of a
-- run. Internal.
CREATE OR REPLACE FUNCTION @schema@.vacuum_horizon() RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    h         record := @schema@.oldest_xid();
    v_xid     bigint := @schema@.next_xid() - h.o_age;
    v_seconds bigint;
    v_dead    bigint;
BEGIN
    SELECT extract(epoch FROM clock_timestamp() - n.at), @schema@.dead_rows_made() - n.dead_rows INTO v_seconds, v_dead
      FROM @schema@.horizon_notes n WHERE n.xid > v_xid AND n.xid <= v_xid + h.o_age ORDER BY n.xid LIMIT 1;
    RETURN CASE WHEN h.o_age IS NOT NULL THEN jsonb_build_object(
        'transactions', h.o_age, 'holder', h.o_holder, 'seconds', greatest(v_seconds, 0),
        'dead_rows', greatest(v_dead, 0),
        'held_back', h.o_age > 50000 OR (v_seconds >= 30 AND v_dead > 50000) IS TRUE) END;
END $$;

-- sampled_keys() → the encryption keys of the oldest and newest runs, of waiting and ready runs, and of schedules. A key is in use
-- for a period, so these show a key that was removed too early or is not declared yet. sealed_keys() reads everything. Internal.
CREATE OR REPLACE FUNCTION @schema@.sampled_keys() RETURNS text[]
LANGUAGE plpgsql STABLE @plan_purge@ AS $$
DECLARE
    v_size constant integer := 25;
    v_runs uuid[] := ARRAY(
        (SELECT r.run_id FROM @schema@.agent_runs r WHERE r.created_at > '-infinity' ORDER BY r.created_at LIMIT v_size)
        UNION (SELECT r.run_id FROM @schema@.agent_runs r WHERE r.created_at > '-infinity' ORDER BY r.created_at DESC LIMIT v_size)
        UNION (SELECT r.run_id FROM @schema@.agent_runs r WHERE num_nulls(r.wait_mode) = 0 AND r.has_waited ORDER BY r.created_at LIMIT v_size)
        UNION (SELECT y.run_id FROM @schema@.ready y ORDER BY y.run_id LIMIT v_size));
BEGIN
    RETURN ARRAY(
        SELECT DISTINCT k.name
          FROM (SELECT d.input FROM @schema@.run_data d WHERE d.run_id = ANY (v_runs)
                UNION ALL SELECT d.output FROM @schema@.run_data d WHERE d.run_id = ANY (v_runs)
                UNION ALL SELECT r.checkpoint FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs)
                UNION ALL (SELECT s.input FROM @schema@.schedules s LIMIT v_size)) v (value),
               unnest(CASE WHEN pg_column_size(v.value) < 65536 THEN @schema@.keys_of(v.value) END) k (name)
         ORDER BY 1);
END $$;

-- toast_use() → {table, values}: an upper estimate of the most out-of-line values in one table. Each takes one of 2^32 identifiers,
-- and at least one chunk. No table has more than four large values in a row. Internal.
CREATE OR REPLACE FUNCTION @schema@.toast_use() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT to_jsonb(x) FROM (
        SELECT c.relname AS "table", least(greatest(k.reltuples, pg_stat_get_live_tuples(k.oid)),
                                           4 * greatest(c.reltuples, pg_stat_get_live_tuples(c.oid)))::bigint AS "values"
          FROM pg_class c JOIN pg_class k ON k.oid = c.reltoastrelid
         WHERE c.relnamespace = '@schema@'::regnamespace ORDER BY 2 DESC, 1 LIMIT 1) x);
END $$;

-- admin_health(p_query) → document                                      interface; worker, operator, viewer
--
-- {vacuum, outages, has_roles, key_backlog, failing, service_work, overdue_schedules, purge_lag_seconds}, and with
-- "keys" also {keys, toast}.
-- Errors: 25001. Locks: wait_counts (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.admin_health(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
BEGIN
    PERFORM @schema@.read_committed('admin_health');
    RETURN QUERY SELECT jsonb_build_object('vacuum', @schema@.vacuum_horizon(), 'outages', @schema@.outages(),
                                           'throttled', @schema@.kafka_throttling(),
                                           'has_roles', current_user = '@role@owner', 'failing', @schema@.failing_counts(),
                                           'has_losses', @schema@.has_losses(), 'service_work', @schema@.service_work(),
                                           'build_runs', @schema@.build_gauges(),
                                           'overdue_schedules', @schema@.overdue_schedules(),
                                           'key_backlog', (SELECT jsonb_object_agg(k.handler, to_jsonb(k)) FROM @schema@.key_backlog() k),
                                           'purge_lag_seconds', @schema@.purge_lag(),
                                           'toast', CASE WHEN p_query ? 'keys' THEN @schema@.toast_use() END,
                                           'keys', CASE WHEN p_query ? 'keys' THEN @schema@.sampled_keys() END);
END $$;
