-- Rollback: compensates the effects of a retry chain and of its children, one at a time and newest first. Internal.
-- This file says what a rollback covers, and starts and ends it. rollback_steps.sql advances it.

-- child_link: the chain of the child that an operation started, if any. Detached children are independent.
-- Of a child that has continued, only the last link counts: continuing makes a link's effects final.
-- So does applying an atomic event.
CREATE OR REPLACE FUNCTION @schema@.child_link(p_operation_id text) RETURNS SETOF uuid
LANGUAGE sql STABLE AS $$
    SELECT (SELECT @schema@.last_link(r.first_run_id) FROM @schema@.agent_runs r WHERE r.run_id = c.run_id)
    FROM (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id OFFSET 0) o
    CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.child_runs x WHERE x.operation_id = o.operation_id OFFSET 0) c
    WHERE o.tool_name = 'holdfast.task' AND NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
      AND CASE WHEN @schema@.is_atomic_event(o) THEN NOT @schema@.chain_has_succeeded(c.run_id) ELSE true END
$$;

-- child_links: the operations of a chain that have a child_link().
CREATE OR REPLACE FUNCTION @schema@.child_links(p_chain uuid) RETURNS TABLE (operation_id text, child uuid)
LANGUAGE sql STABLE AS $$
    SELECT o.operation_id, l.child
    FROM @schema@.operations_of_chain(p_chain) o, @schema@.child_link(o.operation_id) AS l(child)
    WHERE o.tool_name = 'holdfast.task'
$$;

-- chain_family: the chain of a run and all chains below it.
CREATE OR REPLACE FUNCTION @schema@.chain_family(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(WITH RECURSIVE family(chain) AS (
                     SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id
                     UNION
                     SELECT l.child FROM family f, @schema@.child_links(f.chain) l)
                 SELECT f.chain FROM family f);
END $$;

-- rollback_chains: the part of chain_family() that a rollback of the run covers, its own chain first.
CREATE OR REPLACE FUNCTION @schema@.rollback_chains(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_limit timestamptz := @schema@.rollback_limit(v_chain);
BEGIN
    IF v_limit = 'infinity' THEN
        RETURN @schema@.chain_family(p_run_id);
    END IF;
    RETURN v_chain || ARRAY(SELECT DISTINCT unnest(@schema@.chain_family(l.child)) FROM @schema@.child_links(v_chain) l
                            WHERE (SELECT o.created_at FROM @schema@.tool_operations o WHERE o.operation_id = l.operation_id) <= v_limit);
END $$;

-- rollback_operations: the operations that a rollback of these chains covers.
CREATE OR REPLACE FUNCTION @schema@.rollback_operations(p_chains uuid[]) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT o.* FROM unnest(p_chains) AS c(id), @schema@.operations_of_chain(c.id) o
    WHERE o.tool_name <> 'holdfast.rollback'
      AND (c.id <> p_chains[1] OR o.compensates IS NOT NULL OR o.created_at <= (SELECT @schema@.rollback_limit(p_chains[1])))
$$;

-- parent_operations: the operations that started a run of this chain as a child that is not detached.
CREATE OR REPLACE FUNCTION @schema@.parent_operations(p_chain uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT o.* FROM @schema@.chain_of(p_chain) AS h(run_id)
    CROSS JOIN LATERAL (SELECT x.operation_id FROM @schema@.child_runs x WHERE x.run_id = h.run_id OFFSET 0) c
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
    WHERE NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
$$;

-- chain_ancestry: the chain of a run and all chains above it.
CREATE OR REPLACE FUNCTION @schema@.chain_ancestry(p_run_id uuid) RETURNS SETOF uuid
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE above(chain) AS (
        SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id
        UNION
        SELECT (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id)
        FROM above a, @schema@.parent_operations(a.chain) o)
    SELECT a.chain FROM above a
$$;

-- rollback_covers: whether rollback_chains() of the chain p_root has the run's chain. It reads only upwards.
CREATE OR REPLACE FUNCTION @schema@.rollback_covers(p_root uuid, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_limit timestamptz := @schema@.rollback_limit(p_root);
BEGIN
    RETURN p_root IN (
        WITH RECURSIVE above(chain) AS (
            SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id
            UNION
            SELECT s.chain
            FROM above b, @schema@.parent_operations(b.chain) o, @schema@.sending_chain(o.operation_id) AS s(chain)
            WHERE b.chain IN (SELECT @schema@.child_link(o.operation_id))
              AND (s.chain <> p_root OR o.created_at <= v_limit))
        SELECT a.chain FROM above a);
END $$;

-- rolling_back: whether an unfinished rollback covers the run: that of its chain, or of a parent's.
CREATE OR REPLACE FUNCTION @schema@.rolling_back(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.chain_ancestry(p_run_id) AS a(chain), @schema@.chain_of(a.chain) AS h(run_id)
                   WHERE CASE WHEN (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = h.run_id)
                              THEN @schema@.rollback_limit(a.chain) = 'infinity'
                                   OR @schema@.rollback_covers(a.chain, p_run_id) END);
END $$;

-- parent_relies_on: whether a parent has received, or is about to receive, a successful result of the run's chain.
CREATE OR REPLACE FUNCTION @schema@.parent_relies_on(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_runs r, @schema@.parent_operations(r.first_run_id) o
                   WHERE r.run_id = p_run_id
                     AND ((o.status = 'succeeded' AND o.undo_state IS NULL) OR (o.status = 'dispatching' AND r.status = 'succeeded')));
END $$;

-- rollback_overrides: whether a rollback chose this effect after a run that was created at p_since had adopted it.
CREATE OR REPLACE FUNCTION @schema@.rollback_overrides(p_operation_id text, p_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence e
                   WHERE e.operation_id = p_operation_id AND e.kind = 'rollback' AND e.at > p_since);
END $$;

-- rollback_state: how far a call of rollback_calls() is from being undone.
--   unsettled  its outcome is not known yet          pending  it will be compensated      undoing  it is being compensated
--   failed     an operator must run op undone        undone   its effect is gone          kept     nothing will undo it
CREATE OR REPLACE FUNCTION @schema@.rollback_state(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    x record;
BEGIN
    IF o.tool_name = 'holdfast.task' AND (o.status = 'succeeded' OR o.detached OR NOT @schema@.is_event(o.tool_name, o.declaration)) THEN
        RETURN 'kept';
    ELSIF o.status <> 'succeeded' THEN
        RETURN 'unsettled';
    ELSIF o.undo = 'compensate' AND 'succeeded' IN (SELECT u.status FROM @schema@.tool_operations u WHERE u.compensates = o.operation_id) THEN
        RETURN 'undone'; -- the usual case, without a search of the chain
    END IF;
    SELECT bool_or(s.undo_state = 'gone') AS gone, bool_or(s.undo_state = 'stands') AS stands,
           bool_or(@schema@.undo_is_open(s)) AS open, bool_or(@schema@.is_to_be_undone(s)) AS due,
           min((SELECT u.id FROM @schema@.live_compensations(s) AS u(id) LIMIT 1)) AS undo
    INTO x FROM @schema@.same_effect(o) s;
    RETURN CASE WHEN x.gone OR (SELECT u.status = 'succeeded' FROM @schema@.tool_operations u
                                WHERE u.operation_id = x.undo) THEN 'undone'
                WHEN x.open THEN 'failed'
                WHEN x.due OR x.undo IS NOT NULL THEN 'undoing'
                WHEN x.stands OR coalesce(o.declaration ->> 'compensate_tool', '') = '' THEN 'kept'
                ELSE 'pending' END;
END $$;

-- is_rollback_effect: whether an operation of these chains is a call, an event or the undo of a step that has or may
-- have an effect.
CREATE OR REPLACE FUNCTION @schema@.is_rollback_effect(o @schema@.tool_operations, p_chains uuid[]) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT (o.adopted_from IS NULL
            OR (o.approval = 'approved' AND (@schema@.sending_chain(o.adopted_from) = ANY (p_chains)) IS NOT TRUE))
      AND o.compensates IS NULL AND NOT @schema@.is_bookkeeping(o)
      AND (o.status IN ('succeeded', 'dispatching') OR (o.status = 'unknown' AND o.attempts > o.attempts_not_sent))
      AND (o.tool_name <> 'holdfast.task' OR o.detached OR @schema@.is_spawn(o.declaration)
           OR @schema@.is_event(o.tool_name, o.declaration))
$$;

-- rollback_effects: the effects in these chains. One that several runs share
-- appears once, as the operation that was sent, or else as the one that took it over from another task.
CREATE OR REPLACE FUNCTION @schema@.rollback_effects(p_chains uuid[]) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT DISTINCT ON (o.tool_name, o.external_key) o.* FROM @schema@.rollback_operations(p_chains) o
    WHERE @schema@.is_rollback_effect(o, p_chains)
    ORDER BY o.tool_name, o.external_key, o.status <> 'succeeded', o.created_at
$$;

-- rollback_time: the time by which a rollback orders an effect.
CREATE OR REPLACE FUNCTION @schema@.rollback_time(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN o.declaration ? 'after' THEN @schema@.effect_time(o) ELSE o.created_at END
$$;

-- is_used_outside: whether a task outside these chains builds on an effect.
CREATE OR REPLACE FUNCTION @schema@.is_used_outside(p_effect text, p_chains uuid[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.moved_names(p_effect) m
                   WHERE @schema@.sending_chain(m.operation_id) <> ALL (p_chains)
                     AND @schema@.is_current_run(m.run_id));
END $$;

-- rollback_order: the part of rollback_effects() that a rollback deals with, newest first.
CREATE OR REPLACE FUNCTION @schema@.rollback_order(p_chains uuid[], p_since timestamptz) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    e @schema@.tool_operations;
BEGIN
    FOR e IN SELECT * FROM @schema@.rollback_effects(p_chains) o
             ORDER BY @schema@.rollback_time(o) DESC, o.settled_at DESC, o.operation_id DESC
    LOOP
        CONTINUE WHEN e.created_at < p_since;
        CONTINUE WHEN @schema@.is_used_outside(e.operation_id, p_chains);
        RETURN NEXT e;
    END LOOP;
END $$;

-- rollback_call: the operation that a rollback compensates for an effect. A call's registered undo replaces it, unless something
-- else has dealt with it.
CREATE OR REPLACE FUNCTION @schema@.rollback_call(e @schema@.tool_operations) RETURNS @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    u @schema@.tool_operations;
BEGIN
    SELECT * INTO u FROM @schema@.call_undo(e);
    IF FOUND AND (u.undo_state IS NOT NULL
                  OR (@schema@.rollback_state(e) IN ('kept', 'pending') AND e.undo_state IS DISTINCT FROM 'stands')) THEN
        RETURN u;
    END IF;
    RETURN e;
END $$;

-- rollback_calls: the rollback_call() of each effect in rollback_order().
CREATE OR REPLACE FUNCTION @schema@.rollback_calls(p_chains uuid[], p_since timestamptz DEFAULT NULL) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_undos boolean := @schema@.any_has_undos(p_chains);
    e       @schema@.tool_operations;
BEGIN
    FOR e IN SELECT * FROM @schema@.rollback_order(p_chains, p_since) LOOP
        RETURN NEXT CASE WHEN v_undos THEN @schema@.rollback_call(e) ELSE e END;
    END LOOP;
END $$;

-- explain_failed_undo: {reason, message, advice} for an effect whose compensation has failed, or was not registered.
CREATE OR REPLACE FUNCTION @schema@.explain_failed_undo(p_operation_id text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    o @schema@.tool_operations := (SELECT x FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id);
BEGIN
    RETURN @schema@.wait_reason('compensation_failed',
        format('Operation %s could not be undone%s.', p_operation_id,
               (SELECT ': ' || (e.detail ->> 'why') FROM @schema@.operation_evidence e
                WHERE e.operation_id = p_operation_id AND e.kind = 'undo_refused' AND o.undo_state = 'refused' ORDER BY e.at DESC LIMIT 1)),
        concat('Check the remote system, then use holdfast op undone with --gone or --stands.',
               CASE WHEN o.undo <> 'compensate' THEN NULL
                    WHEN o.undo_state = 'refused' THEN ' To send the compensation, use holdfast op compensate.'
                    ELSE ' To send the compensation again, use holdfast rollback --resend.' END));
END $$;

-- delays_rollback: whether an operation is unsettled, or its compensation is due or has failed.
CREATE OR REPLACE FUNCTION @schema@.delays_rollback(o @schema@.tool_operations) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN o.status IN ('prepared', 'dispatching', 'unknown')
               THEN o.tool_name <> 'holdfast.task' OR o.compensates IS NOT NULL
                   OR NOT (o.detached OR @schema@.is_spawn(o.declaration))
               ELSE o.undo IS NOT NULL AND @schema@.is_to_be_undone(o) END
$$;

-- rollback_obstacle: {reason, message, advice} if the rollback of these chains must wait, or else NULL.
CREATE OR REPLACE FUNCTION @schema@.rollback_obstacle(p_chains uuid[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task text;
    v_call text;
    x      record;
BEGIN
    SELECT r.task_id INTO v_task FROM @schema@.runs_of_chains(p_chains) r
    WHERE r.status IN ('pending', 'running') AND (r.first_run_id <> p_chains[1] OR @schema@.rollback_limit(p_chains[1]) = 'infinity')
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
        RETURN @schema@.wait_reason('step', format('A step of task %s was interrupted, and its request may still arrive.', v_task),
                                    'The undos are sent after pool.undo_delay_ms.');
    END IF;
    SELECT array_agg(o.operation_id) FILTER (WHERE o.status <> 'succeeded') AS open,
           min(o.operation_id) FILTER (WHERE o.status = 'succeeded' AND @schema@.undo_is_open(o)) AS failed,
           min(o.operation_id) FILTER (WHERE o.status = 'succeeded') AS due
    INTO x FROM @schema@.rollback_operations(p_chains) o
    WHERE @schema@.delays_rollback(o);
    IF x.open IS NULL AND (SELECT true FROM @schema@.lingering_calls l ORDER BY l.operation_id LIMIT 1) THEN
        SELECT o.operation_id INTO v_call FROM @schema@.rollback_operations(p_chains) o
        WHERE CASE WHEN @schema@.is_lingering(o.operation_id) THEN @schema@.is_part_of_undo(o) END LIMIT 1;
    END IF;
    RETURN coalesce(@schema@.explain_gate(), CASE
        WHEN x.open IS NOT NULL THEN @schema@.explain_operations(x.open)
        WHEN x.failed IS NOT NULL THEN @schema@.explain_failed_undo(x.failed)
        WHEN v_call IS NOT NULL THEN @schema@.wait_reason('operation', format('An attempt of %s may still be executing.', v_call),
            'Wait, or restart its worker.')
        WHEN x.due IS NOT NULL THEN @schema@.wait_reason('compensation', format('The compensation of %s is due.', x.due),
            format('If it is not sent, start a pod that has the tool %s and the encryption keys.',
                   (SELECT o.declaration ->> 'compensate_tool' FROM @schema@.tool_operations o WHERE o.operation_id = x.due))) END);
END $$;

-- describe_call: a call of rollback_calls() as a summary lists it.
CREATE OR REPLACE FUNCTION @schema@.describe_call(o @schema@.tool_operations) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_build_object('operation_id', o.operation_id, 'step_id', o.step_id, 'tool_name', o.tool_name,
               'state', @schema@.rollback_state(o), 'compensate_tool', nullif(o.declaration ->> 'compensate_tool', ''),
               'task_id', (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id))
        || jsonb_strip_nulls(jsonb_build_object('unconfirmed', nullif(@schema@.is_unconfirmed(o), false),
               'entity', CASE WHEN @schema@.is_event(o.tool_name, o.declaration) THEN o.declaration ->> 'handler' END));
END $$;

-- rollback_summary: the rollback of a run as operators and events show it, or what one would do. Lists the newest 200 calls.
-- p_until: the end of the rollback. Later work belongs to a retry, or to a function that has continued.
CREATE OR REPLACE FUNCTION @schema@.rollback_summary(p_run_id uuid, p_since timestamptz DEFAULT NULL, p_until timestamptz DEFAULT NULL)
RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_chains uuid[] := @schema@.rollback_chains(p_run_id);
    v_family uuid[] := CASE WHEN @schema@.rollback_limit(v_chains[1]) = 'infinity' THEN v_chains
                            ELSE @schema@.chain_family(p_run_id) END;
BEGIN
    RETURN (SELECT jsonb_build_object('total', count(*),
                                      'undone', count(*) FILTER (WHERE s.call ->> 'state' = 'undone'),
                       'kept', count(*) FILTER (WHERE s.call ->> 'state' = 'kept'),
                       'calls', coalesce(jsonb_agg(s.call ORDER BY s.n) FILTER (WHERE s.n <= 200), '[]'))
                   || jsonb_strip_nulls(jsonb_build_object('unconfirmed', sum(1) FILTER (WHERE s.call ? 'unconfirmed'),
                                                           'lost_calls', @schema@.forgotten_calls_of(p_run_id)))
                   || (SELECT jsonb_strip_nulls(jsonb_build_object('earlier_links', sum(k.link - 1)))
                       FROM @schema@.run_links k WHERE k.run_id = ANY (v_family))
            FROM (SELECT @schema@.describe_call(o) AS call, row_number() OVER () AS n
                  FROM @schema@.rollback_calls(v_chains, p_since) o
                  WHERE p_until IS NULL OR @schema@.effect_time(o) <= p_until OFFSET 0) s);
END $$;

-- start_rollback: the caller holds the lock of the run, which has ended, and has checked that it is not rolling back.
CREATE OR REPLACE FUNCTION @schema@.start_rollback(p_t timestamptz, p_run_id uuid, p_by text, p_reason text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.rollbacks (run_id, requested_by, reason, started_at, advanced_at, since)
    VALUES (p_run_id, p_by, p_reason, p_t, p_t, CASE WHEN p_by IS NULL THEN @schema@.completed_before(p_run_id) END)
    ON CONFLICT (run_id) DO UPDATE SET requested_by = p_by, reason = p_reason, started_at = p_t, advanced_at = p_t, ended_at = NULL,
                                       since = excluded.since;
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'rollback', r.run_id, r.tenant_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
END $$;

-- start_declared_rollbacks: applies the rollback_on option to locked runs that have just ended. Registered undos imply
-- cancel_or_failure. p_owners are the lease owners that ended the runs, if any. True if it started any.
CREATE OR REPLACE FUNCTION @schema@.start_declared_rollbacks(p_t timestamptz, p_run_ids uuid[], p_owners text[] DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.start_rollback(p_t, d.run_id, NULL, CASE WHEN d.undos THEN 'the task registered undos' ELSE 'rollback_on = ' || d.policy END)
    FROM (SELECT r.run_id, u.undos,
                 (SELECT o FROM unnest(@schema@.failure_option(r.handler, 'rollback_on', p_owners[array_position(p_run_ids, r.run_id)])) o
                  WHERE o IN ('cancel_or_failure', CASE r.status WHEN 'failed' THEN 'failure' ELSE 'cancel' END) LIMIT 1) AS policy
          FROM @schema@.agent_runs r, LATERAL (SELECT @schema@.has_undos(r.first_run_id) OFFSET 0) AS u(undos)
          WHERE r.run_id = ANY (p_run_ids) AND r.status IN ('failed', 'cancelled') OFFSET 0) d
    WHERE CASE WHEN d.undos OR d.policy IS NOT NULL
               THEN NOT @schema@.rolling_back(d.run_id) AND NOT @schema@.parent_relies_on(d.run_id)
                    AND NOT @schema@.follows_divergence(d.run_id) AND NOT @schema@.builds_on_success(d.run_id)
                    AND NOT @schema@.omits_undos(d.run_id) END;
    RETURN FOUND;
END $$;

-- undone_before_retry: for an undone effect, whether that happened before the last run of its chain began.
CREATE OR REPLACE FUNCTION @schema@.undone_before_retry(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last uuid := @schema@.last_of_chain(@schema@.sending_chain(o.operation_id));
BEGIN
    IF v_last = o.run_id OR EXISTS (SELECT FROM @schema@.moved_names(o.operation_id)) THEN
        RETURN false;
    END IF;
    RETURN ((SELECT max(e.at) FROM @schema@.operation_evidence e
             WHERE e.operation_id = ANY (o.operation_id || ARRAY(SELECT u.operation_id FROM @schema@.call_undo(o) u)))
            < (SELECT r.created_at FROM @schema@.agent_runs r WHERE r.run_id = v_last)) IS TRUE;
END $$;

-- undone_among: the undone ones of these rollback_effects(), and the operations that started a child with one somewhere
-- below it.
-- p_recent leaves out those that a retry has already had to repeat.
CREATE OR REPLACE FUNCTION @schema@.undone_among(p_effects text[], p_chains uuid[], p_recent boolean) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE undone(operation_id, run_id) AS (
            SELECT n.operation_id, n.run_id FROM unnest(p_effects) AS e(id)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = e.id OFFSET 0) o
            CROSS JOIN LATERAL (SELECT o.operation_id, o.run_id
                                UNION ALL
                                SELECT m.operation_id, m.run_id FROM @schema@.moved_names(o.operation_id) m
                                WHERE @schema@.sending_chain(m.operation_id) = ANY (p_chains)) n
            WHERE CASE WHEN @schema@.rollback_state(o) = 'undone'
                            OR EXISTS (SELECT FROM @schema@.call_undo(o) u WHERE @schema@.rollback_state(u) = 'undone')
                       THEN NOT (p_recent AND @schema@.undone_before_retry(o)) END
            UNION
            SELECT o.operation_id, o.run_id FROM undone u
            CROSS JOIN LATERAL (SELECT x.first_run_id FROM @schema@.agent_runs x WHERE x.run_id = u.run_id OFFSET 0) r
            CROSS JOIN LATERAL @schema@.parent_operations(r.first_run_id) o
            WHERE r.first_run_id <> p_chains[1])
        SELECT u.operation_id FROM undone u);
END $$;

CREATE OR REPLACE FUNCTION @schema@.undone_operations(p_chains uuid[], p_recent boolean DEFAULT false) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.undone_among(ARRAY(SELECT o.operation_id FROM @schema@.rollback_effects(p_chains) o), p_chains,
                                 p_recent);
END $$;

-- rewind_undone: makes the next retry of a locked chain repeat these steps. If it has requested a rollback, requested_rewind() does.
CREATE OR REPLACE FUNCTION @schema@.rewind_undone(p_chain uuid, p_steps text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.rewind_journal(@schema@.last_of_chain(p_chain), p_steps)
    WHERE NOT EXISTS (SELECT FROM @schema@.rollback_entries(p_chain, 'holdfast.rollback'));
END $$;

-- mark_undone: makes sure that a retry builds on none of these undone_operations(). They and their chains are locked.
CREATE OR REPLACE FUNCTION @schema@.mark_undone(p_t timestamptz, p_undone text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c record;
BEGIN
    UPDATE @schema@.tool_operations o SET undo = 'compensate', undo_state = 'gone'
    WHERE o.operation_id = ANY (p_undone) AND o.status = 'succeeded'
      AND (o.tool_name = 'holdfast.task' OR EXISTS (SELECT FROM @schema@.call_undo(o)));
    FOR c IN SELECT @schema@.last_of_chain(r.first_run_id) AS run_id, r.first_run_id, array_agg(DISTINCT o.step_id) AS steps
             FROM @schema@.tool_operations o
             CROSS JOIN LATERAL (SELECT x.first_run_id FROM @schema@.agent_runs x WHERE x.run_id = o.run_id OFFSET 0) r
             WHERE o.operation_id = ANY (p_undone) GROUP BY r.first_run_id
    LOOP
        PERFORM @schema@.rewind_undone(c.first_run_id, c.steps);
        INSERT INTO @schema@.rollbacks AS b (run_id, reason, started_at, advanced_at, ended_at)
        VALUES (c.run_id, 'its parent was rolled back', p_t, p_t, p_t)
        ON CONFLICT (run_id) DO UPDATE SET reason = excluded.reason, ended_at = p_t
        WHERE b.reason = 'the task requested it' AND b.requested_by IS NULL AND b.ended_at IS NOT NULL;
    END LOOP;
END $$;

-- end_rollback: emits the event, and answers the run's requests. Its chain is locked.
CREATE OR REPLACE FUNCTION @schema@.end_rollback(p_t timestamptz, p_run_id uuid, p_summary jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.rollbacks b SET ended_at = p_t WHERE b.run_id = p_run_id;
    -- Not "run.*": clients take the latest such event of a task for its result.
    PERFORM @schema@.emit(p_t, ARRAY[r.run_id], ARRAY[r.tenant_id], ARRAY[r.task_id], '{submission.rolled_back}',
                ARRAY[(SELECT l.epoch FROM @schema@.worker_leases l WHERE l.run_id = r.run_id)], ARRAY[r.revision],
                ARRAY[jsonb_build_object('rollback', p_summary)])
    FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
    PERFORM @schema@.answer_rollback_requests(p_t, r.first_run_id) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
END $$;
