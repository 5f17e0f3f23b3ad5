-- The upgrade from 0.1.0 alters most tables. Locking them one by one would deadlock with running pods, so lock all of them now,
-- and start over after a long wait or a deadlock. Most calls read control first and so wait without other locks.
DO $$
DECLARE
    v_timeout text := current_setting('lock_timeout');
    v_until   timestamptz := clock_timestamp() + nullif(v_timeout::interval, '0');
    v_tables  text := (SELECT string_agg(c.oid::regclass::text, ', ' ORDER BY c.relname <> 'control', c.oid)
                       FROM pg_catalog.pg_class c WHERE c.relnamespace = '@schema@'::regnamespace AND c.relkind IN ('r', 'v'));
BEGIN
    LOOP
        BEGIN
            SET LOCAL lock_timeout = '1200ms'; -- long enough for PostgreSQL to cancel an autovacuum
            EXECUTE 'LOCK TABLE ' || v_tables;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() > v_until THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', v_timeout, true);
END $$;

-- Pods whose death PostgreSQL can detect (functions/presence.sql). Unlogged on purpose: crash recovery and promotion close
-- every connection, and they also empty this table, so they do not look like the death of every pod.
CREATE UNLOGGED TABLE @schema@.pod_presence (
    process_id    text        PRIMARY KEY, -- process_of() of every owner that the pod uses
    pod           text        NOT NULL,
    grace_ms      bigint      NOT NULL,
    server_start  timestamptz NOT NULL,    -- a clean restart keeps the rows; this invalidates them
    missing_since timestamptz              -- when another pod first found the connection closed
);
