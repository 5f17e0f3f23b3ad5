-- The commit that ends a run of an ordered key admits the next one, so that a busy key needs no round of flow_apply(). Internal.

-- queues_lock: flow_apply() holds this advisory lock exclusively. Its shared holders change only the keys that their runs hold.
CREATE OR REPLACE FUNCTION @schema@.queues_lock() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN hashtextextended('@schema@.flow_queues', 0);

-- hand_over_keys: frees the keys of these locked runs, which have just succeeded. Returns an object with the admitted run for each.
-- A key with anything else to decide is left to flow_apply(). Locks: the queues (shared) and runs, without waiting.
CREATE OR REPLACE FUNCTION @schema@.hand_over_keys(t timestamptz, p_run_ids uuid[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE
SET enable_bitmapscan = off
AS $$
DECLARE
    h record;
BEGIN
    IF NOT pg_try_advisory_xact_lock_shared(@schema@.queues_lock()) THEN
        RETURN NULL;
    END IF;
    WITH freed AS MATERIALIZED (
        SELECT f.run_id, f.key, n.run_id AS next, p.entity, p.entity_key_by
        FROM (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = ANY (p_run_ids) OFFSET 0) f
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_policies x WHERE x.handler = f.handler OFFSET 0) p
        LEFT JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.key = f.key AND x.state = 'waiting' ORDER BY x.position LIMIT 1) n ON true
        WHERE CASE
            WHEN f.state <> 'admitted' OR NOT p.ordered OR num_nonnulls(p.rate_interval, p.debounce, p.batch_size, n.other_keys) > 0 OR n.retry
                 OR (p.key_concurrency IS NOT NULL AND @schema@.is_overridden('key_concurrency', p.handler))
                 OR (SELECT l.lingering IS NOT NULL FROM @schema@.worker_leases l WHERE l.run_id = f.run_id)
                 OR EXISTS (SELECT FROM @schema@.child_runs c WHERE c.parent_run_id = f.run_id OFFSET 0)
                 OR EXISTS (SELECT FROM @schema@.flow_runs m WHERE m.merged_into = f.run_id OFFSET 0)
                 OR EXISTS (SELECT FROM @schema@.flow_stops s WHERE s.key = f.key OFFSET 0)
                 OR EXISTS (SELECT FROM @schema@.flow_runs o WHERE o.key = f.key AND o.run_id <> f.run_id
                               AND o.state IN ('forming', 'admitted', 'charged', 'sharing') OFFSET 0)
                 OR EXISTS (SELECT FROM @schema@.keyed_runs c WHERE c.run_id = n.run_id OFFSET 0) THEN false
            ELSE n.run_id IS NULL OR (SELECT r.status = 'pending' AND r.deadline IS NULL AND r.after_undos_of IS NULL
                                      FROM @schema@.agent_runs r WHERE r.run_id = n.run_id FOR NO KEY UPDATE SKIP LOCKED) END
    ), ended AS (
        UPDATE @schema@.flow_runs f SET state = 'ended', effects = '{*}' WHERE f.run_id = ANY (ARRAY(SELECT x.run_id FROM freed x))
    ), admitted AS (
        UPDATE @schema@.flow_runs f SET state = 'admitted', at = t WHERE f.run_id = ANY (ARRAY(SELECT x.next FROM freed x))
    ), woken AS (
        UPDATE @schema@.agent_runs r
        SET wait_mode = NULL, woke_reason = NULL, updated_at = t, admitted = true,
            entity_key = (SELECT x.key FROM freed x WHERE x.next = r.run_id AND x.entity)
        WHERE r.run_id = ANY (ARRAY(SELECT x.next FROM freed x))
        RETURNING r.run_id, r.tenant_id, r.handler, r.priority, t,
                  @schema@.queue_lane(r.run_id, r.handler, r.status, r.lane)
    ), queued AS (
        INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane) SELECT * FROM woken)
    SELECT jsonb_object_agg(x.run_id, x.next) AS next, array_agg(x.key) FILTER (WHERE x.next IS NULL) AS idle,
           @schema@.save_states(array_agg(x.run_id) FILTER (WHERE x.entity_key_by IS NOT NULL)) INTO h FROM freed x;
    IF h.idle IS NOT NULL THEN
        DELETE FROM @schema@.flow_keys k WHERE k.key = ANY (h.idle);
    END IF;
    RETURN h.next;
END $$;
