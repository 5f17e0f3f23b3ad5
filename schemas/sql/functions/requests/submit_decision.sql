-- The outcome of one item of submit(). Internal; these functions write nothing, and the caller holds the task's lock.

-- decide_submission: returns the columns of submit(). s.key is NULL for a record that cannot be stored.
-- o_key: the request key to store the outcome under; NULL if the record needs neither a row nor an event.
CREATE OR REPLACE FUNCTION @schema@.decide_submission(s @schema@.submission, p_oldest timestamptz, p_join boolean,
    p_not_before timestamptz, p_must_be_new boolean, p_once_since timestamptz,
    OUT o_outcome text, OUT o_first text, OUT o_run_id uuid, OUT o_detail jsonb, OUT o_key text)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    q        record;
    v_last   uuid;
    v_active uuid;
    v_doubt  text[];
BEGIN
    SELECT x.outcome, x.run_id, x.source, x.detail, x.digest = s.digest AND x.verb = 'submit' AS same INTO q
    FROM @schema@.requests x WHERE x.tenant_id = s.tenant_id AND x.request_key = s.key;
    IF q.outcome IS NOT NULL THEN
        o_outcome := CASE WHEN q.same THEN 'duplicate' ELSE 'request_conflict' END;
        o_first := q.outcome;
        o_run_id := q.run_id;
        o_detail := CASE WHEN q.same THEN q.detail
                         ELSE '{"detail": "this request_id was already used with different content; use a new ID"}' END;
        -- Another record with a producer's key is reported once, so it is stored under its own position.
        IF s.own_key AND s.source IS DISTINCT FROM q.source THEN
            SELECT 'd:' || s.source INTO o_key
            WHERE NOT EXISTS (SELECT FROM @schema@.requests x WHERE x.tenant_id = s.tenant_id AND x.request_key = 'd:' || s.source);
        END IF;
        RETURN;
    ELSIF s.key IS NOT NULL AND @schema@.record_too_old(s.source, p_oldest) THEN
        o_outcome := 'too_old';
        RETURN;
    ELSIF @schema@.partition_of(s.source) IS NOT NULL AND EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = s.run_id) THEN
        -- Its request key had expired when the window was raised.
        o_outcome := 'duplicate';
        o_first := 'created';
        o_run_id := s.run_id;
        RETURN;
    ELSIF EXISTS (SELECT FROM @schema@.requests x WHERE x.tenant_id = s.tenant_id AND x.request_key = 'lost:' || s.source || ':' || s.task_id) THEN
        o_outcome := 'task_active'; -- as Kafka has it from before a failover
        SELECT x.run_id INTO o_run_id FROM @schema@.requests x
        WHERE x.tenant_id = s.tenant_id AND x.request_key = 'lost:' || s.source || ':' || s.task_id;
        IF o_run_id IS NOT NULL THEN -- it had joined that run, and its key must stop a resent request again
            SELECT 'duplicate', 'created', '{"joined": true}'::jsonb, s.key INTO o_outcome, o_first, o_detail, o_key;
        END IF;
        RETURN;
    END IF;

    o_key := s.key;
    -- A task that the caller has inserted names a run that does not exist yet.
    SELECT r.run_id, CASE WHEN r.status IN ('pending', 'running') AND r.tenant_id = s.tenant_id AND r.task_id = s.task_id THEN r.run_id END
    INTO v_last, v_active FROM @schema@.agent_runs r
    WHERE r.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = s.tenant_id AND k.task_id = s.task_id);
    p_must_be_new := p_must_be_new AND NOT @schema@.record_too_old(s.source, p_once_since);
    v_last := CASE WHEN p_join THEN v_active
                   WHEN s.dedup OR p_must_be_new
                       THEN coalesce(v_last, @schema@.remembered_run(s.tenant_id, s.task_id)) END;
    v_doubt := CASE WHEN s.cancel_previous AND v_active IS NOT NULL THEN @schema@.in_doubt(v_active) END;
    o_detail := coalesce(s.problem, CASE WHEN v_last IS NOT NULL THEN @schema@.handler_mismatch(v_last, s.task_id, s.handler) END);
    IF o_detail IS NOT NULL THEN
        o_outcome := 'invalid';
    ELSIF v_last IS NOT NULL THEN
        o_detail := CASE WHEN p_join THEN '{"joined": true}'
                         ELSE @schema@.resend_conflict(s, v_last, p_not_before, p_must_be_new, p_once_since) END;
        o_outcome := coalesce(o_detail ->> 'reason', 'duplicate');
        o_first := 'created';
        o_run_id := v_last;
    ELSIF v_active IS NOT NULL AND s.cancel_previous IS NOT TRUE THEN
        o_outcome := 'task_active';
        o_run_id := v_active;
        o_detail := jsonb_build_object('run_id', v_active);
    ELSIF v_doubt IS NOT NULL AND s.allow_unsettled IS NOT TRUE THEN
        o_outcome := 'unsettled_operations';
        o_run_id := v_active;
        o_detail := jsonb_build_object('run_id', v_active, 'operations', v_doubt);
    ELSE
        o_outcome := 'created';
        o_run_id := s.run_id;
        IF v_active IS NOT NULL OR s.reason IS NOT NULL THEN
            o_detail := jsonb_strip_nulls(jsonb_build_object(
                'cancelled_run_id', v_active, 'allow_unsettled', v_doubt, 'reason', s.reason, 'by', s.requested_by));
        END IF;
    END IF;
END $$;

-- submission_event: reports a record that created no run.
CREATE OR REPLACE FUNCTION @schema@.submission_event(s @schema@.submission, p_outcome text, p_first text, p_run_id uuid,
    p_detail jsonb, p_reply jsonb)
RETURNS @schema@.new_event LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_record jsonb := jsonb_strip_nulls(jsonb_build_object('request_id', CASE WHEN s.own_key THEN substr(s.key, 3) END, 'source', s.source,
                                                           'joined', p_detail -> 'joined'));
    v_reply  jsonb := jsonb_strip_nulls(jsonb_build_object('$reply', p_reply));
BEGIN
    IF p_outcome = 'duplicate' THEN
        RETURN ROW(p_run_id, s.tenant_id, s.task_id, 'submission.duplicate', 0, 0,
                   v_reply || jsonb_build_object(
                       'submission', v_record || jsonb_build_object('first_outcome', p_first)))::@schema@.new_event;
    END IF;
    RETURN ROW(NULL, s.tenant_id, s.task_id, 'submission.rejected', 0, 0,
               v_reply || jsonb_build_object('failure', v_record || jsonb_build_object('reason', p_outcome)
                                             || coalesce(p_detail - 'control', '{}')))::@schema@.new_event;
END $$;
