-- What retention has purged or erased, and how far back duplicates are recognized.

-- oldest_record(p_t) → timestamptz: how old a record may be whose request key is still known.
CREATE OR REPLACE FUNCTION @schema@.oldest_record(p_t timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_t - c.request_keep_ms * interval '1 millisecond' FROM @schema@.control c;
END $$;

-- is_time_ordered: true for a version 7 UUID. Only a direct caller of submit() can choose another kind of run ID.
CREATE OR REPLACE FUNCTION @schema@.is_time_ordered(p_run_id uuid) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN get_byte(uuid_send(p_run_id), 6) >> 4 = 7;

-- was_purged: a run lost in a failover was created after the last surviving write, and the horizon trails that write by the
-- deduplication window. So a missing run below the horizon was purged.
CREATE OR REPLACE FUNCTION @schema@.was_purged(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
       AND (EXISTS (SELECT FROM @schema@.purged_runs p WHERE p.run_id = p_run_id)
            OR EXISTS (SELECT FROM @schema@.purge_horizon h
                        WHERE h.the_one AND p_run_id <= h.run_id AND @schema@.is_time_ordered(p_run_id)));
END $$;

-- request_horizon: request keys and tombstones from before this time can be deleted.
CREATE OR REPLACE FUNCTION @schema@.request_horizon(p_t timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.oldest_record(p_t) - c.request_skew_ms * interval '1 millisecond' FROM @schema@.control c;
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_erased(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.run_data d WHERE d.run_id = p_run_id AND d.erased_at IS NOT NULL);
END $$;
