-- admin_decide_approval(p_query) → document                             interface; operator
--
-- Approves ({decision: approved}) or denies ({decision: denied}) the request {digest} of {operation}. {by, reason} are recorded.
-- A denied call fails with {result}, which the caller may have encrypted; by default, with the reason in plaintext.
-- A held call (held_calls.sql) is approved only with {anyway: true}; {leave_earlier: true} also stops the effects that it waits
-- for from holding other calls. {decision: adopted} gives it the result of the earlier operation {from} instead, and
-- {decision: undo} undoes that operation while the call goes on waiting.
-- Returns {outcome, detail, operation_id, approval}.
-- Outcomes: ok (also if this decision was made before); missing; digest_mismatch; terminal (denied, timed out or cancelled);
--           not_allowed (it needs no approval, cannot be denied because it is approved or may have been sent, or see above).
-- Errors: 22023, 25001, 54000, 55P03. Locks: with {from}, tasks and their runs; run, operation; then ready and timers by wake_runs().
-- An approval also locks the call's budget account.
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
    v_held     boolean;
    v_adopted  text;   -- by an earlier decision
    v_changed  text;   -- the effect with its name and another request
    v_earlier  @schema@.tool_operations;
    o          @schema@.tool_operations;
    r          record;
    t          timestamptz;
BEGIN
    PERFORM @schema@.read_committed('admin_decide_approval');
    IF coalesce(v_decision, '') NOT IN ('approved', 'denied', 'adopted', 'undo') THEN
        RAISE EXCEPTION 'admin_decide_approval: the decision must be approved, denied, adopted or undo' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_people('admin_decide_approval', ARRAY[p_query ->> 'by'], ARRAY[p_query ->> 'reason']);
    PERFORM @schema@.lock_submissions(ARRAY[v_id, p_query ->> 'from']) WHERE v_decision IN ('adopted', 'undo');
    PERFORM @schema@.record_lock('admin_decide_approval', ARRAY[v_id], '{1}', ARRAY[p_query -> 'result']);
    t := clock_timestamp();

    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
    SELECT x.status, x.priority, x.first_run_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = o.run_id;
    SELECT p.expires_at, p.held INTO v_expires, v_held FROM @schema@.pending_approvals p WHERE p.operation_id = v_id;
    SELECT e.detail ->> 'from' INTO v_adopted FROM @schema@.operation_evidence e WHERE e.operation_id = v_id AND e.kind = 'adopted';
    IF v_held AND v_decision IN ('adopted', 'undo') THEN
        SELECT * INTO v_earlier FROM @schema@.rivals_of(o, NULL) x
        WHERE CASE WHEN x.operation_id = p_query ->> 'from' THEN replace(v_decision, 'adopted', 'reuse') = ANY (@schema@.effect_choices(o, x)) END;
    END IF;
    v_answer := CASE
        WHEN o.operation_id IS NULL THEN ARRAY['missing', format('there is no operation %s', left(v_id, 200))]
        WHEN o.request_digest IS DISTINCT FROM p_query ->> 'digest'
            THEN ARRAY['digest_mismatch', 'the operation has another request; review it and pass its request_digest']
        WHEN v_decision = 'adopted' AND v_adopted = p_query ->> 'from' THEN ARRAY['ok', NULL]
        WHEN v_adopted IS NOT NULL THEN ARRAY['not_allowed', 'the call has already adopted ' || v_adopted]
        WHEN o.approval = v_decision THEN ARRAY['ok', NULL]
        WHEN o.approval IS NULL THEN ARRAY['not_allowed', 'the call is not waiting for approval']
        WHEN o.approval = 'approved'
            THEN ARRAY['not_allowed', 'the call is already approved; holdfast op cancel withdraws it if it has not been sent']
        WHEN o.approval = 'denied' THEN ARRAY['terminal', 'the call was denied']
        WHEN o.approval = 'expired' OR v_expires <= t THEN ARRAY['terminal', 'the approval has timed out']
        WHEN o.status NOT IN ('prepared', 'unknown') OR (r.status NOT IN ('pending', 'running') AND NOT o.detached)
            THEN ARRAY['terminal', 'the call was withdrawn, or its run has ended']
        WHEN v_decision <> 'approved' AND (o.attempts <> o.attempts_not_sent OR @schema@.history_in_doubt())
            THEN ARRAY['not_allowed', 'the call may have been approved and sent before a failover; use holdfast op resolve once the gate is open']
        WHEN v_decision IN ('adopted', 'undo') AND (v_earlier.operation_id IS NULL OR o.status <> 'prepared')
            THEN ARRAY['not_allowed', 'the call is not held for that operation, or this choice does not apply to it; see holdfast approval list']
        WHEN v_decision = 'approved' AND v_held AND NOT (p_query @> '{"anyway": true}' OR p_query @> '{"leave_earlier": true}')
            THEN ARRAY['not_allowed', 'the call waits for an effect of an earlier run; reuse or undo that effect, or approve with the option leave-earlier or anyway']
        WHEN v_decision = 'approved' AND v_held AND EXISTS (SELECT FROM @schema@.rivals_of(o, NULL) x WHERE @schema@.effect_choices(o, x) = '{}')
            THEN ARRAY['not_allowed', 'an earlier effect is being undone; wait for that, or use holdfast op undone if it has failed']
        END;

    IF v_answer IS NULL AND v_decision = 'undo' THEN
        PERFORM @schema@.undo_effect(t, v_earlier, p_query ->> 'by');
        v_answer := '{ok}';
    ELSIF v_answer IS NULL THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
        VALUES (t, v_id, v_decision, jsonb_build_object('who', p_query ->> 'by', 'why', p_query ->> 'reason', 'login', session_user,
                                                        'request_digest', o.request_digest)
                                     || CASE WHEN v_decision = 'adopted' THEN jsonb_build_object('from', v_earlier.operation_id) ELSE '{}' END);
        IF v_decision <> 'denied' THEN
            UPDATE @schema@.tool_operations x
            SET approval = 'approved', approved_at = t, priority = r.priority, revision = x.revision + 1, updated_at = t,
                not_before = CASE WHEN x.status = 'unknown' AND x.attempts = x.attempts_not_sent THEN t ELSE x.not_before END
            WHERE x.operation_id = v_id;
            DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = v_id;
            IF v_decision = 'adopted' THEN
                PERFORM @schema@.adopt_effect(t, o, v_earlier, p_query ->> 'by');
            ELSE
                v_changed := @schema@.changed_effect(o.run_id, r.first_run_id, o.step_id, o.effect_version, o.tool_name, o.request_digest);
                INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
                SELECT DISTINCT t, x.operation_id, 'left_over', jsonb_build_object('who', p_query ->> 'by', 'login', session_user)
                FROM @schema@.rivals_of(o, NULL) x WHERE v_held AND (p_query @> '{"leave_earlier": true}' OR x.operation_id = v_changed);
                -- The earlier child would replay the work of its old request.
                UPDATE @schema@.tool_operations x SET remote_id = @schema@.child_task_id(o.run_id, o.step_id, o.effect_version)
                WHERE x.operation_id = v_id AND o.tool_name = 'holdfast.task' AND v_changed IS NOT NULL;
                PERFORM @schema@.emit_operations(t, ARRAY[v_id], '{operation.approved}', ARRAY[jsonb_build_object('approved_by', p_query ->> 'by')]),
                        @schema@.queue_child(o);
            END IF;
            PERFORM @schema@.charge_budgets(t, ARRAY[v_id], true) WHERE v_decision = 'approved';
            PERFORM @schema@.release_calls(t, ARRAY[o.run_id]) WHERE v_held;
        ELSE
            PERFORM @schema@.refuse_approvals(t, ARRAY[v_id], 'denied',
                coalesce(p_query -> 'result', jsonb_build_object('reason', 'approval_denied', 'detail', p_query ->> 'reason')),
                jsonb_build_object('denied_by', p_query ->> 'by'));
        END IF;
    END IF;
    RETURN QUERY
    SELECT jsonb_build_object('outcome', coalesce(v_answer[1], 'ok'), 'detail', v_answer[2], 'operation_id', o.operation_id,
                              'approval', CASE WHEN v_answer IS NULL THEN replace(v_decision, 'adopted', 'approved')
                                               ELSE @schema@.approval_state(o.approval, o.status) END);
END $$;
