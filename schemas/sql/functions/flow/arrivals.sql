-- How a run enters the queue of its key. It is created parked, because only a pod can read the key from an encrypted input. Internal.

-- hold_for_flow: registers parked runs that this transaction has just created, in array order. A retry keeps the position of its
-- submission. Unless it is fresh or has another input, it also remembers the run that it was merged into, but not a batch
-- from which it got a result of its own.
CREATE OR REPLACE FUNCTION @schema@.hold_for_flow(t timestamptz, p_items integer[], p_run_ids uuid[], p_tenants text[], p_handlers text[],
    p_not_before timestamptz[], p_deadlines timestamptz[], p_prev uuid[], p_fresh boolean[], p_inputs jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.flow_runs (run_id, position, at, key, merged_into, item, batch_size, inherited, state, tenant_id, handler)
    SELECT p_run_ids[n], coalesce(e.position, nextval('@schema@.flow_position_seq')), greatest(t, p_not_before[n]),
           CASE WHEN e.batch_size IS NOT NULL THEN e.key END, CASE WHEN e.rejoins THEN e.merged_into END, CASE WHEN e.rejoins THEN e.item END,
           e.batch_size, (e.rejoins AND e.inherited) IS TRUE,
           CASE WHEN p_not_before[n] > t THEN 'delayed' WHEN e.rejoins THEN 'rejoining' ELSE 'new' END, p_tenants[n], p_handlers[n]
    FROM unnest(p_items) n
    LEFT JOIN LATERAL (SELECT x.*, x.merged_into IS NOT NULL AND (x.item IS NOT NULL OR NOT @schema@.is_batch(x.merged_into))
                              AND p_fresh[n] IS NOT TRUE AND @schema@.same_value(p_inputs[n],
                                  (SELECT d.input FROM @schema@.run_data d WHERE d.run_id = x.run_id)) AS rejoins
                       FROM @schema@.flow_runs x WHERE x.run_id = p_prev[n] OFFSET 0) e ON true
    ORDER BY n;
    IF num_nonnulls(VARIADIC p_deadlines) > 0 THEN
        INSERT INTO @schema@.timers (run_id, at) SELECT p_run_ids[n], p_deadlines[n] FROM unnest(p_items) n WHERE p_deadlines[n] IS NOT NULL;
    END IF;
END $$;

-- rejoin_debounced: the retry f of a replaced run must not execute its older input after the newer one. It does so only if the
-- newer one has not succeeded and is not being retried. Always true.
CREATE OR REPLACE FUNCTION @schema@.rejoin_debounced(f @schema@.flow_runs) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task  text := (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = f.merged_into);
    v_newer uuid := (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = f.tenant_id AND k.task_id = v_task);
BEGIN
    IF (SELECT r.status NOT IN ('failed', 'cancelled') FROM @schema@.agent_runs r WHERE r.run_id = v_newer)
       AND (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = v_newer)
           = (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = f.merged_into) THEN
        UPDATE @schema@.flow_runs m SET state = 'merged', merged_into = v_newer WHERE m.run_id = f.run_id;
        UPDATE @schema@.flow_runs x SET state = 'sharing' WHERE x.run_id = v_newer AND x.state = 'ended';
    ELSE
        UPDATE @schema@.flow_runs m SET state = 'new', merged_into = NULL WHERE m.run_id = f.run_id;
    END IF;
    RETURN true;
END $$;

-- release_delayed: runs whose not_before has come arrive now. Returns their number.
CREATE OR REPLACE FUNCTION @schema@.release_delayed(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := ARRAY(SELECT f.run_id FROM @schema@.flow_runs f WHERE f.state = 'delayed' AND f.at <= t
                          ORDER BY f.at, f.position LIMIT p_limit);
    v_id  uuid;
BEGIN
    FOREACH v_id IN ARRAY v_ids LOOP
        UPDATE @schema@.flow_runs f SET state = 'new', position = nextval('@schema@.flow_position_seq') WHERE f.run_id = v_id;
    END LOOP;
    RETURN cardinality(v_ids);
END $$;

-- waits_for_own_key: whether a run that awaits this child task, directly or through others, holds the key.
CREATE OR REPLACE FUNCTION @schema@.waits_for_own_key(p_run_id uuid, p_key uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE waiters(run_id) AS (
            SELECT p_run_id
            UNION
            SELECT x.run_id FROM waiters w CROSS JOIN LATERAL (
                SELECT c.parent_run_id FROM @schema@.child_runs c WHERE c.run_id = w.run_id
                   AND (SELECT o.status = 'dispatching' AND NOT o.detached FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id)
                UNION ALL
                SELECT m.run_id FROM @schema@.flow_runs m WHERE m.merged_into = w.run_id AND m.state = 'merged' OFFSET 0) x(run_id))
        SELECT FROM waiters w
        WHERE (SELECT f.key = p_key AND f.state IN ('admitted', 'charged') FROM @schema@.flow_runs f WHERE f.run_id = w.run_id));
END $$;

-- assign_keys: queues new runs under the keys that a pod has selected, or fails them. Returns how many it handled.
-- p_selected: {digest, label, bytes}, or {failure}.
CREATE OR REPLACE FUNCTION @schema@.assign_keys(t timestamptz, p_run_ids uuid[], p_selected jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    a record;
BEGIN
    WITH arrived AS MATERIALIZED (
        SELECT u.run_id, f.tenant_id, f.handler, k.key, u.selected ->> 'label' AS label, (u.selected ->> 'bytes')::integer AS bytes, CASE
                   WHEN u.selected ? 'failure' THEN u.selected -> 'failure'
                   WHEN p.batch_size IS NOT NULL AND (SELECT true FROM @schema@.keyed_runs c WHERE c.run_id = u.run_id)
                       THEN jsonb_build_object('reason', 'invalid_key', 'detail',
                           'a handler with batch_size takes no concurrency_key; declare key_by and ordered on the handler')
                   WHEN (p.ordered OR p.debounce IS NOT NULL)
                        AND (SELECT @schema@.waits_for_own_key(c.run_id, k.key) FROM @schema@.child_runs c WHERE c.run_id = u.run_id LIMIT 1)
                       THEN jsonb_build_object('reason', 'key_deadlock', 'detail',
                           'a run that waits for this child task holds its key; spawn the task without waiting, or give it another key')
               END AS failure
        FROM unnest(p_run_ids, p_selected) AS u(run_id, selected)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
        LEFT JOIN @schema@.flow_policies p ON p.handler = f.handler
        CROSS JOIN LATERAL (SELECT coalesce(f.key, encode(substr(sha256(convert_to(
                                concat(f.tenant_id, '/', f.handler, '/', u.selected ->> 'digest'), 'UTF8')), 1, 16), 'hex')::uuid)) AS k(key)
        WHERE f.state = 'new'
    ), announced AS (
        INSERT INTO @schema@.flow_keys AS k (key, due_at, tenant_id, handler, label)
        SELECT DISTINCT ON (x.key) x.key, t, x.tenant_id, x.handler, x.label FROM arrived x WHERE x.failure IS NULL
        ON CONFLICT (key) DO UPDATE SET due_at = t WHERE (k.due_at <= t) IS NOT TRUE
    ), queued AS (
        UPDATE @schema@.flow_runs f SET state = 'waiting', key = x.key, bytes = x.bytes, at = t
        FROM arrived x WHERE f.run_id = x.run_id AND x.failure IS NULL)
    SELECT count(*) FILTER (WHERE x.failure IS NULL) AS queued, array_agg(x.run_id) FILTER (WHERE x.failure IS NOT NULL) AS failed,
           array_agg(x.failure) FILTER (WHERE x.failure IS NOT NULL) AS failures
    INTO a FROM arrived x;
    IF a.failed IS NULL THEN
        RETURN a.queued;
    END IF;
    RETURN a.queued + @schema@.finish_unexecuted(a.failed, array_fill('failed'::text, ARRAY[cardinality(a.failed)]), a.failures, 'new');
END $$;
