-- relay_doubt(p_shard, p_owner, p_epoch, p_doubted) → outcome                interface; worker
--
-- The holder of 'shard:<n>' cannot rely on the last identity in that shard's own partition, because a transaction that
-- does not end hides what follows (p_doubted), or has found out from the result topic what was published (not p_doubted).
-- Kept in the database: whoever holds the shard next may find the partition readable, and the identity of the last batch
-- gone with the transaction that somebody ended by hand.
--
-- Outcomes: recorded, not_holder (of that lease at this moment).
-- Errors: 22023 for a shard out of range or NULL, 25001. Locks: service lease, relay position.
-- Tables: service_leases, control, relay_positions.
CREATE OR REPLACE FUNCTION @iface@.relay_doubt(p_shard integer, p_owner text, p_epoch bigint, p_doubted boolean)
RETURNS TABLE (outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.service_check('relay_doubt', 'shard:' || p_shard, p_owner, 1);
    IF p_doubted IS NULL THEN
        RAISE EXCEPTION 'relay_doubt: p_doubted must be true or false' USING ERRCODE = '22023';
    END IF;
    IF NOT @schema@.service_holds('shard:' || p_shard, p_owner, p_epoch) THEN
        RETURN QUERY SELECT 'not_holder';
        RETURN;
    END IF;
    INSERT INTO @schema@.relay_positions AS p (shard, doubted) VALUES (p_shard, p_doubted)
        ON CONFLICT (shard) DO UPDATE SET doubted = excluded.doubted WHERE p.doubted <> excluded.doubted;
    RETURN QUERY SELECT 'recorded';
END
$$;
