-- Rollback: compensates the effects of a run's family, one at a time and newest first. Internal.
-- This file says what a rollback covers, and starts and ends it. rollback_steps.sql advances it.
--
-- A chain is a run and its retries, named by the first run's ID. A family is a chain and the chains of its children,
-- at any depth. docs/internals/rollback.md follows an example through these functions.
-- In a parameter p_chains, the rollback's own chain comes first. A parameter o is an operation.

-- rollback_chains: returns the chains that a rollback of the run covers, its own first. That is the whole family,
-- without the children that a running task has started since it requested the rollback.
CREATE OR REPLACE FUNCTION @schema@.rollback_chains(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
    v_limit timestamptz := @schema@.rollback_limit(v_chain);
BEGIN
    IF v_limit = 'infinity' THEN
        RETURN @schema@.chain_family(p_run_id);
    END IF;
    RETURN v_chain || ARRAY(SELECT DISTINCT unnest(@schema@.chain_family(link.child))
                            FROM @schema@.child_links(v_chain) link
                            WHERE (SELECT starter.created_at FROM @schema@.tool_operations starter
                                   WHERE starter.operation_id = link.operation_id) <= v_limit);
END $$;

-- chain_ancestry: returns the chain of a run, and all chains above it.
CREATE OR REPLACE FUNCTION @schema@.chain_ancestry(p_run_id uuid) RETURNS SETOF uuid
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE above(chain) AS (
        SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id
        UNION
        SELECT (SELECT parent.first_run_id FROM @schema@.agent_runs parent WHERE parent.run_id = starter.run_id)
        FROM above child, @schema@.parent_operations(child.chain) starter)
    SELECT ancestor.chain FROM above ancestor
$$;

-- rolling_back: returns whether an unfinished rollback, of the run's own chain or of one above it, covers the run.
CREATE OR REPLACE FUNCTION @schema@.rolling_back(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM @schema@.chain_ancestry(p_run_id) AS ancestor(chain),
                    @schema@.chain_of(ancestor.chain) AS member(run_id)
        WHERE CASE WHEN (SELECT rollback_row.ended_at IS NULL FROM @schema@.rollbacks rollback_row
                         WHERE rollback_row.run_id = member.run_id)
                   THEN @schema@.rollback_limit(ancestor.chain) = 'infinity'
                        OR @schema@.rollback_covers(ancestor.chain, p_run_id) END);
END $$;

-- parent_relies_on: returns whether a parent has received, or is about to receive, a success of the run's chain.
CREATE OR REPLACE FUNCTION @schema@.parent_relies_on(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_runs run, @schema@.parent_operations(run.first_run_id) starter
                   WHERE run.run_id = p_run_id
                     AND ((starter.status = 'succeeded' AND starter.undo_state IS NULL)
                          OR (starter.status = 'dispatching' AND run.status = 'succeeded')));
END $$;

-- rollback_overrides: returns whether a rollback chose an effect after p_since, when a run that adopted it was created.
-- That run then no longer keeps the effect from being undone.
CREATE OR REPLACE FUNCTION @schema@.rollback_overrides(p_operation_id text, p_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence evidence
                   WHERE evidence.operation_id = p_operation_id AND evidence.kind = 'rollback'
                     AND evidence.at > p_since);
END $$;

-- rollback_time: returns the time by which a rollback orders an effect.
CREATE OR REPLACE FUNCTION @schema@.rollback_time(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN o.declaration ? 'after' THEN @schema@.effect_time(o) ELSE o.created_at END
$$;

-- is_used_outside: returns whether a task outside these chains has adopted an effect, and still builds on it.
CREATE OR REPLACE FUNCTION @schema@.is_used_outside(p_effect text, p_chains uuid[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.moved_names(p_effect) adopter
                   WHERE @schema@.sending_chain(adopter.operation_id) <> ALL (p_chains)
                     AND @schema@.is_current_run(adopter.run_id));
END $$;

-- rollback_order: returns the effects that a rollback deals with, newest first. It leaves out those from before
-- p_since, and those that another task builds on.
CREATE OR REPLACE FUNCTION @schema@.rollback_order(p_chains uuid[], p_since timestamptz)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_effect @schema@.tool_operations;
BEGIN
    FOR v_effect IN SELECT * FROM @schema@.rollback_effects(p_chains) op
                    ORDER BY @schema@.rollback_time(op) DESC, op.settled_at DESC, op.operation_id DESC
    LOOP
        CONTINUE WHEN v_effect.created_at < p_since;
        CONTINUE WHEN @schema@.is_used_outside(v_effect.operation_id, p_chains);
        RETURN NEXT v_effect;
    END LOOP;
END $$;

-- rollback_call: returns the operation that a rollback compensates for the effect e. That is the registered undo of a
-- call, unless something else has dealt with the call. Otherwise it is e itself.
CREATE OR REPLACE FUNCTION @schema@.rollback_call(e @schema@.tool_operations) RETURNS @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_undo @schema@.tool_operations;
BEGIN
    SELECT * INTO v_undo FROM @schema@.call_undo(e);
    IF FOUND AND (v_undo.undo_state IS NOT NULL
                  OR (@schema@.rollback_state(e) IN ('kept', 'pending') AND e.undo_state IS DISTINCT FROM 'stands'))
    THEN
        RETURN v_undo;
    END IF;
    RETURN e;
END $$;

-- rollback_calls: returns the operations that a rollback compensates or keeps, one for each effect and newest first.
CREATE OR REPLACE FUNCTION @schema@.rollback_calls(p_chains uuid[], p_since timestamptz DEFAULT NULL)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_has_undos boolean := @schema@.any_has_undos(p_chains);
    v_effect    @schema@.tool_operations;
BEGIN
    FOR v_effect IN SELECT * FROM @schema@.rollback_order(p_chains, p_since) LOOP
        RETURN NEXT CASE WHEN v_has_undos THEN @schema@.rollback_call(v_effect) ELSE v_effect END;
    END LOOP;
END $$;

-- delays_rollback: returns whether a rollback must wait for an operation, because it is unsettled or because its
-- compensation is due or has failed. An independent child delays nothing.
CREATE OR REPLACE FUNCTION @schema@.delays_rollback(o @schema@.tool_operations) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN o.status IN ('prepared', 'dispatching', 'unknown')
                THEN o.tool_name <> 'holdfast.task' OR o.compensates IS NOT NULL
                     OR NOT (o.detached OR @schema@.is_spawn(o.declaration))
                ELSE o.undo IS NOT NULL AND @schema@.is_to_be_undone(o) END
$$;

-- rollback_obstacle: why the rollback of these chains must wait, or NULL. Returns {reason} and its subject:
--   open_task, executing_step, interrupted_step   task_id
--   gate                                          nothing
--   open_operations                               operation_ids
--   failed_undo, lingering_attempt, due_undo      operation_id
CREATE OR REPLACE FUNCTION @schema@.rollback_obstacle(p_chains uuid[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task      text;
    v_lingering text; -- a settled call whose tool function may still be executing
    v_delays    record;
BEGIN
    SELECT run.task_id INTO v_task FROM @schema@.runs_of_chains(p_chains) run
    WHERE run.status IN ('pending', 'running')
      AND (run.first_run_id <> p_chains[1] OR @schema@.rollback_limit(p_chains[1]) = 'infinity')
    LIMIT 1;
    IF FOUND THEN
        RETURN jsonb_build_object('reason', 'open_task', 'task_id', v_task);
    END IF;
    v_task := @schema@.executing_task(p_chains);
    IF v_task IS NOT NULL THEN
        RETURN jsonb_build_object('reason', 'executing_step', 'task_id', v_task);
    END IF;
    v_task := @schema@.interrupted_task(p_chains);
    IF v_task IS NOT NULL THEN
        RETURN jsonb_build_object('reason', 'interrupted_step', 'task_id', v_task);
    ELSIF @schema@.gate_is_closed() THEN
        RETURN '{"reason": "gate"}';
    END IF;
    SELECT array_agg(op.operation_id) FILTER (WHERE op.status <> 'succeeded') AS open,
           min(op.operation_id) FILTER (WHERE op.status = 'succeeded' AND @schema@.undo_is_open(op)) AS failed,
           min(op.operation_id) FILTER (WHERE op.status = 'succeeded') AS due
    INTO v_delays FROM @schema@.rollback_operations(p_chains) op
    WHERE @schema@.delays_rollback(op);
    IF v_delays.open IS NOT NULL THEN
        RETURN jsonb_build_object('reason', 'open_operations', 'operation_ids', v_delays.open);
    ELSIF v_delays.failed IS NOT NULL THEN
        RETURN jsonb_build_object('reason', 'failed_undo', 'operation_id', v_delays.failed);
    END IF;
    IF (SELECT true FROM @schema@.lingering_calls lingering ORDER BY lingering.operation_id LIMIT 1) THEN
        SELECT op.operation_id INTO v_lingering FROM @schema@.rollback_operations(p_chains) op
        WHERE CASE WHEN @schema@.is_lingering(op.operation_id) THEN @schema@.is_part_of_undo(op) END LIMIT 1;
    END IF;
    RETURN CASE
        WHEN v_lingering IS NOT NULL THEN jsonb_build_object('reason', 'lingering_attempt', 'operation_id', v_lingering)
        WHEN v_delays.due IS NOT NULL THEN jsonb_build_object('reason', 'due_undo', 'operation_id', v_delays.due) END;
END $$;

-- describe_call: returns the entry of a summary for an operation of rollback_calls().
CREATE OR REPLACE FUNCTION @schema@.describe_call(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_build_object('operation_id', o.operation_id, 'step_id', o.step_id, 'tool_name', o.tool_name,
               'state', @schema@.rollback_state(o), 'compensate_tool', nullif(o.declaration ->> 'compensate_tool', ''),
               'task_id', (SELECT run.task_id FROM @schema@.agent_runs run WHERE run.run_id = o.run_id))
        || jsonb_strip_nulls(jsonb_build_object('unconfirmed', nullif(@schema@.is_unconfirmed(o), false),
               'entity', CASE WHEN @schema@.is_event(o.tool_name, o.declaration) THEN o.declaration ->> 'handler' END));
END $$;

-- rollback_summary: returns a run's rollback as operators and events show it, or what one would do. It counts all
-- calls, and lists the newest 200.
-- p_until is the end of the rollback. Later work belongs to a retry, or to a task function that has gone on.
CREATE OR REPLACE FUNCTION @schema@.rollback_summary(p_run_id uuid, p_since timestamptz DEFAULT NULL,
    p_until timestamptz DEFAULT NULL) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_chains uuid[] := @schema@.rollback_chains(p_run_id);
    v_family uuid[] := CASE WHEN @schema@.rollback_limit(v_chains[1]) = 'infinity' THEN v_chains
                            ELSE @schema@.chain_family(p_run_id) END;
BEGIN
    RETURN (
        SELECT jsonb_build_object(
                   'total', count(*),
                   'undone', count(*) FILTER (WHERE entry.call ->> 'state' = 'undone'),
                   'kept', count(*) FILTER (WHERE entry.call ->> 'state' = 'kept'),
                   'calls', coalesce(jsonb_agg(entry.call ORDER BY entry.n) FILTER (WHERE entry.n <= 200), '[]'))
               || jsonb_strip_nulls(jsonb_build_object('unconfirmed', sum(1) FILTER (WHERE entry.call ? 'unconfirmed'),
                                                       'lost_calls', @schema@.forgotten_calls_of(p_run_id)))
               || (SELECT jsonb_strip_nulls(jsonb_build_object('earlier_links', sum(continued.link - 1)))
                   FROM @schema@.run_links continued WHERE continued.run_id = ANY (v_family))
        FROM (SELECT @schema@.describe_call(op) AS call, row_number() OVER () AS n
              FROM @schema@.rollback_calls(v_chains, p_since) op
              WHERE p_until IS NULL OR @schema@.effect_time(op) <= p_until OFFSET 0) entry);
END $$;

-- start_rollback: stores a rollback of the run, and queues its follow-up. p_by is the operator, or NULL if the rollback
-- is automatic or the task requested it. For p_guarded, see blocked_rollbacks.sql.
-- The caller holds the run's lock, and has checked that it is not rolling back.
CREATE OR REPLACE FUNCTION @schema@.start_rollback(p_t timestamptz, p_run_id uuid, p_by text, p_reason text,
    p_guarded boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.rollbacks (run_id, requested_by, reason, started_at, advanced_at, guarded, since)
    VALUES (p_run_id, p_by, p_reason, p_t, p_t, p_guarded,
            CASE WHEN p_by IS NULL THEN @schema@.completed_before(p_run_id) END)
    ON CONFLICT (run_id) DO UPDATE
    SET requested_by = p_by, reason = p_reason, started_at = p_t, advanced_at = p_t, ended_at = NULL,
        since = excluded.since, guarded = p_guarded, keeps = false;
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'rollback', run.run_id, run.tenant_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
END $$;

-- start_declared_rollbacks: applies the rollback_on option to locked runs that have just ended, and returns whether it
-- started a rollback. Registered undos imply cancel_or_failure. p_owners are the lease owners that ended the runs, if
-- any.
CREATE OR REPLACE FUNCTION @schema@.start_declared_rollbacks(p_t timestamptz, p_run_ids uuid[],
    p_owners text[] DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.start_rollback(p_t, ended.run_id, NULL,
                CASE WHEN ended.undos THEN 'the task registered undos' ELSE 'rollback_on = ' || ended.policy END,
                @schema@.began_with_guard(ended.run_id))
    FROM (SELECT run.run_id, registered.undos,
                 (SELECT rollback_on
                  FROM unnest(@schema@.failure_option(run.handler, 'rollback_on',
                                                      p_owners[array_position(p_run_ids, run.run_id)])) rollback_on
                  WHERE rollback_on IN ('cancel_or_failure',
                                        CASE run.status WHEN 'failed' THEN 'failure' ELSE 'cancel' END)
                  LIMIT 1) AS policy
          FROM @schema@.agent_runs run,
               LATERAL (SELECT @schema@.has_undos(run.first_run_id) OFFSET 0) AS registered(undos)
          WHERE run.run_id = ANY (p_run_ids) AND run.status IN ('failed', 'cancelled') OFFSET 0) ended
    WHERE CASE WHEN ended.undos OR ended.policy IS NOT NULL
               THEN NOT @schema@.rolling_back(ended.run_id) AND NOT @schema@.parent_relies_on(ended.run_id)
                    AND NOT @schema@.follows_divergence(ended.run_id) AND NOT @schema@.builds_on_success(ended.run_id)
                    AND NOT @schema@.omits_undos(ended.run_id) END;
    RETURN FOUND;
END $$;

-- rewind_undone: makes the next retry of a locked chain repeat these steps. For a chain that has requested a rollback,
-- requested_rewind() does that instead.
CREATE OR REPLACE FUNCTION @schema@.rewind_undone(p_chain uuid, p_steps text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.rewind_journal(@schema@.last_of_chain(p_chain), p_steps)
    WHERE NOT EXISTS (SELECT FROM @schema@.rollback_entries(p_chain, 'holdfast.rollback'));
END $$;

-- mark_undone: makes sure that a retry builds on none of these undone operations. It marks children and calls with an
-- undo as gone, rewinds each chain's journal, and records each child as rolled back. The caller has locked the
-- operations and their chains.
CREATE OR REPLACE FUNCTION @schema@.mark_undone(p_t timestamptz, p_undone text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain record;
BEGIN
    UPDATE @schema@.tool_operations op SET undo = 'compensate', undo_state = 'gone'
    WHERE op.operation_id = ANY (p_undone) AND op.status = 'succeeded'
      AND (op.tool_name = 'holdfast.task' OR EXISTS (SELECT FROM @schema@.call_undo(op)));
    FOR v_chain IN
        SELECT @schema@.last_of_chain(sender.first_run_id) AS run_id, sender.first_run_id,
               array_agg(DISTINCT op.step_id) AS steps
        FROM @schema@.tool_operations op
        CROSS JOIN LATERAL (SELECT run.first_run_id FROM @schema@.agent_runs run
                            WHERE run.run_id = op.run_id OFFSET 0) sender
        WHERE op.operation_id = ANY (p_undone) GROUP BY sender.first_run_id
    LOOP
        PERFORM @schema@.rewind_undone(v_chain.first_run_id, v_chain.steps);
        INSERT INTO @schema@.rollbacks AS earlier (run_id, reason, started_at, advanced_at, ended_at)
        VALUES (v_chain.run_id, 'its parent was rolled back', p_t, p_t, p_t)
        ON CONFLICT (run_id) DO UPDATE SET reason = excluded.reason, ended_at = p_t
        WHERE earlier.reason = 'the task requested it' AND earlier.requested_by IS NULL
          AND earlier.ended_at IS NOT NULL;
    END LOOP;
END $$;

-- end_rollback: records the end of a rollback, emits its event, and answers the run's requests. Its chain is locked.
CREATE OR REPLACE FUNCTION @schema@.end_rollback(p_t timestamptz, p_run_id uuid, p_summary jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.rollbacks rollback_row SET ended_at = p_t WHERE rollback_row.run_id = p_run_id;
    -- Not "run.*": clients take the latest such event of a task for its result.
    PERFORM @schema@.emit(p_t, ARRAY[run.run_id], ARRAY[run.tenant_id], ARRAY[run.task_id], '{submission.rolled_back}',
                ARRAY[(SELECT lease.epoch FROM @schema@.worker_leases lease WHERE lease.run_id = run.run_id)],
                ARRAY[run.revision], ARRAY[jsonb_build_object('rollback', p_summary)])
    FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
    PERFORM @schema@.answer_rollback_requests(p_t, run.first_run_id)
    FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
END $$;
