-- store_events: keeps keyed events and completions, and queues their delivery. Each request key is answered once.   interface; worker, operator
--
--   p_tenant … p_by   the record, as in submit
--   p_signal_id       the ID of the signals that the event becomes; the payload is encrypted for it
--   p_name, p_event_key   what a run waits for. For a completion, the name is TOOL/key or TOOL/remote_id
--   p_verdict         NULL for an event; succeeded or failed_final for a completion
--   p_keep_ms         how long waits that start later still receive it
--   p_signal_record   as in signal
--
-- Outcomes: recorded; duplicate (first_outcome), request_conflict; too_old; invalid.
-- followups: whether followups_due() has new work; the same in every row.
-- Errors: 22023, 25001; 55P03; 40001 as in submit.
-- Locks: event names (exclusive); requests by insert in key order.
CREATE OR REPLACE FUNCTION @iface@.store_events(
    p_tenant text[], p_key text[], p_own_key boolean[], p_digest text[], p_source text[], p_by text[],
    p_signal_id text[], p_name text[], p_event_key text[], p_payload jsonb[], p_verdict text[], p_keep_ms bigint[],
    p_signal_record jsonb[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, first_outcome text, followups boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n integer := @schema@.batch_check('store_events', ARRAY[cardinality(p_tenant), cardinality(p_key), cardinality(p_own_key),
        cardinality(p_digest), cardinality(p_source), cardinality(p_by), cardinality(p_signal_id), cardinality(p_name),
        cardinality(p_event_key), cardinality(p_payload), cardinality(p_verdict), cardinality(p_keep_ms)]);
    v_keys    text[] := @schema@.request_keys(p_key, p_own_key);
    v_names   text[] := ARRAY(SELECT @schema@.keyed_name(p_name[g.n], p_event_key[g.n]) FROM generate_series(1, v_n) AS g(n));
    v_bad     boolean[] := @schema@.bad_controls(p_tenant, p_event_key, v_keys, p_digest, '{}', p_source, p_by, '{}', '{}');
    v_outcome text[];
    v_first   text[];
    v_seqs    bigint[];
    v_queued  boolean;
    t         timestamptz;
    v_oldest  timestamptz;
BEGIN
    PERFORM @schema@.check_records('store_events', p_tenant, '{}', v_keys);
    PERFORM @schema@.lock_event_names(p_tenant, v_names, true);
    t := clock_timestamp();
    v_oldest := @schema@.oldest_record(t);

    SELECT array_agg(CASE
               WHEN v_bad[g.n] OR coalesce(@schema@.payload_bytes(p_payload[g.n], c.max_body_bytes) > c.max_body_bytes, false)
                    OR NOT coalesce(length(p_signal_id[g.n]) BETWEEN 1 AND 200 AND p_keep_ms[g.n] BETWEEN 1 AND 31622400000
                        AND length(p_name[g.n]) <= 80 AND p_name[g.n] ~ CASE WHEN p_verdict[g.n] IS NULL THEN '^[^ @/]+$'
                            WHEN p_verdict[g.n] IN ('succeeded', 'failed_final') THEN '^[^ @/]+/(key|remote_id)$' END, false) THEN 'invalid'
               WHEN q.outcome IS NOT NULL
                   THEN CASE WHEN q.digest = p_digest[g.n] AND q.verb = 'signal' THEN 'duplicate' ELSE 'request_conflict' END
               WHEN @schema@.record_too_old(p_source[g.n], v_oldest) THEN 'too_old'
               ELSE 'recorded' END ORDER BY g.n),
           array_agg(q.outcome ORDER BY g.n)
    INTO v_outcome, v_first
    FROM @schema@.control c CROSS JOIN generate_series(1, v_n) AS g(n)
    LEFT JOIN LATERAL (SELECT * FROM @schema@.requests x WHERE x.tenant_id = p_tenant[g.n] AND x.request_key = v_keys[g.n] OFFSET 0) q ON true;

    PERFORM @schema@.keep_requests(t, 'signal', array_agg(p_tenant[n]), array_agg(v_keys[n]), array_agg(p_digest[n]),
        array_agg(p_source[n]), array_agg(''::text), NULL, array_agg(v_outcome[n]), NULL, array_agg(p_by[n]))
    FROM unnest(array_positions(v_outcome, 'recorded')) n;
    WITH stored AS (
        INSERT INTO @schema@.keyed_events (seq, tenant_id, name, signal_id, payload, verdict, source, received_at, expires_at, sent_at,
                                           signal_record)
        SELECT nextval('@schema@.keyed_event_seq'), p_tenant[n], v_names[n], p_signal_id[n], p_payload[n], p_verdict[n], p_source[n],
               t, t + p_keep_ms[n] * interval '1 millisecond', @schema@.sent_time(p_source[n], t), p_signal_record[n]
        FROM unnest(array_positions(v_outcome, 'recorded')) n
        RETURNING seq)
    SELECT array_agg(s.seq) INTO v_seqs FROM stored s;
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'deliver_event', e.seq, e.tenant_id FROM @schema@.keyed_events e
    WHERE e.seq = ANY (v_seqs) AND @schema@.is_awaited(e) ORDER BY e.seq;
    v_queued := FOUND;
    IF num_nonnulls(VARIADIC p_verdict) > 0 THEN
        v_queued := @schema@.queue_completions(v_seqs) OR v_queued;
    END IF;
    RETURN QUERY SELECT g.n, v_outcome[g.n], v_first[g.n], v_queued FROM generate_series(1, v_n) AS g(n);
END $$;
