-- The rules that depend on how a task with undos has failed. Internal.

-- note_failures: for a locked run that has committed. In p_notes, "failed_steps" names the steps that ended with an unexpected error or
-- a timeout. "failure" is "interrupted" if the attempt timed out or lost its process, and "call" if a call or child failed it.
CREATE OR REPLACE FUNCTION @schema@.note_failures(p_t timestamptz, p_run_id uuid, p_notes jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    IF p_notes ->> 'failure' = 'interrupted' OR EXISTS (
           SELECT FROM jsonb_array_elements_text(p_notes -> 'failed_steps') AS s(name),
                       @schema@.operations_of_chain(v_chain, @schema@.step_undo_name(s.name))) THEN
        UPDATE @schema@.agent_runs r SET interrupted_at = p_t WHERE r.run_id = p_run_id;
    END IF;
    IF p_notes ->> 'failure' = 'call' THEN
        UPDATE @schema@.agent_runs r SET failed_by_call = true WHERE r.run_id = p_run_id AND r.status = 'failed';
    END IF;
END $$;

-- interrupted_task: a task of these chains that has undos of steps, and was interrupted less than its handler's undo_delay_ms ago; or
-- NULL. Stopping a step does not recall its request, which the service could apply after the undo. The ledger has the outcome of
-- a call, so undos of calls need no delay.
CREATE OR REPLACE FUNCTION @schema@.interrupted_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r record;
BEGIN
    FOR r IN SELECT x.task_id, x.handler, x.first_run_id, x.interrupted_at FROM @schema@.runs_of_chains(p_chains) x WHERE x.interrupted_at IS NOT NULL
    LOOP
        CONTINUE WHEN clock_timestamp() >= r.interrupted_at + interval '1 millisecond' * coalesce(
            (SELECT @schema@.declared(g.declaration, 'undo_delay_ms') FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = r.handler), 30000);
        IF EXISTS (SELECT FROM @schema@.operations_of_chain(r.first_run_id) o
                   WHERE o.tool_name = 'holdfast.undo' AND NOT o.declaration ? 'call' AND o.undo_state IS NULL) THEN
            RETURN r.task_id;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- reports_failure: whether a task with undos made this call between the failure of another call and its own end by that failure.
-- Such a call, like an email that a payment was declined, is not part of the work that a retry could repeat. A call of a tool
-- that has failed is a fallback or the next item of a loop, and no report.
CREATE OR REPLACE FUNCTION @schema@.reports_failure(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id AND r.failed_by_call);
BEGIN
    IF v_chain IS NULL OR NOT @schema@.has_undos(v_chain) THEN
        RETURN false;
    END IF;
    RETURN (SELECT o.created_at > max(coalesce(f.settled_at, f.updated_at))
                   AND bool_and(@schema@.call_target(f.tool_name, f.declaration) <> @schema@.call_target(o.tool_name, o.declaration))
            FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = o.run_id OFFSET 0) f
            WHERE f.status = 'failed_final' AND f.compensates IS NULL) IS TRUE;
END $$;
