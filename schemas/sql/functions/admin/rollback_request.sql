-- Starts a rollback for an operator, and reports on one.

-- current_summary: as rollback_summary(), but from the plan of a large rollback. Until it has that plan, a count reads
-- the whole family, so p_quick leaves it uncounted. Internal.
CREATE OR REPLACE FUNCTION @schema@.current_summary(p_run_id uuid, p_since timestamptz, p_until timestamptz,
    p_quick boolean) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    p @schema@.rollback_plans := @schema@.large_plan(p_run_id);
BEGIN
    RETURN CASE WHEN p.run_id IS NOT NULL AND p.ended_at IS NOT DISTINCT FROM p_until THEN @schema@.planned_summary(p)
                WHEN CASE WHEN p_quick AND @schema@.rolling_back(p_run_id)
                          THEN @schema@.is_wide_family(p_run_id, 1000) END
                    THEN '{"total": 0, "undone": 0, "kept": 0, "calls": [], "uncounted": true}'
                ELSE @schema@.rollback_summary(p_run_id, p_since, p_until) END;
END $$;

-- rollback_report: the rollback of a run for an operator, or NULL if it has none. Internal.
CREATE OR REPLACE FUNCTION @schema@.rollback_report(p_run_id uuid, p_quick boolean DEFAULT false) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT s.summary || jsonb_build_object(
                       'by', b.requested_by, 'reason', b.reason, 'started_at', b.started_at, 'ended_at', b.ended_at,
                       'waiting', CASE WHEN b.ended_at IS NULL AND NOT s.summary ? 'uncounted'
                                       THEN @schema@.explain_rollback(b.run_id) END)
            FROM @schema@.rollbacks b, @schema@.current_summary(b.run_id, b.since, b.ended_at, p_quick) AS s(summary)
            WHERE b.run_id = p_run_id);
END $$;

-- is_rolled_back: whether another rollback of an ended run would change nothing. One that ended while the run was active does not
-- count, because the function went on. Internal.
CREATE OR REPLACE FUNCTION @schema@.is_rolled_back(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT b.ended_at >= (SELECT r.updated_at FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
        FROM @schema@.rollbacks b WHERE b.run_id = p_run_id) IS NOT TRUE THEN
        RETURN false;
    END IF;
    RETURN NOT EXISTS (SELECT FROM @schema@.runs_of_chains(@schema@.chain_family(p_run_id)) r WHERE r.status IN ('pending', 'running'))
       AND NOT EXISTS (SELECT FROM @schema@.rollback_calls(@schema@.chain_family(p_run_id)) o
                       WHERE @schema@.rollback_state(o) IN ('pending', 'unsettled'));
END $$;

-- admin_rollback(p_query) → document                                    interface; operator
--
-- Starts the rollback of {tenant, task}, or of {run}, which must be the last of its retry chain. With {cancel: true, request_id,
-- source}, an active run is cancelled in the same transaction, and one that has succeeded is left alone. {by, reason} are
-- recorded. {resend: true} instead sends the failed compensations of the run's rollback again. {dry_run: true} changes nothing.
-- A blocked rollback goes on as an operator's, or with {keep: true} records the remaining effects as standing.
-- {quick: true} does not count a large rollback under the locks; see current_summary().
-- Returns {outcome, detail, run_id, task_id, status, rollback}.
-- The dry run of a child's cancellation also has parent, as in admin_cancel_undos().
-- Outcomes: ok; cancelled; exists (it is in progress, or has ended and nothing is left); missing; run_mismatch; task_active;
--           already_terminal; not_allowed (erased, a child whose parent has its result, or nothing to resend or keep);
--           those of cancel().
-- Errors: 22023, 25001, 55P03. Locks: task, run, blocked rollback; then as cancel().
-- None for a dry run, or if it has already ended.
CREATE OR REPLACE FUNCTION @iface@.admin_rollback(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_by_key@
AS $$
DECLARE
    v_tenant text := coalesce(p_query ->> 'tenant', 'default');
    v_task   text := p_query ->> 'task';
    v_run    uuid := p_query ->> 'run';
    v_cancel boolean := p_query @> '{"cancel": true}';
    v_resend boolean := p_query @> '{"resend": true}';
    v_keep   boolean := p_query @> '{"keep": true}';
    v_dry    boolean := p_query @> '{"dry_run": true}';
    v_answer text[]; -- outcome and detail
    r        record;
BEGIN
    PERFORM @schema@.read_committed('admin_rollback'), @schema@.check_texts('admin_rollback', 'by', ARRAY[p_query ->> 'by']),
            @schema@.check_texts('admin_rollback', 'reason', ARRAY[p_query ->> 'reason']);
    IF v_run IS NOT NULL THEN
        SELECT x.tenant_id, x.task_id INTO v_tenant, v_task FROM @schema@.agent_runs x WHERE x.run_id = v_run;
    END IF;
    IF NOT v_dry AND (SELECT b.ended_at IS NOT NULL FROM @schema@.rollbacks b
                      WHERE b.run_id = coalesce(v_run, @schema@.named_run(p_query))) THEN
        document := @iface@.admin_rollback(p_query || '{"dry_run": true}');
        IF document ->> 'outcome' = 'exists' THEN
            RETURN NEXT;
            RETURN;
        END IF;
    END IF;
    PERFORM FROM @schema@.agent_tasks k
    WHERE k.tenant_id = v_tenant AND k.task_id = v_task AND NOT v_dry FOR NO KEY UPDATE;
    SELECT coalesce(v_run, k.active_run_id) INTO v_run FROM @schema@.agent_tasks k
    WHERE k.tenant_id = v_tenant AND k.task_id = v_task AND (FOUND OR v_dry);
    v_run := CASE WHEN v_cancel THEN @schema@.current_run(v_run) ELSE v_run END;
    PERFORM FROM @schema@.agent_runs x WHERE x.run_id = v_run AND NOT v_dry FOR NO KEY UPDATE;
    PERFORM FROM @schema@.blocked_rollbacks x WHERE x.run_id = v_run AND NOT v_dry FOR UPDATE;
    SELECT x.first_run_id, x.status, x.status IN ('pending', 'running') AS active,
           @schema@.is_blocked_rollback(v_run) AND NOT v_resend AS blocked INTO r
    FROM @schema@.agent_runs x WHERE x.run_id = v_run;

    v_answer := CASE
        WHEN NOT FOUND AND @schema@.purged_target(v_tenant, v_task, (p_query ->> 'run')::uuid) IS NOT NULL
            THEN ARRAY['missing', 'the task has ended and was purged']
        WHEN NOT FOUND THEN ARRAY['missing', 'there is no such task or run; check the spelling and the tenant']
        WHEN r.blocked THEN ARRAY['ok', NULL]
        WHEN v_keep THEN CASE WHEN (SELECT b.keeps FROM @schema@.rollbacks b WHERE b.run_id = v_run)
                              THEN ARRAY['exists', 'the effects of the run are already kept']
                              ELSE ARRAY['not_allowed', 'the run has no blocked rollback'] END
        WHEN @schema@.last_link(r.first_run_id) <> r.first_run_id
            THEN ARRAY['not_allowed', 'the run has continued as new, which makes its effects final']
        WHEN @schema@.last_of_chain(r.first_run_id) <> v_run
            THEN ARRAY['run_mismatch', 'the run was retried; roll back run ' || @schema@.last_of_chain(r.first_run_id)]
        WHEN v_resend THEN CASE WHEN (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = v_run)
                                     AND @schema@.failed_compensations(@schema@.waiting_chains(v_run)) <> '{}'
                                THEN ARRAY['ok', NULL]
                                ELSE ARRAY['not_allowed', 'the run has no rollback that waits for a failed compensation'] END
        WHEN r.active AND NOT v_cancel THEN ARRAY['task_active', 'the run has not ended; cancel it with the rollback option']
        WHEN r.status = 'succeeded' AND v_cancel
            THEN ARRAY['already_terminal', 'the run has succeeded; holdfast rollback undoes it all the same']
        WHEN @schema@.is_erased(v_run) THEN ARRAY['not_allowed', 'the payloads of the run were erased']
        WHEN NOT r.active AND @schema@.rolling_back(v_run) THEN ARRAY['exists', 'a rollback is already in progress']
        WHEN NOT r.active AND @schema@.is_rolled_back(v_run) THEN ARRAY['exists', 'the run is already rolled back']
        WHEN @schema@.parent_relies_on(v_run) THEN ARRAY['not_allowed', 'the parent task relies on this child; roll back the parent']
        ELSE ARRAY[CASE WHEN r.active THEN 'cancelled' ELSE 'ok' END, NULL] END;

    IF v_answer[1] IN ('ok', 'cancelled') AND NOT v_dry THEN
        IF v_resend THEN
            PERFORM @schema@.resend_compensations(v_run, p_query ->> 'by', p_query ->> 'reason');
        ELSIF r.blocked THEN
            PERFORM @schema@.decide_rollback(v_run, v_keep, p_query ->> 'by', p_query ->> 'reason');
        ELSIF r.active THEN
            SELECT ARRAY[c.outcome, NULL], c.status INTO v_answer, r.status
            FROM @iface@.cancel(ARRAY[v_tenant], ARRAY[v_task], ARRAY[p_query ->> 'request_id'], '{true}', ARRAY['rollback:' || v_task],
                     ARRAY[p_query ->> 'source'], ARRAY[p_query ->> 'by'], ARRAY[v_run], ARRAY[p_query ->> 'reason'], '{NULL}') c;
        END IF;
        IF v_answer[1] IN ('ok', 'cancelled') AND NOT v_resend AND NOT @schema@.rolling_back(v_run) THEN
            PERFORM @schema@.start_rollback(clock_timestamp(), v_run, p_query ->> 'by', p_query ->> 'reason');
            PERFORM @schema@.unmark_stopped(v_run) WHERE NOT r.active;
        ELSIF v_answer[1] = 'cancelled' THEN -- the cancellation or the function has started one, which may cover less than an operator's
            UPDATE @schema@.rollbacks b SET since = NULL WHERE b.run_id = v_run AND b.ended_at IS NULL;
        END IF;
    END IF;
    IF v_answer[1] IN ('ok', 'cancelled', 'exists') AND NOT (v_dry OR v_resend OR v_keep) THEN
        PERFORM @schema@.lift_guards(v_run, p_query ->> 'by', p_query ->> 'reason');
    END IF;
    document := jsonb_build_object('outcome', v_answer[1], 'detail', v_answer[2], 'run_id', v_run,
               'task_id', v_task, 'status', r.status,
               'rollback', CASE WHEN v_answer[1] IN ('ok', 'cancelled', 'exists') THEN @schema@.current_summary(v_run,
                   (SELECT b.since FROM @schema@.rollbacks b WHERE b.run_id = v_run AND b.ended_at IS NULL), NULL,
                   p_query @> '{"quick": true}') END);
    IF v_keep THEN
        document := document || '{"keep": true}';
    END IF;
    IF v_dry AND v_answer[1] = 'cancelled' AND @schema@.waiting_parent(v_run) IS NOT NULL THEN
        document := document || jsonb_build_object('parent', @schema@.parent_consequences(v_run,
            ARRAY(SELECT jsonb_array_elements(document #> '{rollback,calls}'))));
    END IF;
    RETURN NEXT;
END $$;
