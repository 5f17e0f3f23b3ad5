-- The results that record_result() does not apply. Internal; the caller holds the locks of the run and the operation.

-- record_unapplied: returns the result's outcome, and keeps the result as evidence unless an earlier call has recorded it.
CREATE OR REPLACE FUNCTION @schema@.record_unapplied(t timestamptz, i @schema@.call_result, p_result jsonb, p_kept jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o        @schema@.tool_operations;
    v_latest boolean;
    v_kind   text; -- of the evidence
BEGIN
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = i.operation_id;
    IF NOT FOUND THEN
        RETURN 'missing';
    END IF;
    v_latest := @schema@.is_latest_claim(o, i.owner, i.revision, i.attempt);
    IF i.digest IS DISTINCT FROM o.request_digest THEN
        v_kind := 'digest_mismatch';
    ELSIF v_latest AND o.status = 'dispatching' THEN
        v_kind := 'response';
        PERFORM @schema@.doubt_refusal(t, o);
    ELSIF v_latest AND o.status = i.verdict AND o.remote_id IS NOT DISTINCT FROM coalesce(i.remote_id, o.remote_id)
          AND @schema@.same_value(o.result, p_result) THEN
        RETURN 'recorded';
    ELSIF v_latest AND o.status = 'unknown' AND i.verdict = 'failed_final' AND EXISTS (
            SELECT FROM @schema@.operation_evidence e WHERE e.operation_id = o.operation_id AND e.kind = 'response'
               AND e.attempt = i.attempt AND e.dispatch_owner = i.owner AND e.dispatch_revision = i.revision) THEN
        RETURN 'evidence_only';
    ELSE
        v_kind := CASE
            WHEN NOT v_latest AND NOT @schema@.claim_existed(o.operation_id, i.owner, i.revision, i.attempt) THEN 'unmatched'
            WHEN o.capability = 'safe_to_repeat' THEN 'late' -- its attempts may differ
            WHEN i.verdict = 'succeeded' AND o.status IN ('failed_final', 'cancelled') THEN 'contradiction'
            WHEN i.verdict = 'succeeded' AND o.status = 'succeeded' AND o.remote_id <> i.remote_id THEN 'contradiction'
            WHEN i.verdict = 'failed_final' AND o.status = 'succeeded' AND v_latest THEN 'contradiction'
            ELSE 'late' END;
    END IF;
    IF v_kind = 'contradiction' THEN
        PERFORM @schema@.publish_contradictions(t, ARRAY[i.operation_id], ARRAY[i.attempt], ARRAY[i.verdict], ARRAY[i.remote_id]);
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind, detail)
    VALUES (t, o.operation_id, i.attempt, i.owner, i.revision, (SELECT l.epoch FROM @schema@.worker_leases l WHERE l.run_id = o.run_id),
            v_kind, jsonb_build_object('verdict', i.verdict, 'evidence', i.evidence, 'remote_id', i.remote_id,
                                       'result', coalesce(p_kept, p_result), 'digest', i.digest));
    IF v_kind = 'response' THEN -- after the evidence, from which its state follows
        PERFORM @schema@.watch_calls(t, ARRAY[o.operation_id]);
    END IF;
    RETURN CASE v_kind WHEN 'response' THEN 'evidence_only' WHEN 'unmatched' THEN 'missing' ELSE v_kind END;
END $$;

-- doubt_refusal: the latest attempt was refused, but another may have had the effect, so the operation becomes unknown.
CREATE OR REPLACE FUNCTION @schema@.doubt_refusal(t timestamptz, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_first boolean; -- this history knows no other attempt, so the operation was not unknown before
BEGIN
    IF @schema@.history_in_doubt() THEN
        PERFORM @schema@.doubt_operations(t, ARRAY[o.operation_id]);
    END IF;
    UPDATE @schema@.tool_operations x
       SET status = 'unknown', revision = x.revision + 1, updated_at = t,
           not_before = @schema@.due_again(x.capability, x.declaration, x.first_sent_at, x.retention_ms, t, @schema@.back_off_ms(x.attempts))
     WHERE x.operation_id = o.operation_id RETURNING x.claimed_attempt - x.attempts_not_sent = 1 INTO v_first;
    PERFORM @schema@.note_polls(t, ARRAY[o.operation_id], '{refused}');
    IF v_first THEN
        PERFORM @schema@.emit_operations(t, ARRAY[o.operation_id], '{operation.unknown}', ARRAY['{"why": "lost_history"}'::jsonb]);
    END IF;
END $$;
