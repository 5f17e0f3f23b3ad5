-- renew_claims(p_operation_ids[], p_owners[], p_revisions[], p_attempts[], p_ttl_ms) → renewed          interface; worker
--
-- Extends live claims to p_ttl_ms from now, for a pod that is behind with recording responses. It permits no sending.
-- Returns how many it has extended. Errors: 22023, 25001, 55P03. Locks: runs, operations.
CREATE OR REPLACE FUNCTION @iface@.renew_claims(p_operation_ids text[], p_owners text[], p_revisions bigint[], p_attempts integer[],
    p_ttl_ms bigint)
RETURNS TABLE (renewed integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_key@
AS $$
DECLARE
    t timestamptz;
BEGIN
    PERFORM @schema@.batch_check('renew_claims',
        ARRAY[cardinality(p_operation_ids), cardinality(p_owners), cardinality(p_revisions), cardinality(p_attempts)]);
    IF (p_ttl_ms BETWEEN 1 AND (SELECT c.max_claim_ttl_ms FROM @schema@.control c)) IS NOT TRUE THEN
        RAISE EXCEPTION 'renew_claims: ttl_ms must be between 1 and control.max_claim_ttl_ms' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.lock_operations(p_operation_ids);
    t := clock_timestamp();
    renewed := 0;
    FOR n IN 1..cardinality(p_operation_ids) LOOP
        UPDATE @schema@.tool_operations o SET dispatch_until = greatest(o.dispatch_until, t + p_ttl_ms * interval '1 ms')
        WHERE o.operation_id = p_operation_ids[n]
          AND ((o.status, o.dispatch_owner, o.claimed_revision, o.claimed_attempt) = ('dispatching', p_owners[n], p_revisions[n], p_attempts[n])
               AND o.dispatch_until > t) IS TRUE;
        renewed := renewed + FOUND::integer;
    END LOOP;
    RETURN NEXT;
END $$;
