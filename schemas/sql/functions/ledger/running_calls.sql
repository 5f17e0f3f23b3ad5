-- Calls that a service has accepted and finishes later. Internal.
--
-- Such a call has the status unknown, so retries, rollbacks and keys treat it as unsettled. Only what operators see and the
-- pace of its polls depend on whether it is running.

-- poll_report: what an attempt or a status query that settled nothing says about the call. NULL for a 409 or 429, which
-- show neither that the service has accepted the call nor that it has lost it.
CREATE OR REPLACE FUNCTION @schema@.poll_report(p_taken boolean, p_evidence jsonb) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_evidence ->> 'status' = '429' THEN NULL
            WHEN p_taken IS NOT TRUE THEN 'failed'
            WHEN coalesce(p_evidence ->> 'status', '2') LIKE '2%' THEN 'accepted' END;

-- check_poll_urls: refuses a URL above the limit.
CREATE OR REPLACE FUNCTION @schema@.check_poll_urls(p_verb text, p_urls text[]) RETURNS void
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF EXISTS (SELECT FROM unnest(p_urls) AS given(url) WHERE octet_length(given.url) > 16384) THEN
        RAISE EXCEPTION '%: a poll URL is longer than 16 KiB', p_verb USING ERRCODE = '54000';
    END IF;
END $$;

-- unlisted_state: returns the state that the service last reported, if it is in neither of the tool's lists.
CREATE OR REPLACE FUNCTION @schema@.unlisted_state(p_operation_id text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT said.detail -> 'evidence' ->> 'unlisted_state' FROM @schema@.operation_evidence said
            WHERE said.operation_id = p_operation_id AND said.kind IN ('unknown', 'query')
            ORDER BY said.evidence_id + 0 DESC LIMIT 1);
END $$;

-- poll_answer: the fields of a poll's evidence that say what the service answered. They are never encrypted.
CREATE OR REPLACE FUNCTION @schema@.poll_answer(p_evidence jsonb) RETURNS jsonb[]
LANGUAGE sql IMMUTABLE
RETURN ARRAY[p_evidence -> 'fault', p_evidence -> 'status', p_evidence -> 'finding', p_evidence -> 'body_digest'];

-- repeats_last_poll: whether the call's latest evidence is a poll with the same answer.
CREATE OR REPLACE FUNCTION @schema@.repeats_last_poll(p_operation_id text, p_evidence jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET enable_bitmapscan = off AS $$
BEGIN
    -- A range, so that only the index by operation has this order.
    RETURN (SELECT said.kind = 'query'
                   AND @schema@.poll_answer(said.detail -> 'evidence') = @schema@.poll_answer(p_evidence)
            FROM @schema@.operation_evidence said WHERE said.operation_id BETWEEN p_operation_id AND p_operation_id
            ORDER BY said.operation_id DESC, said.evidence_id DESC LIMIT 1) IS TRUE;
END $$;

-- escalation_time: when escalate_after_ms ends, but not while the call is running.
CREATE OR REPLACE FUNCTION @schema@.escalation_time(o @schema@.tool_operations, p_declaration jsonb) RETURNS timestamptz
LANGUAGE sql STABLE
RETURN CASE WHEN o.escalated_at IS NULL AND @schema@.declared(p_declaration, 'escalate_after_ms') IS NOT NULL THEN greatest(
    o.first_sent_at + @schema@.declared(p_declaration, 'escalate_after_ms')::float8 * interval '1 millisecond',
    CASE WHEN @schema@.call_is_running(o) THEN o.running_until END) END;

-- note_polls: each report is that of poll_report(), or 'refused', which ends the running for good, because a
-- resend may get the service's stored acceptance again. The caller holds the operations' locks.
CREATE OR REPLACE FUNCTION @schema@.note_polls(t timestamptz, p_operation_ids text[], p_reports text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_escalating text[];
BEGIN
    WITH noted AS (
        UPDATE @schema@.tool_operations o
           SET running_until = coalesce(CASE WHEN i.report = 'refused' THEN now() ELSE o.running_until END,
                   t + coalesce(@schema@.declared(o.declaration, 'job_timeout_ms'), 3600000)::float8 * interval '1 millisecond'),
               failed_polls = CASE i.report WHEN 'accepted' THEN 0 WHEN 'failed' THEN least(o.failed_polls + 1, 5) ELSE 5 END
          FROM unnest(p_operation_ids, p_reports) AS i(operation_id, report)
         WHERE o.operation_id = ANY (ARRAY[i.operation_id])
           AND CASE WHEN i.report = 'accepted' THEN o.failed_polls IS DISTINCT FROM 0
                    WHEN i.report = 'refused' THEN (o.running_until <= now()) IS NOT TRUE
                    ELSE i.report IS NOT NULL AND o.failed_polls < 5 END
        RETURNING o.operation_id, o.escalate_at)
    SELECT array_agg(n.operation_id) INTO v_escalating FROM noted n WHERE n.escalate_at IS NOT NULL;
    IF v_escalating IS NOT NULL THEN
        UPDATE @schema@.tool_operations o SET escalate_at = @schema@.escalation_time(o, o.declaration)
         WHERE o.operation_id = ANY (v_escalating);
    END IF;
END $$;

-- poll_delay_ms: the wait before the next status query, if the service asks for none.
CREATE OR REPLACE FUNCTION @schema@.poll_delay_ms(o @schema@.tool_operations) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.call_is_running(o) THEN
        RETURN @schema@.back_off_ms(o.queries);
    END IF;
    RETURN least(1000 * 2 ^ least(o.queries, 20), coalesce(@schema@.declared(o.declaration, 'poll_max_ms'), 30000))::bigint;
END $$;
