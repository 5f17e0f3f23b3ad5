-- create_runs: creates runs of tasks whose locks the caller holds: the run, its data and lease, the task's active run,
-- and the row in ready or timers. Internal. Controls that waited for a task are the caller's.
-- p_new_tasks: every task already names its run. A row with an attempt is leased to p_owner until p_until.
-- Tables: agent_runs, run_data, worker_leases, agent_tasks, ready, timers, deadlines, run_events, outbox_events.
CREATE OR REPLACE FUNCTION @schema@.create_runs(p_t timestamptz, p_runs @schema@.new_run[],
    p_new_tasks boolean DEFAULT false, p_owner text DEFAULT NULL, p_until timestamptz DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_held     uuid[] := '{}'; -- the runs that wait for flow control
    v_events   @schema@.new_event[];
    v_defaults jsonb := '{}';  -- max_attempts by handler
    v_queued   integer := 0;   -- the runs that are not leased
    m          @schema@.new_run;
    -- Whether any run is of this kind. A statement that none needs is skipped.
    v_labelled boolean;
    v_limited  boolean;
    v_delayed  boolean;
    v_detailed boolean;
    v_traced   boolean;
BEGIN
    IF coalesce(cardinality(p_runs), 0) = 0 THEN
        RETURN;
    END IF;
    FOREACH m IN ARRAY p_runs LOOP
        IF m.attempt IS NULL THEN
            v_queued := v_queued + 1;
        ELSIF m.handler <> @schema@.call_handler() THEN
            v_events := v_events || ROW(m.run_id, m.tenant_id, m.task_id, 'run.started', 1, 1, NULL)::@schema@.new_event;
        END IF;
        CONTINUE WHEN m.max_attempts IS NOT NULL
                  AND num_nonnulls(m.labels, m.deadline, m.not_before, m.detail, m.traceparent, m.tracestate) = 0;
        IF m.max_attempts IS NULL AND NOT v_defaults ? m.handler THEN
            v_defaults := v_defaults || jsonb_build_object(m.handler, @schema@.default_attempts(m.handler));
        END IF;
        v_labelled := v_labelled OR m.labels <> '{}';
        v_limited := v_limited OR m.deadline IS NOT NULL;
        v_delayed := v_delayed OR m.not_before > p_t;
        v_detailed := v_detailed OR m.detail IS NOT NULL;
        v_traced := v_traced OR num_nonnulls(m.traceparent, m.tracestate) > 0;
    END LOOP;
    -- A new batch, the next run of continue_as_new and the retry of a waiting run already have their key. Any other
    -- retry of a batch or its member needs it.
    IF v_queued > 0 THEN
        v_held := ARRAY(
            SELECT n.run_id FROM unnest(p_runs) n
            WHERE n.attempt IS NULL AND (n.detail ?| '{batch_size,continued_from,keeps_keys}') IS NOT TRUE
              AND (n.handler = ANY (ARRAY(SELECT p.handler FROM @schema@.flow_policies p WHERE p.enabled))
                   OR (n.prev_run_id IS NOT NULL
                       AND (SELECT coalesce(f.batch_size, f.item) FROM @schema@.flow_runs f
                            WHERE f.run_id = n.prev_run_id) IS NOT NULL)
                   OR (n.prev_run_id IS NOT NULL AND @schema@.stops_key(n.prev_run_id))));
    END IF;
    -- A start in the future is a wait for a time, like any other.
    INSERT INTO @schema@.agent_runs (run_id, tenant_id, task_id, handler, priority, max_attempts, deadline,
        first_run_id, prev_run_id, fresh, wait_mode, wait_until, created_at, updated_at, inline_created, status,
        revision, attempts, commit_epoch, started_at, started_by, plain, attempts_unset, due_at)
    SELECT n.run_id, n.tenant_id, n.task_id, n.handler, coalesce(n.priority, 0), n.attempt_limit, n.deadline,
           coalesce(n.first_run_id, n.run_id), n.prev_run_id, coalesce(n.fresh, false),
           CASE WHEN held OR n.not_before > p_t THEN 'none' END,
           CASE WHEN NOT held AND n.not_before > p_t THEN n.not_before END, p_t, p_t, n.detail IS NULL,
           CASE WHEN leased THEN 'running' ELSE 'pending' END, leased::integer, coalesce(n.attempt, 0),
           CASE WHEN leased THEN 1 END, CASE WHEN leased THEN p_t END, CASE WHEN leased THEN p_owner END,
           p_new_tasks AND NOT held AND n.detail IS NULL, n.max_attempts IS NULL AND n.attempt_limit = 3,
           CASE WHEN n.not_before > p_t THEN n.not_before END
    FROM (SELECT u.*, u.attempt IS NOT NULL AS leased, u.run_id = ANY (v_held) AS held,
                 coalesce(u.max_attempts, (v_defaults -> u.handler)::integer) AS attempt_limit
          FROM unnest(p_runs) u) n;
    INSERT INTO @schema@.run_data (run_id, input, labels, traceparent, tracestate, kafka_record, reply)
    SELECT n.run_id, coalesce(n.input, '{}'), n.labels, n.traceparent, n.tracestate, n.kafka_record, n.reply
    FROM unnest(p_runs) n;
    IF v_labelled THEN
        PERFORM @schema@.index_labels(p_t, array_agg(n.run_id), array_agg(n.labels)) FROM unnest(p_runs) n;
    END IF;
    INSERT INTO @schema@.worker_leases (run_id, owner, epoch, expires_at, updated_at, handler)
    SELECT n.run_id, CASE WHEN n.attempt IS NOT NULL THEN p_owner END, num_nonnulls(n.attempt),
           CASE WHEN n.attempt IS NOT NULL THEN p_until ELSE 'epoch' END, p_t, n.handler
    FROM unnest(p_runs) n;
    IF v_queued > 0 THEN
        PERFORM @schema@.note_returning_run(n.run_id, n.tenant_id, n.task_id)
        FROM @schema@.control c, unnest(CASE WHEN c.lost_before IS NOT NULL THEN p_runs END) n
        WHERE n.attempt IS NULL AND @schema@.may_be_lost(n.run_id, n.tenant_id, n.task_id, c.lost_before);
    END IF;
    IF NOT p_new_tasks THEN
        PERFORM @schema@.note_pending_undos(p_runs);
        UPDATE @schema@.agent_tasks k SET active_run_id = n.run_id, updated_at = p_t FROM unnest(p_runs) n
        WHERE k.tenant_id = ANY (ARRAY[n.tenant_id]) AND k.task_id = n.task_id
          AND k.active_run_id IS DISTINCT FROM n.run_id;
    END IF;

    IF v_held <> '{}' THEN
        PERFORM @schema@.hold_for_flow(p_t, ARRAY(SELECT n FROM unnest(p_runs) n WHERE n.run_id = ANY (v_held)));
    END IF;
    IF cardinality(v_held) < v_queued THEN
        INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane)
        SELECT n.run_id, n.tenant_id, n.handler, coalesce(n.priority, 0), p_t,
               CASE WHEN n.handler = ANY ((SELECT c.routed_handlers FROM @schema@.control c)::text[])
                    THEN @schema@.starting_lane(n.run_id, n.handler) ELSE '' END
        FROM unnest(p_runs) n
        WHERE coalesce(n.not_before <= p_t, true) AND n.attempt IS NULL AND n.run_id <> ALL (v_held);
    END IF;
    IF v_limited THEN
        INSERT INTO @schema@.deadlines (run_id, at)
        SELECT n.run_id, n.deadline FROM unnest(p_runs) n WHERE n.deadline IS NOT NULL;
    END IF;
    IF v_delayed THEN
        INSERT INTO @schema@.timers (run_id, at)
        SELECT n.run_id, least(n.not_before, n.deadline) FROM unnest(p_runs) n
        WHERE n.not_before > p_t AND n.run_id <> ALL (v_held);
    END IF;
    IF v_detailed THEN
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, to_status, epoch, revision, detail)
        SELECT p_t, n.tenant_id, n.task_id, n.run_id, 'created', 'pending', 0, 0, n.detail
        FROM unnest(p_runs) n WHERE n.detail IS NOT NULL;
    END IF;
    IF NOT p_new_tasks THEN
        PERFORM @schema@.reopen_mailboxes(p_t, array_agg(n.run_id)) FROM unnest(p_runs) n;
    END IF;
    IF v_events IS NOT NULL THEN
        PERFORM @schema@.emit_events(p_t, v_events, p_traced => v_traced IS TRUE);
    END IF;
END $$;
