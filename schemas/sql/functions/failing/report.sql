-- What operators and the gauges see of failing work. Internal.

-- call_state: of an unknown operation, needs_decision if only an operator can settle it or it is overdue; accepted if its service
-- is working on it; otherwise resending, which includes status queries.
CREATE OR REPLACE FUNCTION @schema@.call_state(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE WHEN o.attempts = o.attempts_not_sent THEN 'resending'
                WHEN o.escalated_at IS NOT NULL OR @schema@.keeps_crashing(o) THEN 'needs_decision'
                WHEN o.taken THEN 'accepted'
                WHEN @schema@.has_query(o.capability, o.declaration) THEN 'resending'
                WHEN o.not_before IS NOT NULL AND @schema@.may_repeat_key(o, greatest(o.not_before, now())) THEN 'resending'
                ELSE 'needs_decision' END;
END $$;

-- call_error: the call's state and the evidence of its last attempt, in the form of operation_story() so that it is decrypted and
-- masked alike.
CREATE OR REPLACE FUNCTION @schema@.call_error(p_operation_id text, p_values boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN (SELECT jsonb_build_object('state', @schema@.call_state(o), 'is_undo', o.compensates IS NOT NULL,
                'unsent', o.attempts = o.attempts_not_sent, 'created_at', o.created_at,
                'evidence', ARRAY(SELECT jsonb_build_object('kind', e.kind, 'detail', CASE WHEN p_values
                                             THEN jsonb_build_object('evidence', e.detail -> 'evidence') END)
                                  FROM @schema@.operation_evidence e
                                  WHERE e.operation_id = o.operation_id
                                    AND e.kind IN ('not_sent', 'unknown', 'response', 'expired', 'lost_history', 'absent')
                                  ORDER BY e.evidence_id + 0 DESC LIMIT 1))
            FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id);
END $$;

-- open_descendants: the run and up to 1000 of the open runs below it.
CREATE OR REPLACE FUNCTION @schema@.open_descendants(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE STRICT @plan_batch@ AS $$
BEGIN
    RETURN ARRAY(WITH RECURSIVE tree(id) AS (
                     SELECT p_run_id
                     UNION SELECT c.run_id FROM tree JOIN @schema@.child_runs c ON c.parent_run_id = tree.id
                           WHERE (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = c.run_id))
                 SELECT id FROM tree LIMIT 1001);
END $$;

-- failing_counts: [{state, name, count, oldest_seconds}], of up to 10,000 runs, and as many calls of each tool.
CREATE OR REPLACE FUNCTION @schema@.failing_counts() RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    v_tools text[] := @schema@.open_tools();
BEGIN
    RETURN (SELECT jsonb_agg(g) FROM (
        SELECT w.state, w.name, count(*), extract(epoch FROM now() - min(w.since)) AS oldest_seconds
        FROM (SELECT 'run_' || (s ->> 'state'), (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = id), (s ->> 'since')::timestamptz
              FROM unnest((@schema@.failing_candidates())[:10000]) id, @schema@.failing_state(id) s WHERE s IS NOT NULL
              UNION ALL
              SELECT 'run_replaced', f.name, now() - (r.updated_at - f.since) -- its age stands still, because the successor may be healthy
              FROM (SELECT * FROM @schema@.failing_work x WHERE x.kind = 'handler' LIMIT 10000) f,
                   LATERAL (SELECT x.ended_by, x.updated_at FROM @schema@.agent_runs x WHERE x.run_id = f.run_id OFFSET 0) r
              WHERE r.ended_by = 'successor'
              UNION ALL
              SELECT c.kind || c.state, tool, c.created_at FROM unnest(v_tools) tool, LATERAL (
                  SELECT CASE WHEN o.compensates IS NULL THEN 'call_' ELSE 'undo_' END AS kind, @schema@.call_state(o) AS state, o.created_at
                  FROM @schema@.tool_operations o WHERE o.status = 'unknown' AND o.tool_name = tool LIMIT 10000) c
              WHERE c.state <> 'accepted'
              UNION ALL
              SELECT 'tool_held', p.tool_name, p.failing_since FROM @schema@.tool_pauses p
              WHERE p.probe_at IS NOT NULL AND p.tool_name = ANY (v_tools)) w(state, name, since)
        GROUP BY 1, 2) g);
END $$;
