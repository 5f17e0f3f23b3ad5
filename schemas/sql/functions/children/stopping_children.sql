-- Finds the descendants for which the successor of an ended run waits, without reading those that are over. Internal.
--
-- child_runs.stopped is true once the child and its descendants can do nothing more for that parent. It is false if it
-- must never become true, and otherwise NULL. A child without the mark is only read again, so marking is optional.
-- A stopped child keeps the mark awaits_hook until the hooks of its cancellation, and of those below, have succeeded.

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

-- queue_cancellations: applies locked cancel_children follow-ups, up to four so that the statement stays short.
-- Returns those.
CREATE OR REPLACE FUNCTION @schema@.queue_cancellations(p_ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT c.* FROM (SELECT x.subject FROM @schema@.followups x WHERE x.id = ANY (p_ids[:4]) OFFSET 0) f,
                    @schema@.child_cancellations(split_part(f.subject, '/', 2)::uuid, f.subject) c;
    RETURN p_ids[:4];
END $$;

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

-- has_stopped: whether a run has ended, and neither it nor a descendant has code or undos to wait for.
CREATE OR REPLACE FUNCTION @schema@.has_stopped(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
BEGIN
    RETURN (SELECT r.status NOT IN ('pending', 'running') FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
       AND (SELECT l.owner IS NULL AND l.lingering IS NULL FROM @schema@.worker_leases l WHERE l.run_id = p_run_id)
       AND (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = p_run_id) IS NOT TRUE
       AND NOT EXISTS (SELECT FROM @schema@.child_runs c WHERE c.parent_run_id = p_run_id AND c.stopped IS NOT TRUE);
END $$;

-- awaits_hook: the value of that mark for a child that has stopped.
CREATE OR REPLACE FUNCTION @schema@.awaits_hook(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
BEGIN
    RETURN (SELECT CASE WHEN r.status = 'cancelled' AND r.has_hook
                        THEN NOT @schema@.hook_has_succeeded(r.tenant_id, r.run_id) ELSE false END
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
        OR EXISTS (SELECT FROM @schema@.child_runs c WHERE c.parent_run_id = p_run_id AND c.awaits_hook);
END $$;

-- settled_starts: the settled operations that started these runs as children.
CREATE OR REPLACE FUNCTION @schema@.settled_starts(p_run_ids uuid[]) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT c.operation_id FROM @schema@.child_runs c
                 WHERE c.run_id = ANY (p_run_ids)
                   AND (SELECT o.status <> 'dispatching' FROM @schema@.tool_operations o
                        WHERE o.operation_id = c.operation_id));
END $$;

-- undo_tools_of: the tools that the family of a stopped child names for a rollback, so that a search for one can skip
-- the others. Any undo adds holdfast.task (see hook_rivals()), and an unmarked child adds *. NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.undo_tools_of(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT array_agg(DISTINCT n.tool) FILTER (WHERE n.tool <> '')
            FROM @schema@.agent_runs r, @schema@.chain_of(r.first_run_id) AS h(run_id), LATERAL (
                SELECT unnest(ARRAY[o.declaration ->> 'compensate_tool',
                                    CASE o.tool_name WHEN 'holdfast.undo' THEN 'holdfast.task' END])
                FROM @schema@.tool_operations o WHERE o.run_id = h.run_id
                UNION ALL
                SELECT unnest(CASE WHEN c.stopped THEN c.undo_tools ELSE '{*}' END)
                FROM @schema@.child_runs c WHERE c.parent_run_id = h.run_id OFFSET 0) AS n(tool)
            WHERE r.run_id = p_run_id);
END $$;

-- mark_stopped: marks those of these settled children that have stopped, and then the parents that waited for them.
-- Locks: child_runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.mark_stopped(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_parents uuid[];
BEGIN
    WHILE p_operation_ids <> '{}' LOOP
        WITH marked AS (
            UPDATE @schema@.child_runs x
            SET (stopped, awaits_hook, undo_tools) = (
                SELECT true, @schema@.awaits_hook(r.id), @schema@.undo_tools_of(r.id)
                FROM @schema@.current_run(x.run_id) AS r(id))
            WHERE x.operation_id = ANY (ARRAY(
                SELECT c.operation_id FROM @schema@.child_runs c
                WHERE c.operation_id = ANY (p_operation_ids)
                  AND CASE WHEN c.stopped IS NULL THEN @schema@.has_stopped(@schema@.current_run(c.run_id))
                           WHEN c.stopped AND c.awaits_hook
                               THEN NOT @schema@.awaits_hook(@schema@.current_run(c.run_id)) END
                FOR NO KEY UPDATE SKIP LOCKED))
            RETURNING x.parent_run_id)
        SELECT array_agg(DISTINCT m.parent_run_id) INTO v_parents FROM marked m;
        p_operation_ids := @schema@.settled_starts(v_parents);
    END LOOP;
END $$;

-- unmark_stopped: for an ended run that an operator rolls back or retries. Locks: child_runs, from the run upwards.
CREATE OR REPLACE FUNCTION @schema@.unmark_stopped(p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY[p_run_id];
BEGIN
    WHILE v_runs IS NOT NULL LOOP
        WITH unmarked AS (
            UPDATE @schema@.child_runs c SET stopped = false WHERE c.run_id = ANY (v_runs) AND c.stopped IS NOT FALSE
            RETURNING c.parent_run_id)
        SELECT array_agg(u.parent_run_id) INTO v_runs FROM unmarked u;
    END LOOP;
END $$;
