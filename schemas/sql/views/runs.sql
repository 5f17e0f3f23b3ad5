-- Views for people and for checks. They only inform: nothing may be decided by them. Inputs, checkpoints and request
-- bodies are not part of any. They are replaced in place, which keeps users' grants and dependent views: add new columns last.

-- Runs that are not terminal and not in exactly one condition: held, ready, parked. Empty at every moment (I9).
CREATE OR REPLACE VIEW @schema@.stranded AS
SELECT r.run_id, r.tenant_id, r.task_id, r.status, x.held, x.ready, x.parked, m.at AS timer_at, r.updated_at
FROM @schema@.agent_runs r
LEFT JOIN @schema@.worker_leases l ON l.run_id = r.run_id
LEFT JOIN @schema@.ready y ON y.run_id = r.run_id
LEFT JOIN @schema@.timers m ON m.run_id = r.run_id
CROSS JOIN LATERAL (SELECT l.owner IS NOT NULL AS held, y.run_id IS NOT NULL AS ready,
                           r.wait_mode IS NOT NULL AND r.woke_reason IS NULL AND l.owner IS NULL AS parked) x
WHERE r.status IN ('pending', 'running')
  AND (x.held::integer + x.ready::integer + x.parked::integer <> 1
       OR (m.run_id IS NOT NULL) <> (x.parked AND least(r.wait_until, r.deadline) IS NOT NULL)
       OR l.run_id IS NULL);

-- Rows that belong to nothing any more. Empty at every moment, but for the leases of cancelled runs until the next sweep,
-- which are not shown.
CREATE OR REPLACE VIEW @schema@.orphans AS
SELECT 'operation' AS kind, o.operation_id AS id, r.run_id, 'not sent, and its run has ended' AS why
FROM @schema@.tool_operations o JOIN @schema@.agent_runs r ON r.run_id = o.run_id
WHERE r.status NOT IN ('pending', 'running') AND NOT o.detached
  AND (o.status = 'prepared' OR (o.status = 'unknown' AND o.attempts = o.attempts_not_sent))
UNION ALL
SELECT 'approval', p.operation_id, o.run_id, 'its operation does not wait for approval'
FROM @schema@.pending_approvals p LEFT JOIN @schema@.tool_operations o ON o.operation_id = p.operation_id
WHERE (o.approval = 'pending' AND o.status IN ('prepared', 'unknown')) IS NOT TRUE
UNION ALL
SELECT 'ready', y.run_id::text, y.run_id, 'its run has ended or does not exist'
FROM @schema@.ready y LEFT JOIN @schema@.agent_runs r ON r.run_id = y.run_id
WHERE coalesce(r.status, '') NOT IN ('pending', 'running')
UNION ALL
SELECT 'timer', m.run_id::text, m.run_id, 'its run has ended or does not exist'
FROM @schema@.timers m LEFT JOIN @schema@.agent_runs r ON r.run_id = m.run_id
WHERE coalesce(r.status, '') NOT IN ('pending', 'running')
UNION ALL
SELECT 'task', k.tenant_id || '/' || k.task_id, k.active_run_id, 'its active run does not exist'
FROM @schema@.agent_tasks k LEFT JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id
WHERE r.run_id IS NULL
UNION ALL
SELECT 'run', r.run_id::text, r.run_id, 'its task does not exist'
FROM @schema@.agent_runs r WHERE NOT EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id)
UNION ALL
SELECT x.kind, x.run_id::text, x.run_id, 'its run does not exist'
FROM (SELECT 'lease', run_id FROM @schema@.worker_leases UNION ALL SELECT 'data', run_id FROM @schema@.run_data) AS x(kind, run_id)
WHERE NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = x.run_id);

CREATE OR REPLACE VIEW @schema@.runs_view AS
SELECT r.tenant_id, r.task_id, r.run_id, k.active_run_id = r.run_id AS is_last, r.status,
       CASE WHEN r.status NOT IN ('pending', 'running') THEN 'ended'
            WHEN l.owner IS NOT NULL AND l.expires_at > clock_timestamp() THEN 'held'
            WHEN l.owner IS NOT NULL THEN 'lease ran out'
            WHEN y.run_id IS NOT NULL THEN 'ready'
            ELSE 'parked' END AS condition,
       r.handler, r.priority, r.revision, l.epoch, l.owner, l.expires_at AS lease_expires_at,
       r.attempts, r.failures, r.max_attempts, r.deadline, r.wait_mode,
       -- waited_operations(), which the view's readers may not execute
       CASE WHEN r.wait_operations = '{}' THEN ARRAY(
           SELECT o.operation_id FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = r.run_id OFFSET 0) o
           WHERE o.status IN ('prepared', 'dispatching', 'unknown') ORDER BY o.created_at, o.step_id)
       ELSE r.wait_operations END AS wait_operations,
       r.wait_signal, r.wait_until,
       m.at AS timer_at, r.woke_reason, r.first_run_id, r.prev_run_id, r.fresh, r.created_at, r.updated_at, r.continued_as
FROM @schema@.agent_runs r
JOIN @schema@.agent_tasks k ON k.tenant_id = r.tenant_id AND k.task_id = r.task_id
LEFT JOIN @schema@.worker_leases l ON l.run_id = r.run_id
LEFT JOIN @schema@.ready y ON y.run_id = r.run_id
LEFT JOIN @schema@.timers m ON m.run_id = r.run_id;

CREATE OR REPLACE VIEW @schema@.operations_view AS
SELECT o.operation_id, r.tenant_id, r.task_id, o.run_id, r.status AS run_status, o.step_id, o.effect_version, o.tool_name,
       o.capability, o.status, o.status = 'unknown' AND o.attempts = o.attempts_not_sent AS unsent,
       o.attempts <> o.attempts_not_sent AS may_have_been_sent, o.attempts, o.attempts_not_sent, o.first_sent_at,
       o.dispatch_owner, o.dispatch_until, o.not_before, o.remote_id, o.revision, o.request_digest, o.external_key,
       o.detached, o.after_operation, o.compensates, o.adopted_from, o.created_at, o.updated_at
FROM @schema@.tool_operations o JOIN @schema@.agent_runs r ON r.run_id = o.run_id;

-- Leases that have an owner.
CREATE OR REPLACE VIEW @schema@.leases_view AS
SELECT l.run_id, r.tenant_id, r.task_id, r.handler, r.status, l.owner, l.epoch, l.expires_at,
       l.expires_at - clock_timestamp() AS remaining, l.expires_at <= clock_timestamp() AS ran_out, r.attempts, l.updated_at
FROM @schema@.worker_leases l JOIN @schema@.agent_runs r ON r.run_id = l.run_id
WHERE l.owner IS NOT NULL;

-- What waits to be done, by handler.
CREATE OR REPLACE VIEW @schema@.backlog AS
SELECT y.handler, count(*) AS ready, min(y.since) AS oldest_since, clock_timestamp() - min(y.since) AS oldest_age,
       max(y.priority) AS highest_priority
FROM @schema@.ready y GROUP BY y.handler;

-- Operations that may have been sent and have no outcome yet, oldest first. `running` is as in call_is_running().
CREATE OR REPLACE VIEW @schema@.sent_operations AS
SELECT o.operation_id, r.tenant_id, r.task_id, o.run_id, r.status AS run_status, o.step_id, o.tool_name, o.capability,
       o.attempts, o.attempts_not_sent, o.first_sent_at, clock_timestamp() - o.first_sent_at AS age, o.not_before,
       o.dispatch_owner, o.dispatch_until, o.remote_id, o.external_key, o.revision, o.updated_at,
       o.escalated_at, o.queries, o.query_owner, o.query_until, coalesce(o.declaration ->> 'on_cancel', 'finish') AS on_cancel,
       CASE WHEN o.undo_state IN ('due', 'refused') THEN o.undo END AS undo,
       (o.running_until > now() AND o.failed_polls < 5) IS TRUE AS running
FROM @schema@.tool_operations o JOIN @schema@.agent_runs r ON r.run_id = o.run_id
WHERE o.status = 'unknown' AND o.attempts <> o.attempts_not_sent
ORDER BY o.first_sent_at;

-- Those of sent_operations whose outcome is in doubt, oldest first.
CREATE OR REPLACE VIEW @schema@.unknown_operations AS
SELECT * FROM @schema@.sent_operations o WHERE NOT o.running ORDER BY o.first_sent_at;

-- Effects that were to be undone and are not, as far as anybody knows: nothing does it any more but a person (close_undo), and
-- retry waits for that. refused: the undoing could not even be registered; failed_final: it was, and the remote refused it;
-- cancelled: a person took it back; accepted: the remote accepted to cancel the effect, which succeeded. due: for a minute
-- already: no pod at work declares the tool that does it, or a later run counts on the effect. One in doubt is in
-- unknown_operations.
CREATE OR REPLACE VIEW @schema@.failed_undos AS
SELECT o.operation_id, r.tenant_id, r.task_id, o.run_id,
       CASE o.tool_name WHEN 'holdfast.undo' THEN o.declaration ->> 'compensate_tool' ELSE o.tool_name END AS tool_name,
       o.undo, o.undo_state AS state,
       NULL::text AS undone_by, o.revision, o.updated_at
FROM @schema@.tool_operations o JOIN @schema@.agent_runs r ON r.run_id = o.run_id
WHERE (o.undo_state = 'refused' AND o.status NOT IN ('failed_final', 'cancelled')) -- else there is no effect
   OR (o.undo_state = 'due' AND o.undo = 'compensate' AND o.status = 'succeeded'
       AND o.updated_at < clock_timestamp() - interval '1 minute')
UNION ALL
SELECT o.operation_id, r.tenant_id, r.task_id, o.run_id,
       CASE o.tool_name WHEN 'holdfast.undo' THEN o.declaration ->> 'compensate_tool' ELSE o.tool_name END, o.undo,
       CASE u.status WHEN 'succeeded' THEN 'accepted' ELSE u.status END, u.operation_id, o.revision, u.updated_at
FROM @schema@.tool_operations u JOIN @schema@.tool_operations o ON o.operation_id = u.compensates
JOIN @schema@.agent_runs r ON r.run_id = o.run_id
WHERE u.detached AND u.compensates IS NOT NULL AND o.undo_state = 'registered' AND starts_with(u.step_id, o.step_id || '.' || o.undo)
  AND NOT EXISTS (SELECT FROM @schema@.tool_operations n -- it was resent
                  WHERE n.compensates = o.operation_id AND n.detached AND n.created_at > u.created_at)
  AND o.status NOT IN ('failed_final', 'cancelled')
  AND (u.status IN ('failed_final', 'cancelled')
       OR (u.status = 'succeeded' AND u.step_id LIKE '%.remote_cancel' AND o.status = 'succeeded'));
