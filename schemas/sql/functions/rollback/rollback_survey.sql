-- The stages of a wide rollback that read its family, a page at a time. See rollback_plans.sql. Internal.
-- Among the parameters, p is the plan, c one of its chains, e one of its effects, and o an operation.

-- is_planned_chain: returns whether the plan of a run's rollback lists a chain.
CREATE OR REPLACE FUNCTION @schema@.is_planned_chain(p_run_id uuid, p_chain uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_run_id IN (SELECT planned.run_id FROM @schema@.planned_chains planned
                        WHERE planned.chain = p_chain OFFSET 0);
END $$;

-- planned_family: returns as much of rollback_chains() as a question about these effects needs. That is the plan's own
-- chain first, and then those of its chains in which one of the effects has another name.
CREATE OR REPLACE FUNCTION @schema@.planned_family(p @schema@.rollback_plans, p_effects text[]) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p.root || ARRAY(
        SELECT sender.chain FROM unnest(p_effects) AS effect(id)
        CROSS JOIN LATERAL (SELECT op.adopted_from FROM @schema@.tool_operations op
                            WHERE op.operation_id = effect.id AND op.adopted_from IS NOT NULL
                            UNION ALL
                            SELECT adopter.operation_id FROM @schema@.moved_names(effect.id) adopter) AS other_name(id)
        CROSS JOIN @schema@.sending_chain(other_name.id) AS sender(chain)
        WHERE @schema@.is_planned_chain(p.run_id, sender.chain));
END $$;

-- judge_effect: returns the effect e with the call and state that the ledger now shows. Its state is omitted if the
-- rollback does not deal with it, and undoing until its compensations have stopped.
CREATE OR REPLACE FUNCTION @schema@.judge_effect(p @schema@.rollback_plans, e @schema@.planned_effects)
RETURNS @schema@.planned_effects
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_call @schema@.tool_operations;
BEGIN
    SELECT * INTO v_call FROM @schema@.tool_operations op WHERE op.operation_id = e.operation_id;
    IF NOT FOUND OR v_call.compensates IS NOT NULL -- accept_own_compensation() has since made it an undo
       OR v_call.created_at < (SELECT rollback_row.since FROM @schema@.rollbacks rollback_row
                               WHERE rollback_row.run_id = p.run_id)
       OR EXISTS (SELECT FROM @schema@.moved_names(e.operation_id) adopter
                  WHERE @schema@.is_used_outside(e.operation_id,
                                                 @schema@.planned_family(p, ARRAY[e.operation_id]))) THEN
        e.state := 'omitted';
        RETURN e;
    END IF;
    v_call := CASE WHEN p.has_undos THEN @schema@.rollback_call(v_call) ELSE v_call END;
    e.call_id := v_call.operation_id;
    e.state := @schema@.rollback_state(v_call);
    e.decided := (v_call.undo_state IN ('gone', 'stands')) IS TRUE;
    e.unconfirmed := @schema@.is_unconfirmed(v_call);
    IF e.state = 'undone' OR (e.state = 'kept' AND v_call.declaration ?| '{compensate_tool,remote_cancel_tool}') THEN
        SELECT 'undoing' INTO e.state FROM @schema@.same_effect(v_call) same
        CROSS JOIN LATERAL (SELECT op.operation_id, op.status FROM @schema@.tool_operations op
                            WHERE op.compensates = same.operation_id OFFSET 0) compensation
        WHERE compensation.status IN ('prepared', 'dispatching', 'unknown')
           OR @schema@.is_lingering(compensation.operation_id)
        UNION ALL SELECT e.state LIMIT 1;
    END IF;
    RETURN e;
END $$;

-- plan_effect: stores the operation o as an effect of the plan. Of several operations with one key, it keeps the one
-- that rollback_effects() returns.
CREATE OR REPLACE FUNCTION @schema@.plan_effect(p @schema@.rollback_plans, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_effect @schema@.planned_effects := ROW(
        sha256(convert_to(concat_ws(' ', p.run_id, o.tool_name, o.external_key), 'UTF8')), p.run_id,
        @schema@.rollback_time(o), coalesce(o.settled_at, 'infinity'), o.operation_id, o.operation_id, 'omitted',
        false, false);
BEGIN
    IF (SELECT (rival.status <> 'succeeded', rival.created_at) <= (o.status <> 'succeeded', o.created_at)
        FROM @schema@.tool_operations rival
        WHERE rival.operation_id = (SELECT planned.operation_id FROM @schema@.planned_effects planned
                                    WHERE planned.key = v_effect.key)) THEN
        RETURN;
    END IF;
    DELETE FROM @schema@.planned_effects planned WHERE planned.key = v_effect.key;
    v_effect := @schema@.judge_effect(p, v_effect);
    INSERT INTO @schema@.planned_effects SELECT (v_effect).*;
    IF v_effect.state = 'kept' THEN
        PERFORM @schema@.plan_blocker(p, o);
    END IF;
END $$;

-- plan_cleanups: indexes an operation by which the task itself may have done the work of a compensating tool, so that
-- the guards of compensate() need not search the family. p_failed_at is when its run's first failed call was created.
-- The kinds of row are:
--   call            a call of that tool, for own_compensation()
--   late call       the same, if a call of its run had failed before
--   request_kind()  the same, by its request
CREATE OR REPLACE FUNCTION @schema@.plan_cleanups(p @schema@.rollback_plans, o @schema@.tool_operations,
    p_failed_at timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tool text := @schema@.call_target(o.tool_name, o.declaration);
BEGIN
    IF v_tool = ANY (p.tools) THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, v_tool, entry.kind, o.created_at, o.operation_id
        FROM unnest(ARRAY['call', @schema@.request_kind(o.request_digest),
                          CASE WHEN p_failed_at < o.created_at THEN 'late call' END]) AS entry(kind)
        WHERE entry.kind IS NOT NULL AND NOT EXISTS (SELECT FROM @schema@.call_undo(o));
    END IF;
END $$;

-- plan_chain: indexes the runs of a chain that have forgotten_calls(), under the kind "lost".
CREATE OR REPLACE FUNCTION @schema@.plan_chain(p @schema@.rollback_plans, p_chain uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF (SELECT installation.lost_before IS NOT NULL FROM @schema@.control installation) THEN
        PERFORM @schema@.note_lost_undos_of(ARRAY[p_chain]);
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, '', 'lost', min(forgotten.first_at), member.run_id
        FROM @schema@.chain_of(p_chain) AS member(run_id), @schema@.forgotten_calls_in(member.run_id) forgotten
        GROUP BY member.run_id;
    END IF;
END $$;

-- visit_chain: applies the plan's stage to the runs of the chain c, before the walk reads its operations. Returns the
-- plan, with `waiting` set if the walk cannot enter the chain yet. p_limit is the chain's rollback_limit().
-- The survey locks the chain once. Any later retry or correction then sees the rollback, and is refused.
CREATE OR REPLACE FUNCTION @schema@.visit_chain(p @schema@.rollback_plans, c @schema@.planned_chains,
    p_limit timestamptz) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_busy boolean;
    v_runs record; -- what the chain's runs show together
BEGIN
    IF p.stage = 'survey' THEN
        p.waiting := @schema@.lock_chain_runs(ARRAY[c.chain]) = '{}'
                     AND EXISTS (SELECT FROM @schema@.agent_runs run WHERE run.run_id = c.chain);
        IF p.waiting THEN
            RETURN p;
        END IF;
        -- It may have continued as new, or applied its event, since its parent was read.
        p.unsettled := p.unsettled OR (c.chain <> p.root AND c.chain NOT IN (SELECT @schema@.child_link(c.started_by)));
        p.earlier_links := p.earlier_links + coalesce((SELECT continued.link - 1 FROM @schema@.run_links continued
                                                       WHERE continued.run_id = c.chain), 0);
    END IF;
    SELECT bool_or(run.status IN ('pending', 'running')) AND p_limit = 'infinity' AS active,
           bool_or(run.status IN ('failed', 'cancelled')) AS stopped,
           bool_or(num_nonnulls(run.interrupted_at, run.step_interrupted_at) > 0) AS interrupted
    INTO v_runs FROM @schema@.runs_of_chains(ARRAY[c.chain]) run;
    v_busy := (v_runs.active
               OR (v_runs.stopped AND p.has_undos AND @schema@.stopping_task(ARRAY[c.chain]) IS NOT NULL)
               OR (v_runs.interrupted AND @schema@.interrupted_task(ARRAY[c.chain]) IS NOT NULL)) IS TRUE;
    p.waiting := v_busy AND p.stage = 'wait';
    p.unsettled := p.unsettled OR v_busy;
    p.partial := p.partial OR v_runs.active IS TRUE;
    IF p.stage = 'order' THEN
        PERFORM @schema@.plan_chain(p, c.chain);
    END IF;
    RETURN p;
END $$;

-- survey_operation: notes in the plan what the next stage has to know about the operation o of the chain c. If o
-- started a child, it adds the child's chain to those that the walk will read.
CREATE OR REPLACE FUNCTION @schema@.survey_operation(p @schema@.rollback_plans, c @schema@.planned_chains,
    o @schema@.tool_operations) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tool  text := nullif(o.declaration ->> 'compensate_tool', '');
    v_child uuid;
BEGIN
    p.operations := p.operations + 1;
    p.has_undos := p.has_undos OR o.tool_name = 'holdfast.undo';
    IF v_tool IS NOT NULL AND v_tool <> ALL (p.tools) THEN
        p.tools := p.tools || v_tool;
    END IF;
    IF o.status = 'failed_final' THEN
        UPDATE @schema@.planned_chains planned
        SET failures = coalesce(planned.failures, '{}') || jsonb_build_object(o.run_id, o.created_at)
        WHERE planned.run_id = c.run_id AND planned.position = c.position
          AND o.created_at < coalesce((planned.failures ->> o.run_id::text)::timestamptz, 'infinity');
    END IF;
    IF o.tool_name = 'holdfast.task' THEN
        SELECT link.child INTO v_child FROM @schema@.child_link(o.operation_id) AS link(child);
        IF v_child IS NOT NULL AND NOT @schema@.is_planned_chain(p.run_id, v_child) THEN
            p.chains := p.chains + 1;
            INSERT INTO @schema@.planned_chains (run_id, position, chain, started_by)
            VALUES (p.run_id, p.chains, v_child, o.operation_id);
        END IF;
    END IF;
    RETURN p;
END $$;

-- visit_operation: applies the plan's stage to the operation o of the chain c. Returns the plan, with `waiting` set if
-- the walk cannot pass the operation yet.
CREATE OR REPLACE FUNCTION @schema@.visit_operation(p @schema@.rollback_plans, c @schema@.planned_chains,
    o @schema@.tool_operations) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF @schema@.delays_rollback(o) OR (@schema@.is_lingering(o.operation_id) AND @schema@.is_part_of_undo(o)) THEN
        p.unsettled := true;
        p.waiting := p.stage = 'wait';
        p.waits_for := CASE WHEN p.waiting THEN o.operation_id END;
    END IF;
    IF p.stage = 'survey' THEN
        RETURN @schema@.survey_operation(p, c, o);
    ELSIF p.stage = 'order' THEN
        IF @schema@.is_rollback_effect(o, CASE WHEN o.adopted_from IS NOT NULL
                                      THEN @schema@.planned_family(p, ARRAY[o.operation_id]) END) THEN
            PERFORM @schema@.plan_effect(p, o);
        END IF;
        IF o.compensates IS NULL AND o.adopted_from IS NULL AND p.tools <> '{}' THEN
            PERFORM @schema@.plan_cleanups(p, o, (c.failures ->> o.run_id::text)::timestamptz);
        END IF;
    END IF;
    RETURN p;
END $$;

-- walk_family: applies the stage survey, order or wait to the next page of chains and operations. Returns the plan at
-- its new position. After the last page, p.position exceeds p.chains.
-- Locks: in the survey, tasks, leases and runs of the page (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.walk_family(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_left    integer := @schema@.rollback_page();
    v_limit   timestamptz;
    v_current @schema@.planned_chains;
    v_op      @schema@.tool_operations;
BEGIN
    WHILE v_left > 0 AND p.position <= p.chains LOOP
        SELECT * INTO v_current FROM @schema@.planned_chains planned
        WHERE planned.run_id = p.run_id AND planned.position = p.position;
        v_limit := CASE WHEN v_current.chain = p.root THEN @schema@.rollback_limit(p.root) ELSE 'infinity' END;
        IF p.last_run IS NULL THEN
            p := @schema@.visit_chain(p, v_current, v_limit);
            EXIT WHEN p.waiting;
            p.last_run := '00000000-0000-0000-0000-000000000000';
            v_left := v_left - 1;
        END IF;
        FOR v_op IN
            SELECT unread.* FROM @schema@.chain_of(v_current.chain) AS member(run_id)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations op
                                WHERE op.run_id = member.run_id AND (op.step_id, op.effect_version)
                                      > (CASE member.run_id WHEN p.last_run THEN p.last_step ELSE '' END,
                                         CASE member.run_id WHEN p.last_run THEN p.last_version ELSE 0 END)
                                ORDER BY op.step_id, op.effect_version LIMIT v_left) unread
            WHERE member.run_id >= p.last_run ORDER BY unread.run_id, unread.step_id, unread.effect_version LIMIT v_left
        LOOP
            IF v_op.compensates IS NULL AND v_op.created_at > v_limit THEN
                p.partial := true;
                p.has_undos := p.has_undos OR v_op.tool_name = 'holdfast.undo';
            ELSIF v_op.tool_name <> 'holdfast.rollback' THEN
                p := @schema@.visit_operation(p, v_current, v_op);
                IF p.waiting THEN
                    RETURN p;
                END IF;
            END IF;
            p.last_run := v_op.run_id;
            p.last_step := v_op.step_id;
            p.last_version := v_op.effect_version;
            v_left := v_left - 1;
        END LOOP;
        IF v_left > 0 THEN
            p.position := p.position + 1;
            p.last_run := NULL;
        END IF;
    END LOOP;
    RETURN p;
END $$;
