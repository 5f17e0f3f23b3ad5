-- What a failed or cancelled run of an ordered or debounced key has done, and may still do. Internal.

-- failed_in_order: whether this ended run is such a run.
CREATE OR REPLACE FUNCTION @schema@.failed_in_order(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT r.status <> 'succeeded'
                   AND (SELECT p.ordered OR p.debounce IS NOT NULL FROM @schema@.flow_policies p WHERE p.handler = r.handler)
            FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) IS TRUE;
END $$;

-- unread_journal: the next journal rows whose steps a pod has to report, because only a pod can decrypt them.
CREATE OR REPLACE FUNCTION @schema@.unread_journal(e @schema@.flow_endings, p_limit integer) RETURNS SETOF @schema@.run_journal
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.run_journal j WHERE @schema@.failed_in_order(e.run_id) AND j.run_id = e.run_id AND j.revision > e.read_revision
    ORDER BY j.revision LIMIT p_limit
$$;

-- record_steps: stores one {revision, steps} for each row of unread_journal(). Returns the number of runs that advanced.
-- The caller holds the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.record_steps(p_kinds text[], p_run_ids uuid[], p_reports jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_count integer := 0;
    g       record;
BEGIN
    FOR g IN SELECT u.run_id, max((u.report ->> 'revision')::bigint) AS revision, array_remove(array_agg(s.step), NULL) AS steps
             FROM unnest(p_kinds, p_run_ids, p_reports) AS u(kind, run_id, report)
             LEFT JOIN LATERAL jsonb_array_elements_text(CASE u.kind WHEN 'steps' THEN u.report -> 'steps' END) AS s(step) ON true
             WHERE u.kind = 'steps' GROUP BY u.run_id
    LOOP
        UPDATE @schema@.flow_endings e SET read_revision = g.revision WHERE e.run_id = g.run_id AND e.read_revision < g.revision;
        CONTINUE WHEN NOT FOUND;
        UPDATE @schema@.flow_runs f SET steps = f.steps || g.steps WHERE f.run_id = g.run_id AND g.steps <> '{}';
        v_count := v_count + 1;
    END LOOP;
    RETURN v_count;
END $$;

-- chain_steps: the recorded steps of a run and its earlier runs, back to the last fresh retry; NULL if there are none.
CREATE OR REPLACE FUNCTION @schema@.chain_steps(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_steps text[];
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        v_steps := v_steps || (SELECT f.steps FROM @schema@.flow_runs f WHERE f.run_id = p_run_id);
        p_run_id := (SELECT CASE WHEN NOT r.fresh THEN r.prev_run_id END FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    END LOOP;
    RETURN v_steps;
END $$;

-- unfinished_work: a call or task of this ended run, or of the children that end with it, that can still have an effect; or NULL.
-- An unknown call that will not be sent again does not count, because only an operator may be able to settle it.
CREATE OR REPLACE FUNCTION @schema@.unfinished_work(t timestamptz, p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        WITH RECURSIVE tree(run_id) AS (
            SELECT p_run_id
            UNION
            SELECT c.run_id FROM tree n CROSS JOIN LATERAL (
                SELECT @schema@.current_run(x.run_id) AS run_id FROM @schema@.child_runs x
                WHERE x.parent_run_id = n.run_id AND (SELECT o.status <> 'succeeded' AND NOT o.detached
                                                      FROM @schema@.tool_operations o WHERE o.operation_id = x.operation_id) OFFSET 0) c)
        SELECT w.name FROM tree n CROSS JOIN LATERAL (
            SELECT 'operation ' || min(o.operation_id) FILTER (WHERE o.tool_name <> 'holdfast.task' AND (o.status = 'dispatching'
                       OR (o.status = 'unknown' AND o.not_before IS NOT NULL AND @schema@.may_repeat_key(o, t))))
            FROM @schema@.tool_operations o WHERE o.run_id = n.run_id
            UNION ALL
            SELECT CASE WHEN r.status IN ('pending', 'running') OR @schema@.sending_undos(r.run_id)
                             OR (SELECT l.owner IS NOT NULL AND l.expires_at > t FROM @schema@.worker_leases l WHERE l.run_id = r.run_id)
                        THEN 'task ' || r.task_id END
            FROM @schema@.agent_runs r WHERE r.run_id = n.run_id AND n.run_id <> p_run_id OFFSET 0) AS w(name)
        WHERE w.name IS NOT NULL LIMIT 1);
END $$;
