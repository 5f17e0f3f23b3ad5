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
-- The build of each worker of each pod, past and present.
CREATE TABLE @schema@.pod_builds (
    process_id text        NOT NULL, -- process_of() of the pod's owners
    worker     text        NOT NULL,
    since      timestamptz NOT NULL,
    pod        text        NOT NULL,
    build      text        NOT NULL CHECK (length(build) BETWEEN 1 AND 100),
    handlers   text[]      NOT NULL,
    tools      text[]      NOT NULL,
    waits      text[]      NOT NULL, -- handlers with on_diverged = wait
    seen_at    timestamptz NOT NULL,
    expires_at timestamptz NOT NULL, -- equal to seen_at once the pod has stopped
    PRIMARY KEY (process_id, worker, since)
);
CREATE INDEX pod_builds_expires_idx ON @schema@.pod_builds (expires_at);
CREATE INDEX pod_builds_pod_idx ON @schema@.pod_builds (pod, since);

-- Builds that gave the run or call back. Claims read these rows anyway, so the usual NULL costs no lookup.
ALTER TABLE @schema@.worker_leases ADD COLUMN refused_by text[];
ALTER TABLE @schema@.tool_operations ADD COLUMN refused_by text[];

-- Runs and calls that wait for a build that can take them.
CREATE TABLE @schema@.build_waits (
    subject text PRIMARY KEY, -- a run ID, or an operation ID if kind is tool
    kind    text NOT NULL CHECK (kind IN ('handler', 'tool')),
    name    text NOT NULL,
    run_id  uuid NOT NULL,
    step    text,
    detail  text,
    builds  text[] NOT NULL
);

-- These gain a parameter.
DROP FUNCTION IF EXISTS @schema@.take_turns, @schema@.fair_share, @schema@.claim_choose, @schema@.claim_choose_tool;
