-- Locks the tables together, because locking them one by one would deadlock with running pods.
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

-- held: the call of a retry may repeat an effect of an earlier run.
-- quiet: it is not in the inbox yet, because the run may still adopt those effects.
ALTER TABLE @schema@.pending_approvals
    ADD COLUMN held  boolean NOT NULL DEFAULT false,
    ADD COLUMN quiet boolean NOT NULL DEFAULT false;
CREATE INDEX pending_approvals_quiet_idx ON @schema@.pending_approvals (requested_at) WHERE quiet;

-- accounted: the call targets for which a retry has no earlier effect left to adopt. It only saves a search.
-- diverged: the last build that tried could not replay the run.
ALTER TABLE @schema@.agent_runs
    ADD COLUMN accounted text[],
    ADD COLUMN diverged  boolean;

-- It gains a parameter.
DROP FUNCTION IF EXISTS @schema@.register_intents;
