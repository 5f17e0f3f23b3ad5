-- create_runs: new runs of tasks whose locks the caller holds, all in one transaction: run, data, lease, the task's
-- active run, and the row in ready or timers. Internal, for submit and retry.
-- Parallel arrays, in order of run_id or not. p_first: NULL for a submission, else the head of the chain.
-- Controls that waited for the task are the caller's.
-- p_items: the positions to create; NULL means all. p_new_tasks: every task already names its run.
-- p_attempts: where not NULL, the run is created with that attempt count and leased to p_owner until p_until.
-- Tables: agent_runs, run_data, worker_leases, agent_tasks, ready, timers, deadlines, run_events, outbox_events.
CREATE OR REPLACE FUNCTION @schema@.create_runs(p_t timestamptz, p_run_ids uuid[], p_tenants text[], p_tasks text[],
    p_handlers text[], p_priorities integer[], p_max_attempts integer[], p_deadlines timestamptz[],
    p_not_before timestamptz[], p_first uuid[], p_prev uuid[], p_fresh boolean[], p_inputs jsonb[], p_labels jsonb[],
    p_traceparents text[], p_tracestates text[], p_details jsonb[], p_items integer[] DEFAULT NULL,
    p_new_tasks boolean DEFAULT false, p_attempts integer[] DEFAULT NULL, p_owner text DEFAULT NULL,
    p_until timestamptz DEFAULT NULL, p_kafka_records jsonb[] DEFAULT NULL,
    p_replies jsonb[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_items  integer[] := coalesce(p_items, @schema@.ordinals(cardinality(p_run_ids)));
    v_leased integer := coalesce(num_nonnulls(VARIADIC p_attempts), 0);
    v_held   integer[] := '{}'; -- the items that wait for flow control
    v_events @schema@.new_event[];
    v_known  integer;           -- the last item that got its handler's max_attempts
    v_asked  integer[] := p_max_attempts;
    m        integer;
BEGIN
    IF cardinality(v_items) = 0 THEN
        RETURN;
    END IF;
    FOREACH m IN ARRAY v_items LOOP
        IF p_max_attempts[m] IS NULL THEN
            p_max_attempts[m] := CASE WHEN p_handlers[m] = p_handlers[v_known] THEN p_max_attempts[v_known]
                                      ELSE @schema@.default_attempts(p_handlers[m]) END;
            v_known := m;
        END IF;
        IF p_attempts[m] IS NOT NULL THEN
            v_events := v_events || ROW(p_run_ids[m], p_tenants[m], p_tasks[m], 'run.started', 1, 1, NULL)::@schema@.new_event;
        END IF;
    END LOOP;
    -- A new batch, the next run of continue_as_new and the retry of a waiting run already have their key. Any other retry of a batch or
    -- its member needs it.
    IF v_leased < cardinality(v_items) THEN
        v_held := ARRAY(
            SELECT n FROM unnest(v_items) n
            WHERE p_attempts[n] IS NULL AND (p_details[n] ?| '{batch_size,continued_from,keeps_keys}') IS NOT TRUE
               AND (p_handlers[n] = ANY (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.enabled))
                    OR (p_prev[n] IS NOT NULL AND (SELECT coalesce(f.batch_size, f.item) FROM @schema@.flow_runs f
                                                   WHERE f.run_id = p_prev[n]) IS NOT NULL)
                    OR (p_prev[n] IS NOT NULL AND @schema@.stops_key(p_prev[n]))));
    END IF;
    -- A start in the future is a wait for a time, like any other.
    INSERT INTO @schema@.agent_runs (run_id, tenant_id, task_id, handler, priority, max_attempts, deadline, first_run_id,
                                     prev_run_id, fresh, wait_mode, wait_until, created_at, updated_at, inline_created,
                                     status, revision, attempts, commit_epoch, started_at, started_by, plain,
                                     attempts_unset, due_at)
    SELECT p_run_ids[n], p_tenants[n], p_tasks[n], p_handlers[n], coalesce(p_priorities[n], 0), p_max_attempts[n],
           p_deadlines[n], coalesce(p_first[n], p_run_ids[n]), p_prev[n], coalesce(p_fresh[n], false),
           CASE WHEN held OR p_not_before[n] > p_t THEN 'none' END, CASE WHEN NOT held AND p_not_before[n] > p_t THEN p_not_before[n] END, p_t, p_t,
           p_details[n] IS NULL, CASE WHEN leased THEN 'running' ELSE 'pending' END, leased::integer, coalesce(p_attempts[n], 0),
           CASE WHEN leased THEN 1 END, CASE WHEN leased THEN p_t END, CASE WHEN leased THEN p_owner END,
           p_new_tasks AND NOT held AND p_details[n] IS NULL, v_asked[n] IS NULL AND p_max_attempts[n] = 3,
           CASE WHEN p_not_before[n] > p_t THEN p_not_before[n] END
    FROM (SELECT n, p_attempts[n] IS NOT NULL AS leased, n = ANY (v_held) AS held FROM unnest(v_items) n) i;
    INSERT INTO @schema@.run_data (run_id, input, labels, traceparent, tracestate, kafka_record, reply)
    SELECT p_run_ids[n], coalesce(p_inputs[n], '{}'), p_labels[n], p_traceparents[n], p_tracestates[n],
           p_kafka_records[n], p_replies[n]
    FROM unnest(v_items) n;
    IF '{}' <> ANY (p_labels) THEN
        PERFORM @schema@.index_labels(p_t, v_items, p_run_ids, p_labels);
    END IF;
    INSERT INTO @schema@.worker_leases (run_id, owner, epoch, expires_at, updated_at, handler)
    SELECT p_run_ids[n], CASE WHEN leased THEN p_owner END, leased::integer, CASE WHEN leased THEN p_until ELSE 'epoch' END, p_t, p_handlers[n]
    FROM (SELECT n, p_attempts[n] IS NOT NULL AS leased FROM unnest(v_items) n) i;
    IF v_leased < cardinality(v_items) THEN
        PERFORM @schema@.note_returning_run(p_run_ids[n], p_tenants[n], p_tasks[n])
        FROM @schema@.control c, unnest(CASE WHEN c.lost_before IS NOT NULL THEN v_items END) n
        WHERE p_attempts[n] IS NULL AND @schema@.may_be_lost(p_run_ids[n], p_tenants[n], p_tasks[n], c.lost_before);
    END IF;
    IF NOT p_new_tasks THEN
        PERFORM @schema@.note_pending_undos(v_items, p_run_ids, p_tenants, p_tasks);
        UPDATE @schema@.agent_tasks k SET active_run_id = p_run_ids[n], updated_at = p_t FROM unnest(v_items) n
        WHERE k.tenant_id = ANY (ARRAY[p_tenants[n]]) AND k.task_id = p_tasks[n] AND k.active_run_id IS DISTINCT FROM p_run_ids[n];
    END IF;

    IF v_held <> '{}' THEN
        PERFORM @schema@.hold_for_flow(p_t, v_held, p_run_ids, p_tenants, p_handlers, p_not_before, p_deadlines, p_prev, p_fresh, p_inputs);
    END IF;
    IF v_leased + cardinality(v_held) < cardinality(v_items) THEN
        INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since)
        SELECT p_run_ids[n], p_tenants[n], p_handlers[n], coalesce(p_priorities[n], 0), p_t
        FROM unnest(v_items) n WHERE coalesce(p_not_before[n] <= p_t, true) AND p_attempts[n] IS NULL AND n <> ALL (v_held);
    END IF;
    IF num_nonnulls(VARIADIC p_deadlines) > 0 THEN
        INSERT INTO @schema@.deadlines (run_id, at)
        SELECT p_run_ids[n], p_deadlines[n] FROM unnest(v_items) n WHERE p_deadlines[n] IS NOT NULL;
    END IF;
    IF p_t < ANY (p_not_before) THEN
        INSERT INTO @schema@.timers (run_id, at)
        SELECT p_run_ids[n], least(p_not_before[n], p_deadlines[n]) FROM unnest(v_items) n WHERE p_not_before[n] > p_t AND n <> ALL (v_held);
    END IF;
    IF num_nonnulls(VARIADIC p_details) > 0 THEN
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, to_status, epoch, revision, detail)
        SELECT p_t, p_tenants[n], p_tasks[n], p_run_ids[n], 'created', 'pending', 0, 0, p_details[n]
        FROM unnest(v_items) n WHERE p_details[n] IS NOT NULL;
    END IF;
    IF NOT p_new_tasks THEN
        PERFORM @schema@.reopen_mailboxes(p_t, array_agg(p_run_ids[n])) FROM unnest(v_items) n;
    END IF;
    IF v_leased > 0 THEN
        PERFORM @schema@.emit_events(p_t, v_events, p_traced => num_nonnulls(VARIADIC p_traceparents || p_tracestates) > 0);
    END IF;
END $$;
