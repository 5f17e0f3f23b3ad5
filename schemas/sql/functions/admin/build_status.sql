-- build_status: the live builds, for admin_status. needed_by counts the open runs that no other live build serves or that
-- all others gave back, and likewise the runs of open calls. last_ran counts the open runs that it executed last.
-- needed_by_at_most adds those to needed_by, because no other build has replayed them yet.
-- With a single live build, nothing can replace it, and all are NULL. So they are without p_compare. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_status(p_compare boolean) RETURNS jsonb
LANGUAGE sql STABLE AS $$
    WITH live AS MATERIALIZED (SELECT 'handler' AS kind, * FROM @schema@.live_builds('handler')
                               UNION ALL SELECT 'tool', * FROM @schema@.live_builds('tool')),
    served AS MATERIALIZED (SELECT kind, name, array_agg(DISTINCT build) AS builds FROM live GROUP BY 1, 2
                            HAVING bool_or(process_id IS NOT NULL)),
    builds AS MATERIALIZED (SELECT l.build, array_agg(DISTINCT l.pod) AS pods FROM live l JOIN served USING (kind, name) GROUP BY 1),
    work AS MATERIALIZED (
        SELECT x.run_id, ARRAY(SELECT unnest(s.builds) EXCEPT SELECT unnest(x.refused_by)) AS takers,
               CASE WHEN kind = 'handler' THEN @schema@.run_build(x.run_id, 'infinity', x.refused_by) END AS last
          FROM (SELECT 'handler' AS kind, r.handler AS name, r.run_id, l.refused_by
                  FROM (SELECT y.run_id FROM @schema@.ready y
                        UNION SELECT m.run_id FROM @schema@.timers m
                        UNION SELECT h.run_id FROM @schema@.worker_leases h WHERE h.owner IS NOT NULL
                        UNION SELECT a.run_id FROM @schema@.agent_runs a WHERE num_nulls(a.wait_mode) = 0) i,
                       LATERAL (SELECT * FROM @schema@.agent_runs a WHERE a.run_id = i.run_id OFFSET 0) r,
                       LATERAL (SELECT * FROM @schema@.worker_leases h WHERE h.run_id = i.run_id OFFSET 0) l
                 WHERE r.status IN ('pending', 'running')
                UNION ALL
                SELECT 'tool', o.tool_name, o.run_id, o.refused_by FROM @schema@.tool_operations o
                 WHERE o.status = 'prepared' OR o.status = 'dispatching' OR o.status = 'unknown') x
          JOIN served s USING (kind, name)
         WHERE p_compare AND (SELECT count(*) FROM builds) > 1)
    SELECT coalesce(jsonb_agg(jsonb_build_object('build', b.build, 'pods', b.pods, 'needed_by', n.needed_by, 'last_ran', n.last_ran,
                                                 'needed_by_at_most', n.at_most)
                              ORDER BY b.build), '[]')
      FROM builds b LEFT JOIN LATERAL (
               SELECT count(DISTINCT w.run_id) FILTER (WHERE w.takers = ARRAY[b.build]) AS needed_by,
                      count(DISTINCT w.run_id) FILTER (WHERE w.takers = ARRAY[b.build] OR w.last = b.build) AS at_most,
                      count(*) FILTER (WHERE w.last = b.build) AS last_ran
                 FROM work w HAVING p_compare AND (SELECT count(*) FROM builds) > 1) n ON true
$$;

-- handler_builds: [{handler, build, pods}] for the live handlers without an SDK that report a build. Internal.
CREATE OR REPLACE FUNCTION @schema@.handler_builds() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('handler', h.key, 'build', h.value, 'pods', array_agg(p.pod ORDER BY p.pod))
          FROM @schema@.pod_reports p, jsonb_each_text(p.handler_builds) h
         WHERE p.expires_at > statement_timestamp() GROUP BY h.key, h.value ORDER BY h.key, h.value));
END $$;

-- explain_build: why a run or one of its calls waits for a build; NULL if it does not. Internal.
CREATE OR REPLACE FUNCTION @schema@.explain_build(p_run uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.wait_reason('diverged',
                       concat('No live build can ', CASE w.kind WHEN 'handler' THEN 'replay the run' ELSE 'accept the call' END,
                              ' at step ' || w.step, ' (tried ' || nullif(array_to_string(w.builds, ', '), '') || ')',
                              CASE WHEN @schema@.sees_values() THEN ': ' || w.detail END, '.'),
                       'Deploy a build that can, by fixing the code or going back; it then resumes by itself. '
                       'If the fixed code no longer fits the history, use a patch or holdfast retry --from.')
              FROM @schema@.build_waits w WHERE w.run_id = p_run ORDER BY w.kind, w.subject LIMIT 1);
END $$;
