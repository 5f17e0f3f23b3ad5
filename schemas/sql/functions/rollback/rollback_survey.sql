-- The stages of a wide rollback that read its family, a page at a time. See rollback_plans.sql. Internal.

-- rollback_page: how many chains, operations or effects one follow-up reads.
CREATE OR REPLACE FUNCTION @schema@.rollback_page() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 64;

CREATE OR REPLACE FUNCTION @schema@.is_planned_chain(p_run_id uuid, p_chain uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_run_id IN (SELECT c.run_id FROM @schema@.planned_chains c WHERE c.chain = p_chain OFFSET 0);
END $$;

-- planned_family: stands for rollback_chains() in a question about these effects. It has the plan's own chain first,
-- and then those of its chains in which one of the effects has another name.
CREATE OR REPLACE FUNCTION @schema@.planned_family(p @schema@.rollback_plans, p_effects text[]) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p.root || ARRAY(
        SELECT c.chain FROM unnest(p_effects) AS e(id)
        CROSS JOIN LATERAL (SELECT o.adopted_from FROM @schema@.tool_operations o
                            WHERE o.operation_id = e.id AND o.adopted_from IS NOT NULL
                            UNION ALL
                            SELECT m.operation_id FROM @schema@.moved_names(e.id) m) AS n(id)
        CROSS JOIN @schema@.sending_chain(n.id) AS c(chain)
        WHERE @schema@.is_planned_chain(p.run_id, c.chain));
END $$;

-- judge_effect: e with its current call and state. It counts as undoing until its compensations have stopped.
CREATE OR REPLACE FUNCTION @schema@.judge_effect(p @schema@.rollback_plans, e @schema@.planned_effects)
RETURNS @schema@.planned_effects
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o @schema@.tool_operations;
BEGIN
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = e.operation_id;
    IF NOT FOUND OR o.compensates IS NOT NULL -- accept_own_compensation() has since made it an undo
       OR o.created_at < (SELECT b.since FROM @schema@.rollbacks b WHERE b.run_id = p.run_id)
       OR EXISTS (SELECT FROM @schema@.moved_names(e.operation_id) m
                  WHERE @schema@.is_used_outside(e.operation_id,
                                                 @schema@.planned_family(p, ARRAY[e.operation_id]))) THEN
        e.state := 'omitted';
        RETURN e;
    END IF;
    o := CASE WHEN p.has_undos THEN @schema@.rollback_call(o) ELSE o END;
    e.call_id := o.operation_id;
    e.state := @schema@.rollback_state(o);
    e.decided := (o.undo_state IN ('gone', 'stands')) IS TRUE;
    e.unconfirmed := @schema@.is_unconfirmed(o);
    IF e.state = 'undone' OR (e.state = 'kept' AND o.declaration ?| '{compensate_tool,remote_cancel_tool}') THEN
        SELECT 'undoing' INTO e.state FROM @schema@.same_effect(o) s
        CROSS JOIN LATERAL (SELECT x.operation_id, x.status FROM @schema@.tool_operations x
                            WHERE x.compensates = s.operation_id OFFSET 0) u
        WHERE u.status IN ('prepared', 'dispatching', 'unknown') OR @schema@.is_lingering(u.operation_id)
        UNION ALL SELECT e.state LIMIT 1;
    END IF;
    RETURN e;
END $$;

-- plan_effect: stores an operation that is_rollback_effect(). Of several with one key, it keeps the one that
-- rollback_effects() returns.
CREATE OR REPLACE FUNCTION @schema@.plan_effect(p @schema@.rollback_plans, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    e @schema@.planned_effects := ROW(
        sha256(convert_to(concat_ws(' ', p.run_id, o.tool_name, o.external_key), 'UTF8')), p.run_id,
        @schema@.rollback_time(o), coalesce(o.settled_at, 'infinity'), o.operation_id, o.operation_id, 'omitted',
        false, false);
BEGIN
    IF (SELECT (x.status <> 'succeeded', x.created_at) <= (o.status <> 'succeeded', o.created_at)
        FROM @schema@.tool_operations x
        WHERE x.operation_id = (SELECT y.operation_id FROM @schema@.planned_effects y WHERE y.key = e.key)) THEN
        RETURN;
    END IF;
    DELETE FROM @schema@.planned_effects x WHERE x.key = e.key;
    e := @schema@.judge_effect(p, e);
    INSERT INTO @schema@.planned_effects SELECT (e).*;
END $$;

-- plan_cleanups: indexes an operation by which the task itself may have done the work of a compensating tool, so that
-- the guards of compensate() need not search the family. The kinds are "call" for own_calls(), also "late call" if a
-- call of its run had failed, and also its request_kind(); and "named" and "step" for has_named_cleanup().
CREATE OR REPLACE FUNCTION @schema@.plan_cleanups(p @schema@.rollback_plans, o @schema@.tool_operations,
    p_failed_at timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tool text := @schema@.call_target(o.tool_name, o.declaration);
    v_stem text := @schema@.action_stem(o.step_id);
BEGIN
    IF v_tool = ANY (p.tools) THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, v_tool, k.kind, o.created_at, o.operation_id
        FROM unnest(ARRAY['call', @schema@.request_kind(o.request_digest),
                          CASE WHEN p_failed_at < o.created_at THEN 'late call' END]) AS k(kind)
        WHERE k.kind IS NOT NULL AND NOT EXISTS (SELECT FROM @schema@.call_undo(o));
    END IF;
    IF v_stem = ANY (p.tools) AND o.tool_name NOT IN (v_stem, 'holdfast.undo') THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, v_stem, 'named', o.created_at, o.operation_id
        WHERE NOT EXISTS (SELECT FROM @schema@.call_undo(o));
    END IF;
END $$;

-- plan_chain: indexes a chain that later questions would otherwise have to search for. The kinds are "skipped" and
-- "unverified" for skipped_in_family(), and "lost" for a run that has forgotten_calls().
CREATE OR REPLACE FUNCTION @schema@.plan_chain(p @schema@.rollback_plans, p_chain uuid, p_retried boolean) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_retried AND p.has_guards THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, '', k.kind, (SELECT max(x.updated_at) FROM @schema@.runs_of_chains(ARRAY[p_chain]) x
                                      WHERE x.run_id <> @schema@.last_of_chain(p_chain)), p_chain
        FROM unnest('{skipped,unverified}'::text[]) AS k(kind)
        WHERE @schema@.skipped_work(p_chain, '-infinity', k.kind = 'unverified') IS NOT NULL;
    END IF;
    IF (SELECT c.lost_before IS NOT NULL FROM @schema@.control c) THEN
        PERFORM @schema@.note_lost_undos_of(ARRAY[p_chain]);
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, '', 'lost', min(c.first_at), h.run_id
        FROM @schema@.chain_of(p_chain) AS h(run_id), @schema@.forgotten_calls_in(h.run_id) c GROUP BY h.run_id;
    END IF;
END $$;

-- visit_chain: begins the chain c. Sets p.waiting if the walk cannot enter it yet.
-- The survey locks it once. Any later retry or correction then sees the rollback, and is refused.
CREATE OR REPLACE FUNCTION @schema@.visit_chain(p @schema@.rollback_plans, c @schema@.planned_chains,
    p_limit timestamptz) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_busy boolean;
    r      record;
BEGIN
    IF p.stage = 'survey' THEN
        p.waiting := @schema@.lock_chain_runs(ARRAY[c.chain]) = '{}'
                     AND EXISTS (SELECT FROM @schema@.agent_runs x WHERE x.run_id = c.chain);
        IF p.waiting THEN
            RETURN p;
        END IF;
        -- It may have continued as new, or applied its event, since its parent was read.
        p.unsettled := p.unsettled OR (c.chain <> p.root AND c.chain NOT IN (SELECT @schema@.child_link(c.started_by)));
        p.earlier_links := p.earlier_links
                           + coalesce((SELECT k.link - 1 FROM @schema@.run_links k WHERE k.run_id = c.chain), 0);
    END IF;
    SELECT bool_or(x.status IN ('pending', 'running')) AND p_limit = 'infinity' AS active,
           bool_or(x.status IN ('failed', 'cancelled')) AS stopped,
           bool_or(num_nonnulls(x.interrupted_at, x.step_interrupted_at) > 0) AS interrupted,
           bool_or(x.tool_steps IS NOT NULL) AS has_steps, count(*) > 1 AS retried
    INTO r FROM @schema@.runs_of_chains(ARRAY[c.chain]) x;
    v_busy := (r.active OR (r.stopped AND p.has_undos AND @schema@.stopping_task(ARRAY[c.chain]) IS NOT NULL)
               OR (r.interrupted AND @schema@.interrupted_task(ARRAY[c.chain]) IS NOT NULL)) IS TRUE;
    p.waiting := v_busy AND p.stage = 'wait';
    p.unsettled := p.unsettled OR v_busy;
    p.partial := p.partial OR r.active IS TRUE;
    IF p.stage = 'order' AND r.has_steps THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        SELECT p.run_id, s.key, 'step', s.value::timestamptz, h.run_id FROM @schema@.chain_of(c.chain) AS h(run_id),
               jsonb_each_text((SELECT x.tool_steps FROM @schema@.agent_runs x WHERE x.run_id = h.run_id)) s
        WHERE s.key = ANY (p.tools);
    END IF;
    IF p.stage = 'order' THEN
        PERFORM @schema@.plan_chain(p, c.chain, r.retried);
    END IF;
    RETURN p;
END $$;

-- survey_operation: notes what the next stage has to know about an operation of the chain c, and queues its child.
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
    IF v_tool IS NOT NULL AND NOT p.has_guards THEN
        p.has_guards := @schema@.run_has(o.run_id, @with_exact_retry_rules@) IS NOT TRUE;
    END IF;
    IF o.status = 'failed_final' THEN
        UPDATE @schema@.planned_chains x
        SET failures = coalesce(x.failures, '{}') || jsonb_build_object(o.run_id, o.created_at)
        WHERE x.run_id = c.run_id AND x.position = c.position
          AND o.created_at < coalesce((x.failures ->> o.run_id::text)::timestamptz, 'infinity');
    END IF;
    IF o.tool_name = 'holdfast.task' THEN
        SELECT l.child INTO v_child FROM @schema@.child_link(o.operation_id) AS l(child);
        IF v_child IS NOT NULL AND NOT @schema@.is_planned_chain(p.run_id, v_child) THEN
            p.chains := p.chains + 1;
            INSERT INTO @schema@.planned_chains (run_id, position, chain, started_by)
            VALUES (p.run_id, p.chains, v_child, o.operation_id);
        END IF;
    END IF;
    RETURN p;
END $$;

-- visit_operation: sets p.waiting if the walk cannot pass the operation o of the chain c yet.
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

-- walk_family: applies the plan's stage to the next page. After the last one, p.position exceeds p.chains.
-- Locks: in the survey, tasks, leases and runs of the page (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.walk_family(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_left  integer := @schema@.rollback_page();
    v_limit timestamptz;
    c       @schema@.planned_chains;
    o       @schema@.tool_operations;
BEGIN
    WHILE v_left > 0 AND p.position <= p.chains LOOP
        SELECT * INTO c FROM @schema@.planned_chains x WHERE x.run_id = p.run_id AND x.position = p.position;
        v_limit := CASE WHEN c.chain = p.root THEN @schema@.rollback_limit(p.root) ELSE 'infinity' END;
        IF p.last_run IS NULL THEN
            p := @schema@.visit_chain(p, c, v_limit);
            EXIT WHEN p.waiting;
            p.last_run := '00000000-0000-0000-0000-000000000000';
            v_left := v_left - 1;
        END IF;
        FOR o IN SELECT x.* FROM @schema@.chain_of(c.chain) AS h(run_id)
                 CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations y
                                     WHERE y.run_id = h.run_id AND (y.step_id, y.effect_version)
                                           > (CASE h.run_id WHEN p.last_run THEN p.last_step ELSE '' END,
                                              CASE h.run_id WHEN p.last_run THEN p.last_version ELSE 0 END)
                                     ORDER BY y.step_id, y.effect_version LIMIT v_left) x
                 WHERE h.run_id >= p.last_run ORDER BY x.run_id, x.step_id, x.effect_version LIMIT v_left
        LOOP
            IF o.compensates IS NULL AND o.created_at > v_limit THEN
                p.partial := true;
                p.has_undos := p.has_undos OR o.tool_name = 'holdfast.undo';
            ELSIF o.tool_name <> 'holdfast.rollback' THEN
                p := @schema@.visit_operation(p, c, o);
                IF p.waiting THEN
                    RETURN p;
                END IF;
            END IF;
            p.last_run := o.run_id;
            p.last_step := o.step_id;
            p.last_version := o.effect_version;
            v_left := v_left - 1;
        END LOOP;
        IF v_left > 0 THEN
            p.position := p.position + 1;
            p.last_run := NULL;
        END IF;
    END LOOP;
    RETURN p;
END $$;
