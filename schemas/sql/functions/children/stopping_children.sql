-- Finds the descendants for which the successor of an ended run waits, without reading those that are over. Internal.
--
-- child_runs.stopped is true once the child and its descendants can do nothing more for that parent. It is false if it
-- must never become true, and otherwise NULL. A child without the mark is only read again, so marking is optional.

-- unstopped_runs: a run and its unmarked descendants that are not detached, with the status of the parent's operation.
-- p_statuses, unless NULL, limits the search to such operations. It is inlined, so a caller can stop early.
CREATE OR REPLACE FUNCTION @schema@.unstopped_runs(p_run_id uuid, p_statuses text[])
RETURNS TABLE (run_id uuid, status text)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE tree(id, status) AS (
        SELECT p_run_id, NULL::text
        UNION
        SELECT @schema@.current_run(c.run_id), o.status FROM tree n
        CROSS JOIN LATERAL (SELECT x.operation_id, x.run_id FROM @schema@.child_runs x
                            WHERE x.parent_run_id = n.id AND x.stopped IS NOT TRUE OFFSET 0) c
        CROSS JOIN LATERAL (SELECT x.status, x.detached OR @schema@.is_spawn(x.declaration) AS detached
                            FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
        WHERE NOT o.detached AND (p_statuses IS NULL OR o.status = ANY (p_statuses)))
    SELECT n.id, n.status FROM tree n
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
                   ELSE (SELECT @schema@.may_execute(l, clock_timestamp()) FROM @schema@.worker_leases l
                         WHERE l.run_id = n.run_id)
                        OR @schema@.sending_undos(n.run_id) END);
END $$;

-- has_stopped: whether a run has ended, and neither it nor a descendant has code, undos or a hook to wait for.
CREATE OR REPLACE FUNCTION @schema@.has_stopped(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_bitmapscan = off AS $$
BEGIN
    RETURN (SELECT r.status NOT IN ('pending', 'running') AND (r.status = 'cancelled' AND r.has_hook) IS NOT TRUE
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
       AND (SELECT l.owner IS NULL AND l.lingering IS NULL FROM @schema@.worker_leases l WHERE l.run_id = p_run_id)
       AND (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = p_run_id) IS NOT TRUE
       AND NOT EXISTS (SELECT FROM @schema@.child_runs c WHERE c.parent_run_id = p_run_id AND c.stopped IS NOT TRUE);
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
            UPDATE @schema@.child_runs x SET stopped = true
            WHERE x.operation_id = ANY (ARRAY(
                SELECT c.operation_id FROM @schema@.child_runs c
                WHERE c.operation_id = ANY (p_operation_ids) AND c.stopped IS NULL
                  AND @schema@.has_stopped(@schema@.current_run(c.run_id))
                FOR NO KEY UPDATE SKIP LOCKED))
            RETURNING x.parent_run_id)
        SELECT array_agg(DISTINCT m.parent_run_id) INTO v_parents FROM marked m;
        p_operation_ids := ARRAY(
            SELECT c.operation_id FROM @schema@.child_runs c
            WHERE c.run_id = ANY (v_parents) AND (SELECT o.status <> 'dispatching' FROM @schema@.tool_operations o
                                                  WHERE o.operation_id = c.operation_id));
    END LOOP;
END $$;

-- unmark_stopped: for an ended run that an operator rolls back. Locks: child_runs, from the run upwards.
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
