-- Blocked rollbacks, and the work that waits behind them. Internal.

-- behind_rollbacks: returns a list in words of the work that waits for the rollbacks of these runs, or NULL. It counts
-- up to 1,000 runs for each key.
CREATE OR REPLACE FUNCTION @schema@.behind_rollbacks(p_run_ids uuid[]) RETURNS text
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    RETURN (
        WITH blocked AS MATERIALIZED (
            SELECT run.run_id, run.first_run_id, run.tenant_id, run.task_id FROM unnest(p_run_ids) AS given(id)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs one WHERE one.run_id = given.id OFFSET 0) run
            WHERE @schema@.sending_undos(run.run_id)),
        waiting(n, singular, plural, subject) AS (
            SELECT 1, 'parent task', 'parent tasks', @schema@.waiting_parent(run.run_id)::text FROM blocked run
            UNION
            SELECT 2, 'new submission of the task', 'new submissions of these tasks',
                   (SELECT next.run_id::text FROM @schema@.agent_runs next
                    WHERE next.status = 'pending'
                      AND next.run_id = (SELECT task.active_run_id FROM @schema@.agent_tasks task
                                         WHERE task.tenant_id = run.tenant_id AND task.task_id = run.task_id))
            FROM blocked run
            UNION
            SELECT 3, 'run with the same key', 'runs with the same key', queued.run_id::text FROM blocked run
            CROSS JOIN LATERAL (SELECT * FROM @schema@.keyed_runs one WHERE one.run_id = run.run_id OFFSET 0) holder
            CROSS JOIN LATERAL (SELECT other.run_id FROM @schema@.keyed_runs other
                                WHERE other.tenant_id = holder.tenant_id AND other.key = holder.key
                                  AND other.state = 'waiting' LIMIT 1000) queued
            UNION
            SELECT 3, 'run with the same key', 'runs with the same key', queued.run_id::text FROM blocked run
            CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs one WHERE one.run_id = run.run_id OFFSET 0) holder
            CROSS JOIN LATERAL (SELECT other.run_id FROM @schema@.flow_runs other
                                WHERE other.key = holder.key AND other.state = 'waiting' LIMIT 1000) queued
            UNION
            SELECT 4, 'schedule', 'schedules',
                   (SELECT schedule.tenant_id || '/' || schedule.name FROM @schema@.schedules schedule
                    WHERE schedule.tenant_id = run.tenant_id AND schedule.overlap <> 'allow'
                      AND schedule.name = substring(run.task_id FROM '^schedule:(.*):[0-9]{8}T[0-9]{6}Z'))
            FROM blocked run)
        SELECT string_agg(kind.count || ' ' || CASE kind.count WHEN 1 THEN kind.singular ELSE kind.plural END,
                          ', ' ORDER BY kind.n)
        FROM (SELECT one.n, one.singular, one.plural, count(*) FROM waiting one
              WHERE one.subject IS NOT NULL GROUP BY 1, 2, 3) kind);
END $$;

-- blocked_rollbacks_by_tool: returns [{tool, handler, undo_tool, count, since, behind, example}] for up to 10,000
-- blocked rollbacks. The fields undo_tool and example describe the oldest of a group, and behind its oldest 20.
CREATE OR REPLACE FUNCTION @schema@.blocked_rollbacks_by_tool() RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('tool', grouped.tool_name, 'handler', grouped.handler, 'count', grouped.count,
                   'since', grouped.since, 'undo_tool', grouped.undo_tool,
                   'behind', @schema@.behind_rollbacks(grouped.runs[:20]),
                   'example', (SELECT jsonb_build_object('tenant_id', run.tenant_id, 'task_id', run.task_id,
                                                         'run_id', run.run_id)
                               FROM @schema@.agent_runs run WHERE run.run_id = grouped.runs[1]))
        FROM (SELECT blocked.tool_name, @schema@.handler_of(blocked.run_id) AS handler, count(*),
                     min(blocked.since) AS since, array_agg(blocked.run_id ORDER BY blocked.since) AS runs,
                     (array_agg(blocked.undo_tool ORDER BY blocked.since))[1] AS undo_tool
              FROM (SELECT * FROM @schema@.blocked_rollbacks one ORDER BY one.run_id LIMIT 10000) blocked
              GROUP BY 1, 2 ORDER BY min(blocked.since) LIMIT 20) grouped));
END $$;
