-- Concurrency keys. A run with a key is created parked, and holds a slot from its admission until it ends. Internal.
-- A run that is cancelled while a pod executes it is `stopping`, and keeps the slot until its lease is released or expires.
-- So is a run whose undos are being sent: they would otherwise undo the next holder's work. Its children count as part of it.

-- queue_by_key: parks runs that this transaction has just created, in array order. Items without a key are ignored.
-- A run under flow control stays out of the queue, as if ended, until admit_due_keys() admits it.
CREATE OR REPLACE FUNCTION @schema@.queue_by_key(p_run_ids uuid[], p_keys text[], p_limits integer[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[];
BEGIN
    IF coalesce(num_nonnulls(VARIADIC p_keys), 0) = 0 THEN
        RETURN;
    END IF;
    WITH queued AS (
        INSERT INTO @schema@.keyed_runs (run_id, tenant_id, key, max_running, not_before, state)
        SELECT r.run_id, r.tenant_id, u.key, coalesce(u.max_running, 1), r.wait_until,
               coalesce((SELECT 'ended' FROM @schema@.flow_runs f WHERE f.run_id = r.run_id), 'waiting')
        FROM unnest(p_run_ids, p_keys, p_limits) WITH ORDINALITY AS u(run_id, key, max_running, ord)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = u.run_id OFFSET 0) r
        WHERE u.key IS NOT NULL ORDER BY u.ord
        RETURNING run_id, tenant_id, key
    ), announced AS (
        INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT DISTINCT 'admit_key', q.key, q.tenant_id FROM queued q)
    SELECT array_agg(q.run_id) INTO v_ids FROM queued q;
    UPDATE @schema@.agent_runs r SET wait_mode = 'none', wait_until = NULL WHERE r.run_id = ANY (v_ids);
    PERFORM @schema@.requeue_pending(v_ids);
END $$;

-- requeue_pending: makes the ready and timer rows of locked, pending runs agree with their wait columns.
CREATE OR REPLACE FUNCTION @schema@.requeue_pending(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    DELETE FROM @schema@.ready y WHERE y.run_id = ANY (p_run_ids);
    DELETE FROM @schema@.timers m WHERE m.run_id = ANY (p_run_ids);
    INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane)
    SELECT r.run_id, r.tenant_id, r.handler, r.priority, r.updated_at,
           @schema@.queue_lane(r.run_id, r.handler, r.status, r.lane)
    FROM @schema@.agent_runs r
    WHERE r.run_id = ANY (p_run_ids) AND r.wait_mode IS NULL;
    INSERT INTO @schema@.timers (run_id, at)
    SELECT r.run_id, least(r.wait_until, r.deadline) FROM @schema@.agent_runs r
    WHERE r.run_id = ANY (p_run_ids) AND r.wait_mode IS NOT NULL AND least(r.wait_until, r.deadline) IS NOT NULL;
END $$;

-- admissible: the runs at the front of a key's queue that fit their limit, at most 1,000.
-- p_freed slots count as free already.
CREATE OR REPLACE FUNCTION @schema@.admissible(p_tenant text, p_key text, p_freed integer DEFAULT 0) RETURNS SETOF uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_running bigint := (SELECT count(*) - p_freed FROM @schema@.keyed_runs k
                         WHERE k.tenant_id = p_tenant AND k.key = p_key AND k.state IN ('admitted', 'stopping'));
    v_stopping boolean := v_running > 0 AND EXISTS (SELECT FROM @schema@.stopping_runs(p_tenant, p_key));
    w         record;
BEGIN
    FOR w IN SELECT k.run_id, k.max_running FROM @schema@.keyed_runs k
             WHERE k.tenant_id = p_tenant AND k.key = p_key AND k.state = 'waiting' ORDER BY k.position LIMIT 1000
    LOOP
        EXIT WHEN v_running >= w.max_running;
        EXIT WHEN v_stopping AND @schema@.follows_executing_run(w.run_id);
        v_running := v_running + 1;
        RETURN NEXT w.run_id;
    END LOOP;
END $$;

-- stopping_runs: the ended runs that still occupy a slot of a key.
CREATE OR REPLACE FUNCTION @schema@.stopping_runs(p_tenant text, p_key text) RETURNS SETOF uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT k.run_id FROM @schema@.keyed_runs k WHERE k.tenant_id = p_tenant AND k.key = p_key AND k.state = 'stopping';
END $$;

-- frees_slot_at_once: whether nothing of this ended run can still execute or be undone. Otherwise it is `stopping`.
CREATE OR REPLACE FUNCTION @schema@.frees_slot_at_once(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT l.owner IS NULL AND l.lingering IS NULL FROM @schema@.worker_leases l WHERE l.run_id = p_run_id)
       AND NOT EXISTS (SELECT FROM @schema@.child_runs c WHERE c.parent_run_id = p_run_id)
       AND (SELECT CASE WHEN r.status = 'succeeded' THEN true
                        WHEN @schema@.is_wide_family(r.run_id) THEN false
                        ELSE NOT @schema@.any_has_undos(@schema@.chain_family(r.run_id)) END
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;

-- give_slots: admits those of these admissible runs that still wait, and returns them.
-- Locks: runs, without waiting.
CREATE OR REPLACE FUNCTION @schema@.give_slots(p_run_ids uuid[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                           WHERE r.run_id = ANY (p_run_ids) AND r.status = 'pending' FOR NO KEY UPDATE SKIP LOCKED);
    t      timestamptz := clock_timestamp();
BEGIN
    WITH admitted AS (UPDATE @schema@.keyed_runs k SET state = 'admitted'
                      WHERE k.run_id = ANY (v_runs) AND k.state || '' = 'waiting' RETURNING k.run_id)
    SELECT coalesce(array_agg(a.run_id), '{}') INTO v_runs FROM admitted a;
    UPDATE @schema@.agent_runs r
    SET (wait_mode, wait_until) = (SELECT 'none', k.not_before FROM @schema@.keyed_runs k
                                   WHERE k.run_id = r.run_id AND k.not_before > t),
        woke_reason = NULL, updated_at = t
    WHERE r.run_id = ANY (v_runs);
    PERFORM @schema@.requeue_pending(v_runs);
    PERFORM @schema@.delay_starts(v_runs); -- the task's earlier run may have another key
    RETURN v_runs;
END $$;

-- hand_over_slots: those of these locked runs that have just succeeded pass their slots on, so that a busy key needs no
-- follow-up. Returns an object with the admitted run for each, or NULL. runs_ended() frees the other slots.
-- One slot goes to one run, so the count that admit_keys() relies on does not change, and its lock is not needed.
-- The next run must have the same handler, because the caller's pod is going to lease it. Another run must wait behind
-- it: a run that arrives meanwhile might otherwise fit its limit, after its own follow-up has found that it does not.
CREATE OR REPLACE FUNCTION @schema@.hand_over_slots(p_run_ids uuid[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_holders uuid[];
    v_next    uuid[];
    v_runs    uuid[];
    v_handed  jsonb;
BEGIN
    SELECT array_agg(h.run_id), array_agg(a.runs[1]) INTO v_holders, v_next
    FROM (SELECT DISTINCT ON (k.tenant_id, k.key) k.run_id, k.tenant_id, k.key FROM @schema@.keyed_runs k
          WHERE k.run_id = ANY (p_run_ids) AND k.state || '' = 'admitted'
            AND EXISTS (SELECT FROM @schema@.keyed_runs w
                        WHERE w.tenant_id = k.tenant_id AND w.key = k.key AND w.state = 'waiting'
                        ORDER BY w.position OFFSET 1)) h
    CROSS JOIN LATERAL (SELECT x.handler FROM @schema@.agent_runs x
                        WHERE x.run_id = h.run_id AND x.status || '' = 'succeeded'
                          AND x.continued_as IS NULL AND x.admitted IS NOT TRUE OFFSET 0) r
    CROSS JOIN LATERAL (SELECT ARRAY(SELECT @schema@.admissible(h.tenant_id, h.key, 1)) OFFSET 0) a(runs)
    WHERE cardinality(a.runs) = 1 AND @schema@.frees_slot_at_once(h.run_id)
      AND r.handler = (SELECT n.handler FROM @schema@.agent_runs n WHERE n.run_id = a.runs[1]);
    IF v_next IS NULL THEN
        RETURN NULL;
    END IF;
    v_runs := @schema@.give_slots(v_next);
    WITH freed AS (UPDATE @schema@.keyed_runs k SET state = 'ended'
                   WHERE k.run_id = ANY (v_holders) AND v_next[array_position(v_holders, k.run_id)] = ANY (v_runs)
                   RETURNING k.run_id)
    SELECT jsonb_object_agg(f.run_id, v_next[array_position(v_holders, f.run_id)]) INTO v_handed FROM freed f;
    RETURN v_handed;
END $$;

-- admit_keys: applies the locked admit_key follow-ups p_ids. o_done: those that are finished. o_runs: the admitted runs.
-- The follow-up of a key with a stopping run stays, so the end of that lease needs no other trigger.
-- Locks: one advisory lock, so that two transactions never count the same free slot; leases; runs. Waits for none.
CREATE OR REPLACE FUNCTION @schema@.admit_keys(p_ids bigint[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_stopping uuid[];
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('@schema@.admit_keys', 0)) THEN
        RETURN;
    END IF;
    v_stopping := ARRAY(SELECT @schema@.stopping_runs(f.tenant_id, f.subject) FROM @schema@.followups f WHERE f.id = ANY (p_ids));
    IF cardinality(v_stopping) > 0 THEN
        UPDATE @schema@.keyed_runs k SET state = 'ended' WHERE k.run_id = ANY (ARRAY(
            SELECT l.run_id FROM @schema@.worker_leases l
            WHERE l.run_id = ANY (v_stopping) AND NOT @schema@.may_execute_now(l)
              AND NOT @schema@.sending_undos(l.run_id) AND NOT @schema@.has_stopping_child(l.run_id) FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    o_runs := ARRAY(SELECT @schema@.admissible(k.tenant_id, k.subject)
                    FROM (SELECT DISTINCT f.tenant_id, f.subject FROM @schema@.followups f WHERE f.id = ANY (p_ids)) k);
    o_runs := @schema@.give_slots(o_runs);
    o_done := ARRAY(SELECT f.id FROM @schema@.followups f
                    WHERE f.id = ANY (p_ids) AND NOT EXISTS (SELECT FROM @schema@.admissible(f.tenant_id, f.subject))
                      AND (cardinality(v_stopping) = 0 OR NOT EXISTS (SELECT FROM @schema@.stopping_runs(f.tenant_id, f.subject))));
END $$;
