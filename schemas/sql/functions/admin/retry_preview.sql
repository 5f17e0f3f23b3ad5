-- reversal_state: for a succeeded operation that a retry cannot reuse, how far its effect is from being gone. Internal.
CREATE OR REPLACE FUNCTION @schema@.reversal_state(p_operation_id text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    -- A rollback marks the calls that it has undone as gone, which spares the full report for each of them.
    v_report jsonb := (SELECT CASE o.undo_state WHEN 'gone' THEN @schema@.correction_report(o)
                                                ELSE @schema@.call_report(o) END
                       FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id);
BEGIN
    RETURN CASE WHEN v_report ->> 'status' = 'failed_final' THEN 'failed'
                WHEN v_report ->> 'undo_status' IN ('due', 'sent') THEN 'undoing'
                WHEN v_report ->> 'undo_status' IN ('refused', 'unconfirmed') THEN 'undo_failed'
                ELSE 'undone' END;
END $$;

-- repeated_calls: maps tools to the number of their succeeded calls that a retry would make again. A fresh retry
-- repeats all of them, also in child tasks. Any retry repeats those that an earlier fresh one has not reached.
-- Internal.
CREATE OR REPLACE FUNCTION @schema@.repeated_calls(r @schema@.agent_runs, p_fresh boolean, p_superseded uuid[])
RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT p_fresh AND p_superseded = '{}' THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT jsonb_object_agg(t.tool_name, t.calls)
            FROM (SELECT o.tool_name, count(*) AS calls
                  FROM unnest(CASE WHEN p_fresh THEN @schema@.chain_family(r.run_id) ELSE ARRAY[r.first_run_id] END) AS c(chain),
                       LATERAL (SELECT DISTINCT ON (x.step_id) x.tool_name, x.run_id, @schema@.effect_remains(x) AS remains
                                FROM @schema@.operations_of_chain(c.chain) x
                                WHERE NOT (x.compensates IS NOT NULL AND x.detached) AND NOT starts_with(x.tool_name, 'holdfast.')
                                ORDER BY x.step_id, x.status IN ('cancelled', 'failed_final'), x.effect_version DESC,
                                         remains DESC, x.created_at DESC) o
                  WHERE o.remains AND (p_fresh OR o.run_id = ANY (p_superseded))
                  GROUP BY o.tool_name) t);
END $$;

-- admin_retry_facts(p_query) → document                                 interface; worker, operator
--
-- What a retry of {tenant, task} or {run} would start from: {run_id, tenant_id, task_id, replays, outcome, unsettled,
-- warning, resumes, calls}, or null if there is no such run. outcome is what retry() would answer without
-- allow_unsettled. replays: see replays_journal(). calls has the decisive operation of each step, in the state remains,
-- stale, undone, undoing, undo_failed, failed, unsent or unsettled.
-- Its effect is {operation_id, undoable} if it would hold new calls until the retry reaches it.
-- refusal is retry_refusal() for {options}, and after_cut is signals_after_cut(). signals is signal_facts().
-- repeats is repeated_calls(), in the dry run of a bulk retry.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_retry_facts(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_once@
AS $$
DECLARE
    v_run uuid := coalesce((p_query ->> 'run')::uuid, (SELECT k.active_run_id FROM @schema@.agent_tasks k
                           WHERE k.tenant_id = coalesce(p_query ->> 'tenant', 'default') AND k.task_id = p_query ->> 'task'));
BEGIN
    PERFORM @schema@.read_committed('admin_retry_facts');
    RETURN QUERY SELECT coalesce((
        SELECT jsonb_build_object('run_id', r.run_id, 'tenant_id', r.tenant_id, 'task_id', r.task_id,
                   'replays', @schema@.replays_journal(r.run_id), 'status', r.status,
                   'refusal', @schema@.retry_refusal(r, p_query -> 'options'),
                   'after_cut', CASE WHEN p_query ? 'options'
                                     THEN @schema@.signals_after_cut(r.run_id, p_query -> 'options') ELSE '[]' END,
                   'outcome', CASE WHEN r.run_id <> (SELECT k.active_run_id FROM @schema@.agent_tasks k
                                                     WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id) THEN 'run_mismatch'
                                   WHEN r.status IN ('pending', 'running') THEN 'task_active'
                                   WHEN @schema@.is_erased(r.run_id) THEN 'not_allowed'
                                   WHEN @schema@.is_batch(r.run_id) AND NOT @schema@.batch_has_effects(r.run_id) THEN 'not_allowed'
                                   WHEN d.rolling_back OR d.doubt IS NOT NULL THEN 'unsettled_operations' ELSE 'created' END,
                   'unsettled', coalesce(d.doubt, '{}'),
                   'repeats', CASE WHEN p_query @> '{"options": {"in_bulk": true, "dry_run": true}}'
                                   THEN @schema@.repeated_calls(r, p_query @> '{"options": {"fresh": true}}', d.superseded) END,
                   'warning', @schema@.explain_reason(@schema@.retry_warning(r.run_id)),
                   'signals', @schema@.signal_facts(r.run_id),
                   'resumes', (SELECT s.run_id FROM @schema@.agent_runs s
                               WHERE s.run_id = @schema@.resume_source(r.run_id) AND s.checkpoint <> '{}'),
                   'calls', (SELECT coalesce(jsonb_agg(jsonb_build_object('name', o.step_id, 'tool_name', o.tool_name,
                                        'superseded', o.run_id = ANY (d.superseded),
                                        'effect', (SELECT jsonb_build_object('operation_id', e.operation_id,
                                                                             'undoable', @schema@.pending_undo(e) IS NOT NULL)
                                                   FROM @schema@.tool_operations e
                                                   WHERE e.operation_id = o.sent AND o.remains AND e.run_id <> ALL (d.superseded) AND NOT @schema@.is_left(e)
                                                     AND @schema@.is_effect(e.tool_name, e.capability, e.declaration, e.compensates)),
                                        'repeatable', o.capability = 'safe_to_repeat', 'state', CASE
                                        WHEN o.status = 'succeeded' THEN
                                            CASE WHEN o.remains THEN 'remains' WHEN o.stale THEN 'stale'
                                                 ELSE @schema@.reversal_state(o.operation_id) END
                                        WHEN o.status = 'failed_final' THEN 'failed'
                                        WHEN o.attempts = o.attempts_not_sent THEN 'unsent' ELSE 'unsettled' END)
                                    ORDER BY o.created_at, o.step_id), '[]')
                             FROM (SELECT DISTINCT ON (x.step_id) x.operation_id, x.step_id, x.tool_name, x.status,
                                          x.attempts, x.attempts_not_sent,
                                          coalesce(x.adopted_from, x.operation_id) AS sent,
                                          x.run_id, x.capability, x.created_at, @schema@.effect_remains(x) AS remains, @schema@.is_stale_child(x) AS stale
                                   FROM @schema@.operations_of_chain(r.first_run_id) x
                                   WHERE NOT (x.compensates IS NOT NULL AND x.detached) AND NOT @schema@.is_bookkeeping(x)
                                   ORDER BY x.step_id, x.status IN ('cancelled', 'failed_final'), x.effect_version DESC,
                                            remains DESC, x.created_at DESC) o))
        FROM @schema@.agent_runs r,
             LATERAL (SELECT @schema@.in_doubt_before(r.run_id), @schema@.rolling_back(r.run_id), @schema@.superseded_runs(r.first_run_id)
                      OFFSET 0) AS d(doubt, rolling_back, superseded)
        WHERE r.run_id = v_run), 'null');
END $$;
