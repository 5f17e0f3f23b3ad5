-- The rules that depend on how a task with undos has failed. Internal.

-- note_failure: for a locked run that has committed a failed attempt. p_failure is "interrupted" if the attempt timed out or lost its
-- process, "call" if a call or child failed it, and "handled_call" if the function also responded to that failure with work.
CREATE OR REPLACE FUNCTION @schema@.note_failure(p_t timestamptz, p_run_id uuid, p_failure text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_failure = 'interrupted' THEN
        UPDATE @schema@.agent_runs r SET interrupted_at = p_t WHERE r.run_id = p_run_id;
    ELSE
        UPDATE @schema@.agent_runs r SET failed_by_call = true, failure_handled = p_failure = 'handled_call'
        WHERE r.run_id = p_run_id AND r.status = 'failed';
    END IF;
END $$;

-- reports_failure: whether a task with undos made this call between the failure of another call and its own end by that failure.
-- Such a call, like an email that a payment was declined, is not part of the work that a retry could repeat. A call of a tool
-- that has failed is a fallback or the next item of a loop, and no report.
CREATE OR REPLACE FUNCTION @schema@.reports_failure(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id AND r.failure_handled);
BEGIN
    IF v_chain IS NULL OR NOT @schema@.has_undos(v_chain) THEN
        RETURN false;
    END IF;
    RETURN (SELECT o.created_at > max(coalesce(f.settled_at, f.updated_at))
                   AND bool_and(@schema@.call_target(f.tool_name, f.declaration) <> @schema@.call_target(o.tool_name, o.declaration))
            FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = o.run_id OFFSET 0) f
            WHERE f.status = 'failed_final' AND f.compensates IS NULL) IS TRUE;
END $$;

-- literal_prefix: a name up to its key or its first word with a digit. Work that a rollback repeats can give the rest another value.
CREATE OR REPLACE FUNCTION @schema@.literal_prefix(p_name text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN regexp_replace(p_name, '(:|[A-Za-z]*[0-9]).*', '');

-- keeps_names: whether the retry p_run_id would give the call o its old name if it made that call again. New code or a corrected step
-- can rename it, and a call in `finally` looks like a report.
CREATE OR REPLACE FUNCTION @schema@.keeps_names(o @schema@.tool_operations, p_run_id uuid, p_first_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (@schema@.run_build(o.run_id, o.created_at, NULL) = @schema@.run_build(p_run_id, 'infinity', NULL)) IS TRUE
           AND NOT EXISTS (SELECT FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
                           CROSS JOIN LATERAL (SELECT * FROM @schema@.run_events x WHERE x.run_id = h.run_id OFFSET 0) e
                           WHERE e.kind = 'created' AND e.at > o.created_at AND e.detail ? 'from');
END $$;
