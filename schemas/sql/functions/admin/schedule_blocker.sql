-- The sentences that say why a schedule does not fire. Internal.

-- failing_below: names a call or descendant of an open run that keeps failing; NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.failing_below(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_runs uuid[] := @schema@.open_descendants(p_run_id);
BEGIN
    RETURN coalesce(
        (SELECT format('task %s below it waits after an error', r.task_id) FROM @schema@.agent_runs r
         WHERE r.run_id = ANY (v_runs[2:]) AND @schema@.failing_state(r.run_id) IS NOT NULL LIMIT 1),
        (SELECT format('the call %s of tool %s is unsettled', o.step_id, o.tool_name) FROM unnest(v_runs) AS u(id)
         CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = u.id OFFSET 0) o
         WHERE (o.status = 'unknown' AND NOT o.taken) OR (o.status = 'dispatching' AND o.attempts > 1)
            OR (o.status = 'prepared'
                AND (SELECT p.probe_at IS NOT NULL FROM @schema@.tool_pauses p WHERE p.tool_name = o.tool_name))
         LIMIT 1),
        'it waits for the result of the failing task ' || (@schema@.failing_source(p_run_id)).task_id);
END $$;

-- schedule_blocker: {run_id, task_id, detail} of the run that holds a schedule, or NULL. That is a failing run that
-- will not give way, any run for which a firing was skipped or waits, or one that keeps others queued by its failing work or its
-- rollback.
CREATE OR REPLACE FUNCTION @schema@.schedule_blocker(s @schema@.schedules) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_last    uuid := @schema@.last_of_chain(@schema@.last_link(s.last_run_id));
    v_skipped boolean := (s.skipped_for = s.last_run_id) IS TRUE;
    v_holder  uuid;
    v_queued  boolean;
    v_why     text;
    q         record;
    r         @schema@.agent_runs;
BEGIN
    IF s.overlap = 'allow' THEN
        RETURN NULL;
    END IF;
    -- After a change of its tenant or name, the former queue may still be in use.
    SELECT k.tenant_id, k.key INTO q FROM @schema@.keyed_runs k WHERE k.run_id = v_last AND k.state <> 'ended'
    UNION ALL SELECT s.tenant_id, 'schedule:' || s.name LIMIT 1;
    v_holder := (SELECT k.run_id FROM @schema@.keyed_runs k
                 WHERE k.tenant_id = q.tenant_id AND k.key = q.key AND k.state IN ('admitted', 'stopping') LIMIT 1);
    v_queued := EXISTS (SELECT FROM @schema@.keyed_runs k
                        WHERE k.tenant_id = q.tenant_id AND k.key = q.key AND k.state = 'waiting');
    SELECT * INTO r FROM @schema@.agent_runs x
    WHERE x.run_id = coalesce(v_holder, CASE WHEN s.overlap <> 'queue' THEN v_last END);
    IF NOT FOUND THEN
        RETURN NULL;
    ELSIF r.status NOT IN ('pending', 'running') THEN
        v_why := CASE WHEN (v_skipped OR v_queued) AND @schema@.may_send_undos(r.run_id)
                      THEN 'it has ended, but its undos have not been sent' END;
    ELSIF @schema@.failing_state(r.run_id) IS NULL THEN
        v_why := CASE WHEN v_skipped THEN coalesce(@schema@.explain_reason(@schema@.open_work(r.run_id)),
                                                   'it has not ended')
                      WHEN v_queued THEN @schema@.failing_below(r.run_id) END;
    ELSIF @schema@.firings_give_way(s) THEN
        v_why := coalesce('it waits after an error, and '
                          || @schema@.explain_reason(coalesce(@schema@.open_work(r.run_id), @schema@.left_behind(r))),
                          CASE WHEN v_skipped
                              THEN 'it keeps failing, and was executing when the last firing was due' END);
    ELSE
        v_why := 'it waits after an error';
    END IF;
    RETURN CASE WHEN v_why IS NOT NULL
        THEN jsonb_build_object('run_id', r.run_id, 'task_id', r.task_id, 'detail', v_why) END;
END $$;
