-- A keyed event reaches a run as a signal whose name combines the event's name and key. Internal.

-- keyed_name: NAME@KEY. Spaces are escaped because they separate the names of a wait. A sender of signals cannot use '@'.
CREATE OR REPLACE FUNCTION @schema@.keyed_name(p_name text, p_key text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN p_name || '@' || replace(replace(p_key, '%', '%25'), ' ', '%20');

CREATE OR REPLACE FUNCTION @schema@.event_key(p_keyed_name text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN replace(replace(substr(p_keyed_name, strpos(p_keyed_name, '@') + 1), '%20', ' '), '%25', '%');

-- event_lock: the advisory lock of a name. Names share 128 locks, so that a large batch cannot fill the lock table.
CREATE OR REPLACE FUNCTION @schema@.event_lock(p_tenant text, p_name text) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN hashtextextended('holdfast events @schema@', 0) # (hashtext(p_tenant || '/' || p_name) & 127);

-- lock_event_names: a transaction that stores an event takes the lock exclusively, and one that starts to wait shares it. The
-- later of the two therefore sees the row of the earlier. A holder must not wait for a task, run or operation.
CREATE OR REPLACE FUNCTION @schema@.lock_event_names(p_tenants text[], p_names text[], p_exclusive boolean) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM CASE WHEN p_exclusive THEN pg_advisory_xact_lock(k.id) ELSE pg_advisory_xact_lock_shared(k.id) END
    FROM (SELECT DISTINCT @schema@.event_lock(u.tenant_id, u.name) AS id FROM unnest(p_tenants, p_names) AS u(tenant_id, name)
          ORDER BY 1 OFFSET 0) k;
END $$;
