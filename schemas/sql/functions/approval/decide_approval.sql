-- admin_decide_approval(p_query) → document                             interface; operator
--
-- Approves ({decision: approved}) or denies ({decision: denied}) the request {digest} of {operation}. {by, reason} are recorded.
-- A denied call fails with {result}, which the caller may have encrypted; by default, with the reason in plaintext.
-- Returns {outcome, detail, operation_id, approval}.
-- Outcomes: ok (also if this decision was made before); missing; digest_mismatch; terminal (denied, timed out or cancelled);
--           not_allowed (it needs no approval, or cannot be denied because it is approved or may have been sent).
-- Errors: 22023, 25001, 54000, 55P03. Locks: run, operation; then ready and timers by wake_runs().
CREATE OR REPLACE FUNCTION @iface@.admin_decide_approval(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_by_key@
AS $$
DECLARE
    v_id       text := p_query ->> 'operation';
    v_decision text := p_query ->> 'decision';
    v_answer   text[]; -- outcome and detail; NULL: apply the decision
    v_expires  timestamptz;
    o          @schema@.tool_operations;
    r          record;
    t          timestamptz;
BEGIN
    PERFORM @schema@.read_committed('admin_decide_approval');
    IF coalesce(v_decision, '') NOT IN ('approved', 'denied') THEN
        RAISE EXCEPTION 'admin_decide_approval: the decision must be approved or denied' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_people('admin_decide_approval', ARRAY[p_query ->> 'by'], ARRAY[p_query ->> 'reason']);
    PERFORM @schema@.record_lock('admin_decide_approval', ARRAY[v_id], '{1}', ARRAY[p_query -> 'result']);
    t := clock_timestamp();

    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
    SELECT x.status, x.priority INTO r FROM @schema@.agent_runs x WHERE x.run_id = o.run_id;
    SELECT p.expires_at INTO v_expires FROM @schema@.pending_approvals p WHERE p.operation_id = v_id;
    v_answer := CASE
        WHEN o.operation_id IS NULL THEN ARRAY['missing', format('there is no operation %s', left(v_id, 200))]
        WHEN o.request_digest IS DISTINCT FROM p_query ->> 'digest'
            THEN ARRAY['digest_mismatch', 'the operation has another request; review it and pass its request_digest']
        WHEN o.approval = v_decision THEN ARRAY['ok', NULL]
        WHEN o.approval IS NULL THEN ARRAY['not_allowed', 'the call is not waiting for approval']
        WHEN o.approval = 'approved'
            THEN ARRAY['not_allowed', 'the call is already approved; holdfast op cancel withdraws it if it has not been sent']
        WHEN o.approval = 'denied' THEN ARRAY['terminal', 'the call was denied']
        WHEN o.approval = 'expired' OR v_expires <= t THEN ARRAY['terminal', 'the approval has timed out']
        WHEN o.status NOT IN ('prepared', 'unknown') OR (r.status NOT IN ('pending', 'running') AND NOT o.detached)
            THEN ARRAY['terminal', 'the call was withdrawn, or its run has ended']
        WHEN v_decision = 'denied' AND (o.attempts <> o.attempts_not_sent OR @schema@.history_in_doubt())
            THEN ARRAY['not_allowed', 'the call may have been approved and sent before a failover; use holdfast op resolve once the gate is open']
        END;

    IF v_answer IS NULL THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
        VALUES (t, v_id, v_decision, jsonb_build_object('who', p_query ->> 'by', 'why', p_query ->> 'reason', 'login', session_user,
                                                        'request_digest', o.request_digest));
        IF v_decision = 'approved' THEN
            UPDATE @schema@.tool_operations x
            SET approval = 'approved', approved_at = t, priority = r.priority, revision = x.revision + 1, updated_at = t,
                not_before = CASE WHEN x.status = 'unknown' AND x.attempts = x.attempts_not_sent THEN t ELSE x.not_before END
            WHERE x.operation_id = v_id;
            DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = v_id;
            PERFORM @schema@.emit_operations(t, ARRAY[v_id], '{operation.approved}', ARRAY[jsonb_build_object('approved_by', p_query ->> 'by')]);
        ELSE
            PERFORM @schema@.refuse_approvals(t, ARRAY[v_id], 'denied',
                coalesce(p_query -> 'result', jsonb_build_object('reason', 'approval_denied', 'detail', p_query ->> 'reason')),
                jsonb_build_object('denied_by', p_query ->> 'by'));
        END IF;
    END IF;
    RETURN QUERY
    SELECT jsonb_build_object('outcome', coalesce(v_answer[1], 'ok'), 'detail', v_answer[2], 'operation_id', o.operation_id,
                              'approval', CASE WHEN v_answer IS NULL THEN v_decision ELSE @schema@.approval_state(o.approval, o.status) END);
END $$;
