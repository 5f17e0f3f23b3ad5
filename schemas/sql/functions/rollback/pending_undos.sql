-- Keeps new work behind the undos, cancellation hook and code of an ended run, which could otherwise remove it. Internal.

-- may_send_undos: whether an ended run or a child that ends with it is sending undos. A child that is still to be cancelled counts,
-- because it can register one until then.
CREATE OR REPLACE FUNCTION @schema@.may_send_undos(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_run_id IS NULL THEN
        RETURN false;
    ELSIF @schema@.has_many_open_children(p_run_id) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM @schema@.unstopped_runs(p_run_id, '{dispatching}') n
        WHERE (n.run_id <> p_run_id
               AND (SELECT r.status IN ('pending', 'running') FROM @schema@.agent_runs r WHERE r.run_id = n.run_id))
           OR @schema@.sending_undos(n.run_id));
END $$;

-- unfinished_hook: the task ID of a hook that has yet to clean up after the cancellation of this run or a descendant, or NULL.
-- A hook without a task is still to be started, because it is never purged before its run.
CREATE OR REPLACE FUNCTION @schema@.unfinished_hook(p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT @schema@.hook_task_id(n.run_id)
            FROM @schema@.unstopped_runs(p_run_id, '{dispatching,unknown,failed_final,cancelled}', true) n
            CROSS JOIN LATERAL (SELECT x.tenant_id, x.has_hook, x.status FROM @schema@.agent_runs x WHERE x.run_id = n.run_id OFFSET 0) r
            WHERE r.has_hook AND r.status = 'cancelled'
              AND (SELECT h.status IN ('pending', 'running') OR (h.status <> 'succeeded' AND @schema@.is_stopping(h.run_id))
                   FROM @schema@.agent_runs h
                   WHERE h.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k
                                     WHERE k.tenant_id = r.tenant_id AND k.task_id = @schema@.hook_task_id(n.run_id))) IS NOT FALSE
            LIMIT 1);
END $$;

-- blocking_run: the ended run p_run_id if its successor must wait for its undos, its hook or, with p_code, its cancelled code.
-- A run that never started passes its own wait on. NULL if there is nothing to wait for.
CREATE OR REPLACE FUNCTION @schema@.blocking_run(p_run_id uuid, p_code boolean) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r record;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT x.status, x.commit_epoch, x.after_undos_of INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
        IF @schema@.may_send_undos(p_run_id)
           OR (r.status IN ('failed', 'cancelled') AND @schema@.unfinished_hook(p_run_id) IS NOT NULL)
           OR (p_code IS TRUE AND r.status = 'cancelled' AND (@schema@.is_stopping(p_run_id) OR @schema@.follows_executing_run(p_run_id))) THEN
            RETURN p_run_id;
        END IF;
        p_run_id := CASE WHEN r.commit_epoch IS NULL THEN r.after_undos_of END;
    END LOOP;
    RETURN NULL;
END $$;

-- note_pending_undos: sets after_undos_of and after_code for these new runs, whose locked tasks still name their previous runs.
CREATE OR REPLACE FUNCTION @schema@.note_pending_undos(p_items integer[], p_run_ids uuid[], p_tenants text[], p_tasks text[],
    p_join boolean[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    w         record;
    v_earlier uuid;
BEGIN
    FOR w IN SELECT p_run_ids[n] AS run_id, k.active_run_id AS previous,
                    p_join[n] OR (SELECT (r.after_code AND r.commit_epoch IS NULL) OR @schema@.handler_has(r.handler, @with_wait_for_cancelled@)
                                  FROM @schema@.agent_runs r WHERE r.run_id = k.active_run_id) AS code
             FROM unnest(p_items) n
             CROSS JOIN LATERAL (SELECT x.active_run_id FROM @schema@.agent_tasks x
                                 WHERE x.tenant_id = p_tenants[n] AND x.task_id = p_tasks[n] OFFSET 0) k
             WHERE k.active_run_id <> p_run_ids[n]
    LOOP
        v_earlier := @schema@.blocking_run(w.previous, w.code);
        CONTINUE WHEN v_earlier IS NULL;
        UPDATE @schema@.agent_runs r SET after_undos_of = v_earlier, after_code = w.code WHERE r.run_id = w.run_id;
    END LOOP;
END $$;

-- awaited_run: the earlier run that keeps this run from starting, or NULL.
CREATE OR REPLACE FUNCTION @schema@.awaited_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT @schema@.blocking_run(r.after_undos_of, r.after_code) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;

-- next_undo_check: when to look at the undos of an ended run again. An outage can stall many rollbacks, so the interval grows.
CREATE OR REPLACE FUNCTION @schema@.next_undo_check(p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE STRICT AS $$
BEGIN
    RETURN (SELECT clock_timestamp() + least(interval '50 milliseconds' + (clock_timestamp() - r.updated_at) / 8, interval '5 seconds')
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;
