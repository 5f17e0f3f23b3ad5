-- admin_disk_use(p_query) → document                                    interface; worker, operator, viewer
--
-- {tables, total_bytes}: the size of each table, largest first. data_bytes includes TOAST. The row counts are PostgreSQL's estimates.
-- Errors: 25001. Locks: each table (access share).
CREATE OR REPLACE FUNCTION @iface@.admin_disk_use(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
BEGIN
    PERFORM @schema@.read_committed('admin_disk_use');
    RETURN QUERY
    SELECT jsonb_build_object('tables', jsonb_agg(to_jsonb(t) ORDER BY t.data_bytes + t.index_bytes DESC, t.name),
                              'total_bytes', sum(t.data_bytes + t.index_bytes))
      FROM (SELECT c.relname AS name, pg_table_size(c.oid) AS data_bytes, pg_indexes_size(c.oid) AS index_bytes,
                   pg_stat_get_live_tuples(c.oid) AS live_rows, pg_stat_get_dead_tuples(c.oid) AS dead_rows
              FROM pg_class c WHERE c.relnamespace = '@schema@'::regnamespace AND c.relkind = 'r' OFFSET 0) t;
END $$;
