-- The tenants that have tasks, and whose turn it is.

-- turn_setting: the session setting that holds the tenant served last. A table would make claims contend for its rows.
CREATE OR REPLACE FUNCTION @schema@.turn_setting(p_handler text, p_priority integer) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN 'holdfast.turn_' || to_hex(hashtextextended(p_handler, p_priority));

-- Every tenant that has a task, with one index probe each.
CREATE OR REPLACE FUNCTION @schema@.tenants() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE tenants (id) AS (
            SELECT min(k.tenant_id) FROM @schema@.agent_tasks k
            UNION ALL
            SELECT (SELECT min(k.tenant_id) FROM @schema@.agent_tasks k WHERE k.tenant_id > t.id) FROM tenants t WHERE t.id IS NOT NULL)
        SELECT id FROM tenants WHERE id IS NOT NULL);
END $$;
