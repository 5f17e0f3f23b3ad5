-- relay_share(p_owner, p_ttl_ms, p_out_ms) → pods, share                     interface; worker
--
-- A pod that relays says for how long it is there, and is told how many pods are, and how many shards are its share: all
-- of them divided by the pods, rounded up. Whoever holds more lets go of the surplus, whoever holds less may take what is
-- free. It decides nothing: who holds a shard is decided by the shard's service lease. p_ttl_ms NULL: the pod leaves.
--
-- p_out_ms: the pod could not publish, as when it is cut off from Kafka: for so long it does not count and its share is 0,
-- so that the others take all. But the last pod that counts goes on counting: where Kafka is away for everybody, shards that
-- went from pod to pod would be no better off.
--
-- Errors: 22023 for an owner or a TTL that service_acquire() refuses too, 25001.
-- Locks: control (with p_out_ms); its own row; the rows of pods long gone, which are removed, unless somebody has them. Tables: relay_pods, control.
CREATE OR REPLACE FUNCTION @iface@.relay_share(p_owner text, p_ttl_ms bigint, p_out_ms bigint DEFAULT NULL)
RETURNS TABLE (pods integer, share integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET plan_cache_mode = force_generic_plan
SET jit = off
AS $$
#variable_conflict use_column
DECLARE
    t timestamptz;
BEGIN
    PERFORM @schema@.service_check('relay_share', 'shard:0', p_owner, coalesce(p_ttl_ms, 1));
    PERFORM set_config('synchronous_commit', 'off', true); -- the next call replaces a lost write
    IF p_out_ms IS NOT NULL THEN -- of two that fail at once the second sees the first
        PERFORM FROM @schema@.control FOR NO KEY UPDATE;
    END IF;
    t := clock_timestamp();
    IF p_ttl_ms IS NULL THEN
        DELETE FROM @schema@.relay_pods r WHERE r.owner = p_owner;
    ELSE
        INSERT INTO @schema@.relay_pods AS r (owner, expires_at)
        VALUES (p_owner, t + p_ttl_ms * interval '1 millisecond')
            ON CONFLICT (owner) DO UPDATE SET expires_at = excluded.expires_at;
    END IF;
    IF p_out_ms IS NOT NULL THEN
        UPDATE @schema@.relay_pods r SET out_until = t + p_out_ms * interval '1 millisecond'
         WHERE r.owner = p_owner
           AND EXISTS (SELECT FROM @schema@.relay_pods o
                        WHERE o.owner <> p_owner AND @schema@.service_runs(o.expires_at, t) AND coalesce(o.out_until <= t, true));
    END IF;
    DELETE FROM @schema@.relay_pods r
     WHERE r.owner IN (SELECT g.owner FROM @schema@.relay_pods g
                        WHERE g.expires_at < t - interval '1 minute' FOR UPDATE SKIP LOCKED);
    RETURN QUERY
    SELECT n.pods, CASE WHEN n.pods > 0 AND n.is_out THEN 0
                        ELSE (c.shards + greatest(n.pods, 1) - 1) / greatest(n.pods, 1) END
      FROM @schema@.control c,
           (SELECT (count(*) FILTER (WHERE coalesce(r.out_until <= t, true)))::integer AS pods,
                   coalesce(bool_or(r.out_until > t AND r.owner = p_owner), false) AS is_out
              FROM @schema@.relay_pods r WHERE @schema@.service_runs(r.expires_at, t)) n;
END
$$;
