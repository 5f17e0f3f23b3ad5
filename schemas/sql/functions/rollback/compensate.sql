-- compensate(p_operation_ids[], p_kind[], p_tool[], p_body[], p_digest[], p_capability[], p_declaration[], p_external_key[],
--            p_by[]) → item, outcome, operation_id, run_id, status, detail                  interface; worker, operator
--
-- Registers what undoes an operation of a run that has ended, as an operation of its own: claimed, sent, settled and
-- doubted like any other. The one undone keeps its state.
--   p_operation_ids  the operation to be undone
--   p_kind           compensate (it has succeeded) or remote_cancel (it may be at work: dispatching, or in doubt)
--   p_tool           the tool that its stored declaration names for that (compensate_tool, remote_cancel_tool)
--   p_body … p_declaration   the request, and that tool's declaration, as in an intent of commit
--   p_external_key   NULL: its operation_id; or the same with the first run of the submission
-- Its identity: step `<step>.compensate` or `<step>.remote_cancel` of the same run, with the effect_version of what it
-- undoes. It can be registered once, and again after resend_compensations(). That has another operation_id; if p_body is
-- encrypted for the earlier one, as by a pod of release 0.3.0, the outcome is missing and nothing changes.
--
-- Outcomes: registered; exists (the same was registered before; status says how it stands); missing; not_allowed (detail:
--           the run has not ended, its state has nothing to undo, its claim may still send what is to be cancelled, a person
--           has said that its effect is gone, another operation or item undoes it, a later run of the submission has the same
--           effect, adopted or under the same key, and goes on or has succeeded; or, to be cancelled, may have it; another
--           tool, its name is taken, a member is missing).
-- Errors: 22023, also for an unknown kind; 25001; 54000 (too long or too large).
-- Locks: tasks, runs (all of the submissions), operations to be undone (in key order), then inserts in key order.
-- Tables: control, agent_tasks, agent_runs, worker_leases, tool_operations, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.compensate(p_operation_ids text[], p_kind text[], p_tool text[], p_body jsonb[],
    p_digest text[], p_capability text[], p_declaration jsonb[], p_external_key text[], p_by text[])
RETURNS TABLE (item integer, outcome text, operation_id text, run_id uuid, status text, detail text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_outcomes text[];
    v_details  text[];
    v_names    text[];
    v_steps    text[];
    t          timestamptz;
BEGIN
    IF EXISTS (SELECT FROM unnest(p_kind) AS u(kind) WHERE coalesce(u.kind, '') NOT IN ('compensate', 'remote_cancel')) THEN
        RAISE EXCEPTION 'compensate: the kind must be compensate or remote_cancel' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_texts('compensate', 'by', p_by);
    PERFORM @schema@.lock_submissions(p_operation_ids);
    PERFORM @schema@.record_lock('compensate', p_operation_ids, ARRAY[cardinality(p_operation_ids), cardinality(p_kind),
        cardinality(p_tool), cardinality(p_body), cardinality(p_digest), cardinality(p_capability),
        cardinality(p_declaration), cardinality(p_external_key), cardinality(p_by)], p_body || p_declaration);

    t := clock_timestamp();
    PERFORM @schema@.accept_own_compensation(t, i.operation_id, i.digest)
       FROM unnest(p_operation_ids, p_kind, p_digest, p_by) AS i(operation_id, kind, digest, by)
      WHERE i.kind = 'compensate' AND i.by = 'on_cancel';
    SELECT array_agg(d.name ORDER BY d.ord), array_agg(d.step ORDER BY d.ord),
           array_agg(CASE WHEN d.target IS NULL THEN 'missing'
                          WHEN d.why IS NOT NULL THEN 'not_allowed'
                          WHEN d.known THEN 'exists' WHEN d.misplaced THEN 'missing' ELSE 'registered' END ORDER BY d.ord),
           array_agg(@schema@.explain_reason(d.why) ORDER BY d.ord)
      INTO v_names, v_steps, v_outcomes, v_details
      FROM (SELECT i.ord, o.operation_id AS target, n.name, n.step, e.operation_id IS NOT NULL AS known,
                   n.step <> o.step_id || '.' || i.kind AND i.body ? '$sealed'
                       AND i.body ->> 'place' <> 'operation/' || n.name || '/request' AS misplaced, CASE
               WHEN e.operation_id IS NOT NULL THEN CASE
                   WHEN e.compensates IS DISTINCT FROM o.operation_id OR @schema@.call_target(e.tool_name, e.declaration) IS DISTINCT FROM i.tool
                        OR e.request_digest IS DISTINCT FROM i.digest
                       THEN @schema@.reason('undo_name_taken', n.name) END
               WHEN r.status IN ('pending', 'running') AND (i.kind = 'compensate' AND o.undo = i.kind) IS NOT TRUE -- not chosen by a rollback
                   THEN @schema@.reason('run_not_ended')
               WHEN o.tool_name = 'holdfast.undo' AND o.undo_state IS NULL THEN @schema@.reason('undo_needs_rollback')
               WHEN o.tool_name = 'holdfast.undo' AND o.undo_state = 'stands'
                   THEN @schema@.reason('undo_recorded_standing')
               WHEN EXISTS (SELECT FROM @schema@.call_undo(o) m WHERE i.kind = 'compensate')
                   THEN @schema@.reason('call_has_undo')
               WHEN @schema@.is_erased(o.run_id) THEN @schema@.reason('payloads_erased')
               WHEN o.compensates IS NOT NULL THEN @schema@.reason('undo_of_undo')
               WHEN o.declaration ? 'references' AND @schema@.undo_entity(i.tool) IS NOT NULL
                   THEN @schema@.reason('event_with_references')
               WHEN coalesce(i.tool, '') = '' OR i.tool IS DISTINCT FROM o.declaration ->> (i.kind || '_tool')
                   THEN @schema@.reason(CASE WHEN o.declaration ->> (i.kind || '_tool') IS NULL THEN 'no_undo_tool'
                                             ELSE 'other_undo_tool' END,
                                        i.kind, o.declaration ->> (i.kind || '_tool'))
               WHEN i.kind = 'compensate' AND o.status <> 'succeeded' THEN @schema@.reason('not_succeeded', o.status)
               WHEN EXISTS (SELECT FROM @schema@.same_effect(o) x WHERE x.undo_state = 'gone')
                   THEN @schema@.reason('recorded_gone')
               WHEN o.undo_state = 'stands' AND p_by[i.ord] = 'on_cancel' THEN @schema@.reason('recorded_standing')
               WHEN i.kind = 'compensate' AND @schema@.compensated_by(o) IS NOT NULL THEN
                   @schema@.reason('undone_by', @schema@.compensated_by(o))
               WHEN i.kind = 'compensate' AND EXISTS (SELECT FROM @schema@.same_effect(o) x
                                                       WHERE x.operation_id = ANY (p_operation_ids[:i.ord::integer - 1]))
                   THEN @schema@.reason('effect_named_twice')
               WHEN i.kind = 'compensate' AND p_by[i.ord] = 'on_cancel' AND @schema@.compensation_doubt(o) IS NOT NULL
                   THEN @schema@.compensation_doubt(o)
               WHEN i.kind = 'compensate' AND u.run_id IS NOT NULL
                   THEN @schema@.reason('effect_in_use', u.run_id::text)
               WHEN i.kind = 'remote_cancel' AND NOT (o.status = 'dispatching'
                        OR (o.status = 'unknown' AND o.attempts <> o.attempts_not_sent))
                   THEN @schema@.reason('not_in_progress', o.status)
               WHEN i.kind = 'remote_cancel' AND EXISTS (SELECT FROM @schema@.later_names(o))
                   THEN @schema@.reason('effect_in_later_run')
               WHEN i.kind = 'remote_cancel' AND t <= @schema@.sent_until(o)
                   THEN @schema@.reason('call_may_arrive', @schema@.sent_until(o)::text)
               WHEN i.body IS NULL OR coalesce(i.digest, '') = '' THEN @schema@.reason('field_missing')
               WHEN coalesce(i.capability, 'none') NOT IN ('idempotency_key', 'deterministic_id', 'query', 'none', 'safe_to_repeat')
                   THEN @schema@.reason('unknown_capability')
               WHEN length(n.name) > 200 THEN @schema@.reason('undo_id_too_long')
               WHEN i.external_key NOT IN (n.name, @schema@.operation_key(r.tenant_id, r.first_run_id, n.step, o.effect_version))
                   THEN @schema@.reason('wrong_external_key') END AS why
              FROM unnest(p_operation_ids, p_kind, p_tool, p_body, p_digest, p_capability, p_external_key) WITH ORDINALITY
                   AS i(operation_id, kind, tool, body, digest, capability, external_key, ord)
              LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
              LEFT JOIN @schema@.agent_runs r ON r.run_id = o.run_id
             CROSS JOIN LATERAL (SELECT @schema@.counted_on_by(o) OFFSET 0) AS u(run_id)
             CROSS JOIN LATERAL (SELECT s.step, @schema@.operation_key(r.tenant_id, r.run_id, s.step, o.effect_version)
                                   FROM @schema@.compensation_step(o, i.kind) AS s(step) OFFSET 0) AS n(step, name)
              LEFT JOIN @schema@.tool_operations e ON e.operation_id = n.name
            OFFSET 0) d; -- or each use of d.why would decide again

    INSERT INTO @schema@.operation_evidence (at, operation_id, epoch, kind, detail)
    SELECT t, o.operation_id, l.epoch, 'undone_by',
           jsonb_build_object('kind', i.kind, 'operation_id', v_names[i.ord], 'by', i.by, 'login', session_user)
      FROM unnest(p_operation_ids, p_kind, p_by, v_outcomes) WITH ORDINALITY AS i(operation_id, kind, by, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE i.outcome = 'registered' ORDER BY i.ord;
    UPDATE @schema@.tool_operations o SET undo = i.kind, undo_state = 'registered'
      FROM unnest(p_operation_ids, p_kind, v_outcomes) AS i(operation_id, kind, outcome)
     WHERE o.operation_id = i.operation_id AND i.outcome = 'registered';
    INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest,
        request_body, status, capability, declaration, retention_ms, external_key, compensates, detached, created_at,
        updated_at, priority, remote_id, lane)
    SELECT v_names[i.ord], o.run_id, v_steps[i.ord], o.effect_version,
           CASE WHEN v.entity IS NULL THEN i.tool ELSE 'holdfast.task' END, i.digest, i.body, 'prepared',
           coalesce(i.capability, 'none'),
           -- The outage that failed a task often fails its undo too, and no code could handle that failure.
           coalesce(i.declaration, '{}') || CASE WHEN o.tool_name = 'holdfast.undo' AND i.capability = 'safe_to_repeat'
                                                 THEN '{"max_attempts": 1000}' ELSE '{}' END::jsonb
                                         || jsonb_strip_nulls(jsonb_build_object('handler', v.entity)),
           trunc(@schema@.declared(i.declaration, 'retention_ms'))::bigint, coalesce(i.external_key, v_names[i.ord]),
           o.operation_id, true, t, t, coalesce(o.priority, 0), -- detached: its run has ended
           CASE WHEN v.entity IS NOT NULL THEN @schema@.child_task_id(o.run_id, v_steps[i.ord], o.effect_version) END,
           @schema@.call_lane(o.run_id, i.tool, true)
      FROM unnest(p_operation_ids, p_tool, p_body, p_digest, p_capability, p_declaration, p_external_key, v_outcomes)
           WITH ORDINALITY AS i(operation_id, tool, body, digest, capability, declaration, external_key, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
     CROSS JOIN @schema@.undo_entity(i.tool) AS v(entity)
     WHERE i.outcome = 'registered' ORDER BY v_names[i.ord];
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'start_child', i.name, split_part(i.name, '/', 1) FROM unnest(v_names, v_outcomes, p_tool) AS i(name, outcome, tool)
     WHERE i.outcome = 'registered' AND @schema@.undo_entity(i.tool) IS NOT NULL;
    PERFORM @schema@.request_approvals(t, array_agg(i.name)) FROM unnest(v_names, v_outcomes) AS i(name, outcome)
     WHERE i.outcome = 'registered';

    RETURN QUERY
    SELECT g.n, v_outcomes[g.n], v_names[g.n], o.run_id, e.status, v_details[g.n]
      FROM generate_series(1, cardinality(p_operation_ids)) AS g(n)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = p_operation_ids[g.n]
      LEFT JOIN @schema@.tool_operations e ON e.operation_id = v_names[g.n]
     ORDER BY g.n;
END
$$;

-- compensated_by(o) → what has undone the effect or is about to, under the name of whatever run counted on it. NULL: nothing. That a
-- remote accepted to cancel it proves nothing.
CREATE OR REPLACE FUNCTION @schema@.compensated_by(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT u.id FROM @schema@.same_effect(o) x, @schema@.live_compensations(x) AS u(id) LIMIT 1);
END $$;

-- counted_on_by(o) → a later run of the submission that has the same effect and goes on, or has succeeded. NULL: none.
CREATE OR REPLACE FUNCTION @schema@.counted_on_by(o @schema@.tool_operations) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT y.run_id FROM @schema@.later_names(o) x
              JOIN LATERAL (SELECT r.run_id, r.status, r.created_at FROM @schema@.agent_runs r WHERE r.run_id = x.run_id OFFSET 0) y
                ON y.status IN ('pending', 'running', 'succeeded') AND NOT @schema@.rollback_overrides(o.operation_id, y.created_at) LIMIT 1);
END $$;

-- is_in_use(o) → whether a later run of the submission that goes on has the same effect: whether it is to be undone shows at its end.
CREATE OR REPLACE FUNCTION @schema@.is_in_use(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.later_names(o) x
                     JOIN LATERAL (SELECT r.status, r.created_at FROM @schema@.agent_runs r WHERE r.run_id = x.run_id OFFSET 0) y
                ON y.status IN ('pending', 'running') AND NOT @schema@.rollback_overrides(o.operation_id, y.created_at));
END $$;

-- result_was_dropped: whether the stored null stands for a result that did not fit, and that no operator has supplied since.
CREATE OR REPLACE FUNCTION @schema@.result_was_dropped(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT bool_or(e.detail -> 'evidence' ? 'result_not_storable') AND NOT bool_or(e.detail @> '{"verb": "correct"}')
            FROM @schema@.operation_evidence e WHERE e.operation_id = ANY (ARRAY[o.operation_id, o.adopted_from])
              AND (o.result = 'null' OR o.result ? '$sealed')) IS TRUE;
END $$;

-- undo_due(p_limit, p_tools[], p_after_tool, p_after_operation, p_references) → rows       interface; worker, operator
--
-- What the policies of cancelled runs ask for and nobody has registered yet: operations whose run was cancelled while they
-- were in flight, and whose tool declares remote_cancel (while they are at work, nothing of theirs can be sent any more, and no
-- later run has the same effect) or compensate (once they have succeeded, and no later run that goes on has the same effect).
-- p_after_tool, p_after_operation: only what comes behind that row (NULL: from the first one): what stays due does not hide the
-- others. p_tools: only what these tools carry out (NULL: any). undo_tool: the tool that does. compensation_id: the
-- identity it will get. It only informs: compensate() decides, and two who do the same do it once. What cannot be registered
-- is taken off by undo_refused().
-- p_references: the caller can resolve the references in an undo's request. A pod of release 0.10.0 cannot.
-- Locks: none. Tables: tool_operations, agent_runs.
CREATE OR REPLACE FUNCTION @iface@.undo_due(p_limit integer, p_tools text[], p_after_tool text DEFAULT NULL,
                                            p_after_operation text DEFAULT NULL, p_references boolean DEFAULT false)
RETURNS TABLE (operation_id text, kind text, tool_name text, undo_tool text, run_id uuid, tenant_id text, task_id text,
    step_id text, effect_version integer, request_digest text, request_body jsonb, status text, remote_id text, result jsonb,
    external_key text, declaration jsonb, compensation_id text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    t       timestamptz := clock_timestamp();
    v_bytes bigint := 0;
BEGIN
    PERFORM @schema@.batch_check('undo_due', ARRAY[p_limit]);
    FOR operation_id, kind, tool_name, undo_tool, run_id, tenant_id, task_id, step_id, effect_version, request_digest, request_body,
        status, remote_id, result, external_key, declaration, compensation_id IN
    SELECT o.operation_id, o.undo, o.tool_name, o.declaration ->> (o.undo || '_tool'), o.run_id, r.tenant_id, r.task_id,
           o.step_id, o.effect_version, o.request_digest, o.request_body, o.status, o.remote_id,
           CASE WHEN NOT @schema@.result_was_dropped(o) THEN o.result END, o.external_key,
           o.declaration, @schema@.operation_key(r.tenant_id, r.run_id, @schema@.compensation_step(o, o.undo), o.effect_version)
      FROM @schema@.tool_operations o JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[o.run_id])
     WHERE o.undo_state = 'due'
       AND ((o.undo = 'remote_cancel' AND o.status IN ('dispatching', 'unknown'))
            OR (o.undo = 'compensate' AND o.status = 'succeeded'))
       AND (o.status <> 'unknown' OR o.attempts <> o.attempts_not_sent)
       AND (o.status <> 'dispatching' OR t > @schema@.sent_until(o))
       AND (o.undo <> 'remote_cancel' OR NOT EXISTS (SELECT FROM @schema@.later_names(o)))
       AND (o.undo <> 'compensate' OR NOT @schema@.is_in_use(o))
       AND (o.undo <> 'compensate' OR NOT @schema@.is_lingering(o.operation_id))
       AND (p_tools IS NULL OR o.declaration ->> (o.undo || '_tool') = ANY (p_tools))
       AND (p_references OR NOT o.declaration ? 'references')
       AND (p_after_tool IS NULL OR (o.tool_name, o.operation_id) > (p_after_tool, p_after_operation))
     ORDER BY o.tool_name, o.operation_id LIMIT p_limit
    LOOP
        RETURN NEXT;
        v_bytes := v_bytes + @schema@.body_bytes(request_body) + coalesce(@schema@.body_bytes(result), 0);
        EXIT WHEN v_bytes >= @schema@.max_value_bytes();
    END LOOP;
END
$$;

-- sent_until(o) → timestamptz: until when the holder of its claim may still send it, as the dispatcher reckons: an answer must
-- have time to come within the claim. NULL: nobody holds one.
CREATE OR REPLACE FUNCTION @schema@.sent_until(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE WHEN o.status = 'dispatching' THEN o.dispatch_until - coalesce((
        SELECT least(coalesce(@schema@.declared(o.declaration, 'timeout_ms'), 0)::float8 * interval '1 millisecond',
                     (o.dispatch_until - e.at) / 2)
          FROM @schema@.operation_evidence e
         WHERE e.operation_id = o.operation_id AND e.kind = 'claimed' AND e.dispatch_revision = o.claimed_revision
         ORDER BY e.evidence_id DESC LIMIT 1), interval '0') END;
END $$;
