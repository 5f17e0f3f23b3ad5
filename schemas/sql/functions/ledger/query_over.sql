-- query_over(t, p_operation_ids[], p_retry_ms[], p_at_work[], p_reports[]): these queries were answered and settled nothing.
-- p_reports are for note_polls(). The caller holds the operations' locks.
CREATE OR REPLACE FUNCTION @schema@.query_over(t timestamptz, p_operation_ids text[], p_retry_ms bigint[], p_at_work boolean[],
                                               p_reports text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.note_polls(t, p_operation_ids, p_reports);
    UPDATE @schema@.tool_operations o
       SET query_owner = NULL, query_since = NULL, query_until = NULL,
           queried_attempt = CASE WHEN i.at_work THEN 0 ELSE o.attempts END,
           not_before = CASE WHEN o.status = 'unknown' AND o.attempts > o.attempts_not_sent THEN
                @schema@.due_again(o.capability, o.declaration, o.first_sent_at, o.retention_ms, t,
                    least(greatest(coalesce(i.retry_ms, @schema@.poll_delay_ms(o)), 0), 86400000))
                ELSE o.not_before END
      FROM unnest(p_operation_ids, p_retry_ms, p_at_work) AS i(operation_id, retry_ms, at_work)
     WHERE o.operation_id = i.operation_id;
    PERFORM @schema@.watch_calls(t, p_operation_ids);
END
$$;
