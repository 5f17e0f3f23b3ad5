-- Gives runs the results that Kafka has of them. Internal.
-- Every such run has an epoch of at least failover_epochs(), so the frequent statements test that before they look here.

CREATE OR REPLACE FUNCTION @schema@.failover_epochs() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN 1000000;

CREATE OR REPLACE FUNCTION @schema@.is_lost_run(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id);
END $$;

-- may_be_lost: whether a new run, or another run of its task, may have executed before the loss at p_lost_before.
CREATE OR REPLACE FUNCTION @schema@.may_be_lost(p_run_id uuid, p_tenant text, p_task text, p_lost_before timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.run_id_ms(p_run_id) < extract(epoch FROM p_lost_before) * 1000 OR @schema@.is_lost_run(p_run_id)
        OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.tenant_id = p_tenant AND l.task_id = p_task);
END $$;

-- parent_may_undo: a parent that goes on can roll back the calls of this finished child, so the child must register its undos again.
CREATE OR REPLACE FUNCTION @schema@.parent_may_undo(l @schema@.lost_runs) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (l.ending = 'succeeded' AND l.task_id ^@ 'child:') IS TRUE
       AND EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.run_id = l.run_id AND c.status = 'succeeded');
END $$;

-- key_depends_on: the finished run has to pass through its key's queue again, to change the entity's state or to stop the key.
CREATE OR REPLACE FUNCTION @schema@.key_depends_on(l @schema@.lost_runs) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT CASE l.ending WHEN 'succeeded' THEN p.entity WHEN 'failed' THEN @schema@.stops_on_failure(p) END FROM @schema@.flow_policies p
            WHERE p.handler = (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = l.run_id)) IS TRUE;
END $$;

-- note_returning_run: for a run that has just been created and may_be_lost().
CREATE OR REPLACE FUNCTION @schema@.note_returning_run(p_run_id uuid, p_tenant text, p_task text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_epoch bigint;
BEGIN
    UPDATE @schema@.lost_runs l SET applied = true, task_id = p_task, rebuild = l.rebuild OR @schema@.parent_may_undo(l) OR @schema@.key_depends_on(l)
    WHERE l.run_id = p_run_id RETURNING l.epoch INTO v_epoch;
    IF NOT FOUND AND EXISTS (SELECT FROM @schema@.unreached_lost_calls(p_tenant, p_task, NULL)) THEN
        INSERT INTO @schema@.lost_runs (run_id, tenant_id, task_id, applied) VALUES (p_run_id, p_tenant, p_task, true);
    END IF;
    UPDATE @schema@.worker_leases l SET epoch = coalesce(v_epoch, 0) + @schema@.failover_epochs() WHERE l.run_id = p_run_id;
END $$;

-- was_published: whether Kafka has this event from before the loss, or a result that it would contradict.
CREATE OR REPLACE FUNCTION @schema@.was_published(p_run_id uuid, p_type text, p_body jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_type = 'operation.approval_requested' THEN
        RETURN EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.operation_id = p_body #>> '{operation,operation_id}'
                          AND c.status IS NOT NULL AND c.request_digest = p_body #>> '{operation,request_digest}');
    END IF;
    RETURN p_type ^@ 'run.' AND EXISTS (
        SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id
           AND (l.ending <> 'continued' OR (l.ending = 'continued' AND p_type IN ('run.started', 'run.continued'))));
END $$;

-- may_have_received: whether a run that got its result from Kafka may have received the signal that would start the run p_start.
CREATE OR REPLACE FUNCTION @schema@.may_have_received(p_run_id uuid, p_start uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id AND NOT l.rebuild AND l.ending = 'succeeded'
                      AND @schema@.run_id_ms(p_start) <= extract(epoch FROM l.ended_at) * 1000)
       AND NOT @schema@.is_lost_run(p_start);
END $$;

-- end_lost_run: ends a locked, open run as it ended in Kafka, without an event.
CREATE OR REPLACE FUNCTION @schema@.end_lost_run(t timestamptz, l @schema@.lost_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs  uuid[] := ARRAY[l.run_id];
    v_epoch bigint;
    v_rows  tid[];
    r       @schema@.agent_runs;
BEGIN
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
        wait_mode = NULL, wait_operations = NULL, wait_signal = NULL, wait_until = NULL, woke_reason = NULL
    WHERE x.run_id = l.run_id RETURNING * INTO r;
    DELETE FROM @schema@.ready y WHERE y.run_id = l.run_id;
    DELETE FROM @schema@.timers m WHERE m.run_id = l.run_id;
    UPDATE @schema@.run_data d
    SET output = CASE WHEN l.ending = 'succeeded' THEN l.result END, failure = CASE WHEN l.ending <> 'succeeded' THEN l.result END
    WHERE d.run_id = l.run_id;
    UPDATE @schema@.lost_runs x SET result = NULL WHERE x.run_id = l.run_id;
    INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, detail)
    VALUES (t, r.tenant_id, r.task_id, r.run_id, l.ending, 'running', l.ending, v_epoch, r.revision, '{"reason": "recovered_from_kafka"}');

    PERFORM @schema@.cancel_open(t, v_runs), @schema@.runs_ended(v_runs);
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
        PERFORM @schema@.adopt_lost_call(clock_timestamp(), o, p_executes => NEW.ending IS NULL OR NEW.rebuild);
    END LOOP;
    IF v_open AND NEW.ending IS NOT NULL AND NOT NEW.rebuild THEN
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

-- lost_batch: the leading members that formed a batch before a loss, or NULL.
CREATE OR REPLACE FUNCTION @schema@.lost_batch(p_members uuid[]) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p_members[:n] FROM generate_series(1, cardinality(p_members)) n
            WHERE (SELECT @schema@.run_id_ms(p_members[1]) < extract(epoch FROM c.lost_before) * 1000 FROM @schema@.control c)
              AND @schema@.is_lost_run(@schema@.batch_run_id(p_members[:n])) LIMIT 1);
END $$;

-- prune_lost_runs: forgets lost runs once their records are too old to be read again. A run that exists keeps its row while it is
-- open or has unreached calls.
CREATE OR REPLACE FUNCTION @schema@.prune_lost_runs(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before timestamptz := @schema@.request_horizon(t);
    v_old    uuid[] := ARRAY(SELECT l.run_id FROM @schema@.lost_runs l WHERE l.recorded_at < v_before
                             ORDER BY l.recorded_at LIMIT 500 FOR UPDATE SKIP LOCKED);
BEGIN
    IF v_old <> '{}' THEN
        UPDATE @schema@.lost_runs l SET recorded_at = t
        WHERE l.run_id = ANY (v_old)
          AND (SELECT r.status IN ('pending', 'running') OR EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.run_id = l.run_id)
               FROM @schema@.agent_runs r WHERE r.run_id = l.run_id);
        WITH gone AS (DELETE FROM @schema@.lost_runs l WHERE l.run_id = ANY (v_old) AND l.recorded_at < v_before RETURNING l.run_id)
        DELETE FROM @schema@.lost_calls c USING gone g WHERE c.run_id = g.run_id;
    END IF;
END $$;
