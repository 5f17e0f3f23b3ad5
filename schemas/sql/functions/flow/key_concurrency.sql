-- The value of key_concurrency that applies to a key, and how a new value reaches runs that are already ready.
-- Internal.

-- choose_key_concurrency: stores the lowest value that running pods declare with the handler's current key_by.
CREATE OR REPLACE FUNCTION @schema@.choose_key_concurrency(p_handler text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    x record;
BEGIN
    SELECT (d.options -> 'key_concurrency')::integer AS value, d.pod INTO x
    FROM @schema@.running_limits('handler', p_handler) d
    WHERE d.options ->> 'key_by' IS NOT DISTINCT FROM (SELECT p.key_by FROM @schema@.flow_policies p
                                                       WHERE p.handler = p_handler)
    ORDER BY 1, 2 LIMIT 1;
    IF FOUND THEN
        UPDATE @schema@.flow_policies p
        SET key_concurrency = x.value, concurrency_pod = x.pod, enabled = true,
            changed = p.changed OR p.key_concurrency IS DISTINCT FROM x.value
        WHERE p.handler = p_handler AND (p.key_concurrency, p.concurrency_pod) IS DISTINCT FROM (x.value, x.pod);
    END IF;
END $$;

-- key_slots: how many runs of a key may be in progress, with its override; NULL without a limit.
CREATE OR REPLACE FUNCTION @schema@.key_slots(p @schema@.flow_policies, p_key uuid) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p.key_concurrency IS NULL OR NOT @schema@.is_overridden('key_concurrency', p.handler) THEN
        RETURN p.key_concurrency;
    END IF;
    RETURN coalesce((SELECT (@schema@.override_of('key_concurrency', p.handler, k.tenant_id, k.limit_key)).value
                     FROM @schema@.flow_keys k WHERE k.key = p_key), p.key_concurrency);
END $$;

-- apply_overrides: makes the keys due whose override has been set or has ended. The caller holds the lock of
-- flow_apply(). Locks: limit_overrides (SKIP LOCKED), flow_policies.
CREATE OR REPLACE FUNCTION @schema@.apply_overrides(t timestamptz, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o @schema@.limit_overrides;
BEGIN
    FOR o IN SELECT * FROM @schema@.limit_overrides x WHERE x.apply_at <= statement_timestamp()
             ORDER BY x.apply_at LIMIT p_limit FOR UPDATE SKIP LOCKED
    LOOP
        PERFORM FROM @schema@.flow_policies p WHERE p.handler = o.name FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        IF o.key = '' THEN
            UPDATE @schema@.flow_policies p SET changed = true WHERE p.handler = o.name;
        ELSE -- a queue that is older than the limit has no limit_key yet
            UPDATE @schema@.flow_keys k SET limit_key = o.key::uuid WHERE k.key = o.queue AND k.limit_key IS NULL;
            UPDATE @schema@.flow_keys k SET due_at = t WHERE k.limit_key = o.key::uuid;
        END IF;
        IF o.until > statement_timestamp() THEN
            UPDATE @schema@.limit_overrides x SET apply_at = nullif(o.until, 'infinity') WHERE x.id = o.id;
        ELSE
            DELETE FROM @schema@.limit_overrides x WHERE x.id = o.id;
            UPDATE @schema@.flow_policies p SET settles_at = coalesce(p.settles_at, t)
            WHERE p.handler = o.name AND p.declared_concurrency IS NULL; -- only overrides may have kept the limit
        END IF;
    END LOOP;
END $$;

-- escapes_key_concurrency: whether a run that has not started is outside the queues of a handler with that limit.
-- A run that takes over the work of another, as after continue_as_new, counts as started.
CREATE OR REPLACE FUNCTION @schema@.escapes_key_concurrency(p_run_id uuid, p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT p.key_concurrency FROM @schema@.flow_policies p WHERE p.handler = p_handler) IS NULL THEN
        RETURN false;
    END IF;
    RETURN NOT EXISTS (SELECT FROM @schema@.flow_runs f WHERE f.run_id = p_run_id)
       AND NOT EXISTS (SELECT FROM @schema@.run_events e WHERE e.run_id = p_run_id AND e.kind = 'created'
                         AND e.detail ?| '{continued_from,keeps_keys}');
END $$;

-- park_for_key: takes locked, pending runs out of the ready queue. They give up their concurrency keys, which an
-- earlier run of their key may need, until admit_due_keys() admits them.
CREATE OR REPLACE FUNCTION @schema@.park_for_key(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs r
    SET wait_mode = 'none', wait_until = NULL, woke_reason = NULL, admitted = NULL, plain = NULL
    WHERE r.run_id = ANY (p_run_ids);
    PERFORM @schema@.requeue_pending(p_run_ids);
    WITH freed AS (UPDATE @schema@.keyed_runs k SET state = 'ended' WHERE k.run_id = ANY (p_run_ids)
                   RETURNING k.tenant_id, k.key)
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT DISTINCT 'admit_key', k.key, k.tenant_id FROM freed k;
END $$;

-- adopt_runs: queues locked, ready runs for which escapes_key_concurrency() holds. They keep their order, and precede
-- the runs that were submitted under the limit.
CREATE OR REPLACE FUNCTION @schema@.adopt_runs(t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.flow_runs (run_id, position, at, retry, adopted, state, tenant_id, handler)
    SELECT r.run_id, (extract(epoch FROM greatest(r.created_at, r.due_at)) * 1000000)::bigint - (1::bigint << 52), t,
           r.prev_run_id IS NOT NULL, true, 'new', r.tenant_id, r.handler
    FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_ids);
    PERFORM @schema@.park_for_key(p_run_ids);
END $$;

-- adopt_claimed_runs: as adopt_runs(), for runs that a pod was about to start. More may follow, for example when timers
-- end, so flow_apply() reads the ready runs again. Locks: flow_policies (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.adopt_claimed_runs(t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handlers text[] := ARRAY(SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_ids));
BEGIN
    PERFORM @schema@.adopt_runs(t, p_run_ids);
    v_handlers := ARRAY(SELECT p.handler FROM @schema@.flow_policies p
                        WHERE p.handler = ANY (v_handlers) AND p.adopt_priority IS NULL FOR NO KEY UPDATE SKIP LOCKED);
    UPDATE @schema@.flow_policies p SET adopt_priority = 2147483647 WHERE p.handler = ANY (v_handlers);
END $$;

-- adopt_backlog: adopts the next page of the ready runs of a handler whose limit is new. A run that it misses is
-- adopted when a pod claims it. Returns how many it read. Locks: flow_policies and runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.adopt_backlog(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := '{}';
    p     @schema@.flow_policies;
    y     @schema@.ready;
BEGIN
    SELECT * INTO p FROM @schema@.flow_policies x WHERE x.adopt_priority IS NOT NULL
    LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN 0;
    END IF;
    WHILE p.adopt_priority IS NOT NULL AND cardinality(v_ids) < p_limit LOOP
        FOR y IN SELECT * FROM @schema@.ready x
                 WHERE x.handler = p.handler AND x.lane = '' AND x.priority = p.adopt_priority
                   AND (x.tenant_id, x.since, x.run_id) > (coalesce(p.adopt_tenant, ''), p.adopt_since, p.adopt_run_id)
                 ORDER BY x.tenant_id, x.since, x.run_id LIMIT p_limit - cardinality(v_ids)
        LOOP
            v_ids := v_ids || y.run_id;
            p.adopt_tenant := y.tenant_id;
            p.adopt_since := y.since;
            p.adopt_run_id := y.run_id;
        END LOOP;
        CONTINUE WHEN FOUND;
        p.adopt_tenant := NULL;
        p.adopt_priority := (SELECT x.priority FROM @schema@.ready x
                             WHERE x.handler = p.handler AND x.lane = '' AND x.priority < p.adopt_priority
                             ORDER BY x.priority DESC LIMIT 1);
    END LOOP;
    UPDATE @schema@.flow_policies x
    SET adopt_priority = p.adopt_priority, adopt_tenant = p.adopt_tenant, adopt_since = p.adopt_since,
        adopt_run_id = p.adopt_run_id
    WHERE x.handler = p.handler;
    v_ids := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                   WHERE r.run_id = ANY (v_ids) AND r.status || '' = 'pending' FOR NO KEY UPDATE SKIP LOCKED);
    PERFORM @schema@.adopt_runs(t, ARRAY(SELECT u.id FROM unnest(v_ids) AS u(id)
                                         WHERE @schema@.escapes_key_concurrency(u.id, p.handler)
                                           AND EXISTS (SELECT FROM @schema@.ready x WHERE x.run_id = u.id OFFSET 0)));
    RETURN cardinality(v_ids) + 1;
END $$;

-- admit_keyless: admits new runs that have no key and need none. They count against no limit. Returns how many it could
-- lock. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.admit_keyless(t timestamptz, p_run_ids uuid[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := p_run_ids;
BEGIN
    v_ids := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r
                   WHERE r.run_id = ANY (v_ids) AND r.status || '' = 'pending' FOR NO KEY UPDATE SKIP LOCKED);
    UPDATE @schema@.flow_runs f SET state = 'admitted', at = t, adopted = true WHERE f.run_id = ANY (v_ids);
    PERFORM @schema@.ready_admitted(t, v_ids);
    RETURN cardinality(v_ids);
END $$;

-- may_lack_key: whether a new run was accepted before the limit, is a retry of such a run, or comes from code that no
-- longer declares the limit.
CREATE OR REPLACE FUNCTION @schema@.may_lack_key(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT f.adopted OR (SELECT p.key_concurrency IS NOT NULL AND NOT p.declared AND NOT p.ordered
                                 FROM @schema@.flow_policies p WHERE p.handler = f.handler)
            FROM @schema@.flow_runs f WHERE f.run_id = p_run_id) IS TRUE;
END $$;

-- revoke_admissions: after a key's limit was lowered, returns up to p_count of its ready runs that have not started to
-- its queue, the latest first. Locks: runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.revoke_admissions(p_key uuid, p_count integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := ARRAY(
        SELECT r.run_id
        FROM (SELECT x.run_id FROM @schema@.flow_runs x
              WHERE x.key = p_key AND x.state IN ('forming', 'admitted', 'charged', 'sharing')
                AND x.state || '' = 'admitted' AND x.batch_size IS NULL ORDER BY x.position + 0 DESC OFFSET 0) f
        CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.agent_runs x
                            WHERE x.run_id = f.run_id AND x.status || '' = 'pending' AND x.wait_mode IS NULL
                            FOR NO KEY UPDATE SKIP LOCKED) r
        LIMIT p_count);
BEGIN
    UPDATE @schema@.flow_runs f SET state = 'waiting' WHERE f.run_id = ANY (v_ids);
    PERFORM @schema@.park_for_key(v_ids);
END $$;
