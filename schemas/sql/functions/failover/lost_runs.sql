-- A published result is final: gives runs the results that Kafka has of them. Internal.
-- Every such run has an epoch of at least failover_epochs(), so the frequent statements test that before they look here.

-- note_returning_run: for a run that has just been created and may_be_lost().
CREATE OR REPLACE FUNCTION @schema@.note_returning_run(p_run_id uuid, p_tenant text, p_task text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_epoch bigint;
BEGIN
    IF EXISTS (SELECT FROM @schema@.unreached_lost_calls(p_tenant || '/' || p_run_id, true)) THEN -- Kafka named only its descendants
        UPDATE @schema@.lost_calls c SET family = @schema@.family_of(p_tenant, p_task)
        WHERE c.family = p_tenant || '/' || p_run_id AND c.state IN ('unreached', 'accounted');
    END IF;
    UPDATE @schema@.lost_runs l SET applied = true, task_id = p_task, family = @schema@.family_of(p_tenant, p_task)
    WHERE l.run_id = p_run_id RETURNING l.epoch INTO v_epoch;
    IF NOT FOUND AND (@schema@.has_lost_calls(p_tenant, p_task)
                      OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.tenant_id = p_tenant AND l.task_id = p_task AND NOT l.applied)) THEN
        PERFORM @schema@.watch_run(p_run_id);
    END IF;
    UPDATE @schema@.worker_leases l SET epoch = coalesce(v_epoch, 0) + @schema@.failover_epochs() WHERE l.run_id = p_run_id;
END $$;

-- may_have_received: whether a run that got its result from Kafka may have received the signal that would start the run p_start.
CREATE OR REPLACE FUNCTION @schema@.may_have_received(p_run_id uuid, p_start uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id AND l.ending = 'succeeded'
                      AND @schema@.run_id_ms(p_start) <= extract(epoch FROM l.ended_at) * 1000)
       AND NOT @schema@.is_lost_run(p_start);
END $$;

-- account_for_calls: a published result covers the settled calls of this run, and its finished descendants, which will not come
-- back. Returns whether any of them had an effect.
CREATE OR REPLACE FUNCTION @schema@.account_for_calls(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_effects boolean := false;
    c         @schema@.lost_calls;
BEGIN
    FOR c IN SELECT * FROM @schema@.lost_calls x WHERE x.run_id = p_run_id LOOP
        IF c.state = 'unreached' AND (c.status IS NOT NULL OR c.tool_name = 'holdfast.task') THEN
            UPDATE @schema@.lost_calls x SET state = 'accounted' WHERE x.operation_id = c.operation_id;
            v_effects := true;
        END IF;
        IF c.tool_name = 'holdfast.task' THEN
            v_effects := @schema@.account_for_child(c) OR v_effects;
        END IF;
    END LOOP;
    RETURN v_effects;
END $$;

-- account_for_child: the same for the child task that the call c started, unless that exists.
CREATE OR REPLACE FUNCTION @schema@.account_for_child(c @schema@.lost_calls) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tenant  text := split_part(c.operation_id, '/', 1);
    v_effects boolean := false;
    v_ended   boolean;
    v_run     uuid;
BEGIN
    IF c.remote_id IS NULL OR EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = v_tenant AND k.task_id = c.remote_id) THEN
        RETURN false;
    END IF;
    SELECT bool_or((l.ending <> 'continued') IS TRUE) INTO v_ended FROM @schema@.lost_runs l WHERE l.tenant_id = v_tenant AND l.task_id = c.remote_id;
    IF v_ended IS NULL THEN
        INSERT INTO @schema@.loss_findings (verdict, subject, tenant_id, task_id) VALUES ('missing', c.operation_id, v_tenant, c.remote_id)
        ON CONFLICT DO NOTHING;
    ELSIF v_ended THEN
        FOR v_run IN UPDATE @schema@.lost_runs l SET closed = true
                     WHERE l.tenant_id = v_tenant AND l.task_id = c.remote_id AND l.ending IS NOT NULL AND NOT l.closed RETURNING l.run_id
        LOOP
            UPDATE @schema@.flow_stops s SET state = 'skipped' WHERE s.run_id = v_run; -- nothing could retry it
            v_effects := @schema@.account_for_calls(v_run) OR v_effects;
        END LOOP;
    END IF;
    RETURN v_effects;
END $$;

-- end_lost_run: ends a locked, open run as it ended in Kafka.
CREATE OR REPLACE FUNCTION @schema@.end_lost_run(t timestamptz, l @schema@.lost_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs  uuid[] := ARRAY[l.run_id];
    v_epoch bigint;
    v_rows  tid[];
    v_undos boolean := @schema@.account_for_calls(l.run_id);
    r       @schema@.agent_runs;
BEGIN
    PERFORM @schema@.stop_unknown_key(l) WHERE l.key IS NULL;
    UPDATE @schema@.flow_runs f SET key = l.key WHERE f.run_id = l.run_id AND f.key IS NULL AND l.key IS NOT NULL;
    UPDATE @schema@.worker_leases w SET owner = NULL, expires_at = t, ran_out = false, lapsed_at = NULL, updated_at = t
    WHERE w.run_id = l.run_id RETURNING w.epoch INTO v_epoch;
    UPDATE @schema@.agent_runs x SET status = 'running', revision = x.revision + 1 WHERE x.run_id = l.run_id AND x.status = 'pending'
    RETURNING * INTO r;
    IF FOUND THEN
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision)
        VALUES (t, r.tenant_id, r.task_id, r.run_id, 'started', 'pending', 'running', v_epoch, r.revision);
    END IF;
    UPDATE @schema@.agent_runs x
    SET status = l.ending, revision = greatest(x.revision + 1, l.revision), updated_at = t, open_waits = NULL, awaited_signal = NULL,
        wait_mode = NULL, wait_operations = NULL, wait_signal = NULL, wait_until = NULL, woke_reason = NULL,
        entity_key = CASE WHEN l.facts ? 'number' THEN l.key ELSE x.entity_key END, entity_version = (l.facts ->> 'number')::bigint,
        input_rejected = nullif(l.facts ? 'rejected', false)
    WHERE x.run_id = l.run_id RETURNING * INTO r;
    DELETE FROM @schema@.ready y WHERE y.run_id = l.run_id;
    DELETE FROM @schema@.timers m WHERE m.run_id = l.run_id;
    UPDATE @schema@.run_data d
    SET output = CASE WHEN l.ending = 'succeeded' THEN l.result END, failure = CASE WHEN l.ending <> 'succeeded' THEN l.result END
    WHERE d.run_id = l.run_id;
    UPDATE @schema@.lost_runs x SET result = NULL, undos_lost = v_undos AND l.ending = 'succeeded' WHERE x.run_id = l.run_id;
    INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, detail)
    VALUES (t, r.tenant_id, r.task_id, r.run_id, l.ending, 'running', l.ending, v_epoch, r.revision, '{"reason": "recovered_from_kafka"}');

    PERFORM @schema@.cancel_open(t, v_runs), @schema@.runs_ended(v_runs);
    IF l.facts ? 'child' THEN -- Kafka has the result only in an event of the parent
        PERFORM @schema@.emit(t, v_runs, ARRAY[r.tenant_id], ARRAY[r.task_id], ARRAY['run.' || l.ending], ARRAY[v_epoch], ARRAY[r.revision],
                              ARRAY[jsonb_build_object(CASE l.ending WHEN 'succeeded' THEN 'output' ELSE 'failure' END, l.result)]);
    END IF;
    IF l.ending = 'succeeded' AND l.result IS NULL THEN -- the parent must not go on with an output that the child never had
        DELETE FROM @schema@.followups f WHERE f.kind = 'settle_child' AND f.subject IN (SELECT c.operation_id FROM @schema@.child_runs c WHERE c.run_id = l.run_id)
           AND EXISTS (SELECT FROM @schema@.loss_findings x WHERE x.subject = l.run_id::text AND x.verdict = 'output_lost' AND x.dismissed_at IS NULL);
    END IF;
    IF l.ending = 'succeeded' THEN
        PERFORM @schema@.enter_lost_calls(t, l.run_id);
        -- Up to the signal that started the next lost run.
        v_rows := ARRAY(
            SELECT x.ctid FROM (SELECT s.ctid,
                                       bool_and(s.start IS NULL OR s.started_run IS NOT NULL
                                                OR @schema@.may_have_received(l.run_id, (s.start ->> 'run_id')::uuid)) OVER (ORDER BY s.seq) AS received
                                FROM @schema@.signals s WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.consumed_by IS NULL) x
            WHERE x.received);
        PERFORM @schema@.set_aside_signals(t, l.run_id, v_rows, 'run_ended') WHERE v_rows <> '{}';
    ELSE
        PERFORM @schema@.queue_failure_hooks(v_runs), @schema@.start_declared_rollbacks(t, v_runs);
    END IF;
    PERFORM @schema@.close_mailboxes(t, v_runs);
END $$;

-- restore_run: applies a row of lost_runs and its calls to the run. It is deferred to the end of the transaction, so that
-- whichever function creates the run can first link it to its parent, key or mailbox. Locks: lease, run, operations.
CREATE OR REPLACE FUNCTION @schema@.restore_run() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
@plan_batch@
AS $$
DECLARE
    v_open boolean;
    o      @schema@.tool_operations;
BEGIN
    PERFORM FROM @schema@.worker_leases w WHERE w.run_id = NEW.run_id FOR NO KEY UPDATE;
    SELECT r.status IN ('pending', 'running') INTO v_open FROM @schema@.agent_runs r WHERE r.run_id = NEW.run_id FOR NO KEY UPDATE;
    IF v_open AND NEW.ending IS NOT NULL THEN
        UPDATE @schema@.worker_leases w SET epoch = greatest(w.epoch, NEW.epoch + @schema@.failover_epochs()) WHERE w.run_id = NEW.run_id;
    END IF;
    FOR o IN SELECT * FROM @schema@.tool_operations x WHERE x.run_id = NEW.run_id AND x.status IN ('prepared', 'dispatching', 'unknown')
             ORDER BY x.operation_id || '' FOR NO KEY UPDATE
    LOOP
        PERFORM @schema@.adopt_lost_call(clock_timestamp(), o, p_executes => coalesce(NEW.ending, 'continued') = 'continued');
    END LOOP;
    IF v_open AND NEW.ending <> 'continued' THEN -- Kafka lacks the input of a continuation, so that run executes again
        PERFORM @schema@.end_lost_run(clock_timestamp(), NEW);
    END IF;
    RETURN NULL;
END $$;

DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = '@schema@.lost_runs'::regclass AND tgname = 'restore_run') THEN
        CREATE CONSTRAINT TRIGGER restore_run AFTER UPDATE OF applied ON @schema@.lost_runs INITIALLY DEFERRED
        FOR EACH ROW WHEN (NEW.applied) EXECUTE FUNCTION @schema@.restore_run();
    END IF;
END $$;

-- prune_lost_runs: forgets lost runs once their records are too old to be read again. A run keeps its row while it is listed or open,
-- or a retry or rollback could need it.
CREATE OR REPLACE FUNCTION @schema@.prune_lost_runs(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before timestamptz := @schema@.request_horizon(t);
    v_old    uuid[] := ARRAY(SELECT l.run_id FROM @schema@.lost_runs l WHERE l.recorded_at < v_before
                             ORDER BY l.recorded_at LIMIT 500 FOR UPDATE SKIP LOCKED);
BEGIN
    DELETE FROM @schema@.loss_findings f WHERE f.ctid = ANY (ARRAY(SELECT x.ctid FROM @schema@.loss_findings x WHERE x.dismissed_at < v_before LIMIT 500));
    IF v_old <> '{}' THEN
        UPDATE @schema@.lost_runs l SET recorded_at = t
        WHERE l.run_id = ANY (v_old)
          AND (NOT (l.applied OR l.closed) OR (SELECT bool_or(c.state = 'unreached') FROM @schema@.lost_calls c WHERE c.run_id = l.run_id)
               OR (SELECT r.status IN ('pending', 'running') OR l.undos_lost
                          OR (SELECT bool_or(c.state = 'accounted') FROM @schema@.lost_calls c WHERE c.run_id = l.run_id)
                   FROM @schema@.agent_runs r WHERE r.run_id = l.run_id));
        WITH gone AS (DELETE FROM @schema@.lost_runs l WHERE l.run_id = ANY (v_old) AND l.recorded_at < v_before RETURNING l.run_id)
        DELETE FROM @schema@.lost_calls c USING gone g WHERE c.run_id = g.run_id;
    END IF;
END $$;
