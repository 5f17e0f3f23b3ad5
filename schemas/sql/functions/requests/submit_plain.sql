-- submit_plain: submit() for one valid record of a new task. Its run starts at once, leased to p_owner, or without an
-- owner joins the queue. Internal. Returns false, and leaves no row, if a leased run would have to queue, if the
-- handler has flow control, if the task or the request is known, or if a cancel or signal waits for the task.
-- It writes the same rows as the general path (tests/sql/runs/test_plain_path.py).
-- Locks: the task and then the request, by inserting them.
CREATE OR REPLACE FUNCTION @schema@.submit_plain(c @schema@.control, p_tenant text, p_task text, p_key text,
    p_digest text, p_source text, p_by text, p_dedup boolean, p_handler text, p_run_id uuid, p_priority integer,
    p_max_attempts integer, p_input jsonb, p_labels jsonb, p_traceparent text, p_tracestate text, p_kafka_record jsonb,
    p_reply jsonb, p_owner text, p_ttl_ms bigint, p_task_wait_ms bigint, p_input_digest text) RETURNS boolean
LANGUAGE plpgsql VOLATILE
SET enable_bitmapscan = off -- only a plain index scan marks the queue's dead entries
AS $$
DECLARE
    v_timeout text := @schema@.shorten_lock_wait(p_task_wait_ms);
    v_leased  boolean := p_owner IS NOT NULL;
    v_limit   integer := coalesce(p_max_attempts, @schema@.default_attempts(p_handler));
    t         timestamptz;
BEGIN
    INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id, input_digest)
    SELECT p_tenant, p_task, p_run_id, @schema@.stored_digest(p_input_digest)
    WHERE NOT EXISTS (SELECT FROM @schema@.flow_policies p WHERE p.handler = p_handler AND p.enabled)
      AND NOT (v_leased AND (
          (p_handler = ANY (c.routed_handlers)) IS TRUE
          OR EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = p_handler AND @schema@.is_limited(m))
          OR EXISTS (SELECT FROM @schema@.tenant_pauses z WHERE z.tenant_id = p_tenant AND z.paused)
          OR EXISTS (SELECT FROM @schema@.ready y
                     WHERE y.handler = p_handler AND y.lane = '' AND y.priority IS NOT NULL)))
    ON CONFLICT DO NOTHING;
    IF v_timeout IS NOT NULL THEN
        v_timeout := set_config('lock_timeout', v_timeout, true);
    END IF;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    t := clock_timestamp();
    INSERT INTO @schema@.requests (tenant_id, request_key, verb, digest, source, task_id, run_id, outcome, requested_by,
        created_at)
    SELECT p_tenant, p_key, 'submit', p_digest, p_source, p_task, p_run_id, 'created', p_by, t
    WHERE NOT EXISTS (SELECT FROM @schema@.requests q
                      WHERE q.tenant_id = p_tenant AND q.task_id = p_task AND q.outcome = 'waiting')
      AND CASE WHEN p_dedup THEN @schema@.remembered_run(p_tenant, p_task) END IS NULL
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        DELETE FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = p_task;
        RETURN false;
    END IF;

    INSERT INTO @schema@.agent_runs (run_id, tenant_id, task_id, handler, priority, max_attempts, attempts_unset,
        first_run_id, plain, created_at, updated_at, inline_created,
        status, revision, attempts, commit_epoch, started_at, started_by)
    VALUES (p_run_id, p_tenant, p_task, p_handler, coalesce(p_priority, 0), v_limit,
        p_max_attempts IS NULL AND v_limit = 3, p_run_id, true, t, t, true,
        CASE WHEN v_leased THEN 'running' ELSE 'pending' END, v_leased::integer, v_leased::integer,
        CASE WHEN v_leased THEN 1 END, CASE WHEN v_leased THEN t END, p_owner);
    INSERT INTO @schema@.run_data (run_id, input, labels, traceparent, tracestate, kafka_record, reply)
    VALUES (p_run_id, p_input, p_labels, p_traceparent, p_tracestate, p_kafka_record, p_reply);
    IF p_labels <> '{}' THEN
        PERFORM @schema@.index_labels(t, ARRAY[p_run_id], ARRAY[p_labels]);
    END IF;
    INSERT INTO @schema@.worker_leases (run_id, owner, epoch, expires_at, updated_at, handler)
    VALUES (p_run_id, p_owner, v_leased::integer, coalesce(t + p_ttl_ms * interval '1 millisecond', 'epoch'), t,
        p_handler);
    IF NOT v_leased THEN
        INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane)
        VALUES (p_run_id, p_tenant, p_handler, coalesce(p_priority, 0), t,
            CASE WHEN p_handler = ANY (c.routed_handlers) THEN @schema@.starting_lane(p_run_id, p_handler) ELSE '' END);
    END IF;
    IF c.omits_started OR NOT v_leased OR p_handler = @schema@.call_handler() THEN
        RETURN true;
    END IF;
    RETURN @schema@.emit_event(t, c, p_run_id, p_tenant, p_task, 'run.started', 1, 1, '{}');
END $$;
