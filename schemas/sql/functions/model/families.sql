-- A family is a chain with its children and their descendants.

-- started_by: the latest operation that has the run's chain as its child, if there is one.
CREATE OR REPLACE FUNCTION @schema@.started_by(p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT o.* FROM @schema@.agent_runs r CROSS JOIN @schema@.chain_of(r.first_run_id) AS h(run_id)
    CROSS JOIN LATERAL (SELECT x.operation_id FROM @schema@.child_runs x WHERE x.run_id = h.run_id OFFSET 0) c
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
    WHERE r.run_id = p_run_id ORDER BY o.created_at DESC LIMIT 1;
END $$;

-- adopted_child: the task that an operator or renew_events() has made the child of this step; NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.adopted_child(p_first_run_id uuid, p_step text, p_version integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT x.remote_id FROM @schema@.operations_of_chain(p_first_run_id, p_step) x
            WHERE x.effect_version = p_version AND x.tool_name = 'holdfast.task' AND x.remote_id IS NOT NULL
              AND (x.approval = 'approved' OR @schema@.is_event(x.tool_name, x.declaration))
            ORDER BY x.created_at DESC LIMIT 1);
END $$;

-- family_of: TENANT/TASK of a task's topmost ancestor, or TENANT/RUN while the task of that run is unknown. Batches count as one
-- task, because their members can come back in other batches.
CREATE OR REPLACE FUNCTION @schema@.family_of(p_tenant text, p_task text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_parent uuid;
    v_seen   uuid[] := '{}';
BEGIN
    WHILE p_task ^@ 'child:' LOOP
        v_parent := @schema@.as_uuid(split_part(p_task, ':', 2));
        EXIT WHEN v_parent IS NULL OR v_parent = ANY (v_seen);
        v_seen := v_seen || v_parent;
        p_task := coalesce((SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = v_parent),
                           (SELECT l.task_id FROM @schema@.lost_runs l WHERE l.run_id = v_parent), v_parent::text);
    END LOOP;
    RETURN p_tenant || '/' || CASE WHEN p_task ^@ 'batch:' THEN 'batch:' ELSE p_task END;
END $$;

CREATE OR REPLACE FUNCTION @schema@.hook_task_id(p_run_id uuid) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN 'failure:' || p_run_id::text;

-- child_task_id: the same for every run of the parent's retry chain.
CREATE OR REPLACE FUNCTION @schema@.child_task_id(p_first_run_id uuid, p_step text, p_version integer) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN 'child:' || p_first_run_id::text || ':' || p_step || ':' || p_version::text;

-- child_requests: for each follow-up, the operation, its run, and the child's last run if the child task exists.
-- LEFT JOIN fixes the join order, so that each table is read by key. As a plain join, the task could be read by tenant alone.
CREATE OR REPLACE FUNCTION @schema@.child_requests(p_ids bigint[])
RETURNS TABLE (id bigint, operation_id text, status text, options jsonb, parent_run_id uuid, tenant_id text, priority integer,
    fresh boolean, task_id text, last_run_id uuid, first_run_id uuid)
LANGUAGE sql STABLE AS $$
    SELECT f.id, o.operation_id, o.status, o.declaration, r.run_id, r.tenant_id, r.priority, z.fresh,
           n.task_id, c.run_id,
           -- A fresh parent starts a child that has continued from its beginning, in a new chain.
           CASE WHEN NOT (z.fresh AND @schema@.is_later_link(c.first_run_id)) THEN c.first_run_id END
    FROM @schema@.followups f
    LEFT JOIN @schema@.tool_operations o ON o.operation_id = f.subject
    LEFT JOIN @schema@.agent_runs r ON r.run_id = o.run_id
    LEFT JOIN LATERAL (SELECT coalesce(CASE WHEN r.prev_run_id IS NOT NULL THEN @schema@.adopted_child(r.first_run_id, o.step_id, o.effect_version) END,
                                       @schema@.child_task_id(r.first_run_id, o.step_id, o.effect_version)) OFFSET 0) AS n(task_id) ON true
    LEFT JOIN LATERAL (SELECT x.active_run_id FROM @schema@.agent_tasks x WHERE x.tenant_id = r.tenant_id
                       AND x.task_id = n.task_id OFFSET 0) k ON true
    LEFT JOIN @schema@.agent_runs c ON c.run_id = k.active_run_id
    LEFT JOIN LATERAL (SELECT r.fresh OR (c.run_id IS NOT NULL AND c.created_at < @schema@.fresh_since(r.first_run_id)) OFFSET 0) AS z(fresh) ON true
    WHERE f.id = ANY (p_ids) OFFSET 0
$$;

-- unstopped_runs: a run and its unmarked descendants that are not detached, with the status of the parent's operation.
-- p_statuses, unless NULL, limits the search to such operations. p_hooks adds those that await a hook.
-- It is inlined, so a caller can stop early.
CREATE OR REPLACE FUNCTION @schema@.unstopped_runs(p_run_id uuid, p_statuses text[], p_hooks boolean DEFAULT false)
RETURNS TABLE (run_id uuid, status text)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE tree(id, status) AS (
        SELECT p_run_id, NULL::text
        UNION
        SELECT @schema@.current_run(c.run_id), o.status FROM tree n
        CROSS JOIN LATERAL (SELECT x.operation_id, x.run_id FROM @schema@.child_runs x
                            WHERE x.parent_run_id = n.id AND x.stopped IS NOT TRUE
                            UNION ALL
                            SELECT x.operation_id, x.run_id FROM @schema@.child_runs x
                            WHERE p_hooks AND x.parent_run_id = n.id AND x.awaits_hook OFFSET 0) c
        CROSS JOIN LATERAL (SELECT x.status, x.detached OR @schema@.is_spawn(x.declaration) AS detached
                            FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
        WHERE NOT o.detached AND (p_statuses IS NULL OR o.status = ANY (p_statuses)))
    SELECT n.id, n.status FROM tree n
$$;

-- child_cancellations: the follow-ups that cancel an ended run's children, from the operation p_from on. After a page,
-- one of the kind cancel_children stands for the rest. It has no tenant, so it does not wait behind that page.
CREATE OR REPLACE FUNCTION @schema@.child_cancellations(p_run_id uuid, p_from text)
RETURNS TABLE (kind text, subject text, tenant_id text)
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN c.in_page THEN 'cancel_child' ELSE 'cancel_children' END, c.id,
           CASE WHEN c.in_page THEN split_part(c.id, '/', 1) END
    FROM (SELECT x.operation_id AS id, row_number() OVER (ORDER BY x.operation_id || '') <= 500 AS in_page
          FROM @schema@.child_runs x
          WHERE x.parent_run_id = p_run_id AND x.stopped IS NOT TRUE AND x.operation_id || '' >= p_from
          ORDER BY x.operation_id || '' LIMIT 501) c
    WHERE NOT c.in_page OR (SELECT o.status = 'dispatching' AND NOT o.detached FROM @schema@.tool_operations o
                            WHERE o.operation_id = c.id)
$$;

-- has_many_open_children: whether more than a page of descendants have yet to be settled. After the end of the run,
-- follow-ups cancel and settle them all, so a caller waits for that instead of reading them at every poll.
CREATE OR REPLACE FUNCTION @schema@.has_many_open_children(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.unstopped_runs(p_run_id, '{dispatching}') OFFSET @schema@.rollback_page() + 1);
END $$;

-- has_stopping_child: whether a descendant that ends with this run can still execute or send undos.
-- One that is queued for a key does not count, because it may be waiting for this run's.
CREATE OR REPLACE FUNCTION @schema@.has_stopping_child(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF @schema@.has_many_open_children(p_run_id) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM @schema@.unstopped_runs(p_run_id, NULL) n
        WHERE n.run_id <> p_run_id
          AND CASE WHEN (SELECT r.status IN ('pending', 'running') FROM @schema@.agent_runs r WHERE r.run_id = n.run_id)
                   THEN (SELECT k.state = 'waiting' FROM @schema@.keyed_runs k WHERE k.run_id = n.run_id) IS NOT TRUE
                   ELSE (SELECT @schema@.may_execute_now(l) FROM @schema@.worker_leases l
                         WHERE l.run_id = n.run_id)
                        OR @schema@.sending_undos(n.run_id) END);
END $$;

-- open_descendants: the run and up to 1000 of the open runs below it.
CREATE OR REPLACE FUNCTION @schema@.open_descendants(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE STRICT @plan_batch@ AS $$
BEGIN
    RETURN ARRAY(WITH RECURSIVE tree(id) AS (
                     SELECT p_run_id
                     UNION SELECT c.run_id FROM tree JOIN @schema@.child_runs c ON c.parent_run_id = tree.id
                           WHERE (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = c.run_id))
                 SELECT id FROM tree LIMIT 1001);
END $$;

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

-- changed_below: whether, since this run ended, it or a task below it was retried, or an operator corrected or undid a call.
CREATE OR REPLACE FUNCTION @schema@.changed_below(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_ended timestamptz := (SELECT r.updated_at FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN EXISTS (
        SELECT FROM @schema@.runs_of_chains(@schema@.chain_family(p_run_id)) r
        WHERE (r.prev_run_id IS NOT NULL AND r.created_at > v_ended)
           OR EXISTS (SELECT FROM @schema@.tool_operations o
                      CROSS JOIN LATERAL (SELECT * FROM @schema@.operation_evidence x WHERE x.operation_id = o.operation_id OFFSET 0) e
                      WHERE o.run_id = r.run_id AND e.at > v_ended
                        AND ((e.kind = 'manual' AND (e.detail ->> 'verb' = 'correct' OR e.detail ->> 'before' = 'stands'))
                             OR (e.kind = 'undone_by' AND e.detail ->> 'by' <> 'on_cancel')
                             OR (e.kind = 'rollback' AND NOT e.detail ? 'rollback_of')) OFFSET 0));
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_stale_child(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.tool_name <> 'holdfast.task' OR o.status <> 'succeeded' OR @schema@.is_spawn(o.declaration)
       OR @schema@.is_event(o.tool_name, o.declaration) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM @schema@.child_runs c
                   WHERE c.operation_id = coalesce(o.adopted_from, o.operation_id) AND @schema@.changed_below(c.run_id));
END $$;
