-- The signals that commit_step() consumes. Internal; the caller holds the locks of the runs.

CREATE OR REPLACE FUNCTION @schema@.lock_signals(p_run_ids uuid[], p_items integer[], p_signal_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    -- OFFSET 0: as a plain join, the whole mailbox could be read for each run.
    PERFORM FROM (SELECT r.tenant_id, r.task_id, u.signal_id FROM unnest(p_items, p_signal_ids) AS u(item, signal_id)
                  JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[u.item] ORDER BY 1, 2, 3 OFFSET 0) k
    CROSS JOIN LATERAL (SELECT FROM @schema@.signals s WHERE s.tenant_id = k.tenant_id AND s.task_id = k.task_id
                          AND s.signal_id = k.signal_id FOR NO KEY UPDATE) s;
END $$;

-- consume_signals: called after the runs' rows are written, because it records their decision.
CREATE OR REPLACE FUNCTION @schema@.consume_signals(t timestamptz, p_run_ids uuid[], p_write boolean[], p_end text[],
    p_retry_ms bigint[], p_i_item integer[], p_i_step text[], p_items integer[], p_signal_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.signals s SET consumed_by = r.run_id, consumed_at = t, consumed_revision = r.revision,
        consumed_decision = CASE
            WHEN r.status = 'succeeded' THEN 'succeed'
            WHEN r.status = 'failed' THEN 'fail'
            WHEN r.wait_signal IS NOT NULL THEN 'wait_signal ' || r.wait_signal
            WHEN u.item = ANY (p_i_item) OR r.wait_operations IS NOT NULL
                THEN concat_ws(' ', 'plan', p_i_step[array_position(p_i_item, u.item)])
            WHEN r.wait_until IS NOT NULL THEN 'sleep'
            ELSE 'continue' END
    FROM unnest(p_items, p_signal_ids) AS u(item, signal_id)
    JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[u.item]
    WHERE s.ctid = (SELECT x.ctid FROM @schema@.signals x
                    WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id AND x.signal_id = u.signal_id)
      AND num_nulls(s.consumed_by) = 1 AND coalesce(s.run_id, r.run_id) = r.run_id AND p_write[u.item]
      -- A failed attempt consumes nothing unless it ends the run.
      AND (p_retry_ms[u.item] IS NULL OR p_end[u.item] IS NOT NULL);
END $$;
