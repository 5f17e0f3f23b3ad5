-- Helpers that keep a response small when its rows hold large values. Internal.
-- A value that is stored in less than 4 kB is not measured: it cannot expand to more than 1 MB.

-- is_omitted: whether a value is the marker for a result that was too large. The marker is never encrypted.
CREATE OR REPLACE FUNCTION @schema@.is_omitted(p_value jsonb) RETURNS boolean
LANGUAGE sql STABLE
RETURN pg_column_size(p_value) < 64 AND p_value = '{"$result_too_large": true}';

-- abridged: the value or, if it is larger than an encrypted Kafka record, a string that says where to read it.
CREATE OR REPLACE FUNCTION @schema@.abridged(p_value jsonb, p_where text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_bytes bigint := CASE WHEN pg_column_size(p_value) >= 4096 THEN @schema@.body_bytes(p_value) END;
BEGIN
    RETURN CASE WHEN v_bytes > 1500000 THEN to_jsonb(format('not shown: %s stored bytes; see %s', v_bytes, p_where)) ELSE p_value END;
END $$;

-- fitting_requests: the first of the operations p_ids, up to the one with which their requests reach 16 MiB.
CREATE OR REPLACE FUNCTION @schema@.fitting_requests(p_ids text[]) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_bytes bigint := 0;
    x       record;
BEGIN
    FOR x IN SELECT i.n, o.request_body FROM unnest(p_ids) WITH ORDINALITY AS i(id, n)
             CROSS JOIN LATERAL (SELECT y.request_body FROM @schema@.tool_operations y WHERE y.operation_id = i.id OFFSET 0) o
             WHERE pg_column_size(o.request_body) >= 4096
    LOOP
        v_bytes := v_bytes + @schema@.body_bytes(x.request_body);
        IF v_bytes >= @schema@.max_value_bytes() THEN
            RETURN p_ids[:x.n];
        END IF;
    END LOOP;
    RETURN p_ids;
END $$;

-- fitting_events: how many of a shard's next p_limit events to read, up to the one with which their bodies reach 16 MiB.
-- p_details: a duplicate also has its run's result.
CREATE OR REPLACE FUNCTION @schema@.fitting_events(p_shard integer, p_after bigint, p_oldest timestamptz,
    p_limit integer, p_skip bigint[] DEFAULT '{}') RETURNS integer
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_bytes bigint := 0;
    x       record;
BEGIN
    FOR x IN SELECT q.*
             FROM (SELECT row_number() OVER (ORDER BY e.seq) AS n, e.body, e.type, e.run_id
                   FROM @schema@.outbox_events e
                   WHERE e.shard = p_shard AND e.seq > coalesce(p_after, 0) AND e.at >= p_oldest
                     AND e.seq <> ALL (p_skip) ORDER BY e.seq LIMIT p_limit) q
             WHERE pg_column_size(q.body) >= 4096 OR q.type = 'submission.duplicate'
                OR (q.type = 'operation.succeeded' AND q.body -> '$result_bytes' >= '4096')
    LOOP
        v_bytes := v_bytes + @schema@.body_bytes(x.body);
        IF x.type = 'submission.duplicate' THEN
            v_bytes := v_bytes + pg_column_size(@schema@.task_outcome(x.run_id));
        ELSIF x.type = 'operation.succeeded' THEN -- see success_event()
            v_bytes := v_bytes + coalesce((x.body -> '$result_bytes')::bigint, 0);
        END IF;
        IF v_bytes >= @schema@.max_value_bytes() THEN
            RETURN x.n::integer;
        END IF;
    END LOOP;
    RETURN p_limit;
END $$;
