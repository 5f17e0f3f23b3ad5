-- Correction of an operator's resolution. A final status never changes, so each mistake has its own remedy:
--   a wrong or omitted result    the result is replaced, also in the operations that adopted it
--   resolved as succeeded        the effect is recorded as gone, and a retry sends the call
--   resolved as failed           a new operation with the next effect_version records the effect, and a retry adopts it

-- operator_verdict: the verdict of the latest resolution or correction of an operation; NULL if it has none. Internal.
CREATE OR REPLACE FUNCTION @schema@.operator_verdict(p_operation_id text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT e.detail ->> 'verdict' FROM @schema@.operation_evidence e
            WHERE e.operation_id = p_operation_id AND e.kind = 'manual' AND e.detail ->> 'verb' IN ('resolve', 'correct')
            ORDER BY e.evidence_id DESC LIMIT 1);
END $$;

-- correction_problem: why a resolution cannot be corrected to this verdict, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.correction_problem(o @schema@.tool_operations, p_chain uuid, p_verdict text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_before text := @schema@.operator_verdict(o.operation_id);
    v_later  text := (SELECT min(x.operation_id) FROM @schema@.operations_of_chain(p_chain, o.step_id) x
                      WHERE x.created_at > o.created_at AND x.adopted_from IS NULL AND x.status NOT IN ('cancelled', 'failed_final'));
BEGIN
    IF o.status = 'succeeded' AND p_verdict = 'succeeded' AND (@schema@.is_omitted(o.result) OR EXISTS (
        SELECT FROM @schema@.operation_evidence e
        WHERE e.operation_id = o.operation_id AND e.detail -> 'evidence' ? 'result_omitted')) THEN
        v_before := coalesce(v_before, 'succeeded');
    END IF;
    RETURN CASE
        WHEN o.adopted_from IS NOT NULL THEN 'its result was adopted; correct ' || o.adopted_from
        WHEN v_before IS NULL THEN 'no operator has resolved it, and the response of a service cannot be changed'
        WHEN @schema@.is_erased(o.run_id) THEN 'its payloads were erased'
        WHEN @schema@.rolling_back(o.run_id) THEN 'its run is being rolled back'
        WHEN o.compensates IS NOT NULL THEN 'it is a compensation; holdfast op undone records that an effect is gone'
        WHEN v_later IS NOT NULL THEN v_later || ' has replaced it'
        WHEN p_verdict = 'failed_final' AND @schema@.is_lingering(o.operation_id)
            THEN 'an attempt is still executing; wait for it, or stop its worker'
        WHEN v_before = 'failed_final' AND p_verdict = 'failed_final' THEN 'it is already recorded as failed'
        WHEN v_before = 'succeeded' AND NOT @schema@.effect_remains(o) THEN 'its effect is undone, or is about to be' END;
END $$;

-- admin_correct(p_query) → document                                     interface; operator
--
-- Corrects {operation} at {revision} to {verdict}, with {result, remote_id, evidence, by, reason}. {target} is the operation that
-- gets the result; a call without it changes nothing and returns it. If that is a new operation, {request} is its request. The
-- caller encrypts result and request for the target. Returns {outcome, operation_id (the target), status, revision, detail}.
-- Outcomes: ok; missing; stale; task_active (a run that may have read the old result is active); not_allowed.
-- Errors: 22023, 25001, 54000, 55P03. Locks: task, runs of the chain, operation.
CREATE OR REPLACE FUNCTION @iface@.admin_correct(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_by_key@
AS $$
DECLARE
    v_id      text := p_query ->> 'operation';
    v_verdict text := p_query ->> 'verdict';
    v_answer  text[]; -- outcome and detail
    v_version integer;
    v_target  text;
    v_detail  jsonb := jsonb_build_object('resolved_by', p_query ->> 'by', 'why', p_query ->> 'reason', 'verdict', v_verdict);
    o         @schema@.tool_operations;
    r         @schema@.agent_runs;
    t         timestamptz;
BEGIN
    PERFORM @schema@.read_committed('admin_correct');
    IF coalesce(v_verdict, '') NOT IN ('succeeded', 'failed_final') THEN
        RAISE EXCEPTION 'admin_correct: the verdict must be succeeded or failed_final' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_people('admin_correct', ARRAY[p_query ->> 'by'], ARRAY[p_query ->> 'reason']),
            @schema@.check_evidence('admin_correct', ARRAY[p_query -> 'evidence']),
            @schema@.check_texts('admin_correct', 'remote_id', ARRAY[p_query ->> 'remote_id']);
    PERFORM @schema@.lock_submissions(ARRAY[v_id]);
    PERFORM @schema@.record_lock('admin_correct', ARRAY[v_id], '{1}', ARRAY[p_query -> 'result', p_query -> 'evidence']);
    t := clock_timestamp();

    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = o.run_id;
    SELECT max(x.effect_version) + 1 INTO v_version FROM @schema@.operations_of_chain(r.first_run_id, o.step_id) x;
    v_target := CASE o.status WHEN 'failed_final' THEN @schema@.operation_key(r.tenant_id, r.run_id, o.step_id, v_version) ELSE v_id END;
    v_answer := CASE
        WHEN o.operation_id IS NULL THEN ARRAY['missing', NULL]
        WHEN o.revision IS DISTINCT FROM (p_query ->> 'revision')::bigint OR v_target <> p_query ->> 'target' THEN ARRAY['stale', NULL]
        WHEN @schema@.correction_problem(o, r.first_run_id, v_verdict) IS NOT NULL
            THEN ARRAY['not_allowed', @schema@.correction_problem(o, r.first_run_id, v_verdict)]
        WHEN EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[r.first_run_id]) x WHERE x.status IN ('pending', 'running'))
            THEN ARRAY['task_active', 'the run may have read the wrong result; cancel it, correct the operation, then retry']
        WHEN v_verdict = 'failed_final' THEN ARRAY['ok', 'the call is recorded as having had no effect, and a retry sends it']
        WHEN v_target <> v_id AND EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = @schema@.last_of_chain(r.first_run_id))
            THEN ARRAY['ok', 'the task was rolled back without this effect; roll it back again to undo it']
        ELSE ARRAY['ok', NULL] END;

    IF v_answer[1] = 'ok' AND p_query ? 'target' THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
        SELECT DISTINCT t, u.id, 'manual', jsonb_build_object('verb', 'correct', 'who', p_query ->> 'by', 'why', p_query ->> 'reason',
                   'login', session_user, 'verdict', v_verdict, 'expected_revision', o.revision, 'remote_id', p_query ->> 'remote_id')
                   || CASE WHEN u.id = v_id THEN jsonb_build_object('evidence', p_query -> 'evidence') ELSE jsonb_build_object('corrects', v_id) END
                   || CASE WHEN u.id = v_target THEN jsonb_build_object('result', p_query -> 'result') ELSE jsonb_build_object('replaced_by', v_target) END
        FROM unnest(ARRAY[v_id, v_target]) AS u(id);
        UPDATE @schema@.tool_operations x
        SET revision = x.revision + 1, settled_at = coalesce(x.settled_at, x.updated_at), updated_at = t,
            undo_state = CASE WHEN v_verdict = 'failed_final' THEN 'gone' WHEN x.status = 'succeeded' THEN nullif(x.undo_state, 'gone') END
        WHERE x.operation_id = v_id;
        IF v_target <> v_id THEN
            INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest, request_body,
                status, capability, declaration, retention_ms, external_key, attempts, first_sent_at, created_at, updated_at, settled_at)
            VALUES (v_target, o.run_id, o.step_id, v_version, o.tool_name, o.request_digest, p_query -> 'request', 'succeeded', o.capability,
                    o.declaration, o.retention_ms, o.external_key, 1, o.first_sent_at,
                    o.created_at + interval '1 microsecond', t, t); -- keeps its place in the order of a rollback
        END IF;
        UPDATE @schema@.tool_operations x SET result = p_query -> 'result', remote_id = coalesce(p_query ->> 'remote_id', o.remote_id)
        WHERE v_verdict = 'succeeded' AND x.operation_id = ANY (ARRAY(
            SELECT y.operation_id FROM unnest(@schema@.effect_steps(v_target)) AS s(step), @schema@.operations_of_chain(r.first_run_id, s.step) y
            WHERE v_target IN (y.operation_id, y.adopted_from)));
        PERFORM @schema@.correct_charge(t, o, CASE v_verdict WHEN 'succeeded' THEN v_target END);
        PERFORM @schema@.rewind_journal(@schema@.last_of_chain(r.first_run_id), ARRAY[o.step_id]);
        PERFORM @schema@.emit_operations(t, ARRAY[v_id], '{operation.corrected}', ARRAY[v_detail]);
        PERFORM @schema@.emit_operations(t, ARRAY[v_target], '{operation.succeeded}', ARRAY[v_detail]) WHERE v_target <> v_id;
    END IF;
    RETURN QUERY
    SELECT jsonb_build_object('outcome', v_answer[1], 'detail', v_answer[2], 'operation_id', coalesce(x.operation_id, v_target),
                              'status', CASE WHEN v_verdict = 'succeeded' THEN x.status END, 'revision', x.revision)
    FROM (VALUES (CASE v_answer[1] WHEN 'ok' THEN v_target ELSE v_id END)) AS u(id)
    LEFT JOIN @schema@.tool_operations x ON x.operation_id = u.id;
END $$;
