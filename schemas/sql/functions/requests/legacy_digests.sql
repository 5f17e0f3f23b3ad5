-- legacy_digests: recognises replays of what release 0.1.0 stored.                             interface; worker, operator
--
-- That release rounded numbers to doubles before computing a digest. The caller passes the rounded digest of each record
-- or intent whose exact digest differs, and uses it for the items returned.
--   p_tenant, p_key    a record and its request key, or
--   p_run_id, p_key    an intent and its step, with p_version
-- Rows do not name the release that wrote them. They count as old if pods ran before the first migration after 0.1.0 and
-- the row was written at most a week after that migration, which allows for a rolling upgrade.
-- Locks: none; a stored digest never changes.
CREATE OR REPLACE FUNCTION @iface@.legacy_digests(p_tenant text[], p_run_id uuid[], p_key text[], p_version integer[],
                                                  p_digest text[])
RETURNS TABLE (item integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_once@
AS $$
DECLARE
    v_until timestamptz := (SELECT v.applied_at + interval '7 days' FROM @schema@.schema_version v
                             WHERE v.version = 14 AND EXISTS (SELECT FROM @schema@.registry g WHERE g.first_at < v.applied_at));
BEGIN
    PERFORM @schema@.read_committed('legacy_digests');
    RETURN QUERY
    SELECT i.n::integer
      FROM unnest(p_tenant, p_run_id, p_key, p_version, p_digest) WITH ORDINALITY AS i(tenant, run_id, key, version, digest, n)
     WHERE v_until IS NOT NULL
       AND (EXISTS (SELECT FROM @schema@.requests q
                     WHERE q.tenant_id = i.tenant AND q.request_key = i.key AND q.digest = i.digest AND q.created_at < v_until
                    OFFSET 0)
            OR EXISTS (SELECT FROM @schema@.agent_runs r, @schema@.operations_of_chain(r.first_run_id, i.key) o
                        WHERE r.run_id = i.run_id AND o.effect_version = i.version AND o.request_digest = i.digest
                          AND o.created_at < v_until
                          AND (o.run_id = r.run_id OR (NOT r.fresh AND o.status NOT IN ('cancelled', 'failed_final')))
                       OFFSET 0))
     ORDER BY i.n;
END $$;
