ALTER TABLE @schema@.control
    -- How long pods keep finished runs. NULL: forever.
    ADD COLUMN run_keep_ms bigint CHECK (run_keep_ms > 0),
    -- Request keys outlive request_keep_ms by this much, because a producer's clock may be ahead.
    ADD COLUMN request_skew_ms bigint NOT NULL DEFAULT 86400000 CHECK (request_skew_ms >= 0);
-- Set separately, so that it applies only to a new installation: an upgrade must not start deleting data.
ALTER TABLE @schema@.control ALTER COLUMN run_keep_ms SET DEFAULT 2592000000;

-- Tombstones, by which a failover audit tells a purged run from a lost one.
CREATE TABLE @schema@.purged_runs (
    run_id uuid PRIMARY KEY,
    task   text COLLATE "C" -- task_key() if this was the task's latest run, for deduplication by task_id
);
CREATE INDEX purged_runs_task_idx ON @schema@.purged_runs (task) WHERE task IS NOT NULL;
-- The highest expired tombstone. It stands for all lower run IDs.
CREATE TABLE @schema@.purge_horizon (
    the_one boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    run_id  uuid NOT NULL
);

-- A purged signal stays for a while without its payload, to deduplicate its signal_id.
ALTER TABLE @schema@.signals ADD COLUMN purged_at timestamptz;
CREATE INDEX signals_purged_idx ON @schema@.signals (purged_at) WHERE purged_at IS NOT NULL;

ALTER TABLE @schema@.run_data ADD COLUMN erased_at timestamptz;
