-- Locking the altered tables one by one would deadlock with running pods, so lock all of them now,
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

-- Debezium publishes all tables by default, and PostgreSQL then refuses to update or delete the rows of a table without a key.
DO $$
DECLARE
    v_table regclass;
BEGIN
    FOR v_table IN
        SELECT c.oid FROM pg_catalog.pg_class c
         WHERE c.relnamespace = '@schema@'::regnamespace AND c.relkind = 'r' AND c.relpersistence = 'p' AND c.relreplident = 'd'
           AND NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indisprimary)
    LOOP
        EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', v_table);
    END LOOP;
END $$;
