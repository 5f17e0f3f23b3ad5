-- Ends a run that waits after an error, without the rollback and the hook of a failure. Internal.

-- failing_source: the failing batch or debounced run whose result this run waits for, or NULL.
CREATE OR REPLACE FUNCTION @schema@.failing_source(p_run_id uuid) RETURNS @schema@.agent_runs
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_source uuid := (SELECT CASE WHEN f.state = 'merged' OR f.item IS NOT NULL THEN @schema@.current_run(f.merged_into) END
                      FROM @schema@.flow_runs f WHERE f.run_id = p_run_id);
BEGIN
    RETURN (SELECT r FROM @schema@.agent_runs r WHERE r.run_id = v_source AND @schema@.failing_state(v_source) IS NOT NULL);
END $$;

-- open_work: names a call or child of the run that can still have an effect; NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.open_work(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.reason(CASE o.tool_name WHEN 'holdfast.task' THEN 'open_child' ELSE 'open_call' END,
                                   o.step_id)
            FROM (SELECT x.operation_id, x.step_id, x.tool_name, x.status FROM @schema@.tool_operations x
                  WHERE x.run_id = p_run_id OFFSET 0) o
            WHERE o.status IN ('prepared', 'dispatching', 'unknown') OR @schema@.is_lingering(o.operation_id)
            ORDER BY o.tool_name = 'holdfast.task', o.step_id LIMIT 1);
END $$;

-- repair_refusal: why this run cannot be ended as a waiting run, or NULL. The answer holds while the caller has the run's lock,
-- because waking and leasing it need that lock.
CREATE OR REPLACE FUNCTION @schema@.repair_refusal(r @schema@.agent_runs) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_source text;
BEGIN
    IF @schema@.failing_state(r.run_id) IS NULL THEN
        v_source := (@schema@.failing_source(r.run_id)).task_id;
        RETURN CASE WHEN v_source IS NOT NULL THEN @schema@.reason('awaits_failing_task', v_source)
                    ELSE @schema@.reason('not_failing') || jsonb_build_object('also', @schema@.open_work(r.run_id)) END;
    ELSIF (SELECT CASE WHEN l.owner IS NOT NULL OR l.ran_out THEN r.wait_mode IS NULL OR r.woke_reason IS NOT NULL
                       ELSE @schema@.may_execute(l, statement_timestamp()) END
           FROM @schema@.worker_leases l WHERE l.run_id = r.run_id) THEN
        RETURN @schema@.reason('attempt_executing');
    END IF;
    RETURN @schema@.open_work(r.run_id);
END $$;

-- left_behind: names what the task or its children have done that another run would not know of; NULL if there is nothing.
CREATE OR REPLACE FUNCTION @schema@.left_behind(r @schema@.agent_runs) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chains uuid[] := @schema@.chain_family(r.run_id);
BEGIN
    RETURN coalesce(
        (SELECT CASE o.tool_name WHEN 'holdfast.undo' THEN @schema@.reason('has_undo')
                                 ELSE @schema@.reason('has_effect', o.step_id) END
         FROM unnest(v_chains) c, @schema@.operations_of_chain(c) o
         WHERE o.tool_name = 'holdfast.undo' OR (o.status NOT IN ('failed_final', 'cancelled')
                                                 AND @schema@.is_effect(o.tool_name, o.capability, o.declaration, o.compensates)) LIMIT 1),
        (SELECT @schema@.reason('consumed_signal') FROM unnest(v_chains) c, @schema@.chain_of(c) AS h(run_id),
                LATERAL (SELECT FROM @schema@.signals s WHERE s.consumed_by = h.run_id AND s.set_aside IS NULL LIMIT 1) s LIMIT 1),
        (SELECT @schema@.reason('continued') FROM unnest(v_chains) c WHERE @schema@.is_later_link(c) LIMIT 1));
END $$;

-- end_waiting_run: fails a locked run with its last error. The caller has checked repair_refusal().
-- p_next: its retry, which the caller then creates and passes to pass_task(). The event is run.continued, which clients of every
-- release follow. A pod that still has the lease learns of the end as it does of a cancellation.
CREATE OR REPLACE FUNCTION @schema@.end_waiting_run(t timestamptz, p_run_id uuid, p_ended_by text, p_next uuid DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_failure jsonb;
    r         @schema@.agent_runs;
    l         @schema@.worker_leases;
BEGIN
    SELECT * INTO l FROM @schema@.worker_leases x WHERE x.run_id = p_run_id;
    UPDATE @schema@.run_data d
    SET failure = coalesce((SELECT jsonb_strip_nulls(jsonb_build_object('reason', 'replay_diverged', 'step', w.step, 'detail', w.detail))
                            FROM @schema@.build_waits w WHERE w.subject = p_run_id::text), d.failure, '{"reason": "exception"}')
    WHERE d.run_id = p_run_id RETURNING d.failure INTO v_failure;
    UPDATE @schema@.agent_runs x
    SET status = 'failed', revision = x.revision + 1, updated_at = t, ended_by = p_ended_by, continued_as = p_next,
        wait_mode = NULL, wait_operations = NULL, wait_signal = NULL, wait_until = NULL, woke_reason = NULL
    WHERE x.run_id = p_run_id RETURNING * INTO r;
    DELETE FROM @schema@.ready y WHERE y.run_id = p_run_id;
    DELETE FROM @schema@.timers m WHERE m.run_id = p_run_id;
    INSERT INTO @schema@.run_notices (process_id, run_id, at) SELECT @schema@.process_of(l.owner), p_run_id, t WHERE l.owner IS NOT NULL;
    INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, detail)
    VALUES (t, r.tenant_id, r.task_id, p_run_id, 'failed', 'running', 'failed', l.epoch, r.revision, jsonb_build_object('ended_by', p_ended_by));
    PERFORM @schema@.emit(t, ARRAY[p_run_id], ARRAY[r.tenant_id], ARRAY[r.task_id],
        ARRAY[CASE WHEN p_next IS NULL THEN 'run.failed' ELSE 'run.continued' END], ARRAY[l.epoch], ARRAY[r.revision],
        ARRAY[CASE WHEN p_next IS NOT NULL THEN jsonb_build_object('continued_as', p_next)
                   ELSE jsonb_build_object('failure', v_failure)
                        || CASE WHEN r.prev_run_id IS NULL THEN '{}' ELSE @schema@.left_over(p_run_id, r.first_run_id) END END]);
    IF p_next IS NULL THEN
        PERFORM @schema@.runs_ended(ARRAY[p_run_id]);
        PERFORM @schema@.close_mailboxes(t, ARRAY[p_run_id]);
    END IF;
END $$;

-- pass_task: gives the new run p_next the parent and the signals of the run that end_waiting_run() has ended.
-- finish_sharing() passes on its merged runs.
CREATE OR REPLACE FUNCTION @schema@.pass_task(p_run_id uuid, p_next uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.child_runs c SET run_id = p_next WHERE c.run_id = p_run_id;
    UPDATE @schema@.signals s SET run_id = p_next
    WHERE CASE WHEN s.consumed_by IS NULL THEN coalesce(s.run_id, s.started_run) END = p_run_id AND s.run_id IS NOT NULL;
    UPDATE @schema@.agent_runs n SET below_retry = (SELECT r.below_retry FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
    WHERE n.run_id = p_next;
    PERFORM @schema@.runs_ended(ARRAY[p_run_id]);
END $$;

-- pass_keys: before pass_task(), lets p_next hold the run's keys without queueing, so that no other run gets between them.
CREATE OR REPLACE FUNCTION @schema@.pass_keys(t timestamptz, p_run_id uuid, p_next uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.flow_runs (run_id, position, at, key, other_keys, row_key, batch_size, retry, state, tenant_id, handler)
    SELECT p_next, f.position, t, f.key, f.other_keys, f.row_key, f.batch_size, true, 'charged', f.tenant_id, f.handler
    FROM @schema@.flow_runs f WHERE f.run_id = p_run_id;
    UPDATE @schema@.keyed_runs k SET run_id = p_next WHERE k.run_id = p_run_id;
    UPDATE @schema@.agent_runs n SET entity_key = (SELECT r.entity_key FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)
    WHERE n.run_id = p_next;
END $$;

-- skip_waiting_run: ends a locked run of a locked task, so that it stops no key. Nor do the members of a batch. Locks: the queues.
CREATE OR REPLACE FUNCTION @schema@.skip_waiting_run(r @schema@.agent_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(@schema@.queues_lock()) FROM @schema@.flow_runs f WHERE f.run_id = r.run_id;
    UPDATE @schema@.flow_runs f SET skipped = true
    WHERE f.run_id = ANY (ARRAY(SELECT m.run_id FROM @schema@.members_of(r.run_id) m WHERE m.state = 'merged'));
    PERFORM @schema@.end_waiting_run(clock_timestamp(), r.run_id, 'skip');
    PERFORM @schema@.skip_task(r.tenant_id, r.task_id);
END $$;
