-- Facts about the database for doctor, status and the gauges, at a cost that does not grow with the data.

-- vacuum_horizon() → {transactions, holder, held_back}: the age of the oldest snapshot, transaction or replication slot that
-- keeps vacuum from removing this database's dead rows. The threshold is about 10,000 runs, which doubles the cost of a run.
-- Reads only columns that every role may see. Internal.
CREATE OR REPLACE FUNCTION @schema@.vacuum_horizon() RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (
        SELECT jsonb_build_object('transactions', age(h.xid), 'holder', h.holder, 'held_back', age(h.xid) > 50000)
          FROM (SELECT x.xid, x.rank, format('%s of pid %s (%s)', x.kind, a.pid,
                                             concat_ws(', ', 'login ' || a.usename, nullif(a.application_name, '')))
                  FROM pg_stat_activity a,
                       -- Every snapshot is as old as the oldest transaction of any database, so that ranks first.
                       LATERAL (VALUES (a.backend_xid, 1, 'the transaction'),
                                       (CASE WHEN a.datid IS NULL THEN a.backend_xmin END, 3, 'the standby feedback'),
                                       (CASE WHEN a.datname = current_database() THEN a.backend_xmin END, 2, 'the snapshot')
                               ) x (xid, rank, kind)
                 WHERE a.pid NOT IN (SELECT v.pid FROM pg_stat_progress_vacuum v)
                UNION ALL SELECT p.transaction, 1, format('the prepared transaction %L', p.gid) FROM pg_prepared_xacts p
                UNION ALL SELECT s.xmin, 3, 'the replication slot ' || s.slot_name FROM pg_replication_slots s
               ) h (xid, rank, holder)
         WHERE h.xid IS NOT NULL ORDER BY age(h.xid) DESC, h.rank LIMIT 1);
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
-- {vacuum, outages, has_roles, key_backlog, failing, service_work, purge_lag_seconds}, and with "keys" also {keys, toast}.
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
                                           'has_roles', current_user = '@role@owner', 'failing', @schema@.failing_counts(),
                                           'has_losses', @schema@.has_losses(), 'service_work', @schema@.service_work(),
                                           'key_backlog', (SELECT jsonb_object_agg(k.handler, to_jsonb(k)) FROM @schema@.key_backlog() k),
                                           'purge_lag_seconds', @schema@.purge_lag(),
                                           'toast', CASE WHEN p_query ? 'keys' THEN @schema@.toast_use() END,
                                           'keys', CASE WHEN p_query ? 'keys' THEN @schema@.sampled_keys() END);
END $$;
