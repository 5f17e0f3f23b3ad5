-- A wide rollback. Each follow-up does one page of one stage, and stores its position in rollback_plans. Internal.
--
--   clear   deletes what an earlier plan has stored
--   survey  lists the chains of the family
--   order   stores its effects, and the work that the guards of compensate() look for
--   wait    only if those two found unfinished work: waits for it, and then starts over
--   undo    sends the undos, newest first
--   close   judges each effect again, and does to a page what advance_rollback() does to a narrow family at its end
--
-- The order cannot change after the survey, because retries and corrections are refused.
--
-- A parameter p is the plan. A function that advances it returns a changed copy, which follow_rollback_plan() stores.

-- rollback_basis: returns a text that changes when the run's plan becomes outdated, because the rollback covers other
-- work or because writes may have been lost.
CREATE OR REPLACE FUNCTION @schema@.rollback_basis(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT format('%s %s %s %s %s %s', run.status IN ('pending', 'running'), installation.timeline,
                          extract(epoch FROM installation.gate_changed_at),
                          extract(epoch FROM rollback_row.started_at), extract(epoch FROM rollback_row.since),
                          extract(epoch FROM @schema@.rollback_limit(run.first_run_id)))
            FROM @schema@.agent_runs run, @schema@.rollbacks rollback_row, @schema@.control installation
            WHERE run.run_id = p_run_id AND rollback_row.run_id = p_run_id AND installation.the_one);
END $$;

-- new_plan: returns a plan at its first stage. p_has_undos carries over what an earlier plan has found, for
-- sending_undos().
CREATE OR REPLACE FUNCTION @schema@.new_plan(p_run_id uuid, p_has_undos boolean) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan @schema@.rollback_plans;
BEGIN
    SELECT run.run_id, run.first_run_id, @schema@.rollback_basis(p_run_id), run.revision,
           'clear', false, 1,
           1, 0, 0, '{}',
           p_has_undos IS TRUE, false, false
    INTO v_plan.run_id, v_plan.root, v_plan.basis, v_plan.revision,
         v_plan.stage, v_plan.waiting, v_plan.position,
         v_plan.chains, v_plan.operations, v_plan.earlier_links, v_plan.tools,
         v_plan.has_undos, v_plan.unsettled, v_plan.partial
    FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
    RETURN v_plan;
END $$;

-- clear_plan: deletes up to p_limit rows (NULL: all) from each table of a plan's findings. Returns true if there were
-- none.
CREATE OR REPLACE FUNCTION @schema@.clear_plan(p_run_id uuid, p_limit integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET enable_bitmapscan = off AS $$
DECLARE
    v_found boolean;
BEGIN
    WITH chains AS (
        DELETE FROM @schema@.planned_chains deleted WHERE deleted.ctid = ANY (ARRAY(
            SELECT finding.ctid FROM @schema@.planned_chains finding
            WHERE finding.run_id = p_run_id LIMIT p_limit)) RETURNING 1),
    effects AS (
        DELETE FROM @schema@.planned_effects deleted WHERE deleted.ctid = ANY (ARRAY(
            SELECT finding.ctid FROM @schema@.planned_effects finding
            WHERE finding.run_id = p_run_id AND finding.began_at IS NOT NULL LIMIT p_limit)) RETURNING 1),
    cleanups AS (
        DELETE FROM @schema@.planned_cleanups deleted WHERE deleted.ctid = ANY (ARRAY(
            SELECT finding.ctid FROM @schema@.planned_cleanups finding
            WHERE finding.run_id = p_run_id LIMIT p_limit)) RETURNING 1)
    SELECT EXISTS (TABLE chains UNION ALL TABLE effects UNION ALL TABLE cleanups) INTO v_found;
    RETURN NOT v_found;
END $$;

-- effects_page: returns the next p_limit effects of the plan after p.last_effect, newest first.
CREATE OR REPLACE FUNCTION @schema@.effects_page(p @schema@.rollback_plans, p_limit integer)
RETURNS SETOF @schema@.planned_effects
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
DECLARE
    v_last @schema@.planned_effects := (SELECT effect FROM @schema@.planned_effects effect
                                        WHERE effect.key = p.last_effect);
BEGIN
    RETURN QUERY
    SELECT * FROM @schema@.planned_effects effect
    WHERE effect.run_id = p.run_id AND effect.began_at IS NOT NULL
      AND (effect.began_at, effect.settled_at, effect.operation_id)
          < (coalesce(v_last.began_at, 'infinity'), v_last.settled_at, v_last.operation_id)
    ORDER BY effect.began_at DESC, effect.settled_at DESC, effect.operation_id DESC LIMIT p_limit;
END $$;

-- review_effect: brings the planned effect e up to date with the ledger, stores it, and returns it.
CREATE OR REPLACE FUNCTION @schema@.review_effect(p @schema@.rollback_plans, e @schema@.planned_effects)
RETURNS @schema@.planned_effects
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_current @schema@.planned_effects := @schema@.judge_effect(p, e);
BEGIN
    IF v_current <> e THEN
        UPDATE @schema@.planned_effects effect
        SET call_id = v_current.call_id, state = v_current.state, decided = v_current.decided,
            unconfirmed = v_current.unconfirmed
        WHERE effect.key = e.key;
    END IF;
    RETURN v_current;
END $$;

-- lock_effects: locks these operations, their chains and p_chains, without waiting. Returns false if another
-- transaction holds one of them.
CREATE OR REPLACE FUNCTION @schema@.lock_effects(p_operation_ids text[], p_chains uuid[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_existing text[] := ARRAY(SELECT op.operation_id FROM @schema@.tool_operations op
                               WHERE op.operation_id = ANY (p_operation_ids));
BEGIN
    p_chains := ARRAY(SELECT unnest(p_chains)
                      UNION
                      SELECT @schema@.sending_chain(op.id) FROM unnest(v_existing) AS op(id));
    IF NOT @schema@.lock_chain_runs(p_chains) @> p_chains THEN
        RETURN false;
    END IF;
    RETURN v_existing <@ ARRAY(SELECT op.operation_id FROM @schema@.tool_operations op
                               WHERE op.operation_id = ANY (v_existing) FOR UPDATE SKIP LOCKED);
END $$;

-- undo_page: does one step of the stage undo. It passes up to a page of finished effects, and stops at the first
-- unfinished one. If that is pending, it marks it as due or as standing, or blocks the rollback.
-- Locks: as lock_effects() for that effect, and only to mark it.
CREATE OR REPLACE FUNCTION @schema@.undo_page(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    -- A run that goes on after its request can still add an undo to a call.
    v_changed  boolean := p.revision <> (SELECT run.revision FROM @schema@.agent_runs run WHERE run.run_id = p.run_id);
    v_effect   @schema@.planned_effects;
    v_rollback @schema@.rollbacks;
    v_guard    text;
BEGIN
    p.has_undos := p.has_undos OR (v_changed AND @schema@.has_undos(p.root));
    FOR n IN 1 .. @schema@.rollback_page() LOOP
        SELECT * INTO v_effect FROM @schema@.effects_page(p, 1);
        IF NOT FOUND THEN
            p.stage := 'close';
            p.last_effect := NULL;
            RETURN p;
        END IF;
        v_effect := CASE WHEN v_effect.state IN ('undone', 'kept', 'omitted') AND NOT v_changed THEN v_effect
                         ELSE @schema@.review_effect(p, v_effect) END;
        p.waiting := v_effect.state NOT IN ('undone', 'kept', 'omitted');
        EXIT WHEN p.waiting;
        p.last_effect := v_effect.key;
    END LOOP;
    p.waits_for := CASE WHEN p.waiting THEN v_effect.call_id END;
    IF v_effect.state <> 'pending' THEN
        RETURN p;
    END IF;
    SELECT * INTO v_rollback FROM @schema@.rollbacks rollback_row WHERE rollback_row.run_id = p.run_id;
    v_guard := CASE WHEN v_rollback.guarded THEN @schema@.guard_planned_effect(p, v_effect) ELSE 'clear' END;
    IF v_guard <> 'clear' THEN
        p.waiting := v_guard = 'blocked';
        RETURN p;
    END IF;
    IF @schema@.lock_effects(ARRAY[v_effect.operation_id, v_effect.call_id],
                             (@schema@.planned_family(p, ARRAY[v_effect.operation_id]))[2:]) THEN
        IF @schema@.judge_effect(p, v_effect) = v_effect THEN -- unchanged while it was not locked
            IF v_rollback.keeps THEN
                PERFORM @schema@.keep_effect(v_rollback, v_effect.call_id);
                p.waiting := false;
            ELSE
                PERFORM @schema@.start_undo(p.run_id, v_effect.call_id);
            END IF;
        END IF;
    END IF;
    RETURN p;
END $$;

-- close_page: does one step of the stage close. It applies mark_undone() to a page of effects, or goes back to the
-- stage undo if one of them is no longer finished. After the last page, it ends the rollback.
-- Locks: as lock_effects() for the page, and for the operations above those that were undone.
CREATE OR REPLACE FUNCTION @schema@.close_page(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_page   @schema@.planned_effects[] := ARRAY(SELECT effect
                                                 FROM @schema@.effects_page(p, @schema@.rollback_page()) effect);
    v_ids    text[] := ARRAY(SELECT effect.operation_id FROM unnest(v_page) effect);
    v_undone text[];
    v_effect @schema@.planned_effects;
BEGIN
    IF v_ids = '{}' THEN
        v_ids := ARRAY(SELECT request.operation_id FROM @schema@.rollback_requests(p.root) request);
        p.waiting := NOT @schema@.lock_effects(v_ids, ARRAY[p.root]);
        IF NOT p.waiting AND p.basis = @schema@.rollback_basis(p.run_id) THEN
            p.ended_at := clock_timestamp();
            PERFORM @schema@.end_rollback(p.ended_at, p.run_id, @schema@.planned_summary(p));
        END IF;
        RETURN p;
    END IF;
    p.waiting := NOT @schema@.lock_effects(v_ids, NULL);
    IF p.waiting THEN
        RETURN p;
    END IF;
    FOREACH v_effect IN ARRAY v_page LOOP
        IF (@schema@.review_effect(p, v_effect)).state NOT IN ('undone', 'kept', 'omitted') THEN
            p.stage := 'undo';
            RETURN p;
        END IF;
    END LOOP;
    v_ids := ARRAY(SELECT op.operation_id FROM @schema@.tool_operations op -- without those that have become undos
                   WHERE op.operation_id = ANY (v_ids) AND num_nulls(op.compensates) = 1);
    v_undone := @schema@.undone_among(v_ids, @schema@.planned_family(p, v_ids), true);
    p.waiting := NOT @schema@.lock_effects(v_undone, NULL);
    IF NOT p.waiting THEN
        PERFORM @schema@.mark_undone(clock_timestamp(), v_undone);
        p.last_effect := v_effect.key;
    END IF;
    RETURN p;
END $$;

-- follow_rollback_plan: does one step of a wide rollback, with a new plan if the stored one is missing or outdated.
-- Returns ended, waiting, blocked or more, as advance_rollback() does.
CREATE OR REPLACE FUNCTION @schema@.follow_rollback_plan(p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_stored @schema@.rollback_plans := (SELECT plan_row FROM @schema@.rollback_plans plan_row
                                         WHERE plan_row.run_id = p_run_id);
    v_plan   @schema@.rollback_plans := v_stored;
BEGIN
    IF @schema@.gate_is_closed() THEN
        RETURN 'waiting';
    ELSIF v_plan.basis IS DISTINCT FROM @schema@.rollback_basis(p_run_id) THEN
        v_plan := @schema@.new_plan(p_run_id, v_plan.has_undos AND v_plan.ended_at IS NULL);
    END IF;
    v_plan.waiting := false;
    v_plan.waits_for := NULL;
    IF v_plan.stage = 'clear' THEN
        IF @schema@.clear_plan(p_run_id, 1000) THEN
            INSERT INTO @schema@.planned_chains (run_id, position, chain) VALUES (p_run_id, 1, v_plan.root);
            v_plan.stage := 'survey';
        END IF;
    ELSIF v_plan.stage = 'undo' THEN
        v_plan := @schema@.undo_page(v_plan);
    ELSIF v_plan.stage = 'close' THEN
        v_plan := @schema@.close_page(v_plan);
    ELSE
        v_plan := @schema@.walk_family(v_plan);
        IF v_plan.position > v_plan.chains AND v_plan.stage = 'wait' THEN
            v_plan := @schema@.new_plan(p_run_id, v_plan.has_undos);
        ELSIF v_plan.position > v_plan.chains THEN
            v_plan.stage := CASE WHEN v_plan.stage = 'survey' THEN 'order'
                                 WHEN v_plan.unsettled THEN 'wait'
                                 ELSE 'undo' END;
            v_plan.position := 1;
        END IF;
    END IF;
    IF v_plan IS DISTINCT FROM v_stored THEN
        PERFORM @schema@.store_plan(v_plan);
    END IF;
    RETURN CASE WHEN v_plan.ended_at IS NOT NULL THEN 'ended'
                WHEN NOT v_plan.waiting THEN 'more'
                WHEN @schema@.is_blocked_rollback(p_run_id) THEN 'blocked'
                ELSE 'waiting' END;
END $$;

-- store_plan: writes the plan's row, in place of the run's earlier one.
CREATE OR REPLACE FUNCTION @schema@.store_plan(p @schema@.rollback_plans) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.rollback_plans SELECT (p).*
    ON CONFLICT (run_id) DO UPDATE
    SET (basis, revision, stage, waiting, waits_for, ended_at, position, last_run, last_step, last_version, last_effect,
         chains, operations, earlier_links, tools, has_undos, unsettled, partial)
      = (p.basis, p.revision, p.stage, p.waiting, p.waits_for, p.ended_at, p.position, p.last_run, p.last_step,
         p.last_version, p.last_effect, p.chains, p.operations, p.earlier_links, p.tools, p.has_undos, p.unsettled,
         p.partial);
END $$;
