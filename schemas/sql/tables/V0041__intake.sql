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

-- The topics that can carry a signal or keyed event, and how far the pods have read each.
CREATE TABLE @schema@.intake_topics (
    topic        text PRIMARY KEY,
    routes       text[] NOT NULL,  -- the waits that it can satisfy; see routes_of()
    partitions   integer,          -- NULL until a pod has reached Kafka
    read_until   timestamptz NOT NULL DEFAULT '-infinity', -- every record that Kafka held at this time is stored
    waived_until timestamptz NOT NULL DEFAULT '-infinity', -- deadlines up to this time no longer wait for the topic
    max_delay_ms bigint NOT NULL,
    behind_ms    bigint NOT NULL DEFAULT 0, -- for how long the sweep has seen it behind, as of checked_at
    checked_at   timestamptz NOT NULL,
    declared_at  timestamptz NOT NULL,
    newest_pod   timestamptz NOT NULL       -- start of the newest pod that declared it
) WITH (fillfactor = 20);

-- End offsets of a partition and when they were seen, oldest first. Unlogged, because a lost mark only delays read_until.
CREATE UNLOGGED TABLE @schema@.intake_partitions (
    topic       text NOT NULL,
    partition   integer NOT NULL,
    read_until  timestamptz NOT NULL,
    ends        bigint[] NOT NULL,
    times       timestamptz[] NOT NULL,
    reported_at timestamptz NOT NULL,
    PRIMARY KEY (topic, partition)
) WITH (fillfactor = 20);

-- Runs to look at again when the topic has been read up to due_at. Written under the run's lock; a row can outlive its wait.
CREATE TABLE @schema@.held_timeouts (
    run_id uuid PRIMARY KEY,
    topic  text NOT NULL,
    due_at timestamptz NOT NULL
);
CREATE INDEX held_timeouts_topic_idx ON @schema@.held_timeouts (topic, due_at);

-- Timeouts that fired although the topic was behind, for a pod to log. Kept for an hour, so that each is logged once.
CREATE TABLE @schema@.forced_timeouts (
    run_id   uuid NOT NULL,
    due_at   timestamptz NOT NULL,
    topic    text NOT NULL,
    fired_at timestamptz NOT NULL,
    reported boolean NOT NULL DEFAULT false,
    PRIMARY KEY (run_id, due_at)
);
CREATE INDEX forced_timeouts_reported_idx ON @schema@.forced_timeouts (reported, fired_at);

-- open_waits: see track_waits(). held_revision: the revision whose wait was held back.
ALTER TABLE @schema@.agent_runs ADD COLUMN open_waits jsonb, ADD COLUMN held_revision bigint;

-- When Kafka received the record, and its TOPIC/PARTITION. NULL if it did not come through Kafka.
ALTER TABLE @schema@.signals ADD COLUMN sent_at timestamptz, ADD COLUMN sent_via text;
ALTER TABLE @schema@.keyed_events ADD COLUMN sent_at timestamptz;

-- These gain a parameter or a column.
DROP FUNCTION IF EXISTS @iface@.commit_step;
DROP FUNCTION IF EXISTS @iface@.events_read(integer[], text, bigint[], bigint[], integer[], bigint, boolean);

-- Of a task's latest run, so that another handler cannot pass as its duplicate. NULL in older rows.
ALTER TABLE @schema@.purged_runs ADD COLUMN handler text;
