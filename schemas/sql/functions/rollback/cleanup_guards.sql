-- Guards against a doubled effect that infer intent from names and deploys. Programs of release 0.4.0 rely on them; the new defaults
-- turn them off. Internal.

-- action_stem: the name of a step or call without its key or number.
CREATE OR REPLACE FUNCTION @schema@.action_stem(p_name text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN split_part(split_part(p_name, ':', 1), '#', 1);

-- note_tool_steps: for a locked run that has recorded these steps. One with an undo of its own is no cleanup.
CREATE OR REPLACE FUNCTION @schema@.note_tool_steps(p_t timestamptz, p_run_id uuid, p_steps jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET tool_steps = coalesce(r.tool_steps, '{}') || n.times
    FROM (SELECT jsonb_object_agg(@schema@.action_stem(s.name), p_t) FROM jsonb_array_elements_text(p_steps) AS s(name)
          WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations u
                            WHERE u.run_id = p_run_id AND u.step_id = @schema@.step_undo_name(s.name) OFFSET 0)) AS n(times)
    WHERE r.run_id = p_run_id AND n.times IS NOT NULL;
END $$;

-- choosing_rollback: the run whose rollback has chosen an effect, or NULL.
CREATE OR REPLACE FUNCTION @schema@.choosing_rollback(o @schema@.tool_operations) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT e.detail ->> 'rollback_of' FROM @schema@.operation_evidence e
            WHERE e.operation_id = o.operation_id AND e.kind = 'rollback' ORDER BY e.at DESC LIMIT 1)::uuid;
END $$;

-- has_named_cleanup: whether a step, child or call of another tool has followed the effect under the name of its compensating tool.
CREATE OR REPLACE FUNCTION @schema@.has_named_cleanup(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_tool   text := o.declaration ->> 'compensate_tool';
    v_run    uuid := @schema@.choosing_rollback(o);
    v_began  timestamptz := @schema@.effect_time(o);
    v_chains uuid[];
BEGIN
    IF @schema@.has_planned_cleanups(v_run, v_tool)
       AND (EXISTS (SELECT FROM @schema@.later_cleanups(v_run, v_tool, 'step', v_began))
            OR EXISTS (SELECT FROM @schema@.later_cleanups(v_run, v_tool, 'named', v_began) AS c(id)
                       WHERE (SELECT u.compensates IS NULL AND @schema@.effect_remains(u)
                              FROM @schema@.tool_operations u WHERE u.operation_id = c.id))) THEN
        RETURN true;
    END IF;
    v_chains := @schema@.unplanned_chains(v_run, v_tool)
                || (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = v_run);
    RETURN EXISTS (SELECT FROM @schema@.runs_of_chains(v_chains) h
                   WHERE (SELECT r.tool_steps ->> v_tool FROM @schema@.agent_runs r WHERE r.run_id = h.run_id)::timestamptz > v_began)
        OR EXISTS (SELECT FROM @schema@.unplanned_operations(v_run, v_tool) u
                   WHERE CASE WHEN u.created_at > v_began AND u.compensates IS NULL AND u.adopted_from IS NULL
                                   AND u.tool_name NOT IN (v_tool, 'holdfast.undo') AND @schema@.action_stem(u.step_id) = v_tool
                              THEN @schema@.effect_remains(u) AND NOT EXISTS (SELECT FROM @schema@.call_undo(u)) END);
END $$;

-- forgotten_work: a step, call, child or message that one of p_runs recorded, and that a retry has forgotten and not done again; or NULL.
-- The journal of the chain must not be encrypted. See schemas/messages/journal.h for the rewinds.
CREATE OR REPLACE FUNCTION @schema@.forgotten_work(p_chain uuid, p_runs uuid[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        WITH entries AS (
            SELECT r.run_id, r.created_at, e.value - 'value' AS entry, row_number() OVER (ORDER BY r.created_at, j.revision, e.ordinality) AS n
            FROM @schema@.runs_of_chains(ARRAY[p_chain]) r
            CROSS JOIN LATERAL (SELECT * FROM @schema@.run_journal x WHERE x.run_id = r.run_id OFFSET 0) j
            CROSS JOIN LATERAL jsonb_array_elements(j.entries) WITH ORDINALITY e
            WHERE jsonb_typeof(e.value) = 'object'),
        resets AS MATERIALIZED (
            SELECT c.n, c.entry,
                   CASE WHEN c.entry ? 'signal' THEN 0
                        ELSE (SELECT min(s.n) FROM entries s
                              WHERE c.entry -> 'steps' ? (s.entry ->> 'name') OR c.entry -> 'undone' ? (s.entry ->> 'name')) END AS back_to
            FROM entries c WHERE c.entry ->> 'type' IN ('reset', 'rewind'))
        SELECT w.name
        FROM (SELECT DISTINCT ON (1) e.entry ->> 'name' AS name, e.* FROM entries e ORDER BY 1, e.n DESC) w
        WHERE w.run_id = ANY (p_runs) AND NOT w.entry ? 'error'
          AND (w.entry ->> 'type' = 'response' -- a step without a result, which no retry keeps
               OR (w.entry ->> 'kind' IN ('step', 'call', 'child', 'event')
                   AND (w.created_at < (SELECT @schema@.fresh_since(p_chain))
                        OR EXISTS (SELECT FROM resets c
                                   WHERE c.n > w.n AND (c.back_to <= w.n OR c.entry -> 'names' ? w.name OR c.entry ->> 'unguard' = w.name)))))
        ORDER BY w.n DESC LIMIT 1);
END $$;

-- skipped_work: describes work that a chain's earlier runs did, and its last run has left out; or NULL. Only runs that ended after
-- p_since count. With p_unverified, so does a journal that the last run has not replayed, or that is encrypted and that no
-- pod has compared.
CREATE OR REPLACE FUNCTION @schema@.skipped_work(p_chain uuid, p_since timestamptz, p_unverified boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last uuid := @schema@.last_of_chain(p_chain);
    v_runs uuid[] := ARRAY(SELECT x.run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) x WHERE x.run_id <> v_last AND x.updated_at > p_since);
    r      @schema@.agent_runs;
BEGIN
    IF v_runs = '{}' THEN
        RETURN NULL;
    END IF;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_last;
    IF EXISTS (SELECT FROM @schema@.chain_of(p_chain) AS h(run_id)
               CROSS JOIN LATERAL (SELECT x.entries FROM @schema@.run_journal x WHERE x.run_id = h.run_id OFFSET 0) j
               WHERE jsonb_typeof(j.entries) <> 'array') THEN
        IF r.skips_work THEN
            RETURN 'work that the retry has left out';
        ELSIF p_unverified AND (r.skips_work IS NULL OR r.diverged OR @schema@.last_journal_revision(v_last) = 0
                                OR p_since < @schema@.fresh_since(p_chain)) THEN
            RETURN 'its steps, which are encrypted,';
        END IF;
    ELSIF @schema@.has_journal(p_chain) THEN
        RETURN coalesce('"' || left(@schema@.forgotten_work(p_chain, v_runs), 64) || '"',
                        CASE WHEN p_unverified AND (r.diverged OR @schema@.last_journal_revision(v_last) = 0)
                             THEN 'work that the retry has not replayed' END);
    END IF;
    RETURN (SELECT '"' || x.step_id || '"' FROM @schema@.unreached_effects(r, NULL, p_since, 1) x);
END $$;

-- skipped_in_family: the skipped_work() of a run's chain, or of one above or below it.
CREATE OR REPLACE FUNCTION @schema@.skipped_in_family(p_run_id uuid, p_since timestamptz, p_unverified boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_planned boolean := @schema@.has_planned_cleanups(p_run_id, NULL);
    v_kind    text := CASE WHEN p_unverified THEN 'unverified' ELSE 'skipped' END;
    -- A plan has judged the run's own chain, unless the run has gone on.
    v_judged  uuid := (SELECT p.root FROM @schema@.rollback_plans p
                       WHERE p.run_id = p_run_id AND v_planned AND @schema@.plan_is_whole(p));
    v_chains  uuid[];
BEGIN
    IF v_planned AND NOT (SELECT p.has_guards FROM @schema@.rollback_plans p WHERE p.run_id = p_run_id) THEN
        v_chains := @schema@.chain_family(p_run_id); -- a deploy has since gone back to older defaults
    ELSE
        v_chains := @schema@.unplanned_chains(p_run_id, NULL);
    END IF;
    RETURN (SELECT w.work
            FROM (SELECT s.id::uuid FROM @schema@.later_cleanups(p_run_id, '', v_kind, p_since) AS s(id) WHERE v_planned
                  UNION ALL
                  SELECT unnest(v_chains)
                  UNION ALL
                  SELECT a.id FROM @schema@.chain_ancestry(p_run_id) AS a(id)
                  WHERE a.id IS DISTINCT FROM v_judged) AS c(id),
                 @schema@.skipped_work(c.id, p_since, p_unverified) AS w(work)
            WHERE w.work IS NOT NULL LIMIT 1);
END $$;

-- undo_was_added: whether the operation is an undo that a retry has added to the work of an earlier run.
CREATE OR REPLACE FUNCTION @schema@.undo_was_added(o @schema@.tool_operations, p_began timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.tool_name <> 'holdfast.undo' OR o.created_at <= p_began THEN
        RETURN false;
    ELSIF @schema@.undoes_call(o.declaration) THEN
        RETURN EXISTS (SELECT FROM @schema@.undone_call(o) c, @schema@.same_effect(c) x
                       WHERE x.adopted_from IS NULL AND x.status = 'succeeded'
                         AND NOT EXISTS (SELECT FROM @schema@.tool_operations u WHERE u.run_id = x.run_id AND u.step_id = x.step_id || '.undo' OFFSET 0));
    END IF;
    RETURN (SELECT r.created_at > p_began FROM @schema@.agent_runs r WHERE r.run_id = o.run_id);
END $$;

-- rollback_was_added: whether the rollback is automatic, although an earlier run of another build failed after p_since without one.
CREATE OR REPLACE FUNCTION @schema@.rollback_was_added(b @schema@.rollbacks, p_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = b.run_id);
BEGIN
    IF b.requested_by IS NOT NULL OR (v_chain <> b.run_id) IS NOT TRUE THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[v_chain]) r
                   WHERE CASE WHEN r.run_id <> b.run_id AND r.status = 'failed' AND r.updated_at > p_since
                              THEN NOT @schema@.failed_by_divergence(r.run_id)
                                   AND NOT EXISTS (SELECT FROM @schema@.rollbacks x WHERE x.run_id = r.run_id OFFSET 0)
                                   AND (@schema@.run_build(r.run_id, 'infinity', NULL) = @schema@.run_build(b.run_id, 'infinity', NULL)) IS NOT TRUE END);
END $$;

-- removed_cleanup: for an effect that a rollback has chosen, the skipped_work() of its tasks and their parents, if the code that
-- caused the effect did not leave it to a rollback; otherwise NULL.
CREATE OR REPLACE FUNCTION @schema@.removed_cleanup(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_began timestamptz := @schema@.effect_time(o);
    v_added boolean := @schema@.undo_was_added(o, v_began);
    v_run   uuid := @schema@.choosing_rollback(o);
    b       @schema@.rollbacks;
BEGIN
    SELECT * INTO b FROM @schema@.rollbacks x WHERE x.run_id = v_run;
    IF NOT v_added AND NOT @schema@.rollback_was_added(b, v_began) THEN
        RETURN NULL;
    END IF;
    -- With rollback_on = cancel, a failure without a rollback does not show that the option is new.
    RETURN @schema@.skipped_in_family(v_run, v_began, v_added OR b.reason <> 'rollback_on = cancel');
END $$;

-- cleanup_doubt: why the task's own code may already have undone a due effect, or NULL.
CREATE OR REPLACE FUNCTION @schema@.cleanup_doubt(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF @schema@.choosing_rollback(o) IS NULL OR @schema@.run_has(o.run_id, @with_exact_retry_rules@) THEN
        RETURN NULL;
    ELSIF @schema@.has_named_cleanup(o) THEN
        RETURN format('the task went on to a step or call named %s, which may have done the work of that tool; '
                      'check whether the effect remains', o.declaration ->> 'compensate_tool');
    ELSIF EXISTS (SELECT FROM @schema@.undone_call(o) c, @schema@.later_names(c) x
                  WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations u WHERE u.run_id = x.run_id AND u.step_id = x.step_id || '.undo' OFFSET 0)) THEN
        RETURN 'a retry continued with code that lacks this undo, and may have its own; check whether the effect remains';
    END IF;
    RETURN 'an earlier run did not rely on this rollback, and ' || @schema@.removed_cleanup(o) || ' may have undone the effect; check whether it remains';
END $$;

-- same_call_in_child: for a call that only the retry makes, a standing call with its name and request in an earlier run's child.
-- A deploy may have moved it out of a child whose result is reused.
CREATE OR REPLACE FUNCTION @schema@.same_call_in_child(p_run_id uuid, p_step text, p_tool text, p_digest text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND NOT r.fresh);
BEGIN
    IF p_tool = 'holdfast.task' OR @schema@.run_has(p_run_id, @with_exact_retry_rules@)
       OR EXISTS (SELECT FROM @schema@.operations_of_chain(v_chain, p_step) x WHERE x.run_id <> p_run_id AND x.attempts > 0) THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT (e.o).operation_id
            FROM (SELECT h.run_id FROM @schema@.chain_of(v_chain) AS h(run_id) WHERE h.run_id <> p_run_id OFFSET 0) c, @schema@.attached_runs(c.run_id, true) n
            CROSS JOIN LATERAL (SELECT x FROM @schema@.tool_operations x WHERE x.run_id = n.run_id AND x.step_id = p_step OFFSET 0) AS e(o)
            WHERE CASE WHEN n.path <> '' AND (e.o).tool_name = p_tool AND (e.o).request_digest = p_digest AND (e.o).adopted_from IS NULL
                       THEN @schema@.effect_remains(e.o) AND @schema@.is_reused(e.o) END LIMIT 1);
END $$;
