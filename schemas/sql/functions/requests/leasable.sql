-- The conditions under which submit() leases a run as it creates it. Internal.

-- may_lease: operators may call submit() too, but only a worker may hold a lease.
-- So may the owner's members, who can call every other function of a pod.
CREATE OR REPLACE FUNCTION @schema@.may_lease() RETURNS boolean
LANGUAGE sql STABLE AS $$
SELECT @schema@.login_has_role('worker', 'MEMBER') OR @schema@.login_has_role('owner')
$$;

-- lessee_ttl: checks a request for leases and returns their duration.
CREATE OR REPLACE FUNCTION @schema@.lessee_ttl(p_owner text, p_ttl_ms bigint, p_max_ms bigint) RETURNS interval
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.may_lease() THEN
        RAISE EXCEPTION 'submit: p_owner requires the role @role@worker' USING ERRCODE = '42501';
    END IF;
    IF length(p_owner) NOT BETWEEN 1 AND 200 THEN
        RAISE EXCEPTION 'submit: p_owner must have 1 to 200 characters' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_ttl('submit', p_ttl_ms, p_max_ms);
    RETURN p_ttl_ms * interval '1 millisecond';
END $$;

-- leasable: p_attempt, with NULL for each run that has to go through the queue. A reason needs stored history, which the queue
-- path writes.
CREATE OR REPLACE FUNCTION @schema@.leasable(t timestamptz, p_attempt integer[], p_handler text[], p_max_attempts integer[],
    p_not_before timestamptz[], p_deadline timestamptz[], p_concurrency_key text[], p_reason text[], p_tenant text[]) RETURNS integer[]
LANGUAGE plpgsql VOLATILE
SET enable_bitmapscan = off -- only a plain index scan marks the queue's dead entries
AS $$
DECLARE
    v_limited text[] := @schema@.limited_handlers();
    v_checked integer; -- the item whose handler and tenant v_queued describes
    v_queued  boolean;
BEGIN
    FOR n IN 1 .. cardinality(p_attempt) LOOP
        CONTINUE WHEN p_attempt[n] IS NULL;
        IF (p_handler[n] = p_handler[v_checked] AND p_tenant[n] = p_tenant[v_checked]) IS NOT TRUE THEN
            v_checked := n;
            v_queued := p_handler[n] = ANY (v_limited)
                OR (SELECT p_handler[n] = ANY (c.routed_handlers) FROM @schema@.control c)
                OR (SELECT true FROM @schema@.ready y
                    WHERE y.handler = p_handler[n] AND y.lane = '' AND y.priority IS NOT NULL LIMIT 1)
                OR (SELECT p.enabled FROM @schema@.flow_policies p WHERE p.handler = p_handler[n])
                OR (SELECT z.paused FROM @schema@.tenant_pauses z WHERE z.tenant_id = p_tenant[n]);
        END IF;
        IF v_queued OR p_not_before[n] > t OR p_deadline[n] <= t OR p_concurrency_key[n] IS NOT NULL OR p_reason[n] IS NOT NULL
           OR (p_attempt[n] = 0 AND p_max_attempts[n] = 1) OR p_attempt[n] NOT IN (0, 1) THEN
            p_attempt[n] := NULL;
        END IF;
    END LOOP;
    RETURN p_attempt;
END $$;
