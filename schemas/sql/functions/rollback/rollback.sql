-- Rollback: compensates the effects of a run's family, one at a time and newest first. Internal.
-- This file says what a rollback covers, and starts and ends it. rollback_steps.sql advances it.
--
-- A chain is a run and its retries, named by the first run's ID. A family is a chain and the chains of its children,
-- at any depth. docs/internals/rollback.md follows an example through these functions.
-- In a parameter p_chains, the rollback's own chain comes first. A parameter o is an operation.

-- child_link: returns the chain of the child that an operation started, if that child belongs to the family.
-- Spawned and detached children are independent. Of a child that has continued as new, only the last link counts,
-- because continuing makes a link's effects final. So does applying an atomic event.
CREATE OR REPLACE FUNCTION @schema@.child_link(p_operation_id text) RETURNS SETOF uuid
LANGUAGE sql STABLE AS $$
    SELECT (SELECT @schema@.last_link(run.first_run_id) FROM @schema@.agent_runs run WHERE run.run_id = child.run_id)
    FROM (SELECT * FROM @schema@.tool_operations op WHERE op.operation_id = p_operation_id OFFSET 0) starter
    CROSS JOIN LATERAL (SELECT started.run_id FROM @schema@.child_runs started
                        WHERE started.operation_id = starter.operation_id OFFSET 0) child
    WHERE starter.tool_name = 'holdfast.task' AND NOT starter.detached AND NOT @schema@.is_spawn(starter.declaration)
      AND CASE WHEN @schema@.is_event(starter.tool_name, starter.declaration)
               THEN NOT @schema@.chain_has_succeeded(child.run_id) ELSE true END
$$;

-- child_links: returns the chains directly below a chain, each with the operation that started it.
CREATE OR REPLACE FUNCTION @schema@.child_links(p_chain uuid) RETURNS TABLE (operation_id text, child uuid)
LANGUAGE sql STABLE AS $$
    SELECT op.operation_id, link.child
    FROM @schema@.operations_of_chain(p_chain) op, @schema@.child_link(op.operation_id) AS link(child)
    WHERE op.tool_name = 'holdfast.task'
$$;

-- chain_family: returns the family of a run: its own chain, and all chains below it.
CREATE OR REPLACE FUNCTION @schema@.chain_family(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(WITH RECURSIVE family(chain) AS (
                     SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id
                     UNION
                     SELECT link.child FROM family parent, @schema@.child_links(parent.chain) link)
                 SELECT member.chain FROM family member);
END $$;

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

-- explain_failed_undo: returns {reason, message, advice} for an effect whose compensation has failed, or could not be
-- registered.
CREATE OR REPLACE FUNCTION @schema@.explain_failed_undo(p_operation_id text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_effect @schema@.tool_operations := (SELECT op FROM @schema@.tool_operations op
                                          WHERE op.operation_id = p_operation_id);
BEGIN
    RETURN @schema@.wait_reason('compensation_failed',
        format('Operation %s could not be undone%s.', p_operation_id,
               (SELECT ': ' || (evidence.detail ->> 'why') FROM @schema@.operation_evidence evidence
                WHERE evidence.operation_id = p_operation_id AND evidence.kind = 'undo_refused'
                  AND v_effect.undo_state = 'refused'
                ORDER BY evidence.at DESC LIMIT 1)),
        concat('Check the remote system, then use holdfast op undone with --gone or --stands.',
               CASE WHEN v_effect.undo <> 'compensate' THEN NULL
                    WHEN v_effect.undo_state = 'refused' THEN ' To send the compensation, use holdfast op compensate.'
                    ELSE ' To send the compensation again, use holdfast rollback --resend.' END));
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

-- rollback_obstacle: returns {reason, message, advice} if the rollback of these chains must wait, or else NULL.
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
        RETURN @schema@.wait_reason('child', format('Task %s has not ended.', v_task));
    END IF;
    v_task := @schema@.executing_task(p_chains);
    IF v_task IS NOT NULL THEN
        RETURN @schema@.wait_reason('step', format('A step of task %s may still be executing.', v_task));
    END IF;
    v_task := @schema@.interrupted_task(p_chains);
    IF v_task IS NOT NULL THEN
        RETURN @schema@.wait_reason('step',
            format('A step of task %s was interrupted, and its request may still arrive.', v_task),
            'The undos are sent after pool.undo_delay_ms.');
    END IF;
    SELECT array_agg(op.operation_id) FILTER (WHERE op.status <> 'succeeded') AS open,
           min(op.operation_id) FILTER (WHERE op.status = 'succeeded' AND @schema@.undo_is_open(op)) AS failed,
           min(op.operation_id) FILTER (WHERE op.status = 'succeeded') AS due
    INTO v_delays FROM @schema@.rollback_operations(p_chains) op
    WHERE @schema@.delays_rollback(op);
    IF v_delays.open IS NULL
       AND (SELECT true FROM @schema@.lingering_calls lingering ORDER BY lingering.operation_id LIMIT 1) THEN
        SELECT op.operation_id INTO v_lingering FROM @schema@.rollback_operations(p_chains) op
        WHERE CASE WHEN @schema@.is_lingering(op.operation_id) THEN @schema@.is_part_of_undo(op) END LIMIT 1;
    END IF;
    RETURN coalesce(@schema@.explain_gate(), CASE
        WHEN v_delays.open IS NOT NULL THEN @schema@.explain_operations(v_delays.open)
        WHEN v_delays.failed IS NOT NULL THEN @schema@.explain_failed_undo(v_delays.failed)
        WHEN v_lingering IS NOT NULL THEN @schema@.wait_reason('operation',
            format('An attempt of %s may still be executing.', v_lingering), 'Wait, or restart its worker.')
        WHEN v_delays.due IS NOT NULL THEN @schema@.wait_reason('compensation',
            format('The compensation of %s is due.', v_delays.due),
            format('If it is not sent, start a pod that has the tool %s and the encryption keys.',
                   (SELECT op.declaration ->> 'compensate_tool' FROM @schema@.tool_operations op
                    WHERE op.operation_id = v_delays.due))) END);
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
-- is automatic or the task requested it. The caller holds the run's lock, and has checked that it is not rolling back.
CREATE OR REPLACE FUNCTION @schema@.start_rollback(p_t timestamptz, p_run_id uuid, p_by text, p_reason text)
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.rollbacks (run_id, requested_by, reason, started_at, advanced_at, since)
    VALUES (p_run_id, p_by, p_reason, p_t, p_t, CASE WHEN p_by IS NULL THEN @schema@.completed_before(p_run_id) END)
    ON CONFLICT (run_id) DO UPDATE
    SET requested_by = p_by, reason = p_reason, started_at = p_t, advanced_at = p_t, ended_at = NULL,
        since = excluded.since;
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
                CASE WHEN ended.undos THEN 'the task registered undos' ELSE 'rollback_on = ' || ended.policy END)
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

-- undone_before_retry: returns whether the undone effect o was undone before the last run of its chain began.
CREATE OR REPLACE FUNCTION @schema@.undone_before_retry(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last_run uuid := @schema@.last_of_chain(@schema@.sending_chain(o.operation_id));
BEGIN
    IF v_last_run = o.run_id OR EXISTS (SELECT FROM @schema@.moved_names(o.operation_id)) THEN
        RETURN false;
    END IF;
    RETURN ((SELECT max(evidence.at) FROM @schema@.operation_evidence evidence
             WHERE evidence.operation_id
                   = ANY (o.operation_id || ARRAY(SELECT undo_op.operation_id FROM @schema@.call_undo(o) undo_op)))
            < (SELECT run.created_at FROM @schema@.agent_runs run WHERE run.run_id = v_last_run)) IS TRUE;
END $$;

-- undone_among: returns those of these effects that are undone, under each name that a task of these chains has for
-- them. It adds the operations that started a child with such an effect somewhere below it.
-- p_recent leaves out the effects that a retry has already had to repeat.
CREATE OR REPLACE FUNCTION @schema@.undone_among(p_effects text[], p_chains uuid[], p_recent boolean) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE undone(operation_id, run_id) AS (
            SELECT same.operation_id, same.run_id FROM unnest(p_effects) AS given(id)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations op
                                WHERE op.operation_id = given.id OFFSET 0) effect
            CROSS JOIN LATERAL (SELECT effect.operation_id, effect.run_id
                                UNION ALL
                                SELECT adopter.operation_id, adopter.run_id
                                FROM @schema@.moved_names(effect.operation_id) adopter
                                WHERE @schema@.sending_chain(adopter.operation_id) = ANY (p_chains)) same
            WHERE CASE WHEN @schema@.rollback_state(effect) = 'undone'
                            OR EXISTS (SELECT FROM @schema@.call_undo(effect) undo_op
                                       WHERE @schema@.rollback_state(undo_op) = 'undone')
                       THEN NOT (p_recent AND @schema@.undone_before_retry(effect)) END
            UNION
            SELECT starter.operation_id, starter.run_id FROM undone below
            CROSS JOIN LATERAL (SELECT run.first_run_id FROM @schema@.agent_runs run
                                WHERE run.run_id = below.run_id OFFSET 0) child
            CROSS JOIN LATERAL @schema@.parent_operations(child.first_run_id) starter
            WHERE child.first_run_id <> p_chains[1])
        SELECT op.operation_id FROM undone op);
END $$;

-- undone_operations: returns the operations of these chains whose work is undone; see undone_among().
CREATE OR REPLACE FUNCTION @schema@.undone_operations(p_chains uuid[], p_recent boolean DEFAULT false) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.undone_among(ARRAY(SELECT effect.operation_id FROM @schema@.rollback_effects(p_chains) effect),
                                 p_chains, p_recent);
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
