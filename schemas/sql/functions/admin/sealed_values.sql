-- sealed_values(p_part, p_after, p_limit, p_key, p_plain) → id, place, keys, mark, value               interface; operator
--
-- The stored values of one part of the tables, a page at a time, for `holdfast rekey`: which keys seal them, and the value
-- itself where it is to be sealed anew.
--   p_part    input, output, failure, checkpoint, request, result, evidence, signal, event, journal, schedule, reason
--   p_after   id of the last row of the page before (NULL: from the start). Ids are opaque texts
--   p_key     the key in force: a value that is wholly sealed with it has value NULL, and is left alone
--   p_plain   also values that are not sealed
--   p_bytes   the page ends early once its values have this size
-- place: of the value, or (evidence, event) the identity that its values belong to. mark: what sealed_replace() compares.
-- It only informs. Errors: 22023, 25001. Locks: none.
-- Tables: agent_runs, run_data, tool_operations, operation_evidence, signals, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.sealed_values(p_part text, p_after text, p_limit integer, p_key text, p_plain boolean,
    p_bytes bigint DEFAULT NULL)
RETURNS TABLE (id text, place text, keys text[], mark text, value jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
@plan_by_index@
SET plan_cache_mode = force_custom_plan
AS $$
#variable_conflict use_column
DECLARE
    v_run uuid := CASE WHEN p_part IN ('input', 'output', 'failure', 'checkpoint', 'kafka_record') THEN p_after::uuid END;
    v     record;
BEGIN
    PERFORM @schema@.read_committed('sealed_values');
    IF p_limit IS NULL OR p_limit NOT BETWEEN 1 AND 1000 THEN
        RAISE EXCEPTION 'sealed_values: the page size must be between 1 and 1000, not %', coalesce(p_limit::text, 'NULL')
            USING ERRCODE = '22023';
    END IF;
    FOR v IN SELECT * FROM @schema@.sealed_page(p_part, v_run, p_after, p_limit) x WHERE x.id IS NOT NULL LOOP
        -- Values are joined one by one, because p_bytes may end the page early.
        IF p_part = 'input' THEN
            v.value := coalesce((SELECT @schema@.whole_input(d.input, d.input_parts) FROM @schema@.run_data d
                                 WHERE d.run_id = v.id::uuid), v.value);
        ELSIF p_part = 'journal' THEN
            v.value := coalesce((SELECT @schema@.whole_input(j.entries, j.input_parts) FROM @schema@.run_journal j
                                 WHERE j.run_id = split_part(v.id, '/', 1)::uuid AND j.revision = split_part(v.id, '/', 2)::bigint), v.value);
        END IF;
        id := v.id;
        place := v.place;
        keys := @schema@.keys_of(v.value);
        mark := @schema@.digest_of(v.value::text);
        value := CASE WHEN @schema@.is_omitted(v.value) THEN NULL
                      WHEN keys <> ARRAY[p_key] OR (keys IS NULL AND p_plain AND p_part NOT IN ('evidence', 'event'))
                           OR (p_plain AND @schema@.has_plain(p_part, v.value)) THEN v.value END;
        RETURN NEXT;
        p_bytes := p_bytes - coalesce(@schema@.body_bytes(v.value), 0);
        EXIT WHEN p_bytes <= 0;
    END LOOP;
END $$;

-- keys_of(value) → names of the keys that seal something in it, in order; NULL: nothing is sealed.
CREATE OR REPLACE FUNCTION @schema@.keys_of(p_value jsonb) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_value ->> '$sealed' LIKE 'v1.%.%.%' THEN
        RETURN ARRAY[split_part(p_value ->> '$sealed', '.', 2)];
    ELSIF jsonb_typeof(p_value) = 'string' AND p_value #>> '{}' LIKE '$sealed:v1.%.%.%$' THEN
        RETURN ARRAY[split_part(p_value #>> '{}', '.', 2)];
    ELSIF position('"$sealed"' IN p_value::text) = 0 THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT array_agg(DISTINCT split_part(s.sealed #>> '{}', '.', 2))
            FROM jsonb_path_query(p_value, 'lax $.**."$sealed"') AS s(sealed) WHERE s.sealed #>> '{}' LIKE 'v1.%.%.%');
END $$;

-- has_plain(part, value): whether a document holds something that is not sealed and ought to be.
CREATE OR REPLACE FUNCTION @schema@.has_plain(p_part text, p_value jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_part = 'evidence' THEN
        RETURN (p_value -> 'result' IS NOT NULL AND p_value -> 'result' <> 'null' AND NOT (p_value -> 'result') ? '$sealed')
            OR EXISTS (SELECT FROM unnest('{body,completion,seen,detail,headers}'::text[]) AS m(name)
                       WHERE jsonb_typeof(p_value -> 'evidence') = 'object' AND (p_value -> 'evidence') ? m.name
                         AND NOT (p_value -> 'evidence' -> m.name) ? '$sealed');
    END IF;
    RETURN false;
END $$;

-- sealed_page(…): one page of a part, in the order of its key. Rows without a value are there with value NULL.
CREATE OR REPLACE FUNCTION @schema@.sealed_page(p_part text, p_run uuid, p_after text, p_limit integer)
RETURNS TABLE (id text, place text, value jsonb)
LANGUAGE plpgsql STABLE AS $$
#variable_conflict use_column
BEGIN
    CASE p_part
    WHEN 'input', 'output', 'failure' THEN
        RETURN QUERY SELECT d.run_id::text, 'run/' || CASE p_part WHEN 'input' THEN r.first_run_id ELSE d.run_id END
                            || CASE p_part WHEN 'input' THEN '/input' ELSE '/output' END,
                            CASE p_part WHEN 'input' THEN d.input WHEN 'output' THEN d.output ELSE d.failure END
            FROM @schema@.run_data d JOIN @schema@.agent_runs r ON r.run_id = d.run_id
            WHERE p_run IS NULL OR d.run_id > p_run ORDER BY d.run_id LIMIT p_limit;
    WHEN 'kafka_record' THEN
        RETURN QUERY SELECT d.run_id::text, concat_ws('/', 'task', r.tenant_id, r.task_id, 'record'), d.kafka_record
            FROM @schema@.run_data d JOIN @schema@.agent_runs r ON r.run_id = d.run_id
            WHERE d.kafka_record IS NOT NULL AND (p_run IS NULL OR d.run_id > p_run) ORDER BY d.run_id LIMIT p_limit;
    WHEN 'checkpoint' THEN
        RETURN QUERY SELECT r.run_id::text,
                            'run/' || @schema@.checkpoint_origin(r.run_id, r.first_run_id, r.checkpoint) || '/checkpoint',
                            r.checkpoint
            FROM @schema@.agent_runs r WHERE p_run IS NULL OR r.run_id > p_run ORDER BY r.run_id LIMIT p_limit;
    WHEN 'request', 'result' THEN
        RETURN QUERY SELECT o.operation_id,
                            'operation/' || CASE p_part WHEN 'request' THEN o.operation_id
                                                        ELSE coalesce(o.adopted_from, o.operation_id) END || '/' || p_part,
                            CASE p_part WHEN 'request' THEN o.request_body ELSE o.result END
            FROM @schema@.tool_operations o WHERE p_after IS NULL OR o.operation_id > p_after
            ORDER BY o.operation_id LIMIT p_limit;
    WHEN 'evidence' THEN
        RETURN QUERY SELECT e.evidence_id::text, e.operation_id, e.detail
            FROM @schema@.operation_evidence e WHERE p_after IS NULL OR e.evidence_id > p_after::bigint
            ORDER BY e.evidence_id LIMIT p_limit;
    WHEN 'signal', 'signal_record', 'start_input', 'start_record' THEN
        RETURN QUERY SELECT concat_ws('/', s.tenant_id, @schema@.escape_id(s.task_id), @schema@.escape_id(s.signal_id)),
                            CASE p_part WHEN 'signal' THEN 'signal/' || s.tenant_id || '/' || s.signal_id
                                        WHEN 'signal_record' THEN 'signal-record/' || s.tenant_id || '/' || s.signal_id
                                        WHEN 'start_record' THEN concat_ws('/', 'task', s.tenant_id, s.task_id, 'record')
                                        ELSE 'run/' || (s.start ->> 'run_id') || '/input' END,
                            CASE p_part WHEN 'signal' THEN s.payload WHEN 'signal_record' THEN s.signal_record
                                        WHEN 'start_record' THEN s.start_record ELSE s.start_input END
            FROM @schema@.signals s
            WHERE CASE p_part WHEN 'signal' THEN true WHEN 'signal_record' THEN s.signal_record IS NOT NULL ELSE s.start_input IS NOT NULL END
              AND (p_after IS NULL OR (s.tenant_id, s.task_id, s.signal_id)
                  > (split_part(p_after, '/', 1), @schema@.id_part(p_after, 2), @schema@.id_part(p_after, 3)))
            ORDER BY s.tenant_id, s.task_id, s.signal_id LIMIT p_limit;
    WHEN 'waiting_payload', 'waiting_signal_record', 'waiting_record' THEN
        RETURN QUERY SELECT q.tenant_id || '/' || @schema@.escape_id(q.request_key COLLATE "default"),
                            CASE p_part WHEN 'waiting_payload' THEN 'signal/' || q.tenant_id || '/' || (q.detail ->> 'signal_id')
                                        WHEN 'waiting_signal_record' THEN 'signal-record/' || q.tenant_id || '/' || (q.detail ->> 'signal_id')
                                        ELSE 'request/' || q.tenant_id || '/' || q.request_key COLLATE "default" END,
                            CASE p_part WHEN 'waiting_payload' THEN q.payload WHEN 'waiting_signal_record' THEN q.signal_record ELSE q.record END
            FROM (SELECT * FROM @schema@.requests x WHERE x.outcome = 'waiting' OFFSET 0) q
            WHERE p_after IS NULL OR (q.tenant_id, q.request_key) > (split_part(p_after, '/', 1), @schema@.id_part(p_after, 2))
            ORDER BY q.tenant_id, q.request_key LIMIT p_limit;
    WHEN 'keyed_event_record' THEN
        RETURN QUERY SELECT e.seq::text, 'signal-record/' || e.tenant_id || '/' || e.signal_id, e.signal_record FROM @schema@.keyed_events e
            WHERE e.signal_record IS NOT NULL AND (p_after IS NULL OR e.seq > p_after::bigint) ORDER BY e.seq LIMIT p_limit;
    WHEN 'keyed_event' THEN
        RETURN QUERY SELECT e.seq::text, 'signal/' || e.tenant_id || '/' || e.signal_id, e.payload FROM @schema@.keyed_events e
            WHERE p_after IS NULL OR e.seq > p_after::bigint ORDER BY e.seq LIMIT p_limit;
    WHEN 'upload' THEN
        RETURN QUERY SELECT u.upload_id::text, concat_ws('/', 'upload', u.tenant_id, u.upload_id), u.content FROM @schema@.uploads u
            WHERE p_after IS NULL OR u.upload_id > p_after::uuid ORDER BY u.upload_id LIMIT p_limit;
    WHEN 'journal' THEN
        RETURN QUERY SELECT j.run_id || '/' || j.revision, 'run/' || j.run_id || '/journal', j.entries FROM @schema@.run_journal j
            WHERE p_after IS NULL OR (j.run_id, j.revision) > (split_part(p_after, '/', 1)::uuid, split_part(p_after, '/', 2)::bigint)
            ORDER BY j.run_id, j.revision LIMIT p_limit;
    WHEN 'schedule' THEN
        RETURN QUERY SELECT s.tenant_id || '/' || s.name, 'schedule/' || s.tenant_id || '/' || s.name, s.input FROM @schema@.schedules s
            WHERE p_after IS NULL OR (s.tenant_id, s.name) > (split_part(p_after, '/', 1), split_part(p_after, '/', 2))
            ORDER BY s.tenant_id, s.name LIMIT p_limit;
    WHEN 'reason' THEN
        RETURN QUERY SELECT x.id, 'text', x.value FROM @schema@.reason_page(p_after::jsonb, p_limit) x;
    WHEN 'event' THEN
        RETURN QUERY SELECT v.shard || '/' || v.seq, v.run_id::text, v.body FROM @schema@.outbox_events v
            WHERE p_after IS NULL OR (v.shard, v.seq) > (split_part(p_after, '/', 1)::integer, split_part(p_after, '/', 2)::bigint)
            ORDER BY v.shard, v.seq LIMIT p_limit;
    ELSE
        RAISE EXCEPTION 'sealed_values: there is no part %', coalesce(p_part, 'NULL') USING ERRCODE = '22023';
    END CASE;
END $$;

-- sealed_keys() → key, part, count                                            interface; worker, operator, viewer
-- How many rows hold something that is sealed, by key and part. It reads all tables: for people. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.sealed_keys() RETURNS TABLE (key text, part text, count bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET jit = off
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('sealed_keys');
    RETURN QUERY
    SELECT k.name, v.part, count(*)
    FROM (SELECT 'input', d.input FROM @schema@.run_data d
          UNION ALL SELECT 'output', d.output FROM @schema@.run_data d WHERE d.output IS NOT NULL
          UNION ALL SELECT 'failure', d.failure FROM @schema@.run_data d WHERE d.failure IS NOT NULL
          UNION ALL SELECT 'checkpoint', r.checkpoint FROM @schema@.agent_runs r
          UNION ALL SELECT 'request', o.request_body FROM @schema@.tool_operations o
          UNION ALL SELECT 'result', o.result FROM @schema@.tool_operations o WHERE o.result IS NOT NULL
          UNION ALL SELECT 'evidence', e.detail FROM @schema@.operation_evidence e
          UNION ALL SELECT 'signal', s.payload FROM @schema@.signals s WHERE s.payload IS NOT NULL
          UNION ALL SELECT 'kafka_record', d.kafka_record FROM @schema@.run_data d WHERE d.kafka_record IS NOT NULL
          UNION ALL SELECT 'start_record', s.start_record FROM @schema@.signals s WHERE s.start_record IS NOT NULL
          UNION ALL SELECT 'start_input', s.start_input FROM @schema@.signals s WHERE s.start_input IS NOT NULL
          UNION ALL SELECT 'waiting', q.payload FROM @schema@.requests q WHERE q.payload IS NOT NULL
          UNION ALL SELECT 'waiting', q.record FROM @schema@.requests q WHERE q.record IS NOT NULL
          UNION ALL SELECT 'keyed_event', e.payload FROM @schema@.keyed_events e WHERE e.payload IS NOT NULL
          UNION ALL SELECT 'upload', u.content FROM @schema@.uploads u WHERE u.content IS NOT NULL
          UNION ALL SELECT 'signal_record', x.signal_record FROM @schema@.signals x WHERE x.signal_record IS NOT NULL
          UNION ALL SELECT 'signal_record', x.signal_record FROM @schema@.requests x WHERE x.signal_record IS NOT NULL
          UNION ALL SELECT 'signal_record', x.signal_record FROM @schema@.keyed_events x WHERE x.signal_record IS NOT NULL
          UNION ALL SELECT 'journal', j.entries FROM @schema@.run_journal j
          UNION ALL SELECT 'schedule', s.input FROM @schema@.schedules s
          UNION ALL SELECT 'reason', x.value FROM @schema@.all_reasons() x(value)
          UNION ALL SELECT 'event', v.body FROM @schema@.outbox_events v) AS v(part, value)
    CROSS JOIN LATERAL unnest(@schema@.keys_of(v.value)) AS k(name)
    GROUP BY 1, 2 ORDER BY 1, 2;
END $$;

-- Task and signal IDs may contain the '/' that separates the parts of a row's id.
CREATE OR REPLACE FUNCTION @schema@.escape_id(p_part text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN replace(replace(p_part, '~', '~0'), '/', '~1');

CREATE OR REPLACE FUNCTION @schema@.id_part(p_id text, p_n integer) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN replace(replace(split_part(p_id, '/', p_n), '~1', '/'), '~0', '~');
