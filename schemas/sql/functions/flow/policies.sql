-- The flow control options of handlers, and the reason why one of their runs waits. Internal.

-- keep_flow_policies: stores the "flow" field of handler declarations. When it is removed, queued runs keep their order.
CREATE OR REPLACE FUNCTION @schema@.keep_flow_policies(p_names text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    ms constant interval := '1 millisecond';
BEGIN
    INSERT INTO @schema@.flow_policies AS p (handler, enabled, key_by, ordered, rate_interval, rate_burst, debounce, debounce_max,
                                             batch_size, batch_wait)
    SELECT i.name, i.declaration ? 'flow', o.key_by, o.ordered IS TRUE, ms * o.key_rate_period_ms / o.key_rate_limit,
           greatest(1, coalesce(o.key_rate_burst, o.key_rate_limit * 1000 / o.key_rate_period_ms)),
           ms * o.debounce_ms, ms * coalesce(o.debounce_max_ms, 10 * o.debounce_ms), o.batch_size, ms * coalesce(o.batch_wait_ms, 0)
    FROM unnest(p_names, p_declarations) AS i(name, declaration),
         jsonb_to_record(coalesce(i.declaration -> 'flow', '{}')) AS o(key_by text, ordered boolean, key_rate_limit bigint,
             key_rate_period_ms bigint, key_rate_burst bigint, debounce_ms bigint, debounce_max_ms bigint, batch_size integer,
             batch_wait_ms bigint)
    WHERE i.declaration ? 'flow' OR EXISTS (SELECT FROM @schema@.flow_policies x WHERE x.handler = i.name)
    ORDER BY i.name
    ON CONFLICT (handler) DO UPDATE
    SET enabled = excluded.enabled, changed = true, key_by = CASE WHEN excluded.enabled THEN excluded.key_by ELSE p.key_by END,
        ordered = CASE WHEN excluded.enabled THEN excluded.ordered ELSE p.ordered OR p.debounce IS NOT NULL END,
        rate_interval = excluded.rate_interval, rate_burst = excluded.rate_burst, debounce = excluded.debounce,
        debounce_max = excluded.debounce_max, batch_size = excluded.batch_size, batch_wait = excluded.batch_wait;
END $$;

-- apply_policy_changes: makes the keys of changed handlers due. A bucket is never emptier than the new limit allows.
CREATE OR REPLACE FUNCTION @schema@.apply_policy_changes(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    p @schema@.flow_policies;
BEGIN
    FOR p IN SELECT * FROM @schema@.flow_policies x WHERE x.changed FOR NO KEY UPDATE SKIP LOCKED LOOP
        UPDATE @schema@.flow_keys k
        SET due_at = t, full_at = least(coalesce(k.full_at, t), t + coalesce(p.rate_interval * p.rate_burst, '0'))
        WHERE k.handler = p.handler;
        UPDATE @schema@.flow_policies x SET changed = false WHERE x.handler = p.handler;
    END LOOP;
END $$;

-- flow_limit: as run_limit(), for flow control.
CREATE OR REPLACE FUNCTION @schema@.flow_limit(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    f        @schema@.flow_runs;
    p        @schema@.flow_policies;
    v_key    text;
    v_holder text;
    v_ahead  bigint;
    v_limit  text[];
BEGIN
    SELECT * INTO f FROM @schema@.flow_runs x
    WHERE x.run_id = p_run_id AND x.state IN ('delayed', 'new', 'rejoining', 'waiting', 'merged');
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    SELECT * INTO p FROM @schema@.flow_policies x WHERE x.handler = f.handler;
    v_key := coalesce((SELECT 'key "' || k.label || '"' FROM @schema@.flow_keys k WHERE k.key = f.key), 'its key');
    v_holder := (SELECT (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = x.run_id) FROM @schema@.flow_runs x
                 WHERE x.key = f.key AND x.state IN ('admitted', 'charged') LIMIT 1);
    v_ahead := (SELECT count(*) FROM @schema@.flow_runs x WHERE x.key = f.key AND x.state = 'waiting' AND x.position < f.position);
    v_limit := CASE
        WHEN f.state = 'delayed' THEN ARRAY['key', format('it joins the queue of its key at its not_before, %s', f.at)]
        WHEN f.state = 'merged' THEN ARRAY['merged', format('it receives its result from task %s',
            coalesce((SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = f.merged_into), 'batch:' || f.merged_into))]
        WHEN f.state <> 'waiting' THEN ARRAY['key', 'no pod has selected its key yet; if this lasts, look for followups.failed in the logs']
        WHEN (SELECT m.paused FROM @schema@.handler_limits m WHERE m.handler = f.handler)
            THEN ARRAY['paused', format('handler %s is paused', f.handler)]
        WHEN v_holder IS NOT NULL AND (p.ordered OR p.debounce IS NOT NULL)
            THEN ARRAY['ordered', format('task %s holds %s; waiting runs ahead: %s', v_holder, v_key, v_ahead)]
        WHEN (SELECT k.full_at FROM @schema@.flow_keys k WHERE k.key = f.key) > clock_timestamp() + p.rate_interval * (p.rate_burst - 1)
            THEN ARRAY['key_rate', format('%s is at its key_rate_limit; waiting runs ahead: %s', v_key, v_ahead)]
        WHEN p.debounce IS NOT NULL THEN ARRAY['debounce', format('%s has not been quiet for debounce_ms yet', v_key)]
        WHEN p.batch_size IS NOT NULL THEN ARRAY['batch', format('the batch of %s is not full, and batch_wait_ms has not passed', v_key)]
        ELSE ARRAY['key', format('it is queued for %s; waiting runs ahead: %s', v_key, v_ahead)] END;
    RETURN jsonb_build_object('limit', v_limit[1], 'detail', v_limit[2]);
END $$;
