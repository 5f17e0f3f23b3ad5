-- Finds the cleanup calls that a retry skips, such as the refund in a hand-written saga whose charge it adopts. Internal.

-- unreached_effects: the effects of earlier runs whose step the retry has not reached. p_planned: as for rival_effects().
CREATE OR REPLACE FUNCTION @schema@.unreached_effects(r @schema@.agent_runs, p_planned text[]) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT x.* FROM @schema@.operations_of_chain(r.first_run_id) x
    WHERE x.run_id <> r.run_id AND x.status = 'succeeded' AND x.undo_state IS NULL AND x.adopted_from IS NULL AND x.compensates IS NULL
      AND x.capability <> 'safe_to_repeat' AND x.tool_name NOT IN ('holdfast.undo', 'holdfast.rollback') AND x.step_id <> ALL (p_planned)
      AND NOT EXISTS (SELECT FROM @schema@.tool_operations n WHERE n.run_id = r.run_id AND n.step_id = x.step_id OFFSET 0)
$$;

-- skipped_cleanup: for a call that has never succeeded, the unadopted effects that may have undone an effect that the retry builds on.
-- Those followed that effect, and followed either a failure of this call or work that was rolled back. A handler without a journal
-- starts over in every retry, so only a call of the adopted effect's compensating tool counts there.
CREATE OR REPLACE FUNCTION @schema@.skipped_cleanup(p_run_id uuid, p_target text, p_step text, p_planned text[])
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r         @schema@.agent_runs;
    v_replays boolean;
    e         record;
BEGIN
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    IF r.prev_run_id IS NULL OR '(cleanup)' = ANY (r.accounted) OR p_target IN ('holdfast.undo', 'holdfast.rollback') THEN
        RETURN;
    ELSIF EXISTS (SELECT FROM @schema@.operations_of_chain(r.first_run_id, p_step) x WHERE x.status = 'succeeded') THEN
        RETURN;
    END IF;
    v_replays := @schema@.has_journal(r.first_run_id);
    FOR e IN SELECT o.run_id, min(o.created_at) FILTER (WHERE o.undone OR (o.step_id = p_step AND o.status = 'failed_final')) AS failed_at,
                    min(o.created_at) FILTER (WHERE o.kept) AS kept_at,
                    array_agg(DISTINCT o.declaration ->> 'compensate_tool') FILTER (WHERE o.kept) AS compensating
             FROM (SELECT x.*, x.undo_state IN ('registered', 'gone') AS undone,
                          x.status = 'succeeded' AND coalesce(x.undo_state, 'stands') = 'stands' AND x.capability <> 'safe_to_repeat'
                          AND @schema@.call_target(x.tool_name, x.declaration) NOT IN (p_target, 'holdfast.undo', 'holdfast.rollback')
                          AND coalesce((SELECT bool_or(n.adopted_from IS NOT NULL) FROM @schema@.tool_operations n
                                        WHERE n.run_id = p_run_id AND n.step_id = x.step_id), x.step_id = ANY (p_planned)) AS kept
                   FROM @schema@.operations_of_chain(r.first_run_id) x
                   WHERE x.run_id <> p_run_id AND x.created_at >= (SELECT @schema@.fresh_since(r.first_run_id)) OFFSET 0) o
             GROUP BY o.run_id
    LOOP
        RETURN QUERY
        SELECT x.* FROM @schema@.unreached_effects(r, p_planned) x
        WHERE CASE WHEN x.run_id = e.run_id AND x.created_at > e.kept_at AND x.created_at > e.failed_at
                        AND (v_replays OR x.tool_name = ANY (e.compensating))
                   THEN @schema@.is_unadopted(x, p_run_id, r.first_run_id) END
          AND NOT EXISTS (SELECT FROM @schema@.operation_evidence v WHERE v.operation_id = x.operation_id AND v.kind = 'left_over' OFFSET 0);
    END LOOP;
END $$;

-- end_cleanup_search: spares the later calls of a retry that search, once it has reached every effect. The run is locked.
CREATE OR REPLACE FUNCTION @schema@.end_cleanup_search(p_run_id uuid, p_planned text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET accounted = r.accounted || '(cleanup)'::text
    WHERE r.run_id = p_run_id AND CASE WHEN r.prev_run_id IS NOT NULL AND '(cleanup)' <> ALL (coalesce(r.accounted, '{}'))
                                       THEN NOT EXISTS (SELECT FROM @schema@.unreached_effects(r, p_planned)) END;
END $$;
