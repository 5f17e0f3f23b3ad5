-- service_check(p_verb, p_name, p_owner, p_ttl_ms)                           internal, @schema@
--
-- Refuses (22023) names that are no service of this installation, an empty owner, a TTL outside the ceiling (verbs
-- without a TTL give 1), and (25001) another isolation level. service_holds() is the check of a holder.
-- Locks: none. Tables: control.
CREATE OR REPLACE FUNCTION @schema@.service_check(p_verb text, p_name text, p_owner text, p_ttl_ms bigint) RETURNS void
LANGUAGE plpgsql VOLATILE
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
DECLARE
    c @schema@.control%ROWTYPE;
BEGIN
    PERFORM @schema@.read_committed(p_verb);
    SELECT * INTO STRICT c FROM @schema@.control;
    IF NOT coalesce(p_name IN ('sweep', 'shard:0') OR @schema@.is_shard(substring(p_name FROM '^shard:(0|[1-9][0-9]{0,8})$')::integer), false) THEN
        RAISE EXCEPTION '%: % is not a service of this installation', p_verb, quote_nullable(p_name)
            USING ERRCODE = '22023';
    END IF;
    IF coalesce(p_owner, '') = '' OR length(p_owner) > 200 THEN
        RAISE EXCEPTION '%: an owner of 1 to 200 characters must be given', p_verb USING ERRCODE = '22023';
    END IF;
    IF coalesce(p_ttl_ms, 0) NOT BETWEEN 1 AND c.max_service_ttl_ms THEN
        RAISE EXCEPTION '%: a TTL of % ms is outside 1 … %', p_verb, p_ttl_ms, c.max_service_ttl_ms
            USING ERRCODE = '22023';
    END IF;
END
$$;

-- service_runs(p_expires_at, p_t) → boolean: does a term that ends then still keep others away at p_t? One that ends later than
-- any could that is written now was written before the clock was set back: its holder may be gone, and nobody would take the
-- service for as long as the clock was wrong. A holder that is there renews it by the new clock, or learns that it has lost it.
-- Locks: none. Tables: control.
CREATE OR REPLACE FUNCTION @schema@.service_runs(p_expires_at timestamptz, p_t timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p_expires_at > p_t AND p_expires_at <= p_t + c.max_service_ttl_ms * interval '1 millisecond' FROM @schema@.control c);
END
$$;

-- service_holds(p_name, p_owner, p_epoch) → boolean: locks the service's row to the end of the transaction, so that a
-- successor waits for it, and tells whether that owner holds it in that epoch at this moment.
-- Locks: service lease. Tables: service_leases.
CREATE OR REPLACE FUNCTION @schema@.service_holds(p_name text, p_owner text, p_epoch bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
DECLARE
    t timestamptz;
BEGIN
    PERFORM FROM @schema@.service_leases s WHERE s.name = p_name FOR NO KEY UPDATE;
    t := clock_timestamp();
    RETURN EXISTS (SELECT FROM @schema@.service_leases s
                    WHERE s.name = p_name AND s.owner = p_owner AND s.epoch = p_epoch AND s.expires_at > t);
END
$$;

-- shards_check(p_verb, p_shards, p_owner, p_lengths) → integer: the same for a call over several shards, and what
-- batch_check() refuses; each shard at most once. Returns the number of shards.
-- Locks: none. Tables: control.
CREATE OR REPLACE FUNCTION @schema@.shards_check(p_verb text, p_shards integer[], p_owner text, p_lengths integer[])
RETURNS integer
LANGUAGE plpgsql VOLATILE
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
DECLARE
    v_n integer := @schema@.batch_check(p_verb, p_lengths);
BEGIN
    FOR n IN 1 .. v_n LOOP
        IF ((p_shards[n] = 0 OR @schema@.is_shard(p_shards[n])) AND array_position(p_shards, p_shards[n]) = n) IS NOT TRUE THEN
            RAISE EXCEPTION '%: % must be distinct shards of this installation', p_verb, p_shards USING ERRCODE = '22023';
        END IF;
    END LOOP;
    IF coalesce(p_owner, '') = '' OR length(p_owner) > 200 THEN
        RAISE EXCEPTION '%: an owner of 1 to 200 characters must be given', p_verb USING ERRCODE = '22023';
    END IF;
    RETURN v_n;
END
$$;

-- services_held(p_shards, p_owner, p_epochs, OUT held, OUT busy): ordinals of the shards that this owner holds in that epoch
-- at this moment; service_holds() for several: it locks their rows to the end of the transaction, in the order of their
-- names. busy: those whose row somebody else has locked for longer than the caller's lock_timeout. The holder itself renews it
-- from another connection, which takes a moment.
-- Locks: service leases. Tables: service_leases.
CREATE OR REPLACE FUNCTION @schema@.services_held(p_shards integer[], p_owner text, p_epochs bigint[],
                                                  OUT held integer[], OUT busy integer[])
LANGUAGE plpgsql VOLATILE
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
DECLARE
    v_names text[] := string_to_array('shard:' || array_to_string(p_shards, ',shard:'), ',');
    v_mine  text[];
    t       timestamptz;
BEGIN
    BEGIN
        v_mine := ARRAY(SELECT s.name FROM @schema@.service_leases s WHERE s.name = ANY (v_names)
                         ORDER BY s.name FOR NO KEY UPDATE);
    EXCEPTION WHEN lock_not_available THEN
        v_mine := ARRAY(SELECT s.name FROM @schema@.service_leases s WHERE s.name = ANY (v_names)
                         ORDER BY s.name FOR NO KEY UPDATE SKIP LOCKED);
    END;
    t := clock_timestamp();
    SELECT coalesce(array_agg(i.n::integer) FILTER (
               WHERE s.name = ANY (v_mine) AND s.owner = p_owner AND s.epoch = i.epoch AND s.expires_at > t), '{}'),
           coalesce(array_agg(i.n::integer) FILTER (WHERE s.name <> ALL (v_mine)), '{}')
      INTO held, busy
      FROM unnest(v_names, p_epochs) WITH ORDINALITY i (name, epoch, n)
      JOIN @schema@.service_leases s ON s.name = i.name;
END
$$;

-- is_shard(p_shard) → whether it is a shard of the results topic or a route. Locks: none. Tables: control, relay_routes.
CREATE OR REPLACE FUNCTION @schema@.is_shard(p_shard integer) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_shard BETWEEN 0 AND (SELECT c.shards - 1 FROM @schema@.control c) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (SELECT FROM @schema@.relay_routes r WHERE r.shard = p_shard);
END $$;
