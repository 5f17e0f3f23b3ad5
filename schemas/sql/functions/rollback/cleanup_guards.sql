-- Guards against a doubled effect that infer intent from names and deploys. Programs of release 0.4.0 rely on them; the
-- new defaults turn them off. Internal.

-- action_stem: returns the name of a step or call without its key or number.
CREATE OR REPLACE FUNCTION @schema@.action_stem(p_name text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN split_part(split_part(p_name, ':', 1), '#', 1);

-- note_tool_steps: stores the time at which a locked run has recorded these steps, for has_named_cleanup(). A step with
-- an undo of its own is no cleanup, and is left out.
CREATE OR REPLACE FUNCTION @schema@.note_tool_steps(p_t timestamptz, p_run_id uuid, p_steps jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs run SET tool_steps = coalesce(run.tool_steps, '{}') || noted.times
    FROM (SELECT jsonb_object_agg(@schema@.action_stem(step.name), p_t)
          FROM jsonb_array_elements_text(p_steps) AS step(name)
          WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations undo_op
                            WHERE undo_op.run_id = p_run_id AND undo_op.step_id = @schema@.step_undo_name(step.name)
                            OFFSET 0)) AS noted(times)
    WHERE run.run_id = p_run_id AND noted.times IS NOT NULL;
END $$;

-- choosing_rollback: returns the run whose rollback has last marked the effect o as due, or NULL.
CREATE OR REPLACE FUNCTION @schema@.choosing_rollback(o @schema@.tool_operations) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT evidence.detail ->> 'rollback_of' FROM @schema@.operation_evidence evidence
            WHERE evidence.operation_id = o.operation_id AND evidence.kind = 'rollback'
            ORDER BY evidence.at DESC LIMIT 1)::uuid;
END $$;

-- has_named_cleanup: returns whether the effect o was followed by a step, a child or a call of another tool that is
-- named after its compensating tool.
CREATE OR REPLACE FUNCTION @schema@.has_named_cleanup(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_tool     text := o.declaration ->> 'compensate_tool';
    v_rollback uuid := @schema@.choosing_rollback(o);
    v_began    timestamptz := @schema@.effect_time(o);
    v_chains   uuid[];
BEGIN
    IF @schema@.has_planned_cleanups(v_rollback, v_tool)
       AND (EXISTS (SELECT FROM @schema@.later_cleanups(v_rollback, v_tool, 'step', v_began))
            OR EXISTS (SELECT FROM @schema@.later_cleanups(v_rollback, v_tool, 'named', v_began) AS cleanup(id)
                       WHERE (SELECT op.compensates IS NULL AND @schema@.effect_remains(op)
                              FROM @schema@.tool_operations op WHERE op.operation_id = cleanup.id))) THEN
        RETURN true;
    END IF;
    v_chains := @schema@.unplanned_chains(v_rollback, v_tool)
                || (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = v_rollback);
    RETURN EXISTS (SELECT FROM @schema@.runs_of_chains(v_chains) member
                   WHERE (SELECT run.tool_steps ->> v_tool FROM @schema@.agent_runs run
                          WHERE run.run_id = member.run_id)::timestamptz > v_began)
        OR EXISTS (SELECT FROM @schema@.unplanned_operations(v_rollback, v_tool) op
                   WHERE CASE WHEN op.created_at > v_began AND op.compensates IS NULL AND op.adopted_from IS NULL
                                   AND op.tool_name NOT IN (v_tool, 'holdfast.undo')
                                   AND @schema@.action_stem(op.step_id) = v_tool
                              THEN @schema@.effect_remains(op) AND NOT EXISTS (SELECT FROM @schema@.call_undo(op)) END);
END $$;

-- forgotten_work: returns the name of a step, call, child or message that one of p_runs recorded, and that a retry has
-- forgotten and not done again; or NULL. The journal of the chain must not be encrypted. See
-- schemas/messages/journal.h for the rewinds.
CREATE OR REPLACE FUNCTION @schema@.forgotten_work(p_chain uuid, p_runs uuid[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        WITH entries AS (
            SELECT run.run_id, run.created_at, element.value - 'value' AS entry,
                   row_number() OVER (ORDER BY run.created_at, committed_entries.revision, element.ordinality) AS n
            FROM @schema@.runs_of_chains(ARRAY[p_chain]) run
            CROSS JOIN LATERAL (SELECT * FROM @schema@.run_journal journal
                                WHERE journal.run_id = run.run_id OFFSET 0) committed_entries
            CROSS JOIN LATERAL jsonb_array_elements(committed_entries.entries) WITH ORDINALITY element
            WHERE jsonb_typeof(element.value) = 'object'),
        resets AS MATERIALIZED (
            SELECT cut.n, cut.entry,
                   CASE WHEN cut.entry ? 'signal' THEN 0
                        ELSE (SELECT min(named.n) FROM entries named
                              WHERE cut.entry -> 'steps' ? (named.entry ->> 'name')
                                 OR cut.entry -> 'undone' ? (named.entry ->> 'name')) END AS back_to
            FROM entries cut WHERE cut.entry ->> 'type' IN ('reset', 'rewind'))
        SELECT latest.name
        FROM (SELECT DISTINCT ON (1) recorded.entry ->> 'name' AS name, recorded.* FROM entries recorded
              ORDER BY 1, recorded.n DESC) latest
        WHERE latest.run_id = ANY (p_runs) AND NOT latest.entry ? 'error'
          AND (latest.entry ->> 'type' = 'response' -- a step without a result, which no retry keeps
               OR (latest.entry ->> 'kind' IN ('step', 'call', 'child', 'event')
                   AND (latest.created_at < (SELECT @schema@.fresh_since(p_chain))
                        OR EXISTS (SELECT FROM resets cut
                                   WHERE cut.n > latest.n
                                     AND (cut.back_to <= latest.n OR cut.entry -> 'names' ? latest.name
                                          OR cut.entry ->> 'unguard' = latest.name)))))
        ORDER BY latest.n DESC LIMIT 1);
END $$;

-- skipped_work: returns a description of work that a chain's earlier runs did, and that its last run has left out; or
-- NULL. Only runs that ended after p_since count. With p_unverified, it also reports a journal that the last run has
-- not replayed, or that is encrypted and that no pod has compared.
CREATE OR REPLACE FUNCTION @schema@.skipped_work(p_chain uuid, p_since timestamptz, p_unverified boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last_id  uuid := @schema@.last_of_chain(p_chain);
    v_earlier  uuid[] := ARRAY(SELECT run.run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) run
                               WHERE run.run_id <> v_last_id AND run.updated_at > p_since);
    v_last_run @schema@.agent_runs;
BEGIN
    IF v_earlier = '{}' THEN
        RETURN NULL;
    END IF;
    SELECT * INTO v_last_run FROM @schema@.agent_runs run WHERE run.run_id = v_last_id;
    IF EXISTS (SELECT FROM @schema@.chain_of(p_chain) AS member(run_id)
               CROSS JOIN LATERAL (SELECT journal.entries FROM @schema@.run_journal journal
                                   WHERE journal.run_id = member.run_id OFFSET 0) recorded
               WHERE jsonb_typeof(recorded.entries) <> 'array') THEN -- encrypted
        IF v_last_run.skips_work THEN
            RETURN 'work that the retry has left out';
        ELSIF p_unverified AND (v_last_run.skips_work IS NULL OR v_last_run.diverged
                                OR @schema@.last_journal_revision(v_last_id) = 0
                                OR p_since < @schema@.fresh_since(p_chain)) THEN
            RETURN 'its steps, which are encrypted,';
        END IF;
    ELSIF @schema@.has_journal(p_chain) THEN
        RETURN coalesce('"' || left(@schema@.forgotten_work(p_chain, v_earlier), 64) || '"',
                        CASE WHEN p_unverified
                                  AND (v_last_run.diverged OR @schema@.last_journal_revision(v_last_id) = 0)
                             THEN 'work that the retry has not replayed' END);
    END IF;
    RETURN (SELECT '"' || effect.step_id || '"' FROM @schema@.unreached_effects(v_last_run, NULL, p_since, 1) effect);
END $$;

-- skipped_in_family: returns work that a retry has left out in a run's chain, or in one above or below it; or NULL.
-- See skipped_work().
CREATE OR REPLACE FUNCTION @schema@.skipped_in_family(p_run_id uuid, p_since timestamptz, p_unverified boolean)
RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_planned boolean := @schema@.has_planned_cleanups(p_run_id, NULL);
    v_kind    text := CASE WHEN p_unverified THEN 'unverified' ELSE 'skipped' END;
    -- A plan has judged the run's own chain, unless the run has gone on.
    v_judged  uuid := (SELECT plan_row.root FROM @schema@.rollback_plans plan_row
                       WHERE plan_row.run_id = p_run_id AND v_planned AND @schema@.plan_is_whole(plan_row));
    v_chains  uuid[];
BEGIN
    IF v_planned
       AND NOT (SELECT plan_row.has_guards FROM @schema@.rollback_plans plan_row WHERE plan_row.run_id = p_run_id) THEN
        v_chains := @schema@.chain_family(p_run_id); -- a deploy has since gone back to older defaults
    ELSE
        v_chains := @schema@.unplanned_chains(p_run_id, NULL);
    END IF;
    RETURN (SELECT skipped.work
            FROM (SELECT planned.id::uuid FROM @schema@.later_cleanups(p_run_id, '', v_kind, p_since) AS planned(id)
                  WHERE v_planned
                  UNION ALL
                  SELECT unnest(v_chains)
                  UNION ALL
                  SELECT ancestor.id FROM @schema@.chain_ancestry(p_run_id) AS ancestor(id)
                  WHERE ancestor.id IS DISTINCT FROM v_judged) AS candidate(id),
                 @schema@.skipped_work(candidate.id, p_since, p_unverified) AS skipped(work)
            WHERE skipped.work IS NOT NULL LIMIT 1);
END $$;

-- undo_was_added: returns whether o is an undo that a retry has added to the work of an earlier run. p_began is when
-- that work began.
CREATE OR REPLACE FUNCTION @schema@.undo_was_added(o @schema@.tool_operations, p_began timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.tool_name <> 'holdfast.undo' OR o.created_at <= p_began THEN
        RETURN false;
    ELSIF @schema@.undoes_call(o.declaration) THEN
        RETURN EXISTS (SELECT FROM @schema@.undone_call(o) its_call, @schema@.same_effect(its_call) sent
                       WHERE sent.adopted_from IS NULL AND sent.status = 'succeeded'
                         AND NOT EXISTS (SELECT FROM @schema@.tool_operations undo_op
                                         WHERE undo_op.run_id = sent.run_id
                                           AND undo_op.step_id = sent.step_id || '.undo' OFFSET 0));
    END IF;
    RETURN (SELECT run.created_at > p_began FROM @schema@.agent_runs run WHERE run.run_id = o.run_id);
END $$;

-- rollback_was_added: returns whether the rollback b is automatic, although an earlier run of another build failed
-- after p_since without one.
CREATE OR REPLACE FUNCTION @schema@.rollback_was_added(b @schema@.rollbacks, p_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = b.run_id);
BEGIN
    IF b.requested_by IS NOT NULL OR (v_chain <> b.run_id) IS NOT TRUE THEN
        RETURN false;
    END IF;
    RETURN EXISTS (
        SELECT FROM @schema@.runs_of_chains(ARRAY[v_chain]) earlier
        WHERE CASE WHEN earlier.run_id <> b.run_id AND earlier.status = 'failed' AND earlier.updated_at > p_since
                   THEN NOT @schema@.failed_by_divergence(earlier.run_id)
                        AND NOT EXISTS (SELECT FROM @schema@.rollbacks rollback_row
                                        WHERE rollback_row.run_id = earlier.run_id OFFSET 0)
                        AND (@schema@.run_build(earlier.run_id, 'infinity', NULL)
                             = @schema@.run_build(b.run_id, 'infinity', NULL)) IS NOT TRUE END);
END $$;

-- removed_cleanup: for the effect o that a rollback has chosen, returns skipped work that may have been its cleanup, or
-- NULL. It looks for that only if the code that caused the effect did not leave it to a rollback.
CREATE OR REPLACE FUNCTION @schema@.removed_cleanup(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_began      timestamptz := @schema@.effect_time(o);
    v_undo_added boolean := @schema@.undo_was_added(o, v_began);
    v_run        uuid := @schema@.choosing_rollback(o);
    v_rollback   @schema@.rollbacks;
BEGIN
    SELECT * INTO v_rollback FROM @schema@.rollbacks rollback_row WHERE rollback_row.run_id = v_run;
    IF NOT v_undo_added AND NOT @schema@.rollback_was_added(v_rollback, v_began) THEN
        RETURN NULL;
    END IF;
    -- With rollback_on = cancel, a failure without a rollback does not show that the option is new.
    RETURN @schema@.skipped_in_family(v_run, v_began, v_undo_added OR v_rollback.reason <> 'rollback_on = cancel');
END $$;

-- cleanup_doubt: returns why the task's own code may already have undone the due effect o, or NULL.
CREATE OR REPLACE FUNCTION @schema@.cleanup_doubt(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF @schema@.choosing_rollback(o) IS NULL OR @schema@.run_has(o.run_id, @with_exact_retry_rules@) THEN
        RETURN NULL;
    ELSIF @schema@.has_named_cleanup(o) THEN
        RETURN format('the task went on to a step or call named %s, which may have done the work of that tool; '
                      'check whether the effect remains', o.declaration ->> 'compensate_tool');
    ELSIF EXISTS (SELECT FROM @schema@.undone_call(o) its_call, @schema@.later_names(its_call) later
                  WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations undo_op
                                    WHERE undo_op.run_id = later.run_id AND undo_op.step_id = later.step_id || '.undo'
                                    OFFSET 0)) THEN
        RETURN 'a retry continued with code that lacks this undo, and may have its own; '
               'check whether the effect remains';
    END IF;
    RETURN 'an earlier run did not rely on this rollback, and ' || @schema@.removed_cleanup(o)
           || ' may have undone the effect; check whether it remains';
END $$;

-- same_call_in_child: for a call that only a retry makes, returns a call with the same name and request that an earlier
-- run's child made and whose effect remains; or NULL. A deploy may have moved the call out of a child whose result is
-- reused.
CREATE OR REPLACE FUNCTION @schema@.same_call_in_child(p_run_id uuid, p_step text, p_tool text, p_digest text)
RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run
                     WHERE run.run_id = p_run_id AND NOT run.fresh);
BEGIN
    IF p_tool = 'holdfast.task' OR @schema@.run_has(p_run_id, @with_exact_retry_rules@)
       OR EXISTS (SELECT FROM @schema@.operations_of_chain(v_chain, p_step) sent
                  WHERE sent.run_id <> p_run_id AND sent.attempts > 0) THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT (same.op).operation_id
            FROM (SELECT member.run_id FROM @schema@.chain_of(v_chain) AS member(run_id)
                  WHERE member.run_id <> p_run_id OFFSET 0) earlier,
                 @schema@.attached_runs(earlier.run_id, true) child
            CROSS JOIN LATERAL (SELECT ledger_row FROM @schema@.tool_operations ledger_row
                                WHERE ledger_row.run_id = child.run_id AND ledger_row.step_id = p_step
                                OFFSET 0) AS same(op)
            WHERE CASE WHEN child.path <> '' AND (same.op).tool_name = p_tool AND (same.op).request_digest = p_digest
                            AND (same.op).adopted_from IS NULL
                       THEN @schema@.effect_remains(same.op) AND @schema@.is_reused(same.op) END LIMIT 1);
END $$;
