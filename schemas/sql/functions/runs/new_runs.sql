-- The ways to make a row for create_runs(), besides submit(). Internal.

-- make_run: a run that holdfast starts itself, such as a firing or a child. Pass the optional fields by name.
CREATE OR REPLACE FUNCTION @schema@.make_run(p_run_id uuid, p_tenant text, p_task text, p_handler text,
    p_priority integer DEFAULT NULL, p_max_attempts integer DEFAULT NULL, p_deadline timestamptz DEFAULT NULL,
    p_not_before timestamptz DEFAULT NULL, p_first uuid DEFAULT NULL, p_prev uuid DEFAULT NULL,
    p_fresh boolean DEFAULT NULL, p_input jsonb DEFAULT NULL, p_labels jsonb DEFAULT NULL,
    p_traceparent text DEFAULT NULL, p_tracestate text DEFAULT NULL, p_detail jsonb DEFAULT NULL)
RETURNS @schema@.new_run
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN ROW(p_run_id, p_tenant, p_task, p_handler, p_priority, p_max_attempts, p_deadline, p_not_before, p_first,
               p_prev, p_fresh, p_input, p_labels, p_traceparent, p_tracestate, NULL, NULL, p_detail,
               NULL)::@schema@.new_run;
END $$;

-- run_after: a retry of p_earlier, with everything that its submission said. p_input, if given, replaces the input.
-- Retries and continuations start from this row and change what differs, so that they keep a new field.
CREATE OR REPLACE FUNCTION @schema@.run_after(p_earlier uuid, p_run_id uuid, p_detail jsonb,
    p_input jsonb DEFAULT NULL) RETURNS @schema@.new_run
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT ROW(p_run_id, r.tenant_id, r.task_id, r.handler, r.priority,
                       CASE WHEN r.attempts_unset IS NOT TRUE THEN r.max_attempts END, r.deadline, NULL,
                       r.first_run_id, r.run_id, false,
                       coalesce(p_input, @schema@.whole_input(d.input, d.input_parts)), d.labels, d.traceparent,
                       d.tracestate, d.kafka_record, d.reply, p_detail, NULL)::@schema@.new_run
            FROM @schema@.agent_runs r, @schema@.run_data d WHERE r.run_id = p_earlier AND d.run_id = p_earlier);
END $$;

-- retry_of: run_after() for a retry that was requested. The request's headers and trace replace the submission's, and
-- a deadline that has passed is dropped.
CREATE OR REPLACE FUNCTION @schema@.retry_of(t timestamptz, p_earlier uuid, p_run_id uuid, p_detail jsonb,
    p_fresh boolean, p_headers jsonb, p_traceparent text, p_tracestate text) RETURNS @schema@.new_run
LANGUAGE plpgsql STABLE AS $$
DECLARE
    n @schema@.new_run := @schema@.run_after(p_earlier, p_run_id, p_detail);
BEGIN
    n.fresh := p_fresh;
    n.reply := coalesce(jsonb_set(coalesce(n.reply, '{}'), '{headers}', p_headers), n.reply);
    n.deadline := (SELECT r.deadline FROM @schema@.agent_runs r
                   WHERE r.run_id = p_earlier AND r.deadline > t AND r.deadline_to_start IS NULL);
    IF p_traceparent IS NOT NULL THEN
        n.traceparent := p_traceparent;
        n.tracestate := p_tracestate;
    END IF;
    RETURN n;
END $$;
