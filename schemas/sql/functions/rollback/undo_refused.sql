-- undo_refused(p_operation_ids[], p_kind[], p_why[]) → item, outcome                                   interface; worker
--
-- What undo_due() lists and nobody can register: its request cannot be made, or compensate() does not allow it. It is listed
-- no more, and a person is told: evidence `undo_refused`, the view failed_undos, escalated_at. Never tried again by itself.
--
-- Outcomes: recorded (asked again: the same); exists (it is not due any more: somebody registered it, or the remote
--           answered before it could be asked to cancel, or a later run has the same effect); missing.
--           An effect that is undone under the name of another run, or that a later run has succeeded with, is to be undone no
--           more: that is no failure, and nobody is told. Of that other undoing a person is told if it fails; of one that the
--           plan itself has registered nobody would be, so it does not count here.
-- Errors: 22023, 25001.
-- Locks: runs, operations (in key order). Tables: control, agent_runs, worker_leases, tool_operations, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.undo_refused(p_operation_ids text[], p_kind text[], p_why text[])
RETURNS TABLE (item integer, outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
DECLARE
    v_outcomes text[];
    t          timestamptz;
BEGIN
    PERFORM @schema@.record_lock('undo_refused', p_operation_ids, ARRAY[cardinality(p_operation_ids), cardinality(p_kind),
        cardinality(p_why)], '{}');

    t := clock_timestamp();
    SELECT array_agg(CASE WHEN o.operation_id IS NULL THEN 'missing'
                          WHEN i.kind = 'compensate' AND o.undo = i.kind AND o.undo_state = 'due'
                               AND (@schema@.counted_on_by(o) IS NOT NULL
                                    OR EXISTS (SELECT FROM @schema@.same_effect(o) x
                                                WHERE x.undo_state = 'gone' OR (x.undo = 'compensate' AND x.undo_state = 'registered')))
                               THEN CASE WHEN @schema@.is_in_use(o) THEN 'exists' ELSE 'dropped' END
                          WHEN o.undo = i.kind AND o.undo_state = 'due'
                               AND o.status <> ALL (CASE i.kind WHEN 'remote_cancel' -- to a remote that is at work
                                   THEN '{succeeded,failed_final,cancelled}'::text[] ELSE '{}' END)
                               AND (i.kind <> 'remote_cancel' OR NOT EXISTS (SELECT FROM @schema@.later_names(o))) THEN 'apply'
                          WHEN o.undo = i.kind AND o.undo_state = 'refused' THEN 'recorded'
                          ELSE 'exists' END ORDER BY i.ord)
      INTO v_outcomes
      FROM unnest(p_operation_ids, p_kind) WITH ORDINALITY AS i(operation_id, kind, ord)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id;

    INSERT INTO @schema@.operation_evidence (at, operation_id, epoch, kind, detail)
    SELECT t, o.operation_id, l.epoch, 'undo_refused', jsonb_build_object('kind', i.kind, 'why', left(i.why, 1000))
      FROM unnest(p_operation_ids, p_kind, p_why, v_outcomes) WITH ORDINALITY AS i(operation_id, kind, why, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE i.outcome = 'apply' ORDER BY i.ord;
    UPDATE @schema@.tool_operations o SET undo_state = 'refused', escalated_at = t
      FROM unnest(p_operation_ids, v_outcomes) AS i(operation_id, outcome)
     WHERE o.operation_id = i.operation_id AND i.outcome = 'apply';
    UPDATE @schema@.tool_operations o SET undo_state = NULL
      FROM unnest(p_operation_ids, v_outcomes) AS i(operation_id, outcome)
     WHERE o.operation_id = i.operation_id AND i.outcome = 'dropped';

    RETURN QUERY SELECT i.ord::integer, CASE i.outcome WHEN 'apply' THEN 'recorded' WHEN 'dropped' THEN 'exists' ELSE i.outcome END
                   FROM unnest(v_outcomes) WITH ORDINALITY AS i(outcome, ord);
END
$$;

-- close_undo(p_operation_ids[], p_revisions[], p_effect[], p_who[], p_why[], p_evidence[])
--                                                  → item, outcome, status, revision, detail           interface; operator
--
-- A person says what is the case with an effect whose undoing failed or is still due, or whose remote accepted to cancel it, with the evidence
-- for it. p_effect: `gone` (undone by other means) or `stands`. Until then no run counts on it. One that is gone is never
-- adopted, nor undone again; one that stands may be. It is shown no more (failed_undos); nothing else about the operation
-- changes. Who finds out better says so.
--
-- Outcomes: ok (asked again: the same); stale (it went on since p_revisions); not_allowed (detail: no undoing of it has failed,
--           whether it had an effect is not known or denied, a later run counts on what should be gone, or revision_problem()); missing.
-- Errors: 22023, also for an unknown effect and without who, why or evidence; 25001; 54000.
-- Locks: tasks, runs (all of the submissions), operations (in key order).
-- Tables: control, agent_tasks, agent_runs, worker_leases, tool_operations, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.close_undo(p_operation_ids text[], p_revisions bigint[], p_effect text[], p_who text[],
    p_why text[], p_evidence jsonb[])
RETURNS TABLE (item integer, outcome text, status text, revision bigint, detail text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_outcomes text[];
    v_details  text[];
    t          timestamptz;
BEGIN
    IF EXISTS (SELECT FROM unnest(p_effect) AS u(effect) WHERE coalesce(u.effect, '') NOT IN ('gone', 'stands')) THEN
        RAISE EXCEPTION 'close_undo: the effect must be "gone" or "stands"' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_people('close_undo', p_who, p_why), @schema@.check_evidence('close_undo', p_evidence);
    PERFORM @schema@.lock_submissions(p_operation_ids);
    PERFORM @schema@.record_lock('close_undo', p_operation_ids, ARRAY[cardinality(p_operation_ids), cardinality(p_revisions),
        cardinality(p_effect), cardinality(p_who), cardinality(p_why), cardinality(p_evidence)], p_evidence);

    t := clock_timestamp();
    SELECT array_agg(CASE WHEN d.target IS NULL THEN 'missing'
                          WHEN d.undo_state = d.effect THEN 'ok'
                          WHEN d.is_stale THEN 'stale'
                          WHEN d.why IS NOT NULL THEN 'not_allowed' ELSE 'apply' END ORDER BY d.ord),
           array_agg(@schema@.explain_reason(d.why) ORDER BY d.ord)
      INTO v_outcomes, v_details
      FROM (SELECT i.ord, i.effect, o.operation_id AS target, o.undo_state, o.revision IS DISTINCT FROM i.revision AS is_stale, CASE
               WHEN NOT (@schema@.undo_is_open(o) OR coalesce(o.undo_state IN ('due', 'gone', 'stands'), false))
                   THEN @schema@.reason('no_open_undo')
               WHEN o.status IN ('dispatching', 'unknown') THEN @schema@.reason('outcome_unknown')
               WHEN o.status <> 'succeeded' THEN @schema@.reason('no_effect')
               WHEN i.effect = 'gone' AND @schema@.counted_on_by(o) IS NOT NULL
                   THEN @schema@.reason('effect_in_use', @schema@.counted_on_by(o)::text)
               ELSE @schema@.revision_problem(o) END AS why
              FROM unnest(p_operation_ids, p_revisions, p_effect) WITH ORDINALITY AS i(operation_id, revision, effect, ord)
              LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id) d;

    INSERT INTO @schema@.operation_evidence (at, operation_id, epoch, kind, detail)
    SELECT t, o.operation_id, l.epoch, 'manual',
           jsonb_build_object('verb', 'close_undo', 'who', i.who, 'why', i.why, 'login', session_user, 'undo', o.undo,
                              'effect', i.effect, 'evidence', i.evidence)
           || CASE WHEN o.undo_state IN ('gone', 'stands') THEN jsonb_build_object('before', o.undo_state) ELSE '{}' END
      FROM unnest(p_operation_ids, p_effect, p_who, p_why, p_evidence, v_outcomes) WITH ORDINALITY
           AS i(operation_id, effect, who, why, evidence, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE i.outcome = 'apply' ORDER BY i.ord;
    PERFORM @schema@.revise_undo(o, i.effect)
       FROM unnest(p_operation_ids, p_effect, v_outcomes) AS i(operation_id, effect, outcome)
       JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      WHERE i.outcome = 'apply' AND o.tool_name = 'holdfast.undo' AND o.undo_state IN ('gone', 'stands');
    UPDATE @schema@.tool_operations o SET undo_state = i.effect
      FROM unnest(p_operation_ids, p_effect, v_outcomes) AS i(operation_id, effect, outcome)
     WHERE o.operation_id = i.operation_id AND i.outcome = 'apply';

    RETURN QUERY
    SELECT i.ord::integer, CASE i.outcome WHEN 'apply' THEN 'ok' ELSE i.outcome END, o.status, o.revision,
           CASE i.outcome WHEN 'not_allowed' THEN v_details[i.ord] END
      FROM unnest(p_operation_ids, v_outcomes) WITH ORDINALITY AS i(operation_id, outcome, ord)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
     ORDER BY i.ord;
END
$$;
