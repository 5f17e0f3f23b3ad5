-- After a loss, an entity gets its last published state, and a key stops if Kafka lacks a part of its history. Internal.

-- stop_for_loss: stops the key of l, or without one all keys of the handler, and parks the runs that hold them.
CREATE OR REPLACE FUNCTION @schema@.stop_for_loss(l @schema@.lost_runs, p_handler text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_stopped boolean := @schema@.stopped_by_loss(p_handler, l.key);
    v_runs    uuid[];
    t         timestamptz := clock_timestamp();
BEGIN
    INSERT INTO @schema@.loss_findings (verdict, subject, tenant_id, task_id, run_id, status, handler, key)
    VALUES ('key_stopped', l.run_id || ' ' || p_handler, l.tenant_id, l.task_id, l.run_id, l.ending, p_handler, l.key) ON CONFLICT DO NOTHING;
    IF v_stopped OR NOT FOUND THEN
        RETURN;
    END IF;
    v_runs := ARRAY(SELECT f.run_id FROM @schema@.flow_runs f WHERE f.state IN ('admitted', 'charged') AND f.key = ANY (
                        CASE WHEN l.key IS NULL THEN ARRAY(SELECT k.key FROM @schema@.flow_keys k WHERE k.handler = p_handler) ELSE ARRAY[l.key] END));
    PERFORM FROM @schema@.worker_leases w WHERE w.run_id = ANY (v_runs) ORDER BY w.run_id FOR NO KEY UPDATE;
    WITH parked AS (
        UPDATE @schema@.agent_runs r
        SET wait_mode = 'none', wait_operations = NULL, wait_signal = NULL, wait_until = NULL, open_waits = NULL, woke_reason = NULL, updated_at = t
        WHERE r.run_id = ANY (v_runs) AND r.status IN ('pending', 'running') RETURNING r.run_id)
    SELECT ARRAY(TABLE parked) INTO v_runs;
    UPDATE @schema@.worker_leases w SET owner = NULL, expires_at = t, updated_at = t WHERE w.run_id = ANY (v_runs);
    PERFORM @schema@.requeue_pending(v_runs);
    PERFORM @schema@.watch_run(u.id) FROM unnest(v_runs) AS u(id);
    UPDATE @schema@.lost_runs x SET parked = true WHERE x.run_id = ANY (v_runs);
END $$;

-- resume_lost_keys: for the keys of these handlers whose stops have all been dismissed. The caller holds the queues' lock.
CREATE OR REPLACE FUNCTION @schema@.resume_lost_keys(t timestamptz, p_handlers text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[];
BEGIN
    WITH released AS (
        UPDATE @schema@.lost_runs l SET parked = false
        WHERE l.parked AND (SELECT NOT @schema@.stopped_by_loss(f.handler, f.key) FROM @schema@.flow_runs f WHERE f.run_id = l.run_id) RETURNING l.run_id),
    woken AS (
        UPDATE @schema@.agent_runs r SET wait_mode = NULL, updated_at = t
        WHERE r.run_id = ANY (ARRAY(TABLE released)) AND r.wait_mode = 'none' AND r.woke_reason IS NULL RETURNING r.run_id)
    SELECT ARRAY(TABLE woken) INTO v_runs;
    PERFORM @schema@.requeue_pending(v_runs);
    UPDATE @schema@.flow_keys k SET due_at = t WHERE k.handler = ANY (p_handlers) AND k.due_at IS NULL;
END $$;

-- stop_unknown_key: release 0.5.0 published no keys and stored no handlers, so every key stops that l may have changed.
CREATE OR REPLACE FUNCTION @schema@.stop_unknown_key(l @schema@.lost_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.stop_for_loss(l, p.handler) FROM @schema@.flow_policies p
    WHERE CASE l.ending WHEN 'succeeded' THEN p.entity WHEN 'failed' THEN @schema@.stops_on_failure(p) AND NOT l.facts ? 'rollback' END
      AND coalesce(p.handler = coalesce(l.facts ->> 'handler', (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = l.run_id)),
                   l.task_id ^@ 'child:' AND l.ending = 'succeeded')
      AND (l.result IS NOT NULL AND (SELECT r.admitted FROM @schema@.agent_runs r WHERE r.run_id = l.run_id)) IS NOT TRUE; -- it holds its key
END $$;

-- store_lost_state: makes the output of l the state of its entity. A state is the output of a stored run, and l may return late or
-- never, so a finished task `recovered:RUN` holds it.
CREATE OR REPLACE FUNCTION @schema@.store_lost_state(l @schema@.lost_runs, p_label text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handler text := l.facts ->> 'handler';
    t         timestamptz := clock_timestamp();
BEGIN
    l.task_id := 'recovered:' || l.run_id;
    l.run_id := (l.state ->> 'run_id')::uuid;
    l.result := l.state -> 'output';
    l.facts := l.facts - 'child';
    l.revision := 0;
    INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id) VALUES (l.tenant_id, l.task_id, l.run_id);
    PERFORM @schema@.create_runs(t,
        ARRAY[@schema@.make_run(l.run_id, l.tenant_id, l.task_id, v_handler, p_max_attempts => 1)]);
    PERFORM @schema@.end_lost_run(t, l);
    INSERT INTO @schema@.entities AS e (key, run_id, updated_at, tenant_id, handler, label, version)
    VALUES (l.key, l.run_id, l.ended_at, l.tenant_id, v_handler, p_label, (l.facts ->> 'number')::bigint)
    ON CONFLICT (key) DO UPDATE SET run_id = excluded.run_id, updated_at = excluded.updated_at, version = excluded.version;
END $$;

-- restore_entity: applies all lost events of a key at once.
CREATE OR REPLACE FUNCTION @schema@.restore_entity(p_key uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_version bigint := coalesce((SELECT e.version FROM @schema@.entities e WHERE e.key = p_key), 0);
    v_whole   boolean := true;
    v_label   text;
    v_stored  @schema@.lost_runs; -- the last event whose state Kafka has
    l         @schema@.lost_runs;
BEGIN
    FOR l IN SELECT * FROM @schema@.lost_runs x WHERE x.key = p_key AND x.state IS NOT NULL ORDER BY x.ended_at, x.facts -> 'number' LOOP
        v_version := v_version + 1;
        v_whole := v_whole AND (l.facts ->> 'number')::bigint = v_version;
        v_label := coalesce(l.facts ->> 'label', v_label);
        IF l.state ? 'output' THEN
            v_stored := l;
        END IF;
    END LOOP;
    IF v_stored.run_id IS NOT NULL THEN
        PERFORM @schema@.store_lost_state(v_stored, v_label);
    END IF;
    -- An event that has read the earlier state must have ended before the lost ones.
    IF NOT v_whole OR NOT l.state ? 'output' OR EXISTS (
           SELECT FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state IN ('admitted', 'charged')
              AND (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = f.run_id)
              AND (SELECT x.ending FROM @schema@.lost_runs x WHERE x.run_id = f.run_id) IS NULL) THEN
        PERFORM @schema@.stop_for_loss(l, l.facts ->> 'handler');
    END IF;
    UPDATE @schema@.lost_runs x SET state = NULL, facts = x.facts - 'label' WHERE x.key = p_key AND x.state IS NOT NULL;
END $$;

-- restore_key: gives the key of a finished run the state or the stop that the run left.
CREATE OR REPLACE FUNCTION @schema@.restore_key(l @schema@.lost_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF l.key IS NULL THEN
        PERFORM @schema@.stop_unknown_key(l);
    ELSIF l.state IS NOT NULL THEN
        PERFORM @schema@.restore_entity(l.key);
    ELSIF l.facts @> '{"stops": true}' AND NOT EXISTS (
              SELECT FROM @schema@.lost_runs x WHERE x.key = l.key AND x.ended_at > l.ended_at AND (x.batch = l.batch) IS NOT TRUE) THEN
        INSERT INTO @schema@.flow_stops (run_id, key, position, since, tenant_id, task_id, handler)
        VALUES (l.run_id, l.key, coalesce((SELECT f.position FROM @schema@.flow_runs f WHERE f.run_id = l.run_id), 0), l.ended_at, l.tenant_id,
                l.task_id, l.facts ->> 'handler') ON CONFLICT DO NOTHING;
    END IF;
END $$;
