-- Keeps new work behind the undos, cancellation hook and code of an ended run, which could otherwise remove it.
-- Internal.

-- note_pending_undos: records for each of these new runs the earlier run that it must wait for, in after_undos_of.
-- Their tasks are locked, and still name the previous runs.
CREATE OR REPLACE FUNCTION @schema@.note_pending_undos(p_runs @schema@.new_run[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_new     record;
    v_earlier uuid;
BEGIN
    FOR v_new IN
        SELECT n.run_id, known.active_run_id AS previous
        FROM unnest(p_runs) n
        CROSS JOIN LATERAL (SELECT task.active_run_id FROM @schema@.agent_tasks task
                            WHERE task.tenant_id = n.tenant_id AND task.task_id = n.task_id OFFSET 0) known
        WHERE known.active_run_id <> n.run_id
    LOOP
        v_earlier := @schema@.blocking_run(v_new.previous);
        CONTINUE WHEN v_earlier IS NULL;
        UPDATE @schema@.agent_runs run SET after_undos_of = v_earlier WHERE run.run_id = v_new.run_id;
    END LOOP;
END $$;
