-- sealed_replace(p_part, p_ids[], p_marks[], p_values[]) → item, outcome                               interface; operator
--
-- Puts values that say the same, sealed with another key, in the place of the stored ones: the one write that changes no
-- state, revision or time, and needs no lease, for what it writes is what is there.
--   p_part, p_ids   as sealed_values() told them      p_marks   of the values that were sealed anew
-- Outcomes: replaced; stale (the row says something else by now, or is gone: it is looked at again).
-- Errors: 22023, also for a value that is not sealed. 25001. Locks: the rows of that one table, in key order.
-- Tables: one of agent_runs, run_data, tool_operations, operation_evidence, signals, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.sealed_replace(p_part text, p_ids text[], p_marks text[], p_values jsonb[])
RETURNS TABLE (item integer, outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_by_index@
SET plan_cache_mode = force_custom_plan
SET enable_hashjoin = off
SET enable_mergejoin = off
AS $$
#variable_conflict use_column
DECLARE
    v_n     integer := @schema@.batch_check('sealed_replace', ARRAY[cardinality(p_ids), cardinality(p_marks), cardinality(p_values)]);
    v_done  text[];
    v_parts jsonb[];
BEGIN
    IF EXISTS (SELECT FROM unnest(p_values) AS u(value) WHERE @schema@.keys_of(u.value) IS NULL) THEN
        RAISE EXCEPTION 'sealed_replace: a value is not encrypted' USING ERRCODE = '22023';
    END IF;
    IF (SELECT count(DISTINCT u.id) <> v_n FROM unnest(p_ids) AS u(id)) THEN
        RAISE EXCEPTION 'sealed_replace: a row is named twice, or not named' USING ERRCODE = '22023';
    END IF;
    CASE p_part
    WHEN 'input', 'output', 'failure', 'kafka_record' THEN
        PERFORM 1 FROM @schema@.run_data d WHERE d.run_id = ANY (p_ids::uuid[]) ORDER BY d.run_id FOR NO KEY UPDATE;
        WITH done AS (
            UPDATE @schema@.run_data d SET
                input = CASE p_part WHEN 'input' THEN u.value ELSE d.input END,
                kafka_record = CASE p_part WHEN 'kafka_record' THEN u.value ELSE d.kafka_record END,
                output = CASE p_part WHEN 'output' THEN u.value ELSE d.output END,
                failure = CASE p_part WHEN 'failure' THEN u.value ELSE d.failure END
            FROM unnest(p_ids::uuid[], p_marks, p_values) AS u(id, mark, value)
            WHERE d.run_id = u.id
              AND @schema@.digest_of((CASE p_part WHEN 'input' THEN @schema@.whole_input(d.input, d.input_parts) WHEN 'output' THEN d.output
                                                  WHEN 'kafka_record' THEN d.kafka_record ELSE d.failure END)::text) = u.mark
            RETURNING d.run_id::text AS id)
        SELECT array_agg(done.id) INTO v_done FROM done;
        IF p_part = 'input' THEN
            PERFORM @schema@.release_input_parts(v_done::uuid[]);
        END IF;
    WHEN 'checkpoint' THEN
        PERFORM 1 FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_ids::uuid[]) ORDER BY r.run_id FOR NO KEY UPDATE;
        WITH done AS (
            UPDATE @schema@.agent_runs r SET checkpoint = u.value
            FROM unnest(p_ids::uuid[], p_marks, p_values) AS u(id, mark, value)
            WHERE r.run_id = u.id AND @schema@.digest_of(r.checkpoint::text) = u.mark RETURNING r.run_id::text AS id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'request', 'result' THEN
        PERFORM 1 FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_ids) ORDER BY o.operation_id FOR NO KEY UPDATE;
        WITH done AS (
            UPDATE @schema@.tool_operations o SET
                request_body = CASE p_part WHEN 'request' THEN u.value ELSE o.request_body END,
                result = CASE p_part WHEN 'result' THEN u.value ELSE o.result END
            FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE o.operation_id = u.id
              AND @schema@.digest_of((CASE p_part WHEN 'request' THEN o.request_body ELSE o.result END)::text) = u.mark
            RETURNING o.operation_id AS id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'evidence' THEN
        PERFORM 1 FROM @schema@.operation_evidence e WHERE e.evidence_id = ANY (p_ids::bigint[])
        ORDER BY e.evidence_id FOR NO KEY UPDATE;
        WITH done AS (
            UPDATE @schema@.operation_evidence e SET detail = u.value
            FROM unnest(p_ids::bigint[], p_marks, p_values) AS u(id, mark, value)
            WHERE e.evidence_id = u.id AND @schema@.digest_of(e.detail::text) = u.mark RETURNING e.evidence_id::text AS id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'signal', 'signal_record', 'start_input', 'start_record' THEN
        PERFORM 1 FROM unnest(p_ids) AS u(id) JOIN @schema@.signals s
             ON s.tenant_id = split_part(u.id, '/', 1) AND s.task_id = @schema@.id_part(u.id, 2)
            AND s.signal_id = @schema@.id_part(u.id, 3)
        ORDER BY s.tenant_id, s.task_id, s.signal_id FOR NO KEY UPDATE OF s;
        WITH done AS (
            UPDATE @schema@.signals s SET payload = CASE p_part WHEN 'signal' THEN u.value ELSE s.payload END,
                                          signal_record = CASE p_part WHEN 'signal_record' THEN u.value ELSE s.signal_record END,
                                          start_input = CASE p_part WHEN 'start_input' THEN u.value ELSE s.start_input END,
                                          start_record = CASE p_part WHEN 'start_record' THEN u.value ELSE s.start_record END
            FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE s.tenant_id = split_part(u.id, '/', 1) AND s.task_id = @schema@.id_part(u.id, 2)
              AND s.signal_id = @schema@.id_part(u.id, 3)
              AND @schema@.digest_of((CASE p_part WHEN 'signal' THEN s.payload WHEN 'start_record' THEN s.start_record
                                                  WHEN 'signal_record' THEN s.signal_record ELSE s.start_input END)::text) = u.mark RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'waiting_payload', 'waiting_signal_record', 'waiting_record' THEN
        PERFORM 1 FROM unnest(p_ids) AS u(id) JOIN @schema@.requests q
             ON q.tenant_id = split_part(u.id, '/', 1) AND q.request_key = @schema@.id_part(u.id, 2)
        ORDER BY q.tenant_id, q.request_key FOR NO KEY UPDATE OF q;
        WITH done AS (
            UPDATE @schema@.requests q SET payload = CASE p_part WHEN 'waiting_payload' THEN u.value ELSE q.payload END,
                                           signal_record = CASE p_part WHEN 'waiting_signal_record' THEN u.value ELSE q.signal_record END,
                                           record = CASE p_part WHEN 'waiting_record' THEN u.value ELSE q.record END
            FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE q.tenant_id = split_part(u.id, '/', 1) AND q.request_key = @schema@.id_part(u.id, 2)
              AND @schema@.digest_of((CASE p_part WHEN 'waiting_payload' THEN q.payload WHEN 'waiting_signal_record' THEN q.signal_record
                                                  ELSE q.record END)::text) = u.mark
            RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'keyed_event_record' THEN
        WITH done AS (
            UPDATE @schema@.keyed_events e SET signal_record = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE e.seq = u.id::bigint AND @schema@.digest_of(e.signal_record::text) = u.mark RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'keyed_event' THEN
        WITH done AS (
            UPDATE @schema@.keyed_events e SET payload = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE e.seq = u.id::bigint AND @schema@.digest_of(e.payload::text) = u.mark RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'upload' THEN
        WITH done AS (
            UPDATE @schema@.uploads x SET content = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE x.upload_id = u.id::uuid AND @schema@.digest_of(x.content::text) = u.mark RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'journal' THEN
        WITH done AS (
            UPDATE @schema@.run_journal j SET entries = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE j.run_id = split_part(u.id, '/', 1)::uuid AND j.revision = split_part(u.id, '/', 2)::bigint
              AND @schema@.digest_of(@schema@.whole_input(j.entries, j.input_parts)::text) = u.mark RETURNING u.id, j.input_parts)
        SELECT array_agg(done.id), array_agg(done.input_parts) FILTER (WHERE done.input_parts IS NOT NULL) INTO v_done, v_parts FROM done;
        IF v_parts IS NOT NULL THEN
            UPDATE @schema@.run_journal j SET input_parts = NULL FROM unnest(v_done) AS u(id)
            WHERE j.run_id = split_part(u.id, '/', 1)::uuid AND j.revision = split_part(u.id, '/', 2)::bigint;
            PERFORM @schema@.release_input_parts('{}', v_parts);
        END IF;
    WHEN 'schedule' THEN
        WITH done AS (
            UPDATE @schema@.schedules s SET input = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE s.tenant_id = split_part(u.id, '/', 1) AND s.name = split_part(u.id, '/', 2) AND @schema@.digest_of(s.input::text) = u.mark
            RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    WHEN 'reason' THEN
        v_done := ARRAY(SELECT @schema@.replace_reasons(p_ids, p_marks, p_values));
    WHEN 'event' THEN
        PERFORM 1 FROM unnest(p_ids) AS u(id) JOIN @schema@.outbox_events v
             ON v.shard = split_part(u.id, '/', 1)::integer AND v.seq = split_part(u.id, '/', 2)::bigint
        ORDER BY v.shard, v.seq FOR NO KEY UPDATE OF v;
        WITH done AS (
            UPDATE @schema@.outbox_events v SET body = u.value FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
            WHERE v.shard = split_part(u.id, '/', 1)::integer AND v.seq = split_part(u.id, '/', 2)::bigint
              AND @schema@.digest_of(v.body::text) = u.mark RETURNING u.id)
        SELECT array_agg(done.id) INTO v_done FROM done;
    ELSE
        RAISE EXCEPTION 'sealed_replace: there is no part %', coalesce(p_part, 'NULL') USING ERRCODE = '22023';
    END CASE;
    RETURN QUERY SELECT u.ord::integer, CASE WHEN u.id = ANY (v_done) THEN 'replaced' ELSE 'stale' END
    FROM unnest(p_ids) WITH ORDINALITY AS u(id, ord) ORDER BY u.ord;
END $$;
