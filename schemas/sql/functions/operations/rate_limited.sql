-- rate_limited_since: whether every attempt of this call in the last p_ms milliseconds was rate-limited. That needs at least
-- ten such attempts in a row, so that a pause or an outage does not count as a rate limit.           interface; worker
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.rate_limited_since(p_operation_id text, p_ms bigint) RETURNS TABLE (limited boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_index@
AS $$
DECLARE
    v_since timestamptz := clock_timestamp() - p_ms * interval '1 millisecond';
    v_count integer := 0;
    e       record;
BEGIN
    PERFORM @schema@.read_committed('rate_limited_since');
    limited := false;
    IF EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id AND o.created_at <= v_since) THEN
        FOR e IN SELECT x.at, x.kind = 'not_sent' AND x.detail #>> '{evidence,status}' IN ('429', '403') AS rejected
                 FROM @schema@.operation_evidence x
                 WHERE x.operation_id = p_operation_id AND x.kind IN ('not_sent', 'unknown') ORDER BY x.evidence_id DESC
        LOOP
            EXIT WHEN e.rejected IS NOT TRUE;
            v_count := v_count + 1;
            limited := v_count >= 10 AND e.at <= v_since;
            EXIT WHEN limited;
        END LOOP;
    END IF;
    RETURN NEXT;
END $$;
