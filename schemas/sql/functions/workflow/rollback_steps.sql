-- Advances a rollback by one effect at a time. Internal.
-- A follow-up marks the next effect as due; undo_due() and compensate() then treat it like any other. The ledger holds all
-- progress, so any pod continues after a crash.
--
-- Choosing an effect reads the whole family, which for each effect of a wide fan-out would be quadratic. With 16 or more effects
-- left, the rollback therefore stores their order as a plan, and then reads only the current one. The order cannot change meanwhile,
-- because retries and corrections are refused. The whole family is read again before the rollback ends.

-- rollback_basis: changes when a plan may be outdated, because the run has committed or ended, or writes may have been lost.
CREATE OR REPLACE FUNCTION @schema@.rollback_basis(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT concat_ws(' ', r.revision, r.status, c.timeline, extract(epoch FROM c.gate_changed_at))
            FROM @schema@.agent_runs r, @schema@.control c WHERE r.run_id = p_run_id AND c.the_one);
END $$;

-- start_undo: marks a locked operation as due for the rollback of p_run_id.
CREATE OR REPLACE FUNCTION @schema@.start_undo(p_run_id uuid, p_operation_id text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    UPDATE @schema@.tool_operations x
    SET undo = 'compensate', undo_state = 'due', settled_at = coalesce(x.settled_at, x.updated_at), updated_at = t
    WHERE x.operation_id = p_operation_id;
    WITH b AS (UPDATE @schema@.rollbacks x SET advanced_at = t WHERE x.run_id = p_run_id RETURNING x.requested_by)
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT t, p_operation_id, 'rollback', jsonb_strip_nulls(jsonb_build_object('by', b.requested_by, 'rollback_of', p_run_id)) FROM b;
    PERFORM @schema@.send_undo_event(p_operation_id);
END $$;

-- planned_effect: the operation to compensate for an effect of a plan, and its rollback_state(). It counts as undoing until its
-- compensations have stopped. The state is NULL if the effect involves another task, which only the whole family can judge.
CREATE OR REPLACE FUNCTION @schema@.planned_effect(p_effect text, OUT o_operation_id text, OUT o_state text)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o @schema@.tool_operations;
BEGIN
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_effect;
    IF NOT FOUND OR o.adopted_from IS NOT NULL OR EXISTS (SELECT FROM @schema@.moved_names(p_effect)) THEN
        RETURN;
    END IF;
    o := @schema@.rollback_call(o);
    o_operation_id := o.operation_id;
    o_state := @schema@.rollback_state(o);
    IF o_state IN ('undone', 'kept') AND EXISTS (
        SELECT FROM @schema@.same_effect(o) s
        CROSS JOIN LATERAL (SELECT x.operation_id, x.status FROM @schema@.tool_operations x WHERE x.compensates = s.operation_id OFFSET 0) u
        WHERE u.status IN ('prepared', 'dispatching', 'unknown') OR @schema@.is_lingering(u.operation_id))
    THEN
        o_state := 'undoing';
    END IF;
END $$;

-- follow_rollback_plan: waits for the plan's current effect, or marks the next one as due. False if no valid plan is left.
-- Locks: task, leases and runs of that effect's chain, and its operations (SKIP LOCKED), and only to mark it.
CREATE OR REPLACE FUNCTION @schema@.follow_rollback_plan(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    b record;
    e record;
BEGIN
    SELECT x.plan, x.plan_position, x.plan_basis INTO b FROM @schema@.rollbacks x WHERE x.run_id = p_run_id AND x.plan IS NOT NULL;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF @schema@.explain_gate() IS NOT NULL THEN
        RETURN true;
    END IF;
    IF b.plan_basis = @schema@.rollback_basis(p_run_id) THEN
        FOR n IN b.plan_position .. cardinality(b.plan) LOOP
            e := @schema@.planned_effect(b.plan[n]);
            EXIT WHEN e.o_state IS NULL;
            CONTINUE WHEN e.o_state IN ('undone', 'kept');
            UPDATE @schema@.rollbacks x SET plan_position = n WHERE x.run_id = p_run_id AND n > b.plan_position;
            IF e.o_state <> 'pending' OR @schema@.lock_chain_runs(ARRAY[@schema@.sending_chain(b.plan[n])]) = '{}' THEN
                RETURN true;
            END IF;
            PERFORM FROM unnest(ARRAY[b.plan[n], e.o_operation_id]) AS u(id)
            WHERE NOT EXISTS (SELECT FROM @schema@.tool_operations x WHERE x.operation_id = u.id FOR UPDATE SKIP LOCKED);
            IF NOT FOUND AND @schema@.planned_effect(b.plan[n]) = e THEN -- unchanged while it was not locked
                PERFORM @schema@.start_undo(p_run_id, e.o_operation_id);
            END IF;
            RETURN true;
        END LOOP;
    END IF;
    UPDATE @schema@.rollbacks x SET plan = NULL, plan_position = NULL, plan_basis = NULL, plan_own_calls = NULL WHERE x.run_id = p_run_id;
    RETURN false;
END $$;

-- advance_rollback: marks the next effect as due, or finishes. True if the rollback has ended.
-- Locks: tasks, leases, runs and operations of the family (SKIP LOCKED), and only when nothing has to be waited for.
CREATE OR REPLACE FUNCTION @schema@.advance_rollback(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chains  uuid[];
    v_effects @schema@.tool_operations[];
    o         @schema@.tool_operations;
BEGIN
    IF @schema@.follow_rollback_plan(p_run_id) THEN
        RETURN false;
    END IF;
    v_chains := @schema@.rollback_chains(p_run_id);
    IF @schema@.rollback_obstacle(v_chains) IS NOT NULL OR NOT @schema@.lock_chains(v_chains) @> v_chains THEN
        RETURN false;
    END IF;
    IF NOT v_chains @> @schema@.rollback_chains(p_run_id) OR @schema@.rollback_obstacle(v_chains) IS NOT NULL THEN
        RETURN false; -- changed before the locks were taken
    END IF;
    v_effects := ARRAY(SELECT e FROM @schema@.rollback_order(v_chains, (SELECT b.since FROM @schema@.rollbacks b WHERE b.run_id = p_run_id)) e);
    FOR n IN 1 .. cardinality(v_effects) LOOP
        o := @schema@.rollback_call(v_effects[n]);
        CONTINUE WHEN @schema@.rollback_state(o) <> 'pending';
        IF cardinality(v_effects) - n >= 16 THEN
            UPDATE @schema@.rollbacks b
            SET plan = ARRAY(SELECT e.operation_id FROM unnest(v_effects) e), plan_position = n, plan_basis = @schema@.rollback_basis(p_run_id),
                -- A child that the rollback does not cover can make further calls.
                plan_own_calls = CASE WHEN v_chains @> @schema@.chain_family(p_run_id) THEN @schema@.own_calls(v_chains) END
            WHERE b.run_id = p_run_id;
        END IF;
        PERFORM @schema@.start_undo(p_run_id, o.operation_id);
        RETURN false;
    END LOOP;
    PERFORM @schema@.finish_rollback(clock_timestamp(), p_run_id, v_chains);
    RETURN true;
END $$;

-- advance_rollbacks: applies follow-ups that the caller has locked. o_done: those whose rollback has ended.
-- o_runs: the runs that it has woken.
CREATE OR REPLACE FUNCTION @schema@.advance_rollbacks(p_ids bigint[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_until timestamptz := clock_timestamp() + interval '200 milliseconds'; -- the pod's thread also acquires runs
    f       record;
BEGIN
    FOR f IN SELECT x.id, x.subject::uuid AS run_id FROM @schema@.followups x WHERE x.id = ANY (p_ids) ORDER BY x.due_at, x.id LOOP
        IF @schema@.advance_rollback(f.run_id) THEN
            o_done := o_done || f.id;
            o_runs := o_runs || ARRAY(SELECT y.run_id FROM @schema@.ready y WHERE y.run_id = f.run_id);
        ELSE
            UPDATE @schema@.followups x
            SET due_at = clock_timestamp() + least((clock_timestamp() - b.advanced_at) / 4, interval '5 seconds')
            FROM @schema@.rollbacks b WHERE x.id = f.id AND b.run_id = f.run_id;
        END IF;
        EXIT WHEN clock_timestamp() > v_until;
    END LOOP;
END $$;
