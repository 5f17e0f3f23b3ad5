-- The flow control options of handlers, and the reason why one of their runs waits. Internal.

-- keep_flow_policies: stores the "flow" field of handler declarations. When it is removed, queued runs keep their order.
-- During a rollout, old and new pods store their options in turn, every 30 s. A removed order, stop, selector or
-- key_concurrency therefore stays for 90 s.
CREATE OR REPLACE FUNCTION @schema@.keep_flow_policies(p_names text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    ms constant interval := '1 millisecond';
BEGIN
    INSERT INTO @schema@.flow_policies AS p (handler, enabled, key_by, ordered, rate_interval, rate_burst, debounce, debounce_max,
                                             batch_size, batch_wait, key_concurrency, declared_concurrency,
                                             entity, entity_key_by, stops_until, adopt_priority)
    SELECT i.name, i.declaration ? 'flow', o.key_by, o.ordered IS TRUE, ms * o.key_rate_period_ms / o.key_rate_limit,
           greatest(1, coalesce(o.key_rate_burst, o.key_rate_limit * 1000 / o.key_rate_period_ms)),
           ms * o.debounce_ms, ms * coalesce(o.debounce_max_ms, 10 * o.debounce_ms), o.batch_size, ms * coalesce(o.batch_wait_ms, 0),
           o.key_concurrency, o.key_concurrency,
           o.entity IS TRUE, CASE WHEN o.entity THEN o.key_by END,
           CASE WHEN o.stop_on_failure THEN timestamptz 'infinity' END,
           CASE WHEN o.key_concurrency IS NOT NULL THEN 2147483647 END
    FROM unnest(p_names, p_declarations) AS i(name, declaration),
         jsonb_to_record(coalesce(i.declaration -> 'flow', '{}')) AS o(key_by text, ordered boolean, key_rate_limit bigint,
             key_rate_period_ms bigint, key_rate_burst bigint, debounce_ms bigint, debounce_max_ms bigint, batch_size integer,
             batch_wait_ms bigint, entity boolean, stop_on_failure boolean, key_concurrency integer)
    WHERE i.declaration ? 'flow' OR EXISTS (SELECT FROM @schema@.flow_policies x WHERE x.handler = i.name)
    ORDER BY i.name
    ON CONFLICT (handler) DO UPDATE
    SET enabled = excluded.enabled OR (p.enabled AND (p.ordered OR p.debounce IS NOT NULL))
                  OR (p.enabled AND p.key_concurrency IS NOT NULL),
        key_concurrency = coalesce(excluded.key_concurrency, p.key_concurrency),
        declared_concurrency = excluded.key_concurrency,
        adopt_priority = coalesce(p.adopt_priority,
                                  CASE WHEN p.key_concurrency IS NULL THEN excluded.adopt_priority END),
        retiring = (p.ordered OR p.debounce IS NOT NULL) AND NOT excluded.ordered AND excluded.debounce IS NULL,
        declared = excluded.enabled,
        former_key_by = array_remove(coalesce(CASE WHEN excluded.enabled THEN p.key_by END, '')
                                     || array_remove(p.former_key_by, coalesce(CASE WHEN excluded.enabled THEN p.key_by END, '')),
                                     coalesce(CASE WHEN excluded.enabled THEN excluded.key_by ELSE p.key_by END, '')),
        rekeyed_position = CASE WHEN excluded.enabled AND excluded.key_by IS DISTINCT FROM p.key_by
                                THEN nextval('@schema@.flow_position_seq') ELSE p.rekeyed_position END,
        settles_at = clock_timestamp() + interval '90 seconds',
        changed = true, key_by = CASE WHEN excluded.enabled THEN excluded.key_by ELSE p.key_by END,
        ordered = excluded.ordered OR (excluded.debounce IS NULL AND (p.ordered OR p.debounce IS NOT NULL)),
        rate_interval = excluded.rate_interval, rate_burst = excluded.rate_burst, debounce = excluded.debounce,
        debounce_max = excluded.debounce_max, batch_size = excluded.batch_size, batch_wait = excluded.batch_wait,
        entity = excluded.entity, entity_key_by = coalesce(p.entity_key_by, excluded.entity_key_by),
        stops_until = coalesce(excluded.stops_until, nullif(p.stops_until, 'infinity'),
                               CASE WHEN p.stops_until IS NOT NULL THEN clock_timestamp() + interval '90 seconds' END);
END $$;

-- apply_policy_changes: makes the keys of changed handlers due. A bucket is never emptier than the new limit allows.
CREATE OR REPLACE FUNCTION @schema@.apply_policy_changes(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_limited boolean;
    p         @schema@.flow_policies;
BEGIN
    FOR p IN SELECT * FROM @schema@.flow_policies x WHERE x.changed OR x.settles_at <= t FOR NO KEY UPDATE SKIP LOCKED LOOP
        IF p.settles_at <= t THEN
            p.former_key_by := ARRAY(SELECT s FROM unnest(p.former_key_by) s
                                     WHERE EXISTS (SELECT FROM @schema@.flow_keys k WHERE k.handler = p.handler AND k.key_by = s OFFSET 0));
            v_limited := p.declared_concurrency IS NOT NULL OR @schema@.is_overridden('key_concurrency', p.handler);
            p.changed := p.changed OR (p.key_concurrency IS NOT NULL AND NOT v_limited);
            UPDATE @schema@.flow_policies x
            SET former_key_by = p.former_key_by, enabled = x.declared OR v_limited,
                ordered = x.ordered AND NOT (x.retiring AND (x.declared OR v_limited)),
                key_concurrency = CASE WHEN v_limited THEN x.key_concurrency END,
                retiring = false, settles_at = CASE WHEN p.former_key_by <> '{}' THEN t + interval '10 seconds' END
            WHERE x.handler = p.handler;
        END IF;
        CONTINUE WHEN NOT (p.changed OR p.retiring);
        UPDATE @schema@.flow_keys k
        SET due_at = t, full_at = least(coalesce(k.full_at, t), t + coalesce(p.rate_interval * p.rate_burst, '0'))
        WHERE k.handler = p.handler;
        UPDATE @schema@.flow_policies x SET changed = false WHERE x.handler = p.handler;
    END LOOP;
END $$;

-- former_blocker: an earlier run, queued under another key_by, that f must not overtake. If that selector finds nothing in f,
-- any of its keys could be meant.
CREATE OR REPLACE FUNCTION @schema@.former_blocker(f @schema@.flow_runs) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF f.other_keys IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT e.run_id FROM jsonb_each_text(f.other_keys) AS o(key_by, key)
            CROSS JOIN LATERAL (SELECT o.key::uuid UNION ALL
                                SELECT k.key FROM @schema@.flow_keys k
                                WHERE o.key IS NULL AND k.handler = f.handler AND k.key_by = o.key_by AND k.tenant_id = f.tenant_id OFFSET 0) k(key)
            CROSS JOIN LATERAL (SELECT x.run_id FROM @schema@.flow_runs x
                                WHERE x.key = k.key AND x.state IN ('forming', 'admitted', 'charged', 'sharing') AND x.position < f.position
                                UNION ALL
                                SELECT x.run_id FROM @schema@.flow_stops x WHERE x.key = k.key AND x.position < f.position
                                UNION ALL
                                SELECT x.run_id FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'waiting' AND x.position < f.position
                                LIMIT 1) e LIMIT 1);
END $$;

-- key_holders: how many runs count against the key_concurrency of a key. A batch counts as one.
CREATE OR REPLACE FUNCTION @schema@.key_holders(p_key uuid) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT count(*) FROM @schema@.flow_runs f
            WHERE f.key = p_key AND f.state IN ('forming', 'admitted', 'charged'));
END $$;
