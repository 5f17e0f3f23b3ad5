-- defers_history: whether a run's operations, journal and earlier runs are left to step_history(). Internal.
CREATE OR REPLACE FUNCTION @schema@.defers_history(p_revision bigint, p_first_run_id uuid, p_prev_run_id uuid) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN p_revision >= 16 THEN true
                WHEN p_revision > 1 OR p_prev_run_id IS NOT NULL THEN @schema@.has_journal(p_first_run_id)
                ELSE false END
$$;

-- step_history: the history of runs that acquire or claim returned with history_deferred.             interface; worker
--   p_revisions  the revision at acquisition; later writes are left out
--   p_since      NULL for everything. Otherwise an earlier revision whose history the pod still has: only newer
--                rows are returned, and the operations p_open_ids, which were unsettled then. p_open_items names their items.
--   p_seen       with p_since, instead of p_open_ids: the number of the last result that the pod has (wide_waits.sql)
-- Outcomes: ok; busy (the response is full: ask again); context_too_large.
-- open: the returned operations that are unsettled. bytes: the size of the returned payloads.
-- Errors: 22023, 25001. Locks: journal rows, if the history is too large.
CREATE OR REPLACE FUNCTION @iface@.step_history(p_run_ids uuid[], p_revisions bigint[], p_since bigint[],
    p_open_items integer[], p_open_ids text[], p_seen bigint[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, operations jsonb, journal jsonb, earlier jsonb, open text[], bytes bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_n     integer := @schema@.batch_check('step_history',
                           ARRAY[cardinality(p_run_ids), cardinality(p_revisions), cardinality(p_since)]);
    v_max   constant bigint := @schema@.max_context_bytes();
    v_total bigint := 0;
    v_ids   text[];
    r       record;
BEGIN
    FOR n IN 1 .. v_n LOOP
        IF v_total > v_max THEN
            RETURN QUERY SELECT n, 'busy', NULL::jsonb, NULL::jsonb, NULL::jsonb, NULL::text[], 0::bigint;
            CONTINUE;
        END IF;
        SELECT x.run_id, x.first_run_id, x.prev_run_id, x.prev_run_id IS NOT NULL AND p_since[n] IS NULL AS with_earlier,
               x.results_seen, x.woke_reason, x.wait_operations INTO r
        FROM @schema@.agent_runs x WHERE x.run_id = p_run_ids[n];
        IF p_since[n] IS NULL OR (p_seen[n] IS NOT NULL AND r.results_seen IS NULL) THEN -- the wide wait was not committed
            v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o WHERE o.run_id = r.run_id);
        ELSE
            v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                           WHERE o.run_id = r.run_id AND o.run_revision > 16 AND o.run_revision > p_since[n]
                           UNION ALL -- only revisions above 16 are indexed
                           SELECT o.operation_id FROM @schema@.tool_operations o
                           WHERE p_since[n] < 16 AND o.run_id = r.run_id AND o.run_revision BETWEEN p_since[n] + 1 AND 16
                           UNION ALL
                           SELECT u.id FROM unnest(p_open_items, p_open_ids) AS u(item, id) WHERE u.item = n);
            IF p_seen[n] IS NOT NULL THEN
                v_ids := v_ids || @schema@.unseen_operations(r.run_id, p_seen[n]::integer, r.woke_reason, r.wait_operations);
            END IF;
        END IF;
        LOOP
            SELECT @schema@.history_bytes(b.body) INTO bytes
            FROM (SELECT o.result FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids)
                  UNION ALL
                  SELECT j.entries FROM @schema@.journal_of(r.run_id, p_since[n], p_revisions[n]) j
                  UNION ALL
                  SELECT o.result FROM @schema@.operations_of_chain(r.first_run_id) o
                  WHERE r.with_earlier AND o.run_id <> r.run_id) AS b(body);
            EXIT WHEN bytes <= @schema@.max_history_bytes();
            EXIT WHEN NOT @schema@.drop_old_attempts(r.first_run_id);
        END LOOP;
        IF bytes > @schema@.max_history_bytes() THEN
            RETURN QUERY SELECT n, 'context_too_large', NULL::jsonb, NULL::jsonb, NULL::jsonb, NULL::text[], bytes;
            CONTINUE;
        END IF;
        v_total := v_total + bytes;
        RETURN QUERY
        SELECT n, 'ok', jsonb_agg(@schema@.operation_context(o) ORDER BY o.created_at, o.step_id, o.effect_version),
               (SELECT jsonb_agg(jsonb_build_object('run_id', j.run_id, 'revision', j.revision, 'entries', j.entries)
                                 ORDER BY j.depth DESC, j.revision)
                FROM @schema@.journal_of(r.run_id, p_since[n], p_revisions[n]) j),
               CASE WHEN r.with_earlier THEN @schema@.earlier_runs(r.run_id, r.first_run_id) END,
               array_agg(o.operation_id) FILTER (WHERE o.status IN ('prepared', 'dispatching', 'unknown')), bytes
        FROM @schema@.tool_operations o WHERE o.operation_id = ANY (v_ids) AND coalesce(o.run_revision, 0) <= p_revisions[n];
    END LOOP;
END $$;
