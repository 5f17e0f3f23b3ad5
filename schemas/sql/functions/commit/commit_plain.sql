-- The short path of commit_step(). Internal. It writes the same rows as the general path, which
-- tests/sql/runs/test_plain_path.py verifies.

-- is_plain_call: whether an intent is valid and needs no approval, as far as its own fields tell.
CREATE OR REPLACE FUNCTION @schema@.is_plain_call(i @schema@.intent) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
SELECT '' <> ALL (ARRAY[i.step, i.tool, i.digest]) AND length(i.operation_id) <= 200 AND length(i.tool) <= 250
       AND NOT starts_with(i.tool, 'holdfast.')
       AND NOT i.declaration ?| '{approval,budget,total_budget,key_budget,has_undo}'
       AND i.capability = ANY ('{idempotency_key,deterministic_id,query,none,safe_to_repeat}')
$$;

-- commit_plain: commit_step() for one plain run that records progress, waits for one new call, or succeeds.
-- In any other case it only takes the locks, and returns no revision.
--   p_call     the call to claim and wait for, in p_wait_mode; its fields are NULL if there is none
--   p_replays  true for the note of that name, otherwise NULL
-- Locks: lease, run.
CREATE OR REPLACE FUNCTION @schema@.commit_plain(c @schema@.control, p_run_id uuid, p_owner text, p_epoch bigint,
    p_revision bigint, p_commit_id uuid, p_digest text, p_checkpoint jsonb, p_journal jsonb, p_succeeds boolean,
    p_output jsonb, p_wait_mode text, p_call @schema@.intent, p_body jsonb, p_dispatcher text, p_replays boolean,
    OUT o_revision bigint, OUT o_lock_wait_us bigint, OUT t timestamptz)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    l       @schema@.worker_leases;
    r       @schema@.agent_runs;
    v_until timestamptz;
    v_done  boolean; -- unused: an assignment is cheaper than PERFORM
BEGIN
    -- Lock, and then read the clock.
    t := clock_timestamp();
    SELECT * INTO l FROM @schema@.worker_leases x WHERE x.run_id = p_run_id FOR NO KEY UPDATE;
    o_lock_wait_us := @schema@.lock_wait(t);
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id FOR NO KEY UPDATE;
    t := clock_timestamp();

    -- Decide.
    IF (@schema@.fence_refusal(r, l, p_owner, p_epoch, p_revision, t) IS NULL
        AND r.plain AND p_epoch < @schema@.failover_epochs()
        AND (p_commit_id IN (r.commit_id, r.prev_commit_id)) IS NOT TRUE
        AND num_nonnulls(r.wait_signal, r.awaited_signal, r.open_waits) = 0) IS NOT TRUE THEN
        RETURN;
    END IF;
    IF p_wait_mode IS NULL THEN
        PERFORM WHERE EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = r.handler AND m.paused)
            OR EXISTS (SELECT FROM @schema@.tenant_pauses z WHERE z.tenant_id = r.tenant_id AND z.paused)
            OR p_succeeds AND EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.run_id = p_run_id
                                      AND o.status || '' IN ('prepared', 'dispatching', 'unknown'));
    ELSE
        PERFORM WHERE (@schema@.may_stay_live(r.max_attempts, r.deadline, NULL, NULL, NULL, t)
                       AND p_call.operation_id = concat_ws('/', r.tenant_id, p_run_id, p_call.step, 1)) IS NOT TRUE
            OR EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = r.handler AND @schema@.is_limited(m))
            OR EXISTS (SELECT FROM @schema@.tenant_pauses z WHERE z.tenant_id = r.tenant_id AND z.paused)
            OR p_call.tool = ANY (c.routed_tools)
            OR EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.tool_name = p_call.tool)
            OR EXISTS (SELECT FROM @schema@.tool_limits m WHERE m.tool_name = p_call.tool)
            OR EXISTS (SELECT FROM @schema@.tool_pauses p WHERE p.tool_name = p_call.tool)
            OR EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.run_id = p_run_id AND o.step_id = p_call.step)
            OR EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.status = 'prepared' AND o.tool_name = p_call.tool
                       AND o.lane = '' AND o.after_operation IS NULL AND o.priority > r.priority)
            OR NOT EXISTS (SELECT FROM @schema@.claim_durations d -- note_claim_duration() has nothing to add
                           WHERE d.ttl_ms >= p_call.claim_ms AND d.used_at > t - interval '10 minutes');
    END IF;
    IF FOUND THEN
        RETURN;
    END IF;

    -- Write.
    o_revision := p_revision + 1;
    IF p_journal IS NOT NULL THEN
        INSERT INTO @schema@.run_journal (run_id, revision, entries) VALUES (p_run_id, o_revision, p_journal);
    END IF;
    IF p_succeeds THEN
        UPDATE @schema@.agent_runs x
        SET revision = o_revision, checkpoint = coalesce(p_checkpoint, x.checkpoint), attempts = 0, updated_at = t,
            checkpoint_at = CASE WHEN p_checkpoint <> x.checkpoint THEN t ELSE x.checkpoint_at END,
            status = 'succeeded', succeeded_at = CASE WHEN @schema@.is_short_run(x, p_owner, p_epoch, t) THEN t END,
            wait_mode = NULL, wait_operations = NULL, wait_until = NULL, woke_reason = NULL, diverged = NULL,
            replays = coalesce(p_replays, x.replays),
            commit_id = p_commit_id, commit_epoch = p_epoch, commit_revision = o_revision, commit_digest = p_digest
        WHERE x.run_id = p_run_id RETURNING x.succeeded_at INTO r.succeeded_at;
        UPDATE @schema@.worker_leases x SET owner = NULL, expires_at = t, updated_at = t WHERE x.run_id = p_run_id;
        UPDATE @schema@.run_data d SET output = p_output WHERE d.run_id = p_run_id AND p_output IS NOT NULL;
        IF r.succeeded_at IS NULL THEN
            INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch,
                revision, owner, commit_id)
            VALUES (t, r.tenant_id, r.task_id, p_run_id, 'succeeded', 'running', 'succeeded', p_epoch,
                o_revision, p_owner, p_commit_id);
        END IF;
        v_done := @schema@.emit_event(t, c, p_run_id, r.tenant_id, r.task_id, 'run.succeeded', p_epoch, o_revision,
                                      jsonb_build_object('output', p_output));
        RETURN;
    END IF;
    UPDATE @schema@.agent_runs x
    SET revision = o_revision, checkpoint = coalesce(p_checkpoint, x.checkpoint), attempts = 0, updated_at = t,
        checkpoint_at = CASE WHEN p_checkpoint <> x.checkpoint THEN t ELSE x.checkpoint_at END,
        failures = CASE WHEN p_wait_mode IS NULL THEN x.failures ELSE 0 END,
        has_waited = x.has_waited OR p_wait_mode IS NOT NULL, wait_mode = p_wait_mode,
        wait_operations = CASE WHEN p_wait_mode IS NOT NULL THEN ARRAY[p_call.operation_id] END,
        wait_until = NULL, woke_reason = NULL, diverged = NULL, replays = coalesce(p_replays, x.replays),
        commit_id = p_commit_id, commit_epoch = p_epoch, commit_revision = o_revision, commit_digest = p_digest
    WHERE x.run_id = p_run_id;
    IF p_wait_mode IS NOT NULL THEN
        p_dispatcher := p_dispatcher || '/' || p_commit_id;
        v_until := t + p_call.claim_ms * interval '1 millisecond';
        INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest,
            request_body, capability, declaration, retention_ms, external_key, created_at, updated_at, run_revision,
            priority, status, dispatch_owner, dispatch_until, first_sent_at, escalate_at,
            revision, attempts, claimed_revision, claimed_attempt)
        VALUES (p_call.operation_id, p_run_id, p_call.step, 1, p_call.tool, p_call.digest,
            p_body, p_call.capability, p_call.declaration, trunc(@schema@.declared(p_call.declaration, 'retention_ms')),
            p_call.operation_id, t, t, o_revision, r.priority, 'dispatching', p_dispatcher, v_until, t,
            t + @schema@.declared(p_call.declaration, 'escalate_after_ms')::float8 * interval '1 millisecond',
            1, 1, 1, 1);
        INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch,
            kind, detail)
        VALUES (t, p_call.operation_id, 1, p_dispatcher, 1, p_epoch,
            'claimed', jsonb_build_object('token', p_commit_id, 'until', v_until));
    END IF;
END $$;
