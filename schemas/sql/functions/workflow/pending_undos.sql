-- Keeps new work behind the undos of an ended run, which could otherwise remove it. Internal.

-- may_send_undos: whether an ended run or a child that ends with it is sending undos. A child that is still to be cancelled counts,
-- because it can register one until then.
CREATE OR REPLACE FUNCTION @schema@.may_send_undos(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_run_id IS NULL THEN
        RETURN false;
    END IF;
    RETURN EXISTS (
        WITH RECURSIVE tree(id) AS (
            SELECT p_run_id
            UNION
            SELECT c.run_id FROM tree n
            CROSS JOIN LATERAL (SELECT x.run_id, x.operation_id FROM @schema@.child_runs x WHERE x.parent_run_id = n.id OFFSET 0) c
            WHERE (SELECT o.status = 'dispatching' AND NOT o.detached FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id))
        SELECT FROM tree n
        WHERE (n.id <> p_run_id AND (SELECT r.status IN ('pending', 'running') FROM @schema@.agent_runs r WHERE r.run_id = n.id))
           OR @schema@.sending_undos(n.id));
END $$;

-- note_pending_undos: sets after_undos_of for these new runs, whose locked tasks still name their previous runs.
-- A previous run that was itself waiting passes its wait on.
CREATE OR REPLACE FUNCTION @schema@.note_pending_undos(p_items integer[], p_run_ids uuid[], p_tenants text[], p_tasks text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    w record;
BEGIN
    FOR w IN SELECT p_run_ids[n] AS run_id,
                    (SELECT CASE WHEN @schema@.may_send_undos(r.run_id) THEN r.run_id
                                 WHEN @schema@.may_send_undos(r.after_undos_of) THEN r.after_undos_of END
                     FROM @schema@.agent_runs r WHERE r.run_id = k.active_run_id) AS earlier
             FROM unnest(p_items) n
             CROSS JOIN LATERAL (SELECT x.active_run_id FROM @schema@.agent_tasks x
                                 WHERE x.tenant_id = p_tenants[n] AND x.task_id = p_tasks[n] OFFSET 0) k
             WHERE k.active_run_id <> p_run_ids[n]
    LOOP
        CONTINUE WHEN w.earlier IS NULL;
        UPDATE @schema@.agent_runs r SET after_undos_of = w.earlier WHERE r.run_id = w.run_id;
    END LOOP;
END $$;

-- awaited_undos: the earlier run whose undos must be sent before this run starts, or NULL.
CREATE OR REPLACE FUNCTION @schema@.awaited_undos(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT CASE WHEN @schema@.may_send_undos(r.after_undos_of) THEN r.after_undos_of END FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;

-- next_undo_check: when to look at the undos of an ended run again. An outage can stall many rollbacks, so the interval grows.
CREATE OR REPLACE FUNCTION @schema@.next_undo_check(p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE STRICT AS $$
BEGIN
    RETURN (SELECT clock_timestamp() + least(interval '50 milliseconds' + (clock_timestamp() - r.updated_at) / 8, interval '5 seconds')
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;
