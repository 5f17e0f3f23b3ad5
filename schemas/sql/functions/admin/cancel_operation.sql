-- cancel_operation(p_operation_ids[], p_revisions[], p_who[], p_why[], p_evidence[])
--                                     → item, outcome, run_id, woke, epoch, status, revision, policy, what   interface; operator
-- A person takes back an intent that was not sent: prepared, or unsent; p_evidence: what that decision rests on. One that may
-- have been sent is never called cancelled: policy is what its tool declares for it (finish, remote_cancel, compensate), and
-- `what` says in words what happens to it when its run is cancelled.
--
-- Outcomes: cancelled (asked again by the same person: the same); stale (it went on since p_revisions); not_allowed (it may
--           have been sent, in a history that was lost, too); terminal (settled); missing.
-- A run that waits for it is woken: the operation is settled. woke: send the hint.
-- Errors: 22023, also without who, why or evidence; 25001; 54000.
-- Locks: runs, operations (in key order), then ready, timers by wake_runs().
-- Tables: control, agent_runs, worker_leases, tool_operations, operation_evidence, ready, timers, signals, outbox_events.
CREATE OR REPLACE FUNCTION @iface@.cancel_operation(p_operation_ids text[], p_revisions bigint[], p_who text[], p_why text[],
    p_evidence jsonb[])
RETURNS TABLE (item integer, outcome text, run_id uuid, woke boolean, epoch bigint, status text, revision bigint, policy text,
    what text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_outcomes text[];
    v_lost     boolean;
    v_ids      text[];
    v_runs     uuid[];
    v_woken    uuid[];
    t          timestamptz;
BEGIN
    PERFORM @schema@.check_people('cancel_operation', p_who, p_why), @schema@.check_evidence('cancel_operation', p_evidence);
    PERFORM @schema@.record_lock('cancel_operation', p_operation_ids, ARRAY[cardinality(p_operation_ids),
        cardinality(p_revisions), cardinality(p_who), cardinality(p_why), cardinality(p_evidence)], p_evidence);

    v_lost := @schema@.history_in_doubt();
    t := clock_timestamp();
    SELECT array_agg(d.outcome ORDER BY d.ord), array_agg(d.operation_id ORDER BY d.ord) FILTER (WHERE d.outcome = 'apply'),
           array_agg(DISTINCT d.run_id) FILTER (WHERE d.outcome = 'apply')
      INTO v_outcomes, v_ids, v_runs
      FROM (SELECT i.ord, o.operation_id, o.run_id, CASE
               WHEN o.operation_id IS NULL THEN 'missing'
               WHEN o.status = 'cancelled' AND o.revision = i.revision + 1
                    AND @schema@.was_manual(o.operation_id, 'cancel_operation', i.revision, i.who) THEN 'cancelled'
               WHEN o.status IN ('succeeded', 'failed_final', 'cancelled') THEN 'terminal'
               WHEN o.revision IS DISTINCT FROM i.revision THEN 'stale'
               WHEN o.tool_name = 'holdfast.rollback' THEN 'not_allowed' -- the run would continue while its effects are undone
               WHEN v_lost OR o.status = 'dispatching' OR o.attempts <> o.attempts_not_sent THEN 'not_allowed'
               ELSE 'apply' END AS outcome
              FROM unnest(p_operation_ids, p_revisions, p_who) WITH ORDINALITY AS i(operation_id, revision, who, ord)
              LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id) d;

    INSERT INTO @schema@.operation_evidence (at, operation_id, epoch, kind, detail)
    SELECT t, o.operation_id, l.epoch, 'manual',
           jsonb_build_object('verb', 'cancel_operation', 'who', i.who, 'why', i.why, 'login', session_user,
                              'expected_revision', i.revision, 'status', o.status, 'evidence', i.evidence)
      FROM unnest(p_operation_ids, p_revisions, p_who, p_why, p_evidence, v_outcomes) WITH ORDINALITY
           AS i(operation_id, revision, who, why, evidence, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE i.outcome = 'apply' ORDER BY i.ord;
    PERFORM @schema@.cancel_operations(t, v_ids);
    v_woken := @schema@.wake_runs(v_runs, t);

    RETURN QUERY
    SELECT i.ord::integer, CASE i.outcome WHEN 'apply' THEN 'cancelled' ELSE i.outcome END, o.run_id,
           CASE i.outcome WHEN 'apply' THEN o.run_id = ANY (v_woken)
                WHEN 'cancelled' THEN EXISTS (SELECT FROM @schema@.ready y WHERE y.run_id = o.run_id OFFSET 0)
                ELSE false END,
           l.epoch, o.status, o.revision,
           CASE WHEN i.outcome = 'not_allowed' THEN @schema@.policy_of(o.declaration) END,
           CASE WHEN i.outcome = 'not_allowed' THEN @schema@.explain_reason(@schema@.cancel_outlook(o)) END
      FROM unnest(p_operation_ids, v_outcomes) WITH ORDINALITY AS i(operation_id, outcome, ord)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     ORDER BY i.ord;
END
$$;
