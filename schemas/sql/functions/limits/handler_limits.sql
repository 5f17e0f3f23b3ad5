-- Concurrency limits, rate limits and pausing of handlers. Only claim leases the runs of such a handler, which keeps them in
-- queue order.

-- keep_handler_limits: stores the limits in handler declarations. Internal, for register.
CREATE OR REPLACE FUNCTION @schema@.keep_handler_limits(p_names text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.handler_limits (handler, max_concurrency, rate_per_s, burst)
    SELECT i.name, @schema@.declared(i.declaration, 'max_concurrency'), d.rate,
           greatest(1, coalesce(@schema@.declared(i.declaration, 'rate_burst'), d.rate))
    FROM unnest(p_names, p_declarations) AS i(name, declaration)
    CROSS JOIN LATERAL (SELECT @schema@.declared(i.declaration, 'rate_limit') * 1000.0
                               / coalesce(@schema@.declared(i.declaration, 'rate_period_ms'), 1000)) AS d(rate)
    WHERE i.declaration ?| '{max_concurrency,rate_limit}' OR EXISTS (SELECT FROM @schema@.handler_limits m WHERE m.handler = i.name)
    ORDER BY i.name
    ON CONFLICT (handler) DO UPDATE
    SET max_concurrency = excluded.max_concurrency, rate_per_s = excluded.rate_per_s, burst = excluded.burst;
END $$;

CREATE OR REPLACE FUNCTION @schema@.limited_handlers() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT m.handler FROM @schema@.handler_limits m
                 WHERE m.paused OR m.max_concurrency IS NOT NULL OR m.rate_per_s IS NOT NULL);
END $$;

-- handler_tokens: the content of the token bucket at t; NULL without a rate limit.
CREATE OR REPLACE FUNCTION @schema@.handler_tokens(m @schema@.handler_limits, t timestamptz) RETURNS double precision
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN m.rate_per_s IS NOT NULL
                THEN least(m.burst, m.tokens + greatest(0, extract(epoch FROM t - m.tokens_at)) * m.rate_per_s) END
$$;

CREATE OR REPLACE FUNCTION @schema@.handler_of(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
END $$;

-- handler_slots: how many more steps fit max_concurrency at t; NULL without that limit.
CREATE OR REPLACE FUNCTION @schema@.handler_slots(m @schema@.handler_limits, t timestamptz) RETURNS bigint
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    IF m.max_concurrency IS NOT NULL AND @schema@.snapshot_is_old() THEN
        RETURN m.max_concurrency - (
            SELECT count(*) FROM @schema@.leases_by_page(m.handler) l WHERE @schema@.may_execute(l, t)
               AND (SELECT r.handler = m.handler AND r.status = 'running' FROM @schema@.agent_runs r
                    WHERE r.run_id = l.run_id));
    END IF;
    RETURN m.max_concurrency - (
        SELECT count(*) FROM (
            SELECT x.run_id FROM @schema@.worker_leases x WHERE x.handler = m.handler AND x.owner IS NOT NULL AND @schema@.may_execute(x, t)
            UNION ALL
            SELECT x.run_id FROM @schema@.worker_leases x WHERE x.handler IS NULL AND x.owner IS NOT NULL AND @schema@.may_execute(x, t)) l
        WHERE m.max_concurrency IS NOT NULL
          AND (SELECT r.handler = m.handler AND r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = l.run_id));
END $$;

-- handler_allowance: {"handler": runs that may be leased now} for the limited ones of p_handlers; NULL if there are none.
-- Locks: handler_limits (SKIP LOCKED). A handler that another claim is counting gets 0.
CREATE OR REPLACE FUNCTION @schema@.handler_allowance(p_handlers text[]) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_limited text[] := @schema@.limited_handlers();
    v_locked  text[];
    t         timestamptz;
BEGIN
    IF (v_limited && p_handlers) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    v_locked := ARRAY(SELECT m.handler FROM @schema@.handler_limits m
                      WHERE m.handler = ANY (v_limited) AND m.handler = ANY (p_handlers) AND NOT m.paused
                        AND EXISTS (SELECT FROM @schema@.ready y WHERE y.handler = m.handler OFFSET 0)
                      FOR NO KEY UPDATE SKIP LOCKED);
    t := clock_timestamp();
    -- After the clock was set back, the bucket fills from now on.
    UPDATE @schema@.handler_limits m SET tokens_at = t WHERE m.handler = ANY (v_locked) AND m.tokens_at > t;
    RETURN (SELECT jsonb_object_agg(m.handler, CASE WHEN m.handler <> ALL (v_locked) THEN 0 ELSE
                       greatest(0, least(@schema@.handler_slots(m, t), floor(@schema@.handler_tokens(m, t))::bigint)) END)
            FROM @schema@.handler_limits m WHERE m.handler = ANY (v_limited));
END $$;

-- spend_handler_tokens: charges the runs that a claim acquired to the buckets that handler_allowance() locked.
CREATE OR REPLACE FUNCTION @schema@.spend_handler_tokens(t timestamptz, p_allowed jsonb, p_run_ids uuid[], p_outcomes text[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.handler_limits m SET tokens = @schema@.handler_tokens(m, t) - g.n, tokens_at = t
    FROM (SELECT r.handler, count(*) AS n FROM unnest(p_run_ids, p_outcomes) AS u(run_id, outcome)
          LEFT JOIN @schema@.agent_runs r ON r.run_id = u.run_id WHERE u.outcome = 'acquired' GROUP BY r.handler OFFSET 0) g
    WHERE m.handler = g.handler AND m.rate_per_s IS NOT NULL AND p_allowed ? m.handler;
END $$;

-- handler_pause: stops or resumes leasing a handler's runs. Running steps finish.                     interface; operator
-- Outcomes: ok; missing (no pod has declared the handler).
-- Errors: 22023, 25001, 54000. Locks: handler_limits.
CREATE OR REPLACE FUNCTION @iface@.handler_pause(p_handler text, p_paused boolean, p_by text, p_reason text)
RETURNS TABLE (outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('handler_pause');
    IF p_paused IS NULL THEN
        RAISE EXCEPTION 'handler_pause: p_paused must be true or false' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.check_texts('handler_pause', 'by', ARRAY[p_by]), @schema@.check_texts('handler_pause', 'reason', ARRAY[p_reason]);
    INSERT INTO @schema@.handler_limits (handler, paused, paused_by, pause_reason)
    SELECT g.name, p_paused, CASE WHEN p_paused THEN p_by END, CASE WHEN p_paused THEN p_reason END
    FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = p_handler
    ON CONFLICT (handler) DO UPDATE SET paused = excluded.paused, paused_by = excluded.paused_by, pause_reason = excluded.pause_reason;
    RETURN QUERY SELECT CASE WHEN FOUND THEN 'ok' ELSE 'missing' END;
    UPDATE @schema@.flow_policies p SET changed = true WHERE p.handler = p_handler AND NOT p_paused;
END $$;

-- handler_limits: every declared handler with its limits (NULL: none).                                interface; worker, operator, viewer
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.handler_limits()
RETURNS TABLE (handler text, paused boolean, paused_by text, pause_reason text, max_concurrency integer, rate_per_s double precision)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('handler_limits');
    RETURN QUERY SELECT g.name, coalesce(m.paused, false), m.paused_by, m.pause_reason, m.max_concurrency, m.rate_per_s
    FROM @schema@.registry g LEFT JOIN @schema@.handler_limits m ON m.handler = g.name WHERE g.kind = 'handler' ORDER BY g.name;
END $$;
