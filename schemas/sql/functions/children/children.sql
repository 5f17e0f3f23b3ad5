-- Child tasks. A child is an operation on the built-in tool holdfast.task, with the input as its request and the options as
-- its declaration. It is `dispatching`, without a claim that could expire, for as long as the child runs. Internal.
-- The three *_children functions apply follow-ups that the caller has locked, and skip rows that are locked elsewhere.
-- o_done: the finished follow-ups. o_runs: runs that may have become ready.

-- run_parent: {task_id, run_id, operation_id} of the latest parent run, or NULL.
CREATE OR REPLACE FUNCTION @schema@.run_parent(p_run_id uuid) RETURNS jsonb
LANGUAGE sql STABLE AS $$
    SELECT jsonb_build_object('task_id', r.task_id, 'run_id', r.run_id, 'operation_id', c.operation_id)
    FROM @schema@.child_runs c JOIN @schema@.agent_runs r ON r.run_id = c.parent_run_id
    WHERE c.run_id = p_run_id ORDER BY r.created_at DESC LIMIT 1
$$;

-- child_retry_warning: a reason if the run belongs to a child task that is not detached. The parent's operation
-- settles once, with the result of the run that it started, unless that stops its key or is still open.
CREATE OR REPLACE FUNCTION @schema@.child_retry_warning(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.reason('parent_misses_retry', c.parent_run_id::text)
            FROM @schema@.child_runs c
            WHERE c.run_id IN (p_run_id, (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id))
              AND NOT EXISTS (SELECT FROM @schema@.flow_stops s WHERE s.run_id = p_run_id AND s.state = 'stopped')
              AND (SELECT r.status <> 'running' OR c.run_id <> p_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
              AND (SELECT NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
                   FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id)
            ORDER BY c.parent_run_id DESC LIMIT 1);
END $$;

-- lock_parents: the follow-ups whose operation and parent run could be locked.
CREATE OR REPLACE FUNCTION @schema@.lock_parents(p_ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN ARRAY(SELECT q.id FROM @schema@.child_requests(p_ids) q
                 CROSS JOIN LATERAL (SELECT FROM @schema@.agent_runs r WHERE r.run_id = q.parent_run_id
                                     FOR NO KEY UPDATE SKIP LOCKED) r
                 CROSS JOIN LATERAL (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = q.operation_id
                                     FOR NO KEY UPDATE SKIP LOCKED) o);
END $$;

-- existing_child_action: what a retried parent does with the child of an earlier run. Retrying the child in its own chain,
-- instead of starting a new task, keeps its completed effects from being repeated. Locks the child's task and last run.
-- Returns attach, retry, resume, or NULL to wait. For a child that has continued, also restart and refuse: its last link cannot
-- take a changed request, and its earlier links cannot be adopted.
CREATE OR REPLACE FUNCTION @schema@.existing_child_action(p_operation_id text, p_last_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c record;
    p record;
BEGIN
    SELECT r.tenant_id, r.task_id, r.status, r.created_at, @schema@.is_later_link(r.first_run_id) AS continued INTO c FROM @schema@.agent_runs r
    WHERE r.run_id = p_last_run_id FOR NO KEY UPDATE SKIP LOCKED;
    PERFORM FROM @schema@.agent_tasks k
    WHERE k.tenant_id = c.tenant_id AND k.task_id = c.task_id AND k.active_run_id = p_last_run_id FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    SELECT NOT z.fresh AND o.request_digest = (SELECT e.request_digest FROM @schema@.operations_of_chain(r.first_run_id, o.step_id) e
                                               WHERE e.remote_id = c.task_id ORDER BY e.created_at DESC LIMIT 1) AS same,
           EXISTS (SELECT FROM @schema@.run_events h WHERE h.run_id = r.run_id AND h.detail ? 'resumed_from' OFFSET 0) AS resumed,
           z.fresh
    INTO p
    FROM @schema@.tool_operations o LEFT JOIN @schema@.agent_runs r ON r.run_id = o.run_id
    CROSS JOIN LATERAL (SELECT r.fresh OR c.created_at < @schema@.fresh_since(r.first_run_id)) AS z(fresh) WHERE o.operation_id = p_operation_id;
    RETURN CASE WHEN @schema@.rolling_back(p_last_run_id) THEN NULL
                WHEN c.status = 'succeeded' AND EXISTS (SELECT FROM @schema@.started_by(p_last_run_id) o, @schema@.call_undo(o) u
                                                        WHERE u.undo_state <> 'stands') THEN NULL -- until renew_events() replaces it
                WHEN p.same AND c.status IN ('pending', 'running', 'succeeded')
                     AND NOT EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = p_last_run_id)
                     AND NOT (c.status = 'succeeded' AND @schema@.changed_below(p_last_run_id)) THEN 'attach'
                WHEN c.status IN ('pending', 'running') OR @schema@.in_doubt_before(p_last_run_id) IS NOT NULL THEN NULL
                WHEN c.continued AND p.fresh THEN 'restart'
                WHEN c.continued AND p.same IS NOT TRUE THEN 'refuse'
                WHEN p.same AND p.resumed AND NOT @schema@.checkpoint_is_undone(p_last_run_id) THEN 'resume'
                ELSE 'retry' END;
END $$;

-- may_start_child: whether the handler admits the tenant. An event that is an undo is exempt.
CREATE OR REPLACE FUNCTION @schema@.may_start_child(p_operation_id text, p_tenant text, p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT @schema@.admits_tenant(g.declaration, p_tenant) FROM @schema@.registry g
        WHERE g.kind = 'handler' AND g.name = p_handler) IS NOT FALSE THEN
        RETURN true;
    END IF;
    RETURN (SELECT o.compensates IS NOT NULL FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id);
END $$;

-- start_children: p_run_ids, p_places and p_inputs are parallel to p_ids; see followups_apply().
CREATE OR REPLACE FUNCTION @schema@.start_children(p_ids bigint[], p_run_ids uuid[], p_places text[], p_inputs jsonb[],
    OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_locked  bigint[] := @schema@.lock_parents(p_ids);
    v_actions text[];  -- parallel to o_done
    v_started bigint[];
    n         record;  -- the runs to create
    t         timestamptz;
BEGIN
    PERFORM @schema@.renew_events(v_locked) WHERE EXISTS (SELECT FROM @schema@.flow_policies p WHERE p.entity);
    SELECT array_agg(d.id), array_agg(d.action), array_agg(d.id) FILTER (WHERE d.action <> 'obsolete')
    INTO o_done, v_actions, v_started
    FROM (SELECT q.id, CASE
              WHEN q.status <> 'prepared' THEN 'obsolete'
              WHEN p_places[i.n] <> 'run/' || coalesce(q.first_run_id, p_run_ids[i.n]) || '/input' THEN NULL
              WHEN NOT EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = q.options ->> 'handler')
                  THEN 'reject'
              WHEN q.last_run_id IS NULL
                  THEN CASE WHEN @schema@.may_start_child(q.operation_id, q.tenant_id, q.options ->> 'handler')
                            THEN 'create' ELSE 'reject' END
              ELSE @schema@.existing_child_action(q.operation_id, q.last_run_id) END AS action
          FROM @schema@.child_requests(v_locked) q, array_position(p_ids, q.id) AS i(n) OFFSET 0) d
    WHERE d.action IS NOT NULL;
    t := clock_timestamp();

    SELECT array_agg(p_run_ids[d.n]) AS run_ids, array_agg(d.tenant_id) AS tenants, array_agg(d.task_id) AS tasks,
           array_agg(CASE WHEN d.first_run_id IS NOT NULL THEN d.last_run_id END) AS prevs,
           array_agg(d.last_run_id) AS lasts, array_agg(d.source) AS sources,
           array_agg(@schema@.make_run(p_run_ids[d.n], d.tenant_id, d.task_id, d.options ->> 'handler',
               p_priority => coalesce((d.options ->> 'priority')::integer, d.priority),
               p_max_attempts => (d.options ->> 'max_attempts')::integer,
               p_deadline => t + (d.options ->> 'deadline_ms')::bigint * interval '1 millisecond',
               p_first => d.first_run_id, p_prev => CASE WHEN d.first_run_id IS NOT NULL THEN d.last_run_id END,
               p_fresh => d.fresh AND d.first_run_id IS NOT NULL,
               p_input => CASE WHEN @schema@.is_later_link(d.first_run_id)
                               THEN (SELECT @schema@.whole_input(x.input, x.input_parts) FROM @schema@.run_data x
                                     WHERE x.run_id = d.last_run_id)
                               ELSE p_inputs[d.n] END,
               p_labels => coalesce(d.labels || (d.options -> 'labels'), d.options -> 'labels', d.labels),
               p_traceparent => d.traceparent, p_tracestate => d.tracestate,
               p_detail => jsonb_strip_nulls(jsonb_build_object('parent_run_id', d.parent_run_id,
                                                                'resumed_from', d.source)))) AS runs,
           array_agg(p_run_ids[d.n]) FILTER (WHERE (SELECT NOT p.fresh AND (p.prev_run_id IS NOT NULL OR p.below_retry)
                                                    FROM @schema@.agent_runs p WHERE p.run_id = d.parent_run_id)) AS below_retry,
           array_agg(d.options ->> 'concurrency_key') AS keys, array_agg((d.options ->> 'concurrency_limit')::integer) AS limits
    INTO n
    FROM (SELECT q.*, array_position(p_ids, q.id) AS n, x.labels, x.traceparent, x.tracestate,
                 CASE WHEN v_actions[array_position(o_done, q.id)] = 'resume' THEN @schema@.resume_source(q.last_run_id) END AS source
          FROM @schema@.child_requests(v_started) q LEFT JOIN @schema@.run_data x ON x.run_id = q.parent_run_id
          WHERE v_actions[array_position(o_done, q.id)] IN ('create', 'retry', 'resume', 'restart') ORDER BY q.id) d;
    INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id)
    SELECT u.tenant_id, u.task_id, u.run_id FROM unnest(n.tenants, n.tasks, n.run_ids, n.lasts) AS u(tenant_id, task_id, run_id, prev)
    WHERE u.prev IS NULL ORDER BY 1, 2;
    PERFORM @schema@.create_runs(t, n.runs);
    PERFORM @schema@.rewind_for_retry(n.prevs) WHERE v_actions && '{retry,resume}';
    PERFORM @schema@.resume_runs(t, n.run_ids, n.sources) WHERE 'resume' = ANY (v_actions);
    PERFORM @schema@.inherit_sides(n.runs) WHERE EXISTS (SELECT FROM @schema@.builds b WHERE b.percent > 0);
    PERFORM @schema@.queue_by_key(n.run_ids, n.keys, n.limits);
    PERFORM @schema@.delay_starts(n.run_ids) WHERE v_actions && '{retry,resume,restart}';
    UPDATE @schema@.agent_runs r SET below_retry = true WHERE r.run_id = ANY (n.below_retry);
    PERFORM @schema@.apply_waiting(t, n.tenants, n.tasks, n.run_ids);
    o_runs := n.run_ids || @schema@.link_children(t, v_started,
        ARRAY(SELECT u.id FROM unnest(o_done, v_actions) AS u(id, action) WHERE u.action IN ('reject', 'refuse')),
        ARRAY(SELECT u.id FROM unnest(o_done, v_actions) AS u(id, action) WHERE u.action = 'refuse'));
END $$;

-- link_children: ties the operations of p_ids to the last runs of their child tasks. Detached children and p_rejected are
-- settled at once. The latter have a handler that is unknown or does not admit their tenant or, if they are in p_continued,
-- a changed request. Returns the parents that woke.
CREATE OR REPLACE FUNCTION @schema@.link_children(p_t timestamptz, p_ids bigint[], p_rejected bigint[], p_continued bigint[])
RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    l record;
BEGIN
    SELECT array_agg(q.operation_id) AS ids, array_agg(CASE WHEN q.id <> ALL (p_rejected) THEN q.task_id END) AS tasks INTO l
    FROM @schema@.child_requests(p_ids) q;
    UPDATE @schema@.tool_operations o
    SET status = 'dispatching', attempts = 1, first_sent_at = p_t, remote_id = l.tasks[array_position(l.ids, o.operation_id)],
        revision = o.revision + 1, updated_at = p_t
    WHERE o.operation_id = ANY (l.ids);
    WITH linked AS (
        INSERT INTO @schema@.child_runs (operation_id, parent_run_id, run_id, stopped)
        SELECT q.operation_id, q.parent_run_id, q.last_run_id, nullif(@schema@.is_spawn(q.options), false)
        FROM @schema@.child_requests(p_ids) q WHERE q.id <> ALL (p_rejected)
        RETURNING operation_id, run_id)
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'settle_child', c.operation_id, split_part(c.operation_id, '/', 1) FROM linked c
    WHERE (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = c.run_id) NOT IN ('pending', 'running');
    RETURN (SELECT @schema@.settle_operations(p_t, array_agg(q.operation_id),
                array_agg(CASE WHEN q.id = ANY (p_rejected) THEN 'failed_final' ELSE 'succeeded' END), NULL,
                array_agg(CASE WHEN q.id = ANY (p_continued) THEN jsonb_build_object('reason', 'child_continued', 'detail',
                    'the child has continued as new, so its request cannot change; raise effect_version to start another child')
                               WHEN q.id = ANY (p_rejected)
                                    AND NOT @schema@.may_start_child(q.operation_id, q.tenant_id, q.options ->> 'handler')
                                   THEN jsonb_build_object('reason', 'tenant_not_allowed',
                                                           'detail', @schema@.tenant_refusal(q.tenant_id, q.options ->> 'handler'))
                               WHEN q.id = ANY (p_rejected) THEN jsonb_build_object('reason', 'unknown_handler',
                    'detail', format('no pod has declared the handler "%s"', q.options ->> 'handler')) END), NULL)
            FROM @schema@.child_requests(p_ids) q WHERE q.id = ANY (p_rejected) OR q.options -> 'detached' = 'true');
END $$;

-- settle_children: p_results, parallel to p_ids, are the outputs or failures of children that have ended.
-- A failure is held back until the child's undos have been sent, because the parent may go on to do the same work.
CREATE OR REPLACE FUNCTION @schema@.settle_children(p_ids bigint[], p_results jsonb[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH held AS (
        UPDATE @schema@.followups f SET due_at = (SELECT @schema@.next_undo_check(c.run_id) FROM @schema@.child_runs c WHERE c.operation_id = f.subject)
        WHERE f.id = ANY (p_ids)
          AND (SELECT r.status <> 'succeeded' AND @schema@.may_send_undos(r.run_id) FROM @schema@.agent_runs r
               WHERE r.run_id = (SELECT c.run_id FROM @schema@.child_runs c WHERE c.operation_id = f.subject))
        RETURNING f.id)
    SELECT ARRAY(SELECT u.id FROM unnest(p_ids) AS u(id) WHERE u.id NOT IN (SELECT h.id FROM held h)) INTO o_done;
    -- A parent that has cancelled its child goes on to clean up after it.
    o_done := ARRAY(SELECT f.id FROM @schema@.followups f WHERE f.id = ANY (o_done)
                      AND (SELECT @schema@.is_stopping(c.run_id) FROM @schema@.child_runs c
                           WHERE c.operation_id = f.subject AND c.cancel_requested) IS NOT TRUE);
    o_done := @schema@.lock_parents(o_done);
    -- The parent takes over the effects that a retried child has not reached.
    UPDATE @schema@.agent_runs p SET reached_all = NULL
    WHERE p.run_id = ANY (ARRAY(
        SELECT q.parent_run_id FROM @schema@.child_requests(o_done) q
        CROSS JOIN LATERAL (SELECT x FROM @schema@.agent_runs x WHERE x.run_id = q.last_run_id AND num_nulls(x.prev_run_id) = 0 OFFSET 0) AS c(run)
        WHERE EXISTS (SELECT FROM @schema@.unreached_effects(c.run, NULL, '-infinity', 1))));
    SELECT @schema@.settle_operations(clock_timestamp(), array_agg(q.operation_id),
               array_agg(CASE r.status WHEN 'succeeded' THEN 'succeeded' ELSE 'failed_final' END), NULL,
               array_agg(p_results[array_position(p_ids, q.id)]), NULL)
    INTO o_runs
    FROM @schema@.child_requests(o_done) q
    LEFT JOIN @schema@.child_runs c ON c.operation_id = q.operation_id
    LEFT JOIN @schema@.agent_runs r ON r.run_id = c.run_id
    WHERE q.status = 'dispatching';
    PERFORM @schema@.mark_stopped(ARRAY(SELECT f.subject FROM @schema@.followups f WHERE f.id = ANY (o_done)));
END $$;

-- request_child_cancels: a locked run cancels these of its children. It can be repeated. True if it queued a follow-up.
-- Locks: operations.
CREATE OR REPLACE FUNCTION @schema@.request_child_cancels(t timestamptz, p_run_id uuid, p_steps text[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_unstarted text[];
    v_started   text[];
BEGIN
    SELECT array_agg(o.operation_id) FILTER (WHERE o.status = 'prepared'), array_agg(o.operation_id) FILTER (WHERE o.status = 'dispatching')
    INTO v_unstarted, v_started
    FROM (SELECT x.operation_id, x.status FROM @schema@.tool_operations x
          WHERE x.run_id = p_run_id AND x.step_id = ANY (p_steps) AND x.tool_name = 'holdfast.task' AND x.compensates IS NULL
          ORDER BY x.operation_id || '' FOR NO KEY UPDATE) o;
    IF v_unstarted IS NOT NULL THEN
        PERFORM @schema@.cancel_operations(t, v_unstarted);
        PERFORM @schema@.wake_runs(ARRAY[p_run_id], t) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.wait_mode IS NULL;
    END IF;
    WITH marked AS (UPDATE @schema@.child_runs c SET cancel_requested = true
                    WHERE c.operation_id = ANY (v_started) AND c.cancel_requested IS NULL RETURNING c.operation_id)
    INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT 'cancel_child', m.operation_id, split_part(m.operation_id, '/', 1) FROM marked m;
    RETURN FOUND;
END $$;

CREATE OR REPLACE FUNCTION @schema@.cancel_children(p_ids bigint[], OUT o_done bigint[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids    bigint[];
    v_runs   uuid[];
    v_locked uuid[];
    v_asked  uuid[];
    v_later  uuid[];
BEGIN
    SELECT array_agg(f.id), array_agg(c.run_id), array_agg(c.run_id) FILTER (WHERE c.cancel_requested) INTO v_ids, v_runs, v_asked
    FROM @schema@.followups f LEFT JOIN @schema@.child_runs c ON c.operation_id = f.subject WHERE f.id = ANY (p_ids);
    -- Only the first try of a follow-up starts a replay.
    PERFORM @schema@.start_last_replays(array_agg(c.run_id))
    FROM @schema@.followups f JOIN @schema@.child_runs c ON c.operation_id = ANY (ARRAY[f.subject])
    WHERE f.id = ANY (p_ids) AND f.due_at = '-infinity';
    v_later := @schema@.replaying_runs(v_runs);
    v_locked := @schema@.endable_runs(ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                                            WHERE r.run_id = ANY (v_runs) AND r.run_id <> ALL (v_later)
                                            FOR NO KEY UPDATE SKIP LOCKED));
    PERFORM @schema@.cancel_runs(clock_timestamp(), array_agg(r.run_id),
        array_agg(CASE WHEN r.run_id = ANY (v_asked) THEN 'the parent run cancelled it' ELSE 'the parent run ended' END), NULL)
    FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_locked) AND r.status IN ('pending', 'running');
    PERFORM @schema@.skip_task(k.tenant_id, k.task_id) FROM @schema@.flow_stops s
    CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_tasks x WHERE x.tenant_id = s.tenant_id AND x.task_id = s.task_id
                        FOR NO KEY UPDATE SKIP LOCKED) k
    WHERE s.run_id = ANY (v_locked);
    -- A child that continued or was retried before it was locked is cancelled in the next round.
    o_done := ARRAY(SELECT u.id FROM unnest(v_ids, v_runs) AS u(id, run_id)
                    WHERE u.run_id = ANY (v_locked) AND @schema@.current_run(u.run_id) = u.run_id
                      AND EXISTS (SELECT FROM @schema@.child_runs c WHERE c.run_id = u.run_id OFFSET 0)
                      AND NOT EXISTS (SELECT FROM @schema@.flow_stops s WHERE s.run_id = u.run_id AND s.state = 'stopped' OFFSET 0));
END $$;
