-- The attempts of a call, and the evidence about them.

-- is_claimed: selects the part of tool_operations_flight_idx that has calls, and not children or rollbacks.
CREATE OR REPLACE FUNCTION @schema@.is_claimed(p_status text, p_dispatch_until timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_status = 'dispatching' AND num_nulls(p_dispatch_until) = 0;

-- has_one_answer(o, t): whether its remote answers every attempt as it answered the first one: by declaration, while it
-- remembers the key, and only if every attempt was sent under that declaration.
CREATE OR REPLACE FUNCTION @schema@.has_one_answer(o @schema@.tool_operations, t timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN coalesce(o.declaration -> 'replays_errors' = 'true', false)
           AND @schema@.same_key_is_safe(o.capability, o.first_sent_at, o.retention_ms, t)
           AND NOT EXISTS (SELECT FROM @schema@.operation_evidence e
                            WHERE e.operation_id = o.operation_id AND e.kind = 'manual' AND e.detail ->> 'verb' = 'raise_capability');
END
$$;

-- whole_evidence: the detail of a row of evidence, with the excerpt of the response that record_result() left out.
CREATE OR REPLACE FUNCTION @schema@.whole_evidence(p_detail jsonb, p_result jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (p_detail -> 'evidence' ? 'body_is_result') IS NOT TRUE THEN
        RETURN p_detail;
    END IF;
    -- After `rekey --plain`, the database can no longer read the result.
    IF NOT (p_detail -> 'evidence' ? 'body' OR p_result ? '$sealed') THEN
        p_detail := jsonb_set(p_detail, '{evidence,body}', to_jsonb(left(p_result::text, 2048)));
    END IF;
    RETURN p_detail #- '{evidence,body_is_result}';
END $$;

-- is_lingering: whether such an attempt of the operation is executing. Internal.
CREATE OR REPLACE FUNCTION @schema@.is_lingering(p_operation_id text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.lingering_calls l WHERE l.operation_id = p_operation_id AND @schema@.may_last(l.expires_at, statement_timestamp()));
END $$;

-- has_untracked_attempt: for an undo that a deploy has added, whether an attempt of its call may be executing unreported. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_untracked_attempt(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.undone_call(o) c, @schema@.same_effect(c) x
                   WHERE (x.capability = 'safe_to_repeat' AND x.attempts - x.attempts_not_sent > 1)
                      OR @schema@.has_evidence(x.operation_id, 'abandoned'));
END $$;

-- was_declared_unsent: whether such a verdict covers the attempt. Internal.
CREATE OR REPLACE FUNCTION @schema@.was_declared_unsent(p_operation_id text, p_attempt integer) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence e
                   WHERE e.operation_id = p_operation_id AND e.kind = 'absent' AND e.attempt >= p_attempt AND e.detail ->> 'verb' = 'not_sent');
END $$;

-- has_evidence: returns whether an operation has evidence of this kind.
CREATE OR REPLACE FUNCTION @schema@.has_evidence(p_operation_id text, p_kind text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence evidence
                   WHERE evidence.operation_id = p_operation_id AND evidence.kind = p_kind);
END $$;
