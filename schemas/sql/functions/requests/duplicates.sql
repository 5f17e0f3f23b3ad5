-- Whether a submission under a used task ID is a duplicate or a conflict. Internal.

-- start_delay_ms: how long after it was sent a submission asks to start. NULL if it has no not_before.
CREATE OR REPLACE FUNCTION @schema@.start_delay_ms(p_not_before timestamptz, p_source text) RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_sent_ms bigint;
BEGIN
    IF p_not_before IS NULL THEN
        RETURN NULL;
    ELSIF @schema@.partition_of(p_source) IS NOT NULL AND p_source ~ '/[0-9]{1,15}$' THEN
        v_sent_ms := split_part(p_source, '/', -1);
    END IF;
    RETURN greatest(0, @schema@.unix_ms(p_not_before) - coalesce(v_sent_ms, @schema@.unix_ms(clock_timestamp())));
END $$;

-- readable_input_digest: the digest of the input with which the run's task was started. NULL if that input is
-- encrypted or erased, or if the run has continued with another.
CREATE OR REPLACE FUNCTION @schema@.readable_input_digest(r @schema@.agent_runs) RETURNS bytea
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_input jsonb := (SELECT @schema@.whole_input(data.input, data.input_parts) FROM @schema@.run_data data
                      WHERE data.run_id = r.run_id AND data.erased_at IS NULL);
BEGIN
    IF v_input IS NULL OR v_input ? '$sealed' OR @schema@.is_later_link(r.first_run_id) THEN
        RETURN NULL;
    END IF;
    RETURN @schema@.stored_digest(@schema@.input_digest(v_input));
END $$;

-- start_of_task: how the task was started whose last run, present or purged, is p_run_id.
-- p_is_recent: it was started after control.once_since.
CREATE OR REPLACE FUNCTION @schema@.start_of_task(p_run_id uuid, p_is_recent boolean) RETURNS @schema@.task_start
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r       @schema@.agent_runs;
    v_start @schema@.task_start;
BEGIN
    SELECT * INTO r FROM @schema@.agent_runs run WHERE run.run_id = p_run_id;
    IF NOT FOUND THEN
        SELECT purged.input_digest, purged.not_before, coalesce(purged.delay_ms, CASE WHEN p_is_recent THEN 0 END),
               purged.cancelled
        INTO v_start FROM @schema@.purged_runs purged WHERE purged.run_id = p_run_id;
        RETURN v_start;
    END IF;
    SELECT task.input_digest, task.not_before, task.delay_ms, r.status = 'cancelled' INTO v_start
    FROM @schema@.agent_tasks task WHERE task.tenant_id = r.tenant_id AND task.task_id = r.task_id;
    IF v_start.not_before IS NULL THEN -- it had no delay, or was not started by a submission of this release
        v_start.not_before := (SELECT run.due_at FROM @schema@.agent_runs run WHERE run.run_id = r.first_run_id);
        v_start.delay_ms := greatest(0, @schema@.unix_ms(v_start.not_before) - @schema@.run_id_ms(r.first_run_id));
    END IF;
    -- A source of an earlier release may have stored a converted input, and no digest of the original.
    IF v_start.input_digest IS NULL AND p_is_recent THEN
        v_start.input_digest := @schema@.readable_input_digest(r);
    END IF;
    RETURN v_start;
END $$;

-- resend_conflict: the failure of a submission whose task already has the run p_run_id, or NULL for a duplicate.
-- p_must_be_new: see submit(). Records from before p_once_since are compared only by their input.
CREATE OR REPLACE FUNCTION @schema@.resend_conflict(s @schema@.submission, p_run_id uuid, p_not_before timestamptz,
    p_must_be_new boolean, p_once_since timestamptz) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tolerance_ms constant bigint := 60000; -- senders and repeated steps compute a delay again
    v_is_new_record boolean := NOT @schema@.record_too_old(s.source, p_once_since);
    v_is_recent     boolean := v_is_new_record
                               AND (@schema@.run_id_ms(p_run_id) < @schema@.unix_ms(p_once_since)) IS NOT TRUE;
    v_first         @schema@.task_start := @schema@.start_of_task(p_run_id, v_is_recent);
    v_shift_ms      bigint := abs(coalesce(@schema@.start_delay_ms(p_not_before, s.source), 0) - v_first.delay_ms);
    v_problem       text;
BEGIN
    v_problem := CASE
        WHEN p_must_be_new
            THEN '; set dedup to "none" to run it again, or to "task_id" if this may be a resend'
        WHEN s.input_digest IS NULL THEN NULL -- any input and time are wanted only once
        WHEN v_first.input_digest <> s.input_digest THEN ' with another input; use another task ID'
        WHEN v_first.input_digest IS NULL AND v_is_recent
            THEN ', whose input cannot be compared with this one; use another task ID'
        WHEN v_is_new_record AND v_first.delay_ms IS NOT NULL AND v_first.not_before IS DISTINCT FROM p_not_before
             AND (v_first.cancelled OR v_shift_ms > v_tolerance_ms)
            THEN ' with another start time; to move it, submit it with on_active "cancel_previous", which also runs '
                 'a finished task again, or cancel it and use another task ID' END;
    RETURN CASE WHEN v_problem IS NOT NULL THEN jsonb_build_object(
        'reason', 'request_conflict', 'run_id', p_run_id,
        'detail', format('task "%s" already has run %s%s', s.task_id, p_run_id, v_problem)) END;
END $$;

-- handler_mismatch: the failure of a submission whose task ID belongs to a run, present or purged, of another handler. As a
-- duplicate it would get that run's output. NULL if the handler is the same or unknown. Internal.
CREATE OR REPLACE FUNCTION @schema@.handler_mismatch(p_run_id uuid, p_task text, p_handler text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_handler text := coalesce((SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = p_run_id),
                               (SELECT p.handler FROM @schema@.purged_runs p WHERE p.run_id = p_run_id));
BEGIN
    RETURN CASE WHEN v_handler <> p_handler THEN jsonb_build_object('reason', 'handler_mismatch', 'detail',
        format('task "%s" already exists with handler "%s", not "%s"; use another task ID', p_task, v_handler, p_handler)) END;
END $$;
