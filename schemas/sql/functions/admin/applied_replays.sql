-- applied_replays: maps {dead letter ID: time it was written} to {outcome, tenant_id, task_id, run_id} for each dead
-- letter of which a replay was applied. The audit log keeps this for longer than requests are kept. If the command
-- ended before a pod had answered, the request has the outcome. Internal.
CREATE OR REPLACE FUNCTION @schema@.applied_replays(p_letters jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT coalesce(jsonb_object_agg(letter.key, replay.document), '{}')
        FROM jsonb_each_text(p_letters) letter
        CROSS JOIN LATERAL (
            SELECT jsonb_build_object('outcome', 'duplicate', 'tenant_id', action.target -> 'tenant_id',
                       'task_id', coalesce(request.task_id, action.target ->> 'task_id',
                                           action.target ->> 'new_task_id'),
                       'run_id', request.run_id) AS document
            FROM @schema@.operator_actions action
            LEFT JOIN LATERAL (SELECT * FROM @schema@.requests x WHERE x.tenant_id = action.target ->> 'tenant_id'
                                 AND x.request_key = action.target ->> 'request_key' OFFSET 0) request ON true
            WHERE action.action = 'replayDeadLetter' AND action.target ->> 'id' = letter.key
              AND action.at >= letter.value::timestamptz
              AND CASE WHEN request.outcome = 'duplicate' THEN request.run_id IS NOT NULL
                       ELSE coalesce(request.outcome, action.outcome)
                            IN ('created', 'duplicate', 'cancelled', 'delivered') END
            ORDER BY action.at LIMIT 1) replay);
END $$;
