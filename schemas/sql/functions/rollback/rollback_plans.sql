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

-- is_wide_family: whether a chain and those below it have more than p_limit operations. It reads no more than that.
CREATE OR REPLACE FUNCTION @schema@.is_wide_family(p_run_id uuid, p_limit integer DEFAULT 32) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chains uuid[] := ARRAY(SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_left   integer := p_limit;
    v_next   integer := 1;
    v_tasks  text[];
BEGIN
    WHILE v_next <= cardinality(v_chains) LOOP
        SELECT v_left - count(*), array_agg(o.operation_id) FILTER (WHERE o.tool_name = 'holdfast.task')
          INTO v_left, v_tasks
          FROM (SELECT x.operation_id, x.tool_name FROM @schema@.operations_of_chain(v_chains[v_next]) x
                LIMIT v_left + 1) o;
        EXIT WHEN v_left < 0;
        IF v_tasks IS NOT NULL THEN
            v_chains := v_chains || ARRAY(SELECT @schema@.child_link(id) FROM unnest(v_tasks) id);
        END IF;
        v_next := v_next + 1;
    END LOOP;
    RETURN v_left < 0;
END $$;

-- follows_plan: whether the rollback of a run is a wide one.
CREATE OR REPLACE FUNCTION @schema@.follows_plan(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT true FROM @schema@.rollback_plans p WHERE p.run_id = p_run_id),
                    @schema@.is_wide_family(p_run_id));
END $$;

-- rollback_basis: changes when a plan is outdated, because the rollback covers other work or writes may have been lost.
CREATE OR REPLACE FUNCTION @schema@.rollback_basis(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT format('%s %s %s %s %s %s', r.status IN ('pending', 'running'), c.timeline,
                          extract(epoch FROM c.gate_changed_at), extract(epoch FROM b.started_at),
                          extract(epoch FROM b.since), extract(epoch FROM @schema@.rollback_limit(r.first_run_id)))
            FROM @schema@.agent_runs r, @schema@.rollbacks b, @schema@.control c
            WHERE r.run_id = p_run_id AND b.run_id = p_run_id AND c.the_one);
END $$;

-- new_plan: p_has_undos carries over what an earlier plan has found, for sending_undos().
CREATE OR REPLACE FUNCTION @schema@.new_plan(p_run_id uuid, p_has_undos boolean) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p @schema@.rollback_plans;
BEGIN
    SELECT r.run_id, r.first_run_id, @schema@.rollback_basis(p_run_id), r.revision, 'clear', false, 1,
           1, 0, 0, '{}', p_has_undos IS TRUE, false, false, false
    INTO p.run_id, p.root, p.basis, p.revision, p.stage, p.waiting, p.position,
         p.chains, p.operations, p.earlier_links, p.tools, p.has_undos, p.unsettled, p.partial, p.has_guards
    FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
    RETURN p;
END $$;

-- clear_plan: deletes up to p_limit rows (NULL: all) from each table of a plan's findings. True if there were none.
CREATE OR REPLACE FUNCTION @schema@.clear_plan(p_run_id uuid, p_limit integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET enable_bitmapscan = off AS $$
DECLARE
    v_found boolean;
BEGIN
    WITH chains AS (DELETE FROM @schema@.planned_chains x WHERE x.ctid = ANY (ARRAY(
             SELECT y.ctid FROM @schema@.planned_chains y WHERE y.run_id = p_run_id LIMIT p_limit)) RETURNING 1),
    effects AS (DELETE FROM @schema@.planned_effects x WHERE x.ctid = ANY (ARRAY(
             SELECT y.ctid FROM @schema@.planned_effects y WHERE y.run_id = p_run_id AND y.began_at IS NOT NULL
             LIMIT p_limit)) RETURNING 1),
    cleanups AS (DELETE FROM @schema@.planned_cleanups x WHERE x.ctid = ANY (ARRAY(
             SELECT y.ctid FROM @schema@.planned_cleanups y WHERE y.run_id = p_run_id LIMIT p_limit)) RETURNING 1)
    SELECT EXISTS (TABLE chains UNION ALL TABLE effects UNION ALL TABLE cleanups) INTO v_found;
    RETURN NOT v_found;
END $$;

-- effects_page: the effects after p.last_effect, newest first.
CREATE OR REPLACE FUNCTION @schema@.effects_page(p @schema@.rollback_plans, p_limit integer)
RETURNS SETOF @schema@.planned_effects
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
DECLARE
    l @schema@.planned_effects := (SELECT x FROM @schema@.planned_effects x WHERE x.key = p.last_effect);
BEGIN
    RETURN QUERY
    SELECT * FROM @schema@.planned_effects e
    WHERE e.run_id = p.run_id AND e.began_at IS NOT NULL
      AND (e.began_at, e.settled_at, e.operation_id) < (coalesce(l.began_at, 'infinity'), l.settled_at, l.operation_id)
    ORDER BY e.began_at DESC, e.settled_at DESC, e.operation_id DESC LIMIT p_limit;
END $$;

-- review_effect: judge_effect(), and stores the result.
CREATE OR REPLACE FUNCTION @schema@.review_effect(p @schema@.rollback_plans, e @schema@.planned_effects)
RETURNS @schema@.planned_effects
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    n @schema@.planned_effects := @schema@.judge_effect(p, e);
BEGIN
    IF n <> e THEN
        UPDATE @schema@.planned_effects x
        SET call_id = n.call_id, state = n.state, decided = n.decided, unconfirmed = n.unconfirmed WHERE x.key = e.key;
    END IF;
    RETURN n;
END $$;

-- lock_effects: locks these operations, their chains and p_chains, without waiting. False if one is locked already.
CREATE OR REPLACE FUNCTION @schema@.lock_effects(p_operation_ids text[], p_chains uuid[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids text[] := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                          WHERE o.operation_id = ANY (p_operation_ids));
BEGIN
    p_chains := ARRAY(SELECT unnest(p_chains) UNION SELECT @schema@.sending_chain(u.id) FROM unnest(v_ids) AS u(id));
    IF NOT @schema@.lock_chain_runs(p_chains) @> p_chains THEN
        RETURN false;
    END IF;
    RETURN v_ids <@ ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                          WHERE o.operation_id = ANY (v_ids) FOR UPDATE SKIP LOCKED);
END $$;

-- undo_page: waits for the current effect, or marks the next one as due.
-- Locks: as lock_effects() for that effect, and only to mark it.
CREATE OR REPLACE FUNCTION @schema@.undo_page(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    -- A run that goes on after its request can still add an undo to a call.
    v_changed boolean := p.revision <> (SELECT r.revision FROM @schema@.agent_runs r WHERE r.run_id = p.run_id);
    e         @schema@.planned_effects;
BEGIN
    p.has_undos := p.has_undos OR (v_changed AND @schema@.has_undos(p.root));
    FOR n IN 1 .. @schema@.rollback_page() LOOP
        SELECT * INTO e FROM @schema@.effects_page(p, 1);
        IF NOT FOUND THEN
            p.stage := 'close';
            p.last_effect := NULL;
            RETURN p;
        END IF;
        e := CASE WHEN e.state IN ('undone', 'kept', 'omitted') AND NOT v_changed THEN e
                  ELSE @schema@.review_effect(p, e) END;
        p.waiting := e.state NOT IN ('undone', 'kept', 'omitted');
        EXIT WHEN p.waiting;
        p.last_effect := e.key;
    END LOOP;
    p.waits_for := CASE WHEN p.waiting THEN e.call_id END;
    IF e.state <> 'pending' THEN
        RETURN p;
    END IF;
    IF @schema@.lock_effects(ARRAY[e.operation_id, e.call_id],
                             (@schema@.planned_family(p, ARRAY[e.operation_id]))[2:]) THEN
        IF @schema@.judge_effect(p, e) = e THEN -- unchanged while it was not locked
            PERFORM @schema@.start_undo(p.run_id, e.call_id);
        END IF;
    END IF;
    RETURN p;
END $$;

-- close_page: applies mark_undone() to a page of effects. After the last, it ends the rollback.
-- Locks: as lock_effects() for the page, and for the operations above those that were undone.
CREATE OR REPLACE FUNCTION @schema@.close_page(p @schema@.rollback_plans) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_page   @schema@.planned_effects[] := ARRAY(SELECT x FROM @schema@.effects_page(p, @schema@.rollback_page()) x);
    v_ids    text[] := ARRAY(SELECT x.operation_id FROM unnest(v_page) x);
    v_undone text[];
    e        @schema@.planned_effects;
BEGIN
    IF v_ids = '{}' THEN
        v_ids := ARRAY(SELECT o.operation_id FROM @schema@.rollback_requests(p.root) o);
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
    FOREACH e IN ARRAY v_page LOOP
        IF (@schema@.review_effect(p, e)).state NOT IN ('undone', 'kept', 'omitted') THEN
            p.stage := 'undo';
            RETURN p;
        END IF;
    END LOOP;
    v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o -- without those that have become undos
                   WHERE o.operation_id = ANY (v_ids) AND num_nulls(o.compensates) = 1);
    v_undone := @schema@.undone_among(v_ids, @schema@.planned_family(p, v_ids), true);
    p.waiting := NOT @schema@.lock_effects(v_undone, NULL);
    IF NOT p.waiting THEN
        PERFORM @schema@.mark_undone(clock_timestamp(), v_undone);
        p.last_effect := e.key;
    END IF;
    RETURN p;
END $$;

-- follow_rollback_plan: does one step of a wide rollback. Returns as advance_rollback().
CREATE OR REPLACE FUNCTION @schema@.follow_rollback_plan(p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_old @schema@.rollback_plans := (SELECT x FROM @schema@.rollback_plans x WHERE x.run_id = p_run_id);
    p     @schema@.rollback_plans := v_old;
BEGIN
    IF @schema@.explain_gate() IS NOT NULL THEN
        RETURN 'waiting';
    ELSIF p.basis IS DISTINCT FROM @schema@.rollback_basis(p_run_id) THEN
        p := @schema@.new_plan(p_run_id, p.has_undos AND p.ended_at IS NULL);
    END IF;
    p.waiting := false;
    p.waits_for := NULL;
    IF p.stage = 'clear' THEN
        IF @schema@.clear_plan(p_run_id, 1000) THEN
            INSERT INTO @schema@.planned_chains (run_id, position, chain) VALUES (p_run_id, 1, p.root);
            p.stage := 'survey';
        END IF;
    ELSIF p.stage = 'undo' THEN
        p := @schema@.undo_page(p);
    ELSIF p.stage = 'close' THEN
        p := @schema@.close_page(p);
    ELSE
        p := @schema@.walk_family(p);
        IF p.position > p.chains AND p.stage = 'wait' THEN
            p := @schema@.new_plan(p_run_id, p.has_undos);
        ELSIF p.position > p.chains THEN
            p.stage := CASE WHEN p.stage = 'survey' THEN 'order' WHEN p.unsettled THEN 'wait' ELSE 'undo' END;
            p.position := 1;
        END IF;
    END IF;
    IF p IS DISTINCT FROM v_old THEN
        PERFORM @schema@.store_plan(p);
    END IF;
    RETURN CASE WHEN p.ended_at IS NOT NULL THEN 'ended' WHEN p.waiting THEN 'waiting' ELSE 'more' END;
END $$;

CREATE OR REPLACE FUNCTION @schema@.store_plan(p @schema@.rollback_plans) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.rollback_plans SELECT (p).*
    ON CONFLICT (run_id) DO UPDATE
    SET (basis, revision, stage, waiting, waits_for, ended_at, position, last_run, last_step, last_version, last_effect,
         chains, operations, earlier_links, tools, has_undos, unsettled, partial, has_guards)
      = (p.basis, p.revision, p.stage, p.waiting, p.waits_for, p.ended_at, p.position, p.last_run, p.last_step,
         p.last_version, p.last_effect, p.chains, p.operations, p.earlier_links, p.tools, p.has_undos, p.unsettled,
         p.partial, p.has_guards);
END $$;
