-- expire_events(p_limit) → expired, unclaimed                                                          interface; worker
--
-- Deletes up to p_limit events whose time is over and that no earlier wait still needs. Those that reached no run or operation
-- are listed in unclaimed_events, without their payload, for as long as request keys are kept. Also deletes expired uploads.
--   expired    how many rows were deleted from either table
--   unclaimed  the name, without the key, of each event that was unclaimed
-- Errors: 22023, 25001. Locks: event names (exclusive), keyed_events, unclaimed_events; never waits.
CREATE OR REPLACE FUNCTION @iface@.expire_events(p_limit integer)
RETURNS TABLE (expired integer, unclaimed text[])
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
DECLARE
    v_limit  integer := @schema@.batch_check('expire_events', ARRAY[p_limit]);
    t        timestamptz := clock_timestamp();
    v_before timestamptz := @schema@.request_horizon(t);
    v_seqs   bigint[];
    v_pruned integer;
BEGIN
    PERFORM @schema@.expire_uploads(t);
    DELETE FROM @schema@.unclaimed_events u WHERE u.ctid = ANY (ARRAY(
        SELECT x.ctid FROM @schema@.unclaimed_events x WHERE x.expired_at < v_before LIMIT v_limit FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS v_pruned = ROW_COUNT;
    v_seqs := ARRAY(SELECT e.seq FROM (SELECT x.seq, x.tenant_id, x.name FROM @schema@.keyed_events x
                                       WHERE x.expires_at <= t AND NOT @schema@.is_awaited(x)
                                       ORDER BY x.expires_at LIMIT v_limit FOR UPDATE SKIP LOCKED) e
                    WHERE pg_try_advisory_xact_lock(@schema@.event_lock(e.tenant_id, e.name)));
    -- A later statement than the locks, so that it sees every claim.
    WITH gone AS (DELETE FROM @schema@.keyed_events e WHERE e.seq = ANY (v_seqs)
                  RETURNING e.seq, e.tenant_id, e.name, e.signal_id, e.source, e.received_at),
    claims AS (DELETE FROM @schema@.event_claims c WHERE c.seq = ANY (v_seqs)),
    listed AS (
        INSERT INTO @schema@.unclaimed_events (expired_at, seq, tenant_id, name, signal_id, source, received_at)
        SELECT t, g.* FROM gone g WHERE NOT EXISTS (SELECT FROM @schema@.event_claims c WHERE c.seq = g.seq OFFSET 0)
        RETURNING name)
    SELECT coalesce(array_agg(split_part(l.name, '@', 1)), '{}') INTO unclaimed FROM listed l;
    expired := cardinality(v_seqs) + v_pruned;
    RETURN NEXT;
END $$;

-- erase_events: removes the stored events that these locked tasks received, so that no copy of the payload is left.
-- False, and nothing is removed, if one is still on its way to other runs. Internal. Locks: event names (exclusive).
CREATE OR REPLACE FUNCTION @schema@.erase_events(p_tenant text, p_tasks text[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    h record;
BEGIN
    SELECT array_agg(e.seq) AS seqs, array_agg(e.tenant_id) AS tenants, array_agg(s.name) AS names INTO h
    FROM unnest(p_tasks) u (id)
    CROSS JOIN LATERAL (SELECT * FROM @schema@.signals x WHERE x.tenant_id = p_tenant AND x.task_id = u.id OFFSET 0) s
    CROSS JOIN LATERAL (SELECT * FROM @schema@.keyed_events x
                        WHERE x.tenant_id = p_tenant AND x.name = s.name COLLATE "C" AND x.signal_id = s.signal_id OFFSET 0) e;
    PERFORM @schema@.lock_event_names(h.tenants, h.names, true);
    IF EXISTS (SELECT FROM @schema@.keyed_events e WHERE e.seq = ANY (h.seqs) AND @schema@.is_awaited(e)) THEN
        RETURN false;
    END IF;
    DELETE FROM @schema@.keyed_events e WHERE e.seq = ANY (h.seqs);
    DELETE FROM @schema@.event_claims c WHERE c.seq = ANY (h.seqs);
    RETURN true;
END $$;
