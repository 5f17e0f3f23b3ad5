-- Rate limits and holds by key at a tool. A claim moves a call that exceeds its key's limit to throttled_calls, so a hot key's
-- backlog is read once and delays no other key. Callers of the internal functions hold the tool's row of tool_limits.

-- tool_key_of: the pod selects the key, because a request may be encrypted. Calls without one share a key in their tenant.
CREATE OR REPLACE FUNCTION @schema@.tool_key_of(o @schema@.tool_operations) RETURNS uuid
LANGUAGE sql STABLE
RETURN left(encode(sha256(convert_to(concat_ws('/', split_part(o.operation_id, '/', 1), o.tool_name, o.declaration ->> 'rate_key'),
                                     'UTF8')), 'hex'), 32)::uuid;

-- key_opens_at: when the key's next call may be claimed.
CREATE OR REPLACE FUNCTION @schema@.key_opens_at(k @schema@.tool_keys, m @schema@.tool_limits) RETURNS timestamptz
LANGUAGE sql STABLE
RETURN greatest(k.held_until, k.full_at - (m.key_burst - 1) * m.key_interval);

-- keep_key_limits: stores the limits in tool declarations, for register. A tool that no longer has keys drains their queues.
CREATE OR REPLACE FUNCTION @schema@.keep_key_limits(t timestamptz, p_name text, p_declaration jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_rate     float8 := nullif(@schema@.declared(p_declaration, 'key_rate_limit'), 0) * 1000
                         / coalesce(nullif(@schema@.declared(p_declaration, 'key_rate_period_ms'), 0), 1000);
    v_interval interval := coalesce(interval '1 second' / v_rate, '0');
    v_burst    integer := greatest(1, floor(coalesce(@schema@.declared(p_declaration, 'key_rate_burst'), v_rate)));
BEGIN
    IF NOT p_declaration ?| '{key_by,key_rate_limit}' AND NOT EXISTS (SELECT FROM @schema@.tool_keys k WHERE k.tool_name = p_name) THEN
        UPDATE @schema@.tool_limits m SET key_interval = NULL WHERE m.tool_name = p_name;
        RETURN;
    END IF;
    INSERT INTO @schema@.tool_limits AS m (tool_name, key_interval, key_burst) VALUES (p_name, v_interval, v_burst)
    ON CONFLICT (tool_name) DO UPDATE SET key_interval = v_interval, key_burst = v_burst
    WHERE (m.key_interval, m.key_burst) IS DISTINCT FROM (v_interval, v_burst);
    IF FOUND THEN
        UPDATE @schema@.tool_keys k SET due_at = t, full_at = least(k.full_at, t + v_burst * v_interval)
        WHERE k.tool_name = p_name AND greatest(k.due_at, k.full_at) > t + v_interval;
    END IF;
END $$;

-- admit_keyed_calls: of these locked calls, those that their keys allow now, which are charged. The others are put off.
CREATE OR REPLACE FUNCTION @schema@.admit_keyed_calls(p_ids text[], t timestamptz) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_waiting boolean;
    v_behind  boolean;
    c         record;
    o         @schema@.tool_operations;
    m         @schema@.tool_limits;
    k         @schema@.tool_keys;
BEGIN
    FOR c IN SELECT x.call, x.limits FROM unnest(p_ids) AS u(id)
             CROSS JOIN LATERAL (SELECT y AS call, (SELECT l FROM @schema@.tool_limits l WHERE l.tool_name = y.tool_name) AS limits
                                 FROM @schema@.tool_operations y WHERE y.operation_id = u.id OFFSET 0) x
             WHERE (x.limits).key_interval IS NOT NULL AND (x.call).priority IS NOT NULL
    LOOP
        o := c.call;
        m := c.limits;
        INSERT INTO @schema@.tool_keys AS x (key, full_at, due_at, tool_name) VALUES (@schema@.tool_key_of(o), t, t, o.tool_name)
        ON CONFLICT (key) DO UPDATE SET full_at = greatest(x.full_at, t) RETURNING x.* INTO k;
        SELECT (q.rank, q.created_at, q.operation_id) < (-o.priority, o.created_at, o.operation_id) INTO v_behind
        FROM @schema@.throttled_calls q WHERE q.key = k.key ORDER BY q.rank, q.created_at, q.operation_id LIMIT 1;
        v_waiting := FOUND;
        IF @schema@.key_opens_at(k, m) <= t AND (v_behind IS NOT TRUE OR o.attempts > o.attempts_not_sent) THEN
            k.full_at := k.full_at + m.key_interval;
        ELSIF o.attempts > o.attempts_not_sent THEN -- a resend stays due, because its idempotency key expires
            p_ids := array_remove(p_ids, o.operation_id);
            UPDATE @schema@.tool_operations x SET not_before = @schema@.key_opens_at(k, m) WHERE x.operation_id = o.operation_id;
        ELSE
            p_ids := array_remove(p_ids, o.operation_id);
            UPDATE @schema@.tool_operations x SET priority = NULL, not_before = NULL WHERE x.operation_id = o.operation_id;
            INSERT INTO @schema@.throttled_calls (key, rank, created_at, operation_id)
            VALUES (k.key, -o.priority, o.created_at, o.operation_id) ON CONFLICT DO NOTHING;
            v_waiting := true;
        END IF;
        UPDATE @schema@.tool_keys x
        SET full_at = k.full_at, due_at = CASE WHEN v_waiting THEN greatest(t, @schema@.key_opens_at(k, m)) ELSE k.full_at END
        WHERE x.key = k.key;
    END LOOP;
    RETURN p_ids;
END $$;

-- release_keyed_calls: returns to the tool's queue as many calls as their keys have tokens for, and deletes idle keys.
-- Locks (SKIP LOCKED): tool_keys, operations.
CREATE OR REPLACE FUNCTION @schema@.release_keyed_calls(m @schema@.tool_limits, t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_budget integer := 1000;
    v_tokens integer;
    v_due    timestamptz;
    k        @schema@.tool_keys;
    q        @schema@.throttled_calls;
BEGIN
    FOR k IN SELECT * FROM @schema@.tool_keys x WHERE x.tool_name = m.tool_name AND x.due_at <= t
             ORDER BY x.due_at LIMIT 500 FOR UPDATE SKIP LOCKED
    LOOP
        EXIT WHEN v_budget <= 0;
        v_due := greatest(t, @schema@.key_opens_at(k, m));
        v_tokens := CASE WHEN v_due > t THEN 0 WHEN m.key_interval = '0' THEN v_budget
                         ELSE m.key_burst - ceil(extract(epoch FROM greatest(k.full_at, t) - t) / extract(epoch FROM m.key_interval)) END;
        FOR q IN SELECT * FROM @schema@.throttled_calls x WHERE x.key = k.key ORDER BY x.rank, x.created_at, x.operation_id LOOP
            EXIT WHEN v_tokens <= 0 OR v_budget <= 0;
            v_budget := v_budget - 1;
            PERFORM FROM @schema@.tool_operations o WHERE o.operation_id = q.operation_id FOR NO KEY UPDATE SKIP LOCKED;
            EXIT WHEN NOT FOUND AND EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = q.operation_id);
            UPDATE @schema@.tool_operations o
            SET priority = -q.rank, not_before = CASE WHEN o.status = 'unknown' AND o.attempts = o.attempts_not_sent THEN t ELSE o.not_before END
            WHERE o.operation_id = q.operation_id AND o.status || '' IN ('prepared', 'unknown') -- an expression, to use the primary key
              AND o.priority IS NULL AND o.approval IS DISTINCT FROM 'pending';
            IF FOUND THEN
                v_tokens := v_tokens - 1;
                v_due := t + m.key_interval; -- the claim of this call sets the exact time
            END IF;
            DELETE FROM @schema@.throttled_calls x
            WHERE (x.key, x.rank, x.created_at, x.operation_id) = (q.key, q.rank, q.created_at, q.operation_id);
        END LOOP;
        IF FOUND THEN
            UPDATE @schema@.tool_keys x SET due_at = v_due WHERE x.key = k.key;
        ELSIF greatest(k.full_at, k.held_until) > t THEN
            UPDATE @schema@.tool_keys x SET due_at = greatest(k.full_at, k.held_until) WHERE x.key = k.key;
        ELSE
            DELETE FROM @schema@.tool_keys x WHERE x.key = k.key;
        END IF;
    END LOOP;
END $$;

-- is_throttled: whether the call waits for its key. Needs no lock.
CREATE OR REPLACE FUNCTION @schema@.is_throttled(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN o.priority IS NULL AND o.approval IS DISTINCT FROM 'pending'
       AND EXISTS (SELECT FROM @schema@.throttled_calls q WHERE q.key = @schema@.tool_key_of(o) AND q.operation_id = o.operation_id);
END $$;

-- tool_key_hold(p_operation_id, p_hold_ms) → outcome                         interface; worker
--
-- Stops claims for the key of this call on all pods for p_hold_ms, at most five minutes. Never shortens a hold.
-- Outcomes: ok, missing. Errors: 22023, 25001. Locks: one row of tool_keys.
CREATE OR REPLACE FUNCTION @iface@.tool_key_hold(p_operation_id text, p_hold_ms bigint)
RETURNS TABLE (outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_index@
AS $$
BEGIN
    PERFORM @schema@.read_committed('tool_key_hold');
    IF (p_hold_ms BETWEEN 0 AND 300000) IS NOT TRUE THEN
        RAISE EXCEPTION 'tool_key_hold: p_hold_ms must be between 0 and 300000' USING ERRCODE = '22023';
    END IF;
    INSERT INTO @schema@.tool_keys AS k (key, full_at, due_at, held_until, tool_name)
    SELECT @schema@.tool_key_of(o), now(), now(), clock_timestamp() + p_hold_ms * interval '1 millisecond', o.tool_name
    FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id
    ON CONFLICT (key) DO UPDATE SET held_until = greatest(k.held_until, excluded.held_until);
    RETURN QUERY SELECT CASE WHEN FOUND THEN 'ok' ELSE 'missing' END;
END $$;
