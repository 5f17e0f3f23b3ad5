-- Finds runs that hold keys and wait for each other through child tasks. Internal; the caller holds the lock of flow_apply().

-- awaited_by: the edges from a run or key in the graph of waits. The node is stuck if `needed` of its targets are.
CREATE OR REPLACE FUNCTION @schema@.awaited_by(p_node uuid) RETURNS TABLE (target uuid, needed integer)
LANGUAGE plpgsql STABLE ROWS 1 AS $$
BEGIN
    RETURN QUERY
    SELECT f.run_id, (SELECT CASE WHEN p.ordered OR p.debounce IS NOT NULL THEN 1
                                  -- Under an override of 0, runs wait for the operator and not for each other.
                                  ELSE nullif(coalesce(@schema@.key_slots(p, p_node), 1), 0) END
                      FROM @schema@.flow_policies p WHERE p.handler = f.handler)
    FROM @schema@.flow_runs f WHERE f.key = p_node AND f.state IN ('admitted', 'charged')
    UNION ALL
    (SELECT @schema@.former_blocker(f), 1 FROM @schema@.flow_runs f WHERE f.key = p_node AND f.state = 'waiting' ORDER BY f.position LIMIT 1)
    UNION ALL
    SELECT CASE f.state WHEN 'merged' THEN f.merged_into WHEN 'waiting' THEN
               (SELECT f.key FROM @schema@.flow_policies p WHERE p.handler = f.handler
                  AND (p.ordered OR p.debounce IS NOT NULL OR p.key_concurrency IS NOT NULL)) END, 1
    FROM @schema@.flow_runs f WHERE f.run_id = p_node
    UNION ALL
    SELECT c.run_id, 1 FROM @schema@.child_runs c WHERE c.parent_run_id = p_node
       AND (SELECT o.status = 'dispatching' AND (NOT o.detached OR o.compensates IS NOT NULL)
            FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id)
    UNION ALL
    SELECT h.run_id, w.max_running FROM @schema@.keyed_runs w CROSS JOIN LATERAL (
        SELECT x.run_id FROM @schema@.keyed_runs x
        WHERE w.state = 'waiting' AND x.tenant_id = w.tenant_id AND x.key = w.key AND x.state = 'admitted' OFFSET 0) h
    WHERE w.run_id = p_node;
END $$;

-- deadlocked_runs: the runs in the queue of a key for which its holder waits, directly or through other runs and keys.
CREATE OR REPLACE FUNCTION @schema@.deadlocked_runs(p_key uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    g       record;
    v_stuck uuid[];
    v_count integer;
BEGIN
    WITH RECURSIVE nodes(id) AS (
        SELECT p_key UNION SELECT e.target FROM nodes n, @schema@.awaited_by(n.id) e WHERE e.target IS NOT NULL)
    SELECT array_agg(n.id) AS sources, array_agg(e.target) AS targets, array_agg(e.needed) AS needed INTO g
    FROM nodes n, @schema@.awaited_by(n.id) e WHERE e.target IS NOT NULL;
    -- Removes the nodes that can proceed. One free slot of a concurrency key is enough to break a cycle.
    v_stuck := g.sources;
    WHILE p_key = ANY (g.targets) AND p_key = ANY (v_stuck) LOOP
        v_count := cardinality(v_stuck);
        v_stuck := ARRAY(SELECT e.source FROM unnest(g.sources, g.targets, g.needed) AS e(source, target, needed)
                         GROUP BY e.source HAVING count(*) FILTER (WHERE e.target IN (SELECT unnest(v_stuck))) >= min(e.needed));
        CONTINUE WHEN cardinality(v_stuck) < v_count;
        RETURN (SELECT array_agg(e.source) FROM unnest(g.sources, g.targets) AS e(source, target)
                WHERE e.target = p_key AND (EXISTS (SELECT FROM @schema@.child_runs c WHERE c.run_id = e.source OFFSET 0)
                                            OR EXISTS (SELECT FROM @schema@.flow_runs m WHERE m.merged_into = e.source OFFSET 0)));
    END LOOP;
    RETURN NULL;
END $$;

-- break_deadlocks: checks up to p_limit keys, one after another so that only one side of a cycle fails. Returns their number.
-- A cycle can also close outside flow control, so a key is checked again for as long as it has a queue.
CREATE OR REPLACE FUNCTION @schema@.break_deadlocks(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_keys   uuid[] := ARRAY(SELECT k.key FROM @schema@.flow_keys k WHERE k.check_at <= t ORDER BY k.check_at LIMIT p_limit);
    v_key    uuid;
    v_queued boolean;
    v_runs   uuid[];
BEGIN
    FOREACH v_key IN ARRAY v_keys LOOP
        v_queued := EXISTS (SELECT FROM @schema@.flow_runs f WHERE f.key = v_key AND f.state = 'waiting');
        v_runs := CASE WHEN v_queued THEN @schema@.deadlocked_runs(v_key) END;
        PERFORM @schema@.fail_unexecuted(v_runs, 'waiting', 'key_deadlock', 'the run that holds its key waits for this child task, '
            'directly or through other keys; spawn the task without waiting, or give it another key') WHERE v_runs IS NOT NULL;
        UPDATE @schema@.flow_keys k
        SET check_at = CASE WHEN v_queued THEN t + interval '30 seconds' END, due_at = CASE WHEN v_runs IS NULL THEN k.due_at ELSE t END
        WHERE k.key = v_key;
    END LOOP;
    RETURN cardinality(v_keys);
END $$;

-- yield_key: before the retry of an entity's event takes back its stopped key. If an event that it sent never got its key, and the holder
-- of that key still waits for events in this queue, those go first; the retry would otherwise close the same cycle.
-- They change the state, so the retry executes its steps again.
CREATE OR REPLACE FUNCTION @schema@.yield_key(s @schema@.flow_stops) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    r       record;
    v_ahead uuid[];
BEGIN
    SELECT x.first_run_id, x.prev_run_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = s.run_id;
    v_ahead := ARRAY(
        WITH RECURSIVE nodes(id) AS (
            SELECT (SELECT f.key FROM @schema@.flow_runs f WHERE f.run_id = n.run_id)
            FROM @schema@.chain_of(r.first_run_id) AS h(run_id), @schema@.attached_runs(h.run_id) n
            WHERE n.path <> '' AND (SELECT x.status = 'failed' AND x.admitted IS NULL FROM @schema@.agent_runs x WHERE x.run_id = n.run_id)
            UNION
            SELECT e.target FROM nodes n, @schema@.awaited_by(n.id) e WHERE e.target IS NOT NULL)
        SELECT f.run_id FROM nodes n CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = n.id OFFSET 0) f
        WHERE f.key = s.key AND f.state = 'waiting' AND f.position > s.position ORDER BY f.position DESC);
    IF v_ahead <> '{}' THEN
        UPDATE @schema@.flow_runs f SET position = s.position - array_position(v_ahead, f.run_id) WHERE f.run_id = ANY (v_ahead);
        PERFORM @schema@.append_rewind(r.prev_run_id, '{"type": "rewind", "all": true}');
    END IF;
END $$;
