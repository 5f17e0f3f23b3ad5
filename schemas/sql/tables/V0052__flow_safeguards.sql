-- Flow control across a change of key_by, retries, deadlocks and missing encryption keys.

ALTER TABLE @schema@.flow_policies
    ADD COLUMN former_key_by    text[] NOT NULL DEFAULT '{}', -- earlier selectors that may still be in use; '' stands for none
    ADD COLUMN rekeyed_position bigint,      -- of the last change of key_by
    ADD COLUMN retiring         boolean NOT NULL DEFAULT false, -- order was removed, and applies until settles_at
    ADD COLUMN declared         boolean NOT NULL DEFAULT true,  -- the latest declaration has options
    ADD COLUMN settles_at       timestamptz; -- when to drop what no pod has declared again

ALTER TABLE @schema@.flow_runs
    ADD COLUMN other_keys    jsonb,  -- its key under each other selector in use, or null if that found none
    ADD COLUMN effects       text[], -- once ended: {*} if it succeeded, otherwise the calls that may have had an effect
    ADD COLUMN retry         boolean NOT NULL DEFAULT false,
    ADD COLUMN superseded    boolean NOT NULL DEFAULT false, -- by a run that has been purged
    ADD COLUMN requeues      smallint NOT NULL DEFAULT 0,    -- how often a malformed input has replaced it
    ADD COLUMN unreadable_at timestamptz; -- since when pods have lacked the encryption key for its next change of state
DROP INDEX @schema@.flow_runs_queue_idx;
CREATE INDEX flow_runs_queue_idx ON @schema@.flow_runs (key, state, position)
    WHERE state IN ('waiting', 'forming', 'admitted', 'charged', 'sharing');
CREATE INDEX flow_runs_ended_idx ON @schema@.flow_runs (key, position) WHERE state = 'ended';

ALTER TABLE @schema@.flow_keys
    ADD COLUMN key_by   text NOT NULL DEFAULT '',
    ADD COLUMN check_at timestamptz; -- when to look for a deadlock
CREATE INDEX flow_keys_selector_idx ON @schema@.flow_keys (handler, key_by, tenant_id);
CREATE INDEX flow_keys_check_idx ON @schema@.flow_keys (check_at) WHERE check_at IS NOT NULL;

-- The first two change their signatures.
DROP FUNCTION IF EXISTS @iface@.retry, @iface@.flow_due, @schema@.waits_for_own_key;
