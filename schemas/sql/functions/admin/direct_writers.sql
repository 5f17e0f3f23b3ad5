-- direct_writers() → administrators, others                                   interface; worker, operator, viewer
-- Roles that can change the tables without the interface functions, also after SET ROLE, as comma-separated lists (NULL if
-- empty). Administrators are superusers and roles that can become the owner. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.direct_writers() RETURNS TABLE (administrators text, others text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.read_committed('direct_writers');
    RETURN QUERY
    WITH tables AS MATERIALIZED (
        SELECT c.oid FROM pg_class c WHERE c.relnamespace = '@schema@'::regnamespace AND c.relkind IN ('r', 'p')
    ), privileged AS MATERIALIZED (
        SELECT r.oid, a.administrator
        FROM pg_roles r,
             -- Before PostgreSQL 16, CREATEROLE allows granting oneself any role but a superuser.
             LATERAL (SELECT r.rolsuper OR r.oid = (SELECT n.nspowner FROM pg_namespace n WHERE n.nspname = '@schema@')
                             OR (r.rolcreaterole AND current_setting('server_version_num')::integer < 160000)) a (administrator)
        WHERE a.administrator
           OR EXISTS (SELECT FROM tables t WHERE has_table_privilege(r.oid, t.oid, 'DELETE, TRUNCATE, TRIGGER')
                                              OR has_any_column_privilege(r.oid, t.oid, 'INSERT, UPDATE'))
    ), writers AS (
        SELECT quote_ident(r.rolname) AS name, bool_or(p.administrator) AS administrator
        FROM pg_roles r JOIN privileged p ON pg_has_role(r.oid, p.oid, 'MEMBER')
        WHERE r.rolname <> '@role@owner' AND r.rolname !~ '^pg_'
        GROUP BY r.rolname
    )
    SELECT string_agg(w.name, ', ' ORDER BY w.name) FILTER (WHERE w.administrator),
           string_agg(w.name, ', ' ORDER BY w.name) FILTER (WHERE NOT w.administrator)
    FROM writers w;
END
$$;
