-- One row per status change and takeover. history_id orders the rows of one run; it means nothing across runs.
CREATE OR REPLACE VIEW @schema@.run_history AS
SELECT e.history_id, e.at, e.tenant_id, e.task_id, e.run_id, e.kind, e.from_status, e.to_status, e.epoch, e.revision, e.owner,
       e.commit_id, e.detail
FROM @schema@.run_events e
UNION ALL
SELECT h.history_id, h.at, r.tenant_id, r.task_id, r.run_id, h.kind, h.from_status, h.to_status, h.epoch, h.revision, h.owner,
       h.commit_id, CASE WHEN h.kind = 'succeeded' AND r.result_of IS NOT NULL THEN jsonb_build_object('merged_into', r.result_of) END
FROM @schema@.agent_runs r
CROSS JOIN LATERAL (VALUES
    (-2::bigint, CASE WHEN r.inline_created THEN r.created_at END, 'created', NULL, 'pending', 0::bigint, 0::bigint, NULL, NULL::uuid),
    (-1, coalesce(r.started_at, r.succeeded_at), 'started', 'pending', 'running', num_nulls(r.result_of), 1, r.started_by, NULL),
    (0, r.succeeded_at, 'succeeded', 'running', 'succeeded', num_nulls(r.result_of), r.revision, r.started_by, r.commit_id)
) AS h(history_id, at, kind, from_status, to_status, epoch, revision, owner, commit_id)
WHERE h.at IS NOT NULL;
