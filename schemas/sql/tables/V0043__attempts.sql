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

-- stopping: the run was cancelled while a pod executed it, and keeps its slot until the lease has ended.
ALTER TABLE @schema@.keyed_runs DROP CONSTRAINT keyed_runs_state_check,
    ADD CONSTRAINT keyed_runs_state_check CHECK (state IN ('waiting', 'admitted', 'stopping', 'ended')) NOT VALID;

-- For the kind failure_hook. apply_isolated() refuses unknown kinds.
ALTER TABLE @schema@.followups DROP CONSTRAINT IF EXISTS followups_kind_check;

ALTER TABLE @schema@.schedules ALTER COLUMN max_attempts DROP NOT NULL; -- NULL: the handler's

-- Calls that a run registered while its handler was paused. They have no priority, so no claim reads them.
CREATE TABLE @schema@.paused_calls (
    handler      text NOT NULL,
    operation_id text NOT NULL,
    PRIMARY KEY (handler, operation_id)
);
ALTER TABLE @schema@.tool_operations DROP CONSTRAINT tool_operations_approval_check,
    ADD CONSTRAINT tool_operations_approval_check
        CHECK (CASE WHEN approval <> 'approved' OR priority IS NULL THEN status <> 'dispatching' ELSE true END) NOT VALID;

-- These gain parameters or columns.
DROP FUNCTION IF EXISTS @iface@.renew, @iface@.commit_step, @iface@.followups_due, @iface@.acquire, @iface@.claim,
    @schema@.take_again, @schema@.step_contexts;
