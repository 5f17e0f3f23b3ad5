-- relay_position(p_shard, p_max_age_ms) → last_batch, system_identifier, timeline, lsn, oldest_at, oldest_seq,
--                                server_start, checked, held_back, doubted, gate_closed_for
--                                                                            interface; worker, operator, viewer
-- What a relay compares the identity it finds in Kafka with: the last batch whose rows are gone, the server's identity
-- and how far its WAL is flushed now, and the oldest row that waits (NULL: none), from whose time on a recovery reads
-- the result topic; when this server started, and whether the shard was compared since (relay_checked). held_back: how
-- many of its first 100,000 rows are older than p_max_age_ms (NULL: none are counted). doubted: what relay_doubt() kept.
-- gate_closed_for: what relay_checked() kept; -1 if lost writes were recovered since the server started.
-- Informs only. One row.
-- Errors: 22023 for a shard out of range, 25001. Locks: none. Tables: control, relay_positions, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.relay_position(p_shard integer, p_max_age_ms bigint DEFAULT NULL)
RETURNS TABLE (last_batch bigint, system_identifier text, timeline bigint, lsn text, oldest_at timestamptz,
               oldest_seq bigint, server_start timestamptz, checked boolean, held_back integer, doubted boolean,
               gate_closed_for bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_queue@
SET enable_sort = off
AS $$
#variable_conflict use_column
DECLARE
    v_start  timestamptz := pg_postmaster_start_time();
    v_oldest timestamptz := clock_timestamp() - p_max_age_ms * interval '1 millisecond';
    v_held   integer := 0;
BEGIN
    PERFORM @schema@.read_committed('relay_position');
    IF NOT @schema@.is_shard(p_shard) THEN
        RAISE EXCEPTION 'relay_position: there is no shard %', p_shard USING ERRCODE = '22023';
    END IF;
    IF v_oldest IS NOT NULL THEN
        SELECT count(*) INTO v_held
          FROM (SELECT e.at FROM @schema@.outbox_events e WHERE e.shard = p_shard ORDER BY e.seq LIMIT 100000) q
         WHERE q.at < v_oldest; -- the old ones are in front
    END IF;
    RETURN QUERY
    SELECT coalesce(p.last_batch, 0), (SELECT s.system_identifier::text FROM pg_control_system() s),
           @schema@.server_timeline(),
           (SELECT coalesce(@schema@.flushed_lsn(c.failover_mode)::text, 'FFFFFFFF/FFFFFFFF') FROM @schema@.control c), -- no batch is ahead of that
           o.at, o.seq, v_start,
           coalesce(p.checked_start = v_start, false), v_held, coalesce(p.doubted, false),
           coalesce((SELECT -1 FROM @schema@.recovery v WHERE v.the_one AND v.recovered_start = v_start), p.gate_closed_for)
      FROM (SELECT) one
      LEFT JOIN (SELECT e.at, e.seq FROM @schema@.outbox_events e
                  WHERE e.shard = p_shard ORDER BY e.seq LIMIT 1) o ON true
      LEFT JOIN @schema@.relay_positions p ON p.shard = p_shard;
END
$$;
