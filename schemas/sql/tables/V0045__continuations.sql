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

-- The run that this one started with continue_as_new.
ALTER TABLE @schema@.agent_runs ADD COLUMN IF NOT EXISTS continued_as uuid;
-- When the run's history passed half of its limit.
ALTER TABLE @schema@.run_data ADD COLUMN history_warned_at timestamptz;

-- One row for each run that continue_as_new started. The runs that it names may have been purged.
CREATE TABLE @schema@.run_links (
    run_id         uuid        PRIMARY KEY,
    continued_from uuid        NOT NULL,
    origin_run_id  uuid        NOT NULL, -- the run that the submission created, which is link 1
    origin_at      timestamptz NOT NULL, -- when it was created
    link           bigint      NOT NULL CHECK (link > 1),
    UNIQUE (origin_run_id, link)
);

-- These gain a parameter.
DROP FUNCTION IF EXISTS @iface@.commit_step, @schema@.link_children;
