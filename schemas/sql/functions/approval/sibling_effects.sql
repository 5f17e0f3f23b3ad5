-- The effects that can move between the children of one handler although their requests are unchanged. Internal.
-- A child that replays a journal cannot drop a call. One that starts over can, and a sibling can then make it.

-- index_sibling_effects: lists those effects once for each of these runs that is a retry, so that a call in a large fan-out needs one
-- lookup. The caller holds the locks of the runs.
CREATE OR REPLACE FUNCTION @schema@.index_sibling_effects(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r record;
BEGIN
    FOR r IN UPDATE @schema@.agent_runs x SET accounted = x.accounted || '(siblings)'::text
             WHERE x.run_id = ANY (p_run_ids) AND x.prev_run_id IS NOT NULL AND NOT x.fresh AND '(siblings)' <> ALL (coalesce(x.accounted, '{}'))
             RETURNING x.run_id, x.first_run_id, x.created_at, @schema@.fresh_since(x.first_run_id) AS since
    LOOP
        INSERT INTO @schema@.sibling_effects (run_id, request_digest, operation_id)
        SELECT r.run_id, e.request_digest, e.operation_id
        FROM (SELECT DISTINCT ON (o.step_id) o.operation_id, o.status, o.undo_state FROM @schema@.operations_of_chain(r.first_run_id) o
              WHERE o.tool_name = 'holdfast.task' AND o.run_id <> r.run_id AND o.remote_id IS NOT NULL
              ORDER BY o.step_id, o.created_at DESC) latest
        CROSS JOIN LATERAL (SELECT k.run_id FROM @schema@.child_runs k WHERE k.operation_id = latest.operation_id
                              AND (latest.status <> 'succeeded' OR latest.undo_state IS NOT NULL OR @schema@.changed_below(k.run_id)) OFFSET 0) c
        CROSS JOIN LATERAL (SELECT u.chain FROM unnest(@schema@.chain_family(c.run_id)) AS u(chain)
                            WHERE NOT @schema@.has_journal(u.chain) OR latest.status = 'succeeded'
                               OR EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = c.run_id) OFFSET 0) f
        CROSS JOIN LATERAL @schema@.operations_of_chain(f.chain) e
        WHERE NOT starts_with(e.tool_name, 'holdfast.') AND e.adopted_from IS NULL AND e.compensates IS NULL
          AND e.capability <> 'safe_to_repeat' AND e.status NOT IN ('cancelled', 'failed_final') AND e.created_at BETWEEN r.since AND r.created_at
        ON CONFLICT DO NOTHING;
    END LOOP;
END $$;

-- dropped_by_siblings: the first 20 listed effects with this tool and request that no current run has adopted.
CREATE OR REPLACE FUNCTION @schema@.dropped_by_siblings(p_run_id uuid, p_tool text, p_digest text) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    LOOP
        p_run_id := (SELECT o.run_id FROM @schema@.started_by(p_run_id) o);
        EXIT WHEN p_run_id IS NULL;
        RETURN QUERY
        SELECT e.* FROM @schema@.sibling_effects s
        CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = s.operation_id OFFSET 0) e
        WHERE s.run_id = p_run_id AND s.request_digest = p_digest AND e.tool_name = p_tool
          AND @schema@.sending_chain(e.operation_id) <> v_chain AND @schema@.effect_remains(e)
          AND NOT EXISTS (SELECT FROM @schema@.same_effect(e) x WHERE @schema@.is_current_run(x.run_id))
          AND NOT EXISTS (SELECT FROM @schema@.operation_evidence v WHERE v.operation_id = e.operation_id AND v.kind = 'left_over' OFFSET 0)
        LIMIT 20;
    END LOOP;
END $$;
