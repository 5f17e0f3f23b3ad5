-- The mailbox of a task: ordered signals that outlive a run.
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

-- seq orders a task's signals by arrival. Those of earlier releases have 0 and are ordered by created_at.
CREATE SEQUENCE @schema@.signal_seq CACHE 1;
ALTER TABLE @schema@.signals
    ADD COLUMN seq         bigint NOT NULL DEFAULT 0,
    ADD COLUMN set_aside   text,  -- why no run received it; consumed_by is then the run that it is purged with
    ADD COLUMN failed_once boolean, -- a signal_or_start signal whose consumer failed; a retry may have succeeded since
    ADD COLUMN start       jsonb, -- of signal_or_start: the options of the run that it can start
    ADD COLUMN start_input jsonb, -- that run's input, encrypted for the run_id in start
    ADD COLUMN started_run uuid;  -- the retry chain that it has started
ALTER TABLE @schema@.signals ALTER COLUMN seq SET DEFAULT nextval('@schema@.signal_seq');

DROP INDEX @schema@.signals_unconsumed_idx;
CREATE INDEX signals_name_idx ON @schema@.signals (tenant_id, task_id, name, seq, created_at, signal_id) WHERE consumed_by IS NULL;
-- Only a query that repeats "seq >= 0" can use this, so a lookup by name never reads the whole mailbox.
CREATE INDEX signals_queue_idx ON @schema@.signals (tenant_id, task_id, seq, created_at, signal_id)
    WHERE consumed_by IS NULL AND seq >= 0;
-- One expression, because a separate "consumed_by IS NULL" would let stale statistics choose a full scan of signals_name_idx.
CREATE INDEX signals_bound_idx ON @schema@.signals ((CASE WHEN consumed_by IS NULL THEN coalesce(run_id, started_run) END))
    WHERE CASE WHEN consumed_by IS NULL THEN coalesce(run_id, started_run) END IS NOT NULL;
CREATE INDEX signals_run_idx ON @schema@.signals (consumed_by, name) WHERE consumed_by IS NOT NULL;
CREATE INDEX signals_failed_idx ON @schema@.signals (seq) WHERE failed_once AND purged_at IS NULL;
CREATE INDEX signals_aside_idx ON @schema@.signals (consumed_at, seq) WHERE set_aside IS NOT NULL AND purged_at IS NULL;

-- Tasks that have waiting signals and will get no run without a retry, a replay or another signal_or_start.
CREATE TABLE @schema@.stalled_tasks (
    tenant_id text NOT NULL,
    task_id   text NOT NULL,
    since     timestamptz NOT NULL,
    PRIMARY KEY (tenant_id, task_id)
);

UPDATE @schema@.signals s SET set_aside = 'unconsumed', consumed_by = r.run_id, consumed_at = r.updated_at
FROM @schema@.agent_runs r WHERE s.consumed_by IS NULL AND r.run_id = s.run_id AND r.status NOT IN ('pending', 'running');
INSERT INTO @schema@.stalled_tasks (tenant_id, task_id, since)
SELECT k.tenant_id, k.task_id, r.updated_at
FROM (SELECT DISTINCT s.tenant_id, s.task_id FROM @schema@.signals s WHERE s.consumed_by IS NULL) w
JOIN @schema@.agent_tasks k USING (tenant_id, task_id) JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id
WHERE r.status = 'failed';

ALTER TABLE @schema@.agent_runs ADD COLUMN IF NOT EXISTS continued_as uuid;
ALTER TABLE @schema@.pod_builds ADD COLUMN signal_windows jsonb; -- by handler
ALTER TABLE @schema@.followups DROP CONSTRAINT IF EXISTS followups_kind_check;

-- These gain parameters.
DROP FUNCTION IF EXISTS @iface@.signal, @iface@.signal_or_start, @iface@.commit_step, @schema@.context_limits;
DROP FUNCTION IF EXISTS @schema@.signal_bytes, @schema@.pending_signals;
