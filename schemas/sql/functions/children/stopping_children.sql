-- Finds the descendants for which the successor of an ended run waits, without reading those that are over. Internal.
--
-- child_runs.stopped is true once the child and its descendants can do nothing more for that parent. It is false if it
-- must never become true, and otherwise NULL. A child without the mark is only read again, so marking is optional.
-- A stopped child keeps the mark awaits_hook until the hooks of its cancellation, and of those below, have succeeded.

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
