-- encrypt_inputs: applies the locked encrypt_input follow-ups p_ids, whose subject is a first run. Returns the finished ones.
-- Locks: run_data (SKIP LOCKED). Internal.
CREATE OR REPLACE FUNCTION @schema@.encrypt_inputs(p_ids bigint[], p_inputs jsonb[]) RETURNS bigint[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_done bigint[];
    i      record;
BEGIN
    FOR i IN SELECT u.id, u.input, ARRAY(SELECT @schema@.chain_of(f.subject::uuid)) AS runs
             FROM unnest(p_ids, p_inputs) AS u(id, input) LEFT JOIN @schema@.followups f ON f.id = u.id
    LOOP
        IF i.input ? '$sealed' THEN
            UPDATE @schema@.run_data d SET input = i.input WHERE d.run_id = ANY (ARRAY(
                SELECT x.run_id FROM @schema@.run_data x WHERE x.run_id = ANY (i.runs) AND x.erased_at IS NULL AND NOT x.input ? '$sealed'
                FOR NO KEY UPDATE SKIP LOCKED));
            CONTINUE WHEN EXISTS (SELECT FROM @schema@.run_data x
                                  WHERE x.run_id = ANY (i.runs) AND x.erased_at IS NULL AND NOT x.input ? '$sealed');
        END IF;
        v_done := v_done || i.id;
    END LOOP;
    RETURN v_done;
END $$;

-- enqueue: submits a task in the caller's transaction and returns its run ID.                         interface; operator
-- Applications call it through the submitter role (grants.sql).
-- A task_id that already has a run gets no new one; its last run is returned, with a notice. Without task_id, one is generated.
-- With tool and request in place of handler and input, the task is a call record.
-- Errors: 22023 for an invalid field, or a task_id that was submitted with another input, start time or handler;
--         25001; 55P03 if another open transaction holds the same task_id for 5 s.
-- Locks: the task, until the caller's transaction ends.
CREATE OR REPLACE FUNCTION @iface@.enqueue(handler text DEFAULT NULL, input jsonb DEFAULT '{}',
    task_id text DEFAULT NULL, tenant_id text DEFAULT 'default', priority integer DEFAULT 0,
    not_before timestamptz DEFAULT NULL,
    deadline timestamptz DEFAULT NULL, max_attempts integer DEFAULT NULL, concurrency_key text DEFAULT NULL,
    concurrency_limit integer DEFAULT NULL, labels jsonb DEFAULT NULL, traceparent text DEFAULT NULL,
    tool text DEFAULT NULL, request jsonb DEFAULT NULL) RETURNS uuid
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    c         @schema@.control := @schema@.read_control(p_hold_gate => false);
    v_run_id  uuid := @schema@.new_run_id();
    v_task    text := coalesce(task_id, 'task-' || v_run_id);
    v_login   text := session_user; -- a variable, so that its "C" collation does not reach submit()
    v_plain   boolean := false;     -- submit_plain() has created the run
    v_outcome text := 'created';
    v_digest  text;
    v_detail  jsonb;
    v_error   text;
BEGIN
    PERFORM @schema@.read_committed('enqueue');
    IF num_nonnulls(tool, request) > 0 THEN
        IF tool IS NULL OR handler IS NOT NULL OR input <> '{}' THEN
            RAISE EXCEPTION 'enqueue: a call has a tool and a request, and neither a handler nor an input'
                USING ERRCODE = '22023';
        END IF;
        handler := @schema@.call_handler();
        input := jsonb_build_object('tool', tool, 'request', coalesce(nullif(request, 'null'), '{}'));
    END IF;
    v_error := coalesce(@schema@.submission_error(tenant_id, handler, input, priority, max_attempts),
        @schema@.task_options_error(task_id, not_before, deadline, concurrency_key, concurrency_limit, labels), CASE
        WHEN input ? '$sealed' THEN 'the input field "$sealed" is reserved'
        WHEN traceparent !~ '^00-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$' THEN 'traceparent must be a W3C traceparent' END);
    IF v_error IS NULL THEN
        v_digest := @schema@.input_digest(input);
        IF num_nonnulls(not_before, deadline, concurrency_key, c.lost_before) = 0
           AND greatest(pg_column_size(input), pg_column_size(labels)) <= c.max_output_bytes THEN
            v_plain := @schema@.submit_plain(c, tenant_id, v_task, 'sql:' || v_run_id, 'sql', 'sql:' || v_login,
                v_login, true, handler, v_run_id, priority, max_attempts, input, labels, traceparent, NULL, NULL,
                '{"submission": "-"}', NULL, NULL, NULL, v_digest);
        END IF;
        IF NOT v_plain THEN
            SELECT s.outcome, s.run_id, s.detail INTO v_outcome, v_run_id, v_detail FROM @iface@.submit(
                p_tenant => ARRAY[tenant_id], p_task => ARRAY[v_task], p_key => ARRAY['sql:' || v_run_id],
                p_own_key => ARRAY[false], p_digest => ARRAY['sql'], p_source => ARRAY['sql:' || v_login],
                p_by => ARRAY[v_login], p_reject => ARRAY[NULL::jsonb], p_handler => ARRAY[handler],
                p_run_id => ARRAY[v_run_id], p_input => ARRAY[input], p_priority => ARRAY[priority],
                p_not_before => ARRAY[not_before], p_deadline => ARRAY[deadline], p_max_attempts => ARRAY[max_attempts],
                p_cancel_previous => ARRAY[false], p_allow_unsettled => ARRAY[false], p_labels => ARRAY[labels],
                p_traceparent => ARRAY[traceparent], p_tracestate => ARRAY[NULL::text], p_dedup => ARRAY[true],
                p_concurrency_key => ARRAY[concurrency_key], p_concurrency_limit => ARRAY[concurrency_limit],
                p_input_digest => ARRAY[v_digest]) s;
        END IF;
        -- The database has no keys, so a pod encrypts the input, unless all pods are known not to encrypt.
        IF v_outcome = 'created'
           AND (SELECT bool_and(coalesce(p.config #>> '{settings,encryption.write_key}' = '', false))
                FROM @schema@.pod_reports p) IS NOT TRUE THEN
            INSERT INTO @schema@.followups (kind, subject, tenant_id)
            VALUES ('encrypt_input', v_run_id::text, enqueue.tenant_id);
        END IF;
        -- The recovery cannot see this run if the caller commits after it.
        IF v_outcome = 'created' AND enqueue.task_id IS NOT NULL AND @schema@.history_in_doubt() THEN
            PERFORM @schema@.watch_run(v_run_id);
        END IF;
        IF v_outcome = 'duplicate' THEN
            RAISE NOTICE 'enqueue: the submission is a duplicate; task "%" already has run %',
                         enqueue.task_id, v_run_id;
        END IF;
        IF v_outcome IN ('created', 'duplicate') THEN
            RETURN v_run_id;
        END IF;
        v_error := coalesce(v_detail ->> 'detail', v_outcome);
    END IF;
    RAISE EXCEPTION 'enqueue: %', v_error USING ERRCODE = '22023';
END $$;
