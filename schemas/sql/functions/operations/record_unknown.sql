-- record_unknown(p_operation_ids[], p_owners[], p_revisions[], p_attempts[], p_retry_ms[], p_evidence[],
--                p_remote_ids[], p_taken[], p_poll_urls[]) → item, outcome, run_id, woke, epoch, status             interface; worker
--
-- The holder of a claim says that it may have sent and does not know what came of it. The operation is `unknown` with
-- that evidence, until a remote fact, a same-key retry that its declaration makes safe (due after p_retry_ms; NULL: a
-- back-off by attempts), or a person settles it. Published when the operation comes into doubt, not again by each
-- further attempt. p_remote_ids (NULL: none): the remote's own name for what it does now, by which it is asked later; one
-- that is NULL changes nothing, and one that comes late is kept while there is none. p_taken (NULL: nowhere): the remote
-- said that it has the request, though not what came of it; true whenever it is said, and never taken back. Unless the evidence
-- has a status outside 2xx, the call is then running (running_calls.sql). p_poll_urls (NULL: none): where to query its status.
--
-- Outcomes: recorded (asked again: the same), late (that claim existed; it ran out, or a later one took over:
--           evidence), missing (no such operation, or, with a status, no such claim).
-- Errors: 22023, 25001, 54000 (too long or too large). Locks and tables: record_open().
CREATE OR REPLACE FUNCTION @iface@.record_unknown(
    p_operation_ids text[], p_owners text[], p_revisions bigint[], p_attempts integer[], p_retry_ms bigint[],
    p_evidence jsonb[], p_remote_ids text[] DEFAULT NULL, p_taken boolean[] DEFAULT NULL, p_poll_urls text[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, run_id uuid, woke boolean, epoch bigint, status text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_by_key@
AS $$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.record_open('record_unknown', p_operation_ids, p_owners, p_revisions,
                                                    p_attempts, p_retry_ms, p_evidence, p_remote_ids, p_taken, p_poll_urls);
END
$$;
