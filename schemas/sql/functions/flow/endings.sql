-- What an ended run of an ordered or debounced key has done, and may still do. Internal.

-- is_ordered: whether the handler is ordered or debounced.
CREATE OR REPLACE FUNCTION @schema@.is_ordered(p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p.ordered OR p.debounce IS NOT NULL FROM @schema@.flow_policies p WHERE p.handler = p_handler) IS TRUE;
END $$;

-- attached_runs: a run and its descendants, without the children that are detached or have succeeded, and theirs.
-- path: the names of the child calls that lead to each.
CREATE OR REPLACE FUNCTION @schema@.attached_runs(p_run_id uuid) RETURNS TABLE (run_id uuid, path text)
LANGUAGE plpgsql STABLE ROWS 1 AS $$
BEGIN
    RETURN QUERY
    WITH RECURSIVE tree(id, names) AS (
        SELECT p_run_id, text ''
        UNION ALL
        SELECT @schema@.current_run(c.run_id), n.names || o.step_id || '/' FROM tree n
        CROSS JOIN LATERAL (SELECT * FROM @schema@.child_runs x WHERE x.parent_run_id = n.id OFFSET 0) c
        CROSS JOIN LATERAL (SELECT x.step_id, x.status, x.detached OR @schema@.is_spawn(x.declaration) AS detached
                            FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_id OFFSET 0) o
        WHERE NOT o.detached AND o.status <> 'succeeded') CYCLE id SET repeated USING visited
    SELECT n.id, n.names FROM tree n WHERE NOT n.repeated;
END $$;

-- unread_journal: the next rows of the journals that the walk of a failed or cancelled run has reached. A pod has to
-- report their steps, because only a pod can decrypt them. A number is the run's place in the walk, and the revision.
CREATE OR REPLACE FUNCTION @schema@.unread_journal(e @schema@.flow_endings, p_limit integer)
RETURNS TABLE (number bigint, run_id uuid, path text, entries jsonb)
LANGUAGE plpgsql STABLE ROWS 1 AS $$
BEGIN
    RETURN QUERY
    SELECT n.base + j.revision, n.run_id, n.path, @schema@.whole_input(j.entries, j.input_parts)
    FROM (SELECT f.run_id, f.path, (e.passed + f.ordinality) << 32 AS base
          FROM unnest(e.journals) WITH ORDINALITY f OFFSET 0) n
    CROSS JOIN LATERAL (SELECT * FROM @schema@.run_journal x
                        WHERE x.run_id = n.run_id AND x.revision > e.read_rows - n.base
                        ORDER BY x.revision LIMIT p_limit) j
    LIMIT p_limit; -- the lateral join keeps the order
END $$;

-- record_steps: stores one {number, steps} for each row of unread_journal(). Returns the number of runs that advanced.
-- The caller holds the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.record_steps(p_kinds text[], p_run_ids uuid[], p_reports jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_count integer := 0;
    g       record;
BEGIN
    FOR g IN SELECT u.run_id, max((u.report ->> 'number')::bigint) AS number, array_remove(array_agg(s.step), NULL) AS steps
             FROM unnest(p_kinds, p_run_ids, p_reports) AS u(kind, run_id, report)
             LEFT JOIN LATERAL jsonb_array_elements_text(CASE u.kind WHEN 'steps' THEN u.report -> 'steps' END) AS s(step) ON true
             WHERE u.kind = 'steps' GROUP BY u.run_id
    LOOP
        UPDATE @schema@.flow_endings e SET read_rows = g.number WHERE e.run_id = g.run_id AND e.read_rows < g.number;
        CONTINUE WHEN NOT FOUND;
        UPDATE @schema@.flow_runs f SET steps = f.steps || g.steps WHERE f.run_id = g.run_id AND g.steps <> '{}';
        v_count := v_count + 1;
    END LOOP;
    RETURN v_count;
END $$;
