-- The conditions under which submit() leases a run as it creates it. Internal.

-- check_lessee: operators may call submit() too, but only a worker may hold a lease.
CREATE OR REPLACE FUNCTION @schema@.check_lessee(p_owner text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT pg_has_role(session_user, '@role@worker', 'MEMBER') THEN
        RAISE EXCEPTION 'submit: p_owner requires the role @role@worker' USING ERRCODE = '42501';
    END IF;
    IF length(p_owner) NOT BETWEEN 1 AND 200 THEN
        RAISE EXCEPTION 'submit: p_owner must have 1 to 200 characters' USING ERRCODE = '22023';
    END IF;
END $$;

-- leasable: p_attempt, with NULL for each run that has to go through the queue. A reason needs stored history, which the queue
-- path writes.
CREATE OR REPLACE FUNCTION @schema@.leasable(t timestamptz, p_attempt integer[], p_handler text[], p_max_attempts integer[],
    p_not_before timestamptz[], p_deadline timestamptz[], p_concurrency_key text[], p_reason text[], p_tenant text[]) RETURNS integer[]
LANGUAGE plpgsql VOLATILE
SET enable_bitmapscan = off -- only a plain index scan marks the queue's dead entries
AS $$
DECLARE
    v_queued text[] := @schema@.limited_handlers() || ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.enabled) || ARRAY(
        SELECT h.name FROM (SELECT DISTINCT unnest(p_handler) OFFSET 0) AS h(name)
        WHERE (SELECT true FROM @schema@.ready y WHERE y.handler = h.name AND y.priority IS NOT NULL LIMIT 1));
BEGIN
    RETURN ARRAY(
        SELECT CASE WHEN p_handler[n] = ANY (v_queued) THEN NULL
                    WHEN (SELECT z.paused FROM @schema@.tenant_pauses z WHERE z.tenant_id = p_tenant[n]) THEN NULL
                    WHEN p_not_before[n] > t OR p_deadline[n] <= t THEN NULL
                    WHEN p_concurrency_key[n] IS NOT NULL OR p_reason[n] IS NOT NULL THEN NULL
                    WHEN p_attempt[n] = 0 AND p_max_attempts[n] = 1 THEN NULL
                    WHEN p_attempt[n] IN (0, 1) THEN p_attempt[n] END
        FROM generate_series(1, cardinality(p_attempt)) n);
END $$;
