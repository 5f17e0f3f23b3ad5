-- release_claims(p_owner, p_operation_ids[]) → released                                                interface; worker
--
-- record_not_sent() for a pod that lost the response to a claim, and so knows neither its revision nor whether it exists.
-- The caller must never send these operations under p_owner. Those that p_owner did not claim last are ignored.
-- Returns how many are recorded as not sent. Errors and locks: those of record_not_sent().
CREATE OR REPLACE FUNCTION @iface@.release_claims(p_owner text, p_operation_ids text[])
RETURNS TABLE (released integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_by_key@
AS $$
BEGIN
    PERFORM @schema@.batch_check('release_claims', ARRAY[cardinality(p_operation_ids)]);
    -- Read without a lock, because record_not_sent() validates each claim again.
    RETURN QUERY
    SELECT count(*)::integer
      FROM (SELECT array_agg(o.operation_id) AS ids, array_agg(p_owner) AS owners, array_agg(o.claimed_revision) AS revisions,
                   array_agg(o.claimed_attempt) AS attempts, array_agg(0::bigint) AS retry_ms,
                   array_agg('{"fault": "claim_response_lost", "may_have_been_sent": false}'::jsonb) AS evidence
              FROM @schema@.tool_operations o
             WHERE o.operation_id = ANY (p_operation_ids) AND o.dispatch_owner = p_owner HAVING count(*) > 0) c,
           @iface@.record_not_sent(c.ids, c.owners, c.revisions, c.attempts, c.retry_ms, c.evidence) r
     WHERE r.outcome = 'recorded';
END $$;
