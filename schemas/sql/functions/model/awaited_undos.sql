-- The earlier run whose undos or failure hook a new run must wait for.

-- may_send_undos: returns whether an ended run, or a child that ends with it, is sending undos. A child that is still
-- to be cancelled counts, because it can register one until then.
CREATE OR REPLACE FUNCTION @schema@.may_send_undos(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_run_id IS NULL THEN
        RETURN false;
    ELSIF @schema@.has_many_open_children(p_run_id) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM @schema@.unstopped_runs(p_run_id, '{dispatching}') unstopped
        WHERE (unstopped.run_id <> p_run_id
               AND (SELECT run.status IN ('pending', 'running') FROM @schema@.agent_runs run
                    WHERE run.run_id = unstopped.run_id))
           OR @schema@.sending_undos(unstopped.run_id));
END $$;

-- unfinished_hook: returns the task ID of a hook that has yet to clean up after the cancellation of this run or of a
-- descendant, or NULL. A hook without a task is still to be started, because it is never purged before its run.
CREATE OR REPLACE FUNCTION @schema@.unfinished_hook(p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (
        SELECT @schema@.hook_task_id(unstopped.run_id)
        FROM @schema@.unstopped_runs(p_run_id, '{dispatching,unknown,failed_final,cancelled}', true) unstopped
        CROSS JOIN LATERAL (SELECT run.tenant_id, run.has_hook, run.status FROM @schema@.agent_runs run
                            WHERE run.run_id = unstopped.run_id OFFSET 0) ended
        WHERE ended.has_hook AND ended.status = 'cancelled'
          AND (SELECT hook.status IN ('pending', 'running')
                      OR (hook.status <> 'succeeded' AND @schema@.is_stopping(hook.run_id))
               FROM @schema@.agent_runs hook
               WHERE hook.run_id = (SELECT task.active_run_id FROM @schema@.agent_tasks task
                                    WHERE task.tenant_id = ended.tenant_id
                                      AND task.task_id = @schema@.hook_task_id(unstopped.run_id))) IS NOT FALSE
        LIMIT 1);
END $$;

-- blocking_run: returns the run that a successor of the ended run p_run_id must wait for, or NULL. That is p_run_id
-- itself while its undos or its hook are unfinished, or while its cancelled code may be executing. A run
-- that never started passes its own wait on.
CREATE OR REPLACE FUNCTION @schema@.blocking_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run record;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT run.status, run.commit_epoch, run.after_undos_of INTO v_run
        FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
        IF @schema@.may_send_undos(p_run_id)
           OR (v_run.status IN ('failed', 'cancelled') AND @schema@.unfinished_hook(p_run_id) IS NOT NULL)
           OR (v_run.status = 'cancelled'
               AND (@schema@.is_stopping(p_run_id) OR @schema@.follows_executing_run(p_run_id))) THEN
            RETURN p_run_id;
        END IF;
        p_run_id := CASE WHEN v_run.commit_epoch IS NULL THEN v_run.after_undos_of END;
    END LOOP;
    RETURN NULL;
END $$;

-- awaited_run: returns the earlier run that keeps this run from starting, or NULL.
CREATE OR REPLACE FUNCTION @schema@.awaited_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT @schema@.blocking_run(run.after_undos_of)
            FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
END $$;

-- next_undo_check: returns when to look at the undos of an ended run again. An outage can stall many rollbacks, so the
-- interval grows.
CREATE OR REPLACE FUNCTION @schema@.next_undo_check(p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE STRICT AS $$
BEGIN
    RETURN (SELECT clock_timestamp() + least(interval '50 milliseconds' + (clock_timestamp() - run.updated_at) / 8,
                                             interval '5 seconds')
            FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
END $$;
