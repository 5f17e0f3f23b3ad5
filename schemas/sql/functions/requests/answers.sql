-- Answers records that have a returned header, because their senders wait for an event that carries it. Internal.

-- position_key: the request key that marks a record as answered when its own key cannot be stored. NULL if the
-- record has been answered, so that Kafka's redelivery of it emits nothing.
CREATE OR REPLACE FUNCTION @schema@.position_key(p_tenant text, p_source text) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT 'd:' || p_source WHERE NOT EXISTS (
        SELECT FROM @schema@.requests q WHERE q.tenant_id = p_tenant AND q.request_key = 'd:' || p_source));
END $$;

-- answer_retry: emits the event for a retry record that created no run. The caller has already stored the request,
-- unless the outcome is one that is not kept.
CREATE OR REPLACE FUNCTION @schema@.answer_retry(t timestamptz, s @schema@.submission, p_outcome text, p_first text,
    p_run_id uuid, p_detail jsonb, p_reply jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_key text;
BEGIN
    IF p_outcome IN ('invalid', 'duplicate', 'request_conflict', 'too_old') THEN
        v_key := @schema@.position_key(s.tenant_id, s.source);
        IF v_key IS NULL OR EXISTS (SELECT FROM @schema@.requests q WHERE q.tenant_id = s.tenant_id
                                      AND q.request_key = s.key AND q.source = s.source) THEN
            RETURN;
        END IF;
        PERFORM @schema@.keep_requests(t, 'retry', ARRAY[s.tenant_id], ARRAY[v_key], ARRAY[s.digest], ARRAY[s.source],
            ARRAY[s.task_id], ARRAY[p_run_id], ARRAY[p_outcome], ARRAY[p_detail], ARRAY[s.requested_by]);
    END IF;
    PERFORM @schema@.emit_events(t,
        ARRAY[@schema@.submission_event(s, p_outcome, p_first, p_run_id, p_detail, p_reply)]);
END $$;
