-- A failure stops its key until the run is retried or skipped. Internal.

-- stop_keys: stops the keys of those of these runs that have just failed, if their handlers ask for that. Each run still holds its
-- key, or its batch does, so nothing can be admitted meanwhile. A batch is represented by its members.
CREATE OR REPLACE FUNCTION @schema@.stop_keys(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.flow_stops (run_id, key, position, since, tenant_id, task_id, handler)
    SELECT r.run_id, k.key, f.position, r.updated_at, r.tenant_id, r.task_id, r.handler
    FROM (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = ANY (p_run_ids) OFFSET 0) r
    CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = r.run_id OFFSET 0) f
    CROSS JOIN LATERAL (SELECT coalesce(f.key, (SELECT b.key FROM @schema@.flow_runs b WHERE b.run_id = f.merged_into))) k(key)
    WHERE r.status = 'failed' AND r.continued_as IS NULL AND r.input_rejected IS NULL AND f.batch_size IS NULL AND k.key IS NOT NULL
      AND (SELECT @schema@.stops_on_failure(p) FROM @schema@.flow_policies p WHERE p.handler = r.handler)
    ON CONFLICT (run_id) DO NOTHING;
END $$;

-- report_to_parents: passes on the results of those of these ended runs that stop no key. The parent of one that does keeps
-- waiting, or it could compensate for a failure that an operator then retries.
CREATE OR REPLACE FUNCTION @schema@.report_to_parents(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'settle_child', c.operation_id, split_part(c.operation_id, '/', 1) FROM @schema@.child_runs c
    WHERE c.run_id = ANY (p_run_ids) AND (SELECT s.state FROM @schema@.flow_stops s WHERE s.run_id = c.run_id) IS DISTINCT FROM 'stopped';
END $$;

-- move_stops: each of the new runs p_run_ids takes over the stop of the run that it retries, and the parent that waits for it.
-- The caller holds the locks of the tasks.
CREATE OR REPLACE FUNCTION @schema@.move_stops(p_run_ids uuid[], p_prev uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.child_runs c SET run_id = p_run_ids[array_position(p_prev, c.run_id)]
    WHERE c.run_id = ANY (ARRAY(SELECT s.run_id FROM @schema@.flow_stops s WHERE s.run_id = ANY (p_prev) AND s.state = 'stopped'));
    UPDATE @schema@.flow_stops s SET run_id = p_run_ids[array_position(p_prev, s.run_id)], state = 'retried' WHERE s.run_id = ANY (p_prev);
END $$;

-- release_stops: removes up to p_limit stops that were skipped, or whose retry has taken its place in the queue. Returns how many.
-- The caller holds the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.release_stops(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(
        SELECT s.run_id FROM @schema@.flow_stops s
        WHERE s.state <> 'stopped' AND (s.state = 'skipped' OR (
            SELECT CASE f.state WHEN 'merged' THEN (SELECT b.state = 'waiting' FROM @schema@.flow_runs b WHERE b.run_id = f.merged_into)
                                ELSE f.state NOT IN ('delayed', 'new', 'rejoining') END
            FROM @schema@.flow_runs f WHERE f.run_id = s.run_id))
        ORDER BY s.position LIMIT p_limit FOR UPDATE SKIP LOCKED);
BEGIN
    IF v_runs <> '{}' THEN
        PERFORM @schema@.yield_key(s) FROM @schema@.flow_stops s WHERE s.run_id = ANY (v_runs) AND s.state = 'retried' AND @schema@.is_entity(s.handler);
        WITH released AS (DELETE FROM @schema@.flow_stops s WHERE s.run_id = ANY (v_runs) RETURNING s.key)
        UPDATE @schema@.flow_keys k SET due_at = least(k.due_at, t) WHERE k.key = ANY (ARRAY(SELECT x.key FROM released x));
    END IF;
    RETURN cardinality(v_runs);
END $$;

-- skip_task: lets a key go on without the task's failed run. Returns that run, or NULL if the task stops no key.
-- Locks: the task; those of advance_mailbox().
CREATE OR REPLACE FUNCTION @schema@.skip_task(p_tenant text, p_task text) RETURNS uuid
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_last uuid;
    v_runs uuid[];
BEGIN
    SELECT k.active_run_id INTO v_last FROM @schema@.agent_tasks k WHERE k.tenant_id = p_tenant AND k.task_id = p_task FOR NO KEY UPDATE;
    WITH skipped AS (UPDATE @schema@.flow_stops s SET state = 'skipped'
                     WHERE s.tenant_id = p_tenant AND s.task_id = p_task AND s.state = 'stopped' RETURNING s.run_id)
    SELECT array_agg(s.run_id) INTO v_runs FROM skipped s;
    UPDATE @schema@.flow_runs f SET skipped = true WHERE f.run_id = ANY (v_runs);
    PERFORM @schema@.report_to_parents(v_runs);
    PERFORM @schema@.advance_mailbox(clock_timestamp(), r) FROM @schema@.agent_runs r WHERE r.run_id = v_last AND v_last = ANY (v_runs);
    RETURN v_runs[1];
END $$;
