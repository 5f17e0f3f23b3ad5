-- Whether pods may read records, and where they start after writes were lost.

-- current_history: changes whenever writes may have been lost. Records that a pod read before then must be read again. Internal.
CREATE OR REPLACE FUNCTION @schema@.current_history() RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF @schema@.history_in_doubt() THEN
        RETURN concat_ws('/', @schema@.server_timeline(), extract(epoch FROM pg_postmaster_start_time()),
                         (SELECT max(g.log_id) FROM @schema@.gate_log g WHERE g.act = 'open'));
    END IF;
    RETURN (SELECT v.history FROM @schema@.recovery v WHERE v.the_one);
END $$;

-- stored_positions: the field positions of intake_state(). It prefers the group's offset, because a pod commits that
-- only after it has checked that the topic was not recreated. Internal.
CREATE OR REPLACE FUNCTION @schema@.stored_positions() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(grouped.topic, grouped.positions) FROM (
        SELECT p.topic, jsonb_agg(jsonb_build_object('partition', p.partition,
                   'position', coalesce(p.committed, p.position),
                   'moved_ms', @schema@.unix_ms(coalesce(p.committed_at, p.open_at)))) AS positions
        FROM @schema@.intake_positions p GROUP BY p.topic) grouped);
END $$;

-- intake_state(p_query) → document                                                                     interface; worker
--
--   history, paused   current_history(), and whether it awaits its recovery. New records would overtake lost ones until then.
--   unchecked         no record may be stored yet, because a loss may still be found
--   salt              for run IDs; those of source events before stable_ids_ms are derived as in release 0.5.0
--   cluster           the only Kafka cluster to read from, if one is known
--   moved_ms          records up to this timestamp must be passed to moved_records()
--   starts            after a recovery: for each known TOPIC/PARTITION, the offset to start at, or -1 for that of the group
--   positions         if the query has that field: for each topic, [{partition, position, moved_ms}]
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.intake_state(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
@plan_batch@
AS $$
DECLARE
    v_history text := @schema@.current_history();
BEGIN
    PERFORM @schema@.read_committed('intake_state');
    RETURN QUERY
    SELECT jsonb_strip_nulls(jsonb_build_object('history', v_history, 'paused', v_history <> v.history, 'cluster', v.cluster,
        'unchecked', @schema@.awaits_comparison(), 'salt', v.salt || '/' || v.salt_suffix, 'stable_ids_ms', @schema@.unix_ms(v.stable_ids_from),
        'moved_ms', (SELECT max(m.timestamp_ms) FROM @schema@.moved_records m),
        'positions', CASE WHEN p_query ? 'positions' THEN @schema@.stored_positions() END,
        'starts', CASE WHEN v.recovered_start IS NOT NULL THEN (
            SELECT coalesce(jsonb_object_agg(p.topic || '/' || p.partition, CASE WHEN p.replay_until IS NULL THEN -1 ELSE p.position END), '{}')
            FROM @schema@.intake_positions p) END))
    FROM @schema@.recovery v WHERE v.the_one;
END $$;

-- report_positions: the part of intake_report() that keeps the cluster and the positions. p_state is that of intake_state().
-- False: the pod's offsets belong to another cluster or history. Internal.
CREATE OR REPLACE FUNCTION @schema@.report_positions(t timestamptz, p_query jsonb, p_state jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_open boolean := @schema@.gate_reason() IS NULL;
BEGIN
    IF p_query ->> 'cluster' <> p_state ->> 'cluster' OR p_state @> '{"paused": true}' OR p_query ->> 'history' <> p_state ->> 'history' THEN
        RETURN false;
    ELSIF p_query ->> 'cluster' IS NOT NULL AND NOT p_state ? 'cluster' THEN
        UPDATE @schema@.recovery v SET cluster = p_query ->> 'cluster' WHERE v.cluster IS NULL;
    END IF;
    -- Behind a closed gate, a loss may yet be found.
    IF v_open OR @schema@.history_in_doubt() THEN
        INSERT INTO @schema@.intake_positions
        SELECT u.topic, u.partition, u.position, CASE WHEN u.position < n.until THEN n.until END, CASE WHEN v_open THEN t ELSE p.open_at END,
               coalesce(u.committed, p.committed),
               CASE WHEN u.committed IS NULL OR u.committed = p.committed THEN p.committed_at ELSE t END
        FROM jsonb_to_recordset(p_query -> 'positions')
             AS u(topic text, partition integer, "end" bigint, position bigint, committed bigint)
        LEFT JOIN @schema@.intake_positions p ON p.topic = u.topic AND p.partition = u.partition
        CROSS JOIN LATERAL (SELECT CASE WHEN p.replay_until < 0 OR (p.topic IS NULL AND p_state ? 'starts') THEN u."end"
                                        ELSE p.replay_until END) AS n(until)
        WHERE p.position IS DISTINCT FROM u.position OR p.replay_until IS NOT NULL OR p.open_at IS NULL OR p.open_at < t - interval '1 minute'
           OR (u.committed IS NOT NULL AND u.committed IS DISTINCT FROM p.committed)
        ON CONFLICT (topic, partition) DO UPDATE
        SET position = excluded.position, replay_until = excluded.replay_until, open_at = excluded.open_at,
            committed = excluded.committed, committed_at = excluded.committed_at;
    END IF;
    IF v_open THEN
        UPDATE @schema@.recovery v SET keyed_claims = NOT v.keyed_claims
        WHERE v.keyed_claims <> (@schema@.pods_without_claims() IS NULL AND (SELECT c.failover_mode <> 'strict' FROM @schema@.control c));
    END IF;
    IF p_state ? 'starts' THEN
        PERFORM @schema@.prune_lost_runs(t);
    END IF;
    IF p_state ? 'moved_ms' THEN
        DELETE FROM @schema@.moved_records m WHERE m.ctid = ANY (ARRAY(
            SELECT x.ctid FROM @schema@.moved_records x
            WHERE x.timestamp_ms < (extract(epoch FROM @schema@.request_horizon(t)) * 1000)::bigint LIMIT 5000));
    END IF;
    RETURN true;
END $$;
