-- keep_claims(p_operation_ids[], p_owners[], p_ttl_ms[]) → kept                                         interface; worker
--
-- For calls whose worker can deliver the result to any pod: each live claim now ends after p_ttl_ms, which may be earlier than before.
-- The pod that the worker is connected to repeats this, so a call becomes unknown when its worker is gone. It permits no sending.
-- After an outage, that includes a claim which expire_claims() has left for its worker.
-- Returns how many it has changed. Errors: 22023, 25001, 55P03. Locks: runs, operations.
CREATE OR REPLACE FUNCTION @iface@.keep_claims(p_operation_ids text[], p_owners text[], p_ttl_ms bigint[])
RETURNS TABLE (kept integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_key@
AS $$
DECLARE
    t timestamptz;
BEGIN
    PERFORM @schema@.batch_check('keep_claims', ARRAY[cardinality(p_operation_ids), cardinality(p_owners), cardinality(p_ttl_ms)]);
    IF (1 <= ALL (p_ttl_ms) AND (SELECT c.max_claim_ttl_ms FROM @schema@.control c) >= ALL (p_ttl_ms)) IS NOT TRUE THEN
        RAISE EXCEPTION 'keep_claims: ttl_ms must be between 1 and control.max_claim_ttl_ms' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.lock_operations(p_operation_ids);
    t := clock_timestamp();
    kept := 0;
    FOR n IN 1..cardinality(p_operation_ids) LOOP
        UPDATE @schema@.tool_operations o SET dispatch_until = t + p_ttl_ms[n] * interval '1 ms'
        WHERE o.operation_id = p_operation_ids[n]
          AND (o.status = 'dispatching' AND o.dispatch_owner = p_owners[n] AND @schema@.may_last(o.dispatch_until, t)) IS TRUE;
        kept := kept + FOUND::integer;
    END LOOP;
    RETURN NEXT;
END $$;
