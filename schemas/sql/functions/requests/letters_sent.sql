-- letters_sent(p_tenants[], p_keys[]) → acknowledged                         interface; worker
--
-- Kafka has the dead letters of these requests, which a sweep told in `missing`: they are told no more, and what was kept
-- of the records for it is dropped. Asked again, or for requests of which no letter is owed: not counted.
-- Errors: 22023, 25001; 55P03 when a row stays locked. Locks: requests. Tables: control, requests.
CREATE OR REPLACE FUNCTION @iface@.letters_sent(p_tenants text[], p_keys text[])
RETURNS TABLE (acknowledged integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_by_key@
AS $$
DECLARE
    v_n integer;
BEGIN
    PERFORM @schema@.batch_check('letters_sent', ARRAY[cardinality(p_tenants), cardinality(p_keys)]);
    PERFORM FROM @schema@.requests q JOIN unnest(p_tenants, p_keys) AS u(tenant_id, request_key)
                 ON q.tenant_id = u.tenant_id AND q.request_key = u.request_key
    ORDER BY q.tenant_id, q.request_key FOR NO KEY UPDATE OF q;
    UPDATE @schema@.requests q SET letter_due = NULL, record = NULL, payload = NULL, signal_record = NULL
    FROM unnest(p_tenants, p_keys) AS u(tenant_id, request_key)
    WHERE q.tenant_id = u.tenant_id AND q.request_key = u.request_key AND q.letter_due IS NOT NULL;
    GET DIAGNOSTICS v_n = ROW_COUNT;
    RETURN QUERY SELECT v_n;
END $$;

-- tell_letters(p_t, p_tenants[], p_keys[]) → jsonb: those of these requests whose letters are due, as sweep answers them; the
-- caller holds their locks. Told again after as long as they have been waited for, at least half a minute. What one answer
-- carries is bounded by bytes, for a record may be large: who does not fit stays due, and is told by the next sweep.
CREATE OR REPLACE FUNCTION @schema@.tell_letters(p_t timestamptz, p_tenants text[], p_keys text[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_max     constant bigint := 8 * 1024 * 1024;
    v_bytes   bigint := 0;
    v_tenants text[];
    v_keys    text[];
    v_letters jsonb;
    g         record;
BEGIN
    -- Only those that are looked at are read: a size as stored would be that of compressed bytes.
    FOR g IN SELECT x.tenant_id, x.request_key, octet_length(x.record::text) + coalesce(octet_length(x.signal_record::text), 0) AS bytes
             FROM (SELECT q.tenant_id, q.request_key, q.record, q.signal_record
                   FROM @schema@.requests q JOIN unnest(p_tenants, p_keys) AS u(tenant_id, request_key)
                        ON q.tenant_id = u.tenant_id AND q.request_key = u.request_key
                   WHERE q.letter_due <= p_t
                   ORDER BY q.letter_due, q.tenant_id, q.request_key OFFSET 0) x LOOP
        v_bytes := v_bytes + coalesce(g.bytes, 0);
        EXIT WHEN v_bytes > v_max AND v_keys IS NOT NULL;
        v_tenants := v_tenants || g.tenant_id;
        v_keys := v_keys || g.request_key;
    END LOOP;
    WITH told AS (
        UPDATE @schema@.requests q SET letter_due = p_t + greatest(p_t - q.created_at, interval '30 s')
        FROM unnest(v_tenants, v_keys) AS u(tenant_id, request_key)
        WHERE q.tenant_id = u.tenant_id AND q.request_key = u.request_key
        RETURNING q.tenant_id, q.task_id, q.request_key, q.verb, q.source, q.requested_by, q.record, q.detail, q.signal_record)
    SELECT jsonb_agg(jsonb_build_object(
               'tenant_id', l.tenant_id, 'task_id', l.task_id, 'request_key', l.request_key, 'verb', l.verb,
               'source', l.source, 'by', l.requested_by, 'record', l.record)
               || CASE WHEN l.signal_record IS NULL THEN '{}'
                       ELSE jsonb_build_object('signal_id', l.detail -> 'signal_id', 'kafka_record', l.signal_record) END
               ORDER BY l.tenant_id, l.request_key)
    INTO v_letters FROM told l;
    RETURN v_letters;
END $$;
