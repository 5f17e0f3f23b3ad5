-- The traces of purged runs that deduplication and failover audits rely on. Internal.

CREATE OR REPLACE FUNCTION @schema@.task_key(p_tenant text, p_task text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN length(p_tenant)::text || ':' || p_tenant || p_task;

-- remembered_run: the latest run of a task that was purged within its deduplication window, or NULL.
CREATE OR REPLACE FUNCTION @schema@.remembered_run(p_tenant text, p_task text) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p.run_id FROM (SELECT x.run_id FROM @schema@.purged_runs x WHERE x.task = @schema@.task_key(p_tenant, p_task) OFFSET 0) p
             ORDER BY p.run_id DESC LIMIT 1);
END $$;

-- purged_target: the purged run that a cancel or signal names by its task or its ID, while that is remembered; or NULL.
-- Only the tombstone of a task's last run names the task.
CREATE OR REPLACE FUNCTION @schema@.purged_target(p_tenant text, p_task text, p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_run_id IS NULL THEN
        RETURN @schema@.remembered_run(p_tenant, p_task);
    END IF;
    RETURN (SELECT p.run_id FROM @schema@.purged_runs p
            WHERE p.run_id = p_run_id
              AND coalesce(p.task = @schema@.task_key(p_tenant, p_task),
                           p.task ^@ @schema@.task_key(p_tenant, ''), true));
END $$;

-- prune_tombstones: deletes up to p_limit expired tombstones of each kind. True if there may be more.
CREATE OR REPLACE FUNCTION @schema@.prune_tombstones(p_t timestamptz, p_limit integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before  timestamptz := greatest(@schema@.request_horizon(p_t), 'epoch');
    v_below   uuid := rpad(lpad(to_hex((extract(epoch FROM v_before) * 1000)::bigint), 12, '0'), 32, '0')::uuid;
    v_runs    uuid[];
    v_signals integer;
BEGIN
    v_runs := ARRAY(SELECT p.run_id FROM @schema@.purged_runs p WHERE p.run_id < v_below AND @schema@.is_time_ordered(p.run_id)
                     ORDER BY p.run_id LIMIT p_limit FOR UPDATE SKIP LOCKED);
    IF v_runs <> '{}' THEN
        DELETE FROM @schema@.purged_runs p WHERE p.run_id = ANY (v_runs);
        INSERT INTO @schema@.purge_horizon AS h (run_id) VALUES (v_runs[cardinality(v_runs)])
        ON CONFLICT (the_one) DO UPDATE SET run_id = greatest(h.run_id, excluded.run_id);
    END IF;
    DELETE FROM @schema@.signals s WHERE s.ctid = ANY (ARRAY(
        SELECT x.ctid FROM @schema@.signals x WHERE x.purged_at < v_before
           -- The tombstone of a keyed event keeps a later link from receiving the event again.
           AND NOT EXISTS (SELECT FROM @schema@.keyed_events e
                            WHERE e.tenant_id = x.tenant_id AND e.name = x.name COLLATE "C" AND e.signal_id = x.signal_id OFFSET 0)
         LIMIT p_limit FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS v_signals = ROW_COUNT;
    RETURN p_limit IN (cardinality(v_runs), v_signals);
END $$;
