-- A move to another Kafka cluster. A mirror keeps a record's topic, timestamp and content, but not its offset.

CREATE OR REPLACE FUNCTION @schema@.record_fingerprint(p_tenant text, p_source text, p_digest text) RETURNS uuid
LANGUAGE sql STABLE
RETURN left(encode(sha256(convert_to(concat_ws('/', p_tenant, split_part(p_source, '/', 1), p_digest), 'UTF8')), 'hex'), 32)::uuid;

-- accept_cluster(p_query) → document                                                                   interface; operator
--
-- Makes {cluster} and the optional {prefix} the database's own, which ends the gate's reason other_topics. It scans all request keys.
-- Returns {outcome, cluster, previous, records, prefix, closed}. The outcome is ok, or busy while a pod still reads the previous cluster.
-- Errors: 22023, 25001. Locks: gate (exclusive), reports (advisory).
CREATE OR REPLACE FUNCTION @iface@.accept_cluster(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
SET jit = off
AS $$
DECLARE
    v_cluster  text := p_query ->> 'cluster';
    v_previous text;
    v_renamed  boolean;
    v_outcome  text := 'ok';
    v_records  bigint := 0;
BEGIN
    PERFORM @schema@.read_committed('accept_cluster');
    IF coalesce(length(v_cluster), 0) NOT BETWEEN 1 AND 127 THEN
        RAISE EXCEPTION 'accept_cluster: the cluster ID must have 1 to 127 characters' USING ERRCODE = '22023';
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.gate_key());
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast intake @schema@', 0));
    SELECT v.cluster, v.topics_prefix <> p_query ->> 'prefix' INTO v_previous, v_renamed FROM @schema@.recovery v;
    IF (v_previous <> v_cluster OR v_renamed)
       AND EXISTS (SELECT FROM @schema@.intake_partitions p WHERE p.reported_at > clock_timestamp() - @schema@.intake_grace()) THEN
        v_outcome := 'busy';
    ELSIF v_previous IS DISTINCT FROM v_cluster THEN
        INSERT INTO @schema@.moved_records
        SELECT split_part(q.source, '/', 4)::bigint, @schema@.record_fingerprint(q.tenant_id, q.source, q.digest)
        FROM @schema@.requests q WHERE q.request_key ^@ 'kafka:' AND @schema@.partition_of(q.source) IS NOT NULL
        ON CONFLICT DO NOTHING;
        GET DIAGNOSTICS v_records = ROW_COUNT;
    END IF;
    IF v_outcome = 'ok' AND (v_previous IS DISTINCT FROM v_cluster OR v_renamed) THEN
        INSERT INTO @schema@.source_topics (topic, was_read)
        SELECT DISTINCT p.topic, true FROM @schema@.intake_positions p
        ON CONFLICT (topic) DO UPDATE SET was_read = true;
        DELETE FROM @schema@.intake_positions;
        DELETE FROM @schema@.intake_partitions;
        UPDATE @schema@.recovery SET cluster = v_cluster, accepted_at = clock_timestamp();
    END IF;
    IF v_outcome = 'ok' THEN
        UPDATE @schema@.recovery v SET topics_prefix = coalesce(p_query ->> 'prefix', v.topics_prefix);
        UPDATE @schema@.control c SET other_topics = false WHERE c.other_topics;
    END IF;
    document := jsonb_build_object('outcome', v_outcome, 'cluster', v_cluster, 'previous', v_previous, 'records', v_records,
                                   'prefix', p_query -> 'prefix', 'closed', @schema@.gate_reason());
    RETURN NEXT;
END $$;

-- moved_records(p_query) → document                                                                    interface; worker
--
-- For each of {records: [{tenant, source, digest}]}, whether it was stored from an earlier cluster: {stored: [boolean]}.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.moved_records(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
@plan_batch@
AS $$
BEGIN
    PERFORM @schema@.read_committed('moved_records');
    RETURN QUERY
    SELECT jsonb_build_object('stored', jsonb_agg(m.fingerprint IS NOT NULL ORDER BY u.n))
    FROM jsonb_array_elements(p_query -> 'records') WITH ORDINALITY AS u(item, n)
    LEFT JOIN @schema@.moved_records m ON m.timestamp_ms = split_part(u.item ->> 'source', '/', 4)::bigint
          AND m.fingerprint = @schema@.record_fingerprint(u.item ->> 'tenant', u.item ->> 'source', u.item ->> 'digest');
END $$;
