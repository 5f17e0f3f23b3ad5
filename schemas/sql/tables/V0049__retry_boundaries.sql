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

-- kept_rollback: the last rollback request that a retry replays instead of repeating the work that it undid.
-- below_retry: the run is a child, at any depth, of a retry.
-- changed_children: the retry has given a child of an earlier run another request.
ALTER TABLE @schema@.agent_runs
    ADD COLUMN kept_rollback text,
    ADD COLUMN changed_children boolean,
    ADD COLUMN below_retry   boolean;

-- since: effects that are older are not undone. NULL: all are.
ALTER TABLE @schema@.rollbacks ADD COLUMN since timestamptz;

CREATE INDEX pending_approvals_held_idx ON @schema@.pending_approvals (requested_at) WHERE held;

-- These gain a parameter.
DROP FUNCTION IF EXISTS @schema@.rollback_calls, @schema@.rollback_summary;
