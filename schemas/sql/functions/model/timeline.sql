-- The server's WAL timeline, which changes at a promotion.

-- timeline_of: the timeline of the WAL that this primary writes; NULL on a standby. Storage mode calls no WAL function, and
-- keeps the timeline that it began with.
CREATE OR REPLACE FUNCTION @schema@.timeline_of(p_mode text, p_known bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RETURN NULL;
    ELSIF p_mode = 'storage' THEN
        RETURN p_known;
    END IF;
    RETURN ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::bigint;
END $$;

-- server_timeline() → bigint: timeline_of() this installation.
CREATE OR REPLACE FUNCTION @schema@.server_timeline() RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT @schema@.timeline_of(c.failover_mode, c.timeline) FROM @schema@.control c);
END
$$;
