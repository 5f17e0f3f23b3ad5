-- The operations that a rollback covers, and the state of each.

-- rollback_requests: returns the requests of a chain that wait for the end of a rollback.
CREATE OR REPLACE FUNCTION @schema@.rollback_requests(p_chain uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.rollback_entries(p_chain, 'holdfast.rollback') request
    WHERE request.status IN ('prepared', 'unknown')
$$;

-- rollback_limit: returns the time up to which a rollback covers the chain's operations. That is infinity, unless a
-- running task has requested the rollback: such a task goes on to rely on what it starts after its request.
CREATE OR REPLACE FUNCTION @schema@.rollback_limit(p_chain uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT max(request.created_at) FROM @schema@.rollback_requests(p_chain) request
         WHERE (SELECT run.status FROM @schema@.agent_runs run WHERE run.run_id = request.run_id) = 'running'),
        'infinity');
END $$;

-- rollback_operations: returns the operations that a rollback of these chains covers, and their compensations.
CREATE OR REPLACE FUNCTION @schema@.rollback_operations(p_chains uuid[]) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT op.* FROM unnest(p_chains) AS covered(id), @schema@.operations_of_chain(covered.id) op
    WHERE op.tool_name <> 'holdfast.rollback'
      AND (covered.id <> p_chains[1] OR op.compensates IS NOT NULL
           OR op.created_at <= (SELECT @schema@.rollback_limit(p_chains[1])))
$$;

-- parent_operations: returns the operations that started a run of this chain as a child, unless spawned or detached.
CREATE OR REPLACE FUNCTION @schema@.parent_operations(p_chain uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT starter.* FROM @schema@.chain_of(p_chain) AS member(run_id)
    CROSS JOIN LATERAL (SELECT started.operation_id FROM @schema@.child_runs started
                        WHERE started.run_id = member.run_id OFFSET 0) child
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations op
                        WHERE op.operation_id = child.operation_id OFFSET 0) starter
    WHERE NOT starter.detached AND NOT @schema@.is_spawn(starter.declaration)
$$;

-- rollback_covers: returns whether a rollback of the chain p_root would cover a run. It agrees with rollback_chains(),
-- but reads only upwards from the run.
CREATE OR REPLACE FUNCTION @schema@.rollback_covers(p_root uuid, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_limit timestamptz := @schema@.rollback_limit(p_root);
BEGIN
    RETURN p_root IN (
        WITH RECURSIVE above(chain) AS (
            SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id
            UNION
            SELECT parent.chain
            FROM above child, @schema@.parent_operations(child.chain) starter,
                 @schema@.sending_chain(starter.operation_id) AS parent(chain)
            WHERE child.chain IN (SELECT @schema@.child_link(starter.operation_id))
              AND (parent.chain <> p_root OR starter.created_at <= v_limit))
        SELECT ancestor.chain FROM above ancestor);
END $$;

-- rollback_state: returns how far an operation of rollback_calls() is from being undone.
--   unsettled  its outcome is not known yet
--   pending    it will be compensated
--   undoing    it is being compensated
--   failed     its compensation has failed, and an operator must decide
--   undone     its effect is gone
--   kept       nothing will undo it
CREATE OR REPLACE FUNCTION @schema@.rollback_state(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_effect record; -- what the operations with the same effect show together
BEGIN
    IF o.tool_name = 'holdfast.task'
       AND (o.status = 'succeeded' OR o.detached OR NOT @schema@.is_event(o.tool_name, o.declaration)) THEN
        RETURN 'kept';
    ELSIF o.status <> 'succeeded' THEN
        RETURN 'unsettled';
    ELSIF o.undo = 'compensate' AND 'succeeded' IN (SELECT compensation.status
                                                    FROM @schema@.tool_operations compensation
                                                    WHERE compensation.compensates = o.operation_id) THEN
        RETURN 'undone'; -- the usual case, without a search of the chain
    END IF;
    SELECT bool_or(same.undo_state = 'gone') AS gone, bool_or(same.undo_state = 'stands') AS stands,
           bool_or(@schema@.undo_is_open(same)) AS open, bool_or(@schema@.is_to_be_undone(same)) AS due,
           min((SELECT compensation.id FROM @schema@.live_compensations(same) AS compensation(id) LIMIT 1)) AS undo
    INTO v_effect FROM @schema@.same_effect(o) same;
    RETURN CASE WHEN v_effect.gone OR (SELECT compensation.status = 'succeeded'
                                       FROM @schema@.tool_operations compensation
                                       WHERE compensation.operation_id = v_effect.undo) THEN 'undone'
                WHEN v_effect.open THEN 'failed'
                WHEN v_effect.due OR v_effect.undo IS NOT NULL THEN 'undoing'
                WHEN v_effect.stands OR coalesce(o.declaration ->> 'compensate_tool', '') = '' THEN 'kept'
                ELSE 'pending' END;
END $$;

-- is_rollback_effect: returns whether an operation of these chains has, or may have, an effect of its own. It is then
-- a call, an event, an independent child or the undo of a step. An adopted operation counts only if an operator let it
-- take over an effect from outside these chains.
CREATE OR REPLACE FUNCTION @schema@.is_rollback_effect(o @schema@.tool_operations, p_chains uuid[]) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT (o.adopted_from IS NULL
            OR (o.approval = 'approved' AND (@schema@.sending_chain(o.adopted_from) = ANY (p_chains)) IS NOT TRUE))
      AND o.compensates IS NULL AND NOT @schema@.is_bookkeeping(o)
      AND (o.status IN ('succeeded', 'dispatching') OR (o.status = 'unknown' AND o.attempts > o.attempts_not_sent))
      AND (o.tool_name <> 'holdfast.task' OR o.detached OR @schema@.is_spawn(o.declaration)
           OR @schema@.is_event(o.tool_name, o.declaration))
$$;

-- rollback_effects: returns one operation for each effect in these chains. For an effect that several runs share, that
-- is the operation that was sent, or else the one that took it over from another task.
CREATE OR REPLACE FUNCTION @schema@.rollback_effects(p_chains uuid[]) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT DISTINCT ON (op.tool_name, op.external_key) op.* FROM @schema@.rollback_operations(p_chains) op
    WHERE @schema@.is_rollback_effect(op, p_chains)
    ORDER BY op.tool_name, op.external_key, op.status <> 'succeeded', op.created_at
$$;

-- rollback_page: returns how many chains, operations or effects one follow-up reads.
CREATE OR REPLACE FUNCTION @schema@.rollback_page() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 64;

-- is_wide_family: returns whether a run's family has more than p_limit operations. It reads no more than that.
CREATE OR REPLACE FUNCTION @schema@.is_wide_family(p_run_id uuid, p_limit integer DEFAULT 32) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chains   uuid[] := ARRAY(SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
    v_left     integer := p_limit;
    v_next     integer := 1;
    v_starters text[]; -- the operations with which the current chain started children
BEGIN
    WHILE v_next <= cardinality(v_chains) LOOP
        SELECT v_left - count(*), array_agg(counted.operation_id) FILTER (WHERE counted.tool_name = 'holdfast.task')
          INTO v_left, v_starters
          FROM (SELECT op.operation_id, op.tool_name FROM @schema@.operations_of_chain(v_chains[v_next]) op
                LIMIT v_left + 1) counted;
        EXIT WHEN v_left < 0;
        IF v_starters IS NOT NULL THEN
            v_chains := v_chains || ARRAY(SELECT @schema@.child_link(id) FROM unnest(v_starters) id);
        END IF;
        v_next := v_next + 1;
    END LOOP;
    RETURN v_left < 0;
END $$;

-- follows_plan: returns whether the rollback of a run uses a plan, because it has one or because its family is wide.
CREATE OR REPLACE FUNCTION @schema@.follows_plan(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT true FROM @schema@.rollback_plans plan_row WHERE plan_row.run_id = p_run_id),
                    @schema@.is_wide_family(p_run_id));
END $$;

-- plan_is_sending: returns whether new work must wait for a wide rollback; see sending_undos(). p_recent says whether
-- the rollback has advanced in the last minute.
CREATE OR REPLACE FUNCTION @schema@.plan_is_sending(p_run_id uuid, p_recent boolean) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan @schema@.rollback_plans := (SELECT plan_row FROM @schema@.rollback_plans plan_row
                                       WHERE plan_row.run_id = p_run_id);
BEGIN
    IF (v_plan.stage IN ('wait', 'undo', 'close') AND v_plan.ended_at IS NULL AND NOT v_plan.has_undos) IS NOT TRUE THEN
        RETURN true;
    END IF;
    RETURN p_recent AND NOT EXISTS (
        SELECT FROM (SELECT * FROM @schema@.tool_operations op WHERE op.operation_id = v_plan.waits_for
                     UNION ALL
                     SELECT * FROM @schema@.tool_operations op WHERE op.compensates = v_plan.waits_for) blocker
        WHERE @schema@.stalls_rollback(blocker));
END $$;

-- is_blocked_rollback: returns whether a call that stands blocks the run's rollback; see blocked_rollbacks.sql.
CREATE OR REPLACE FUNCTION @schema@.is_blocked_rollback(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.blocked_rollbacks blocked WHERE blocked.run_id = p_run_id);
END $$;
