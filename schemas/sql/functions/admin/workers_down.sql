-- workers_down: the workers that failed on every pod, each with its newest error, for admin_status. A pod whose worker
-- never starts exits after one report, which counts for ten minutes. Internal.
CREATE OR REPLACE FUNCTION @schema@.workers_down() RETURNS jsonb
LANGUAGE sql STABLE AS $$
    WITH failed AS (
        SELECT e.key AS name, array_agg(p.pod ORDER BY p.pod) AS pods, max(p.seen_at) AS at,
               (array_agg(e.value ORDER BY p.seen_at DESC))[1] AS error
          FROM @schema@.pod_reports p, jsonb_each(nullif(p.worker_errors, 'null')) e
         WHERE p.expires_at > now() - interval '10 min' GROUP BY e.key)
    SELECT coalesce(jsonb_agg(jsonb_build_object(
               'name', f.name, 'pods', f.pods, 'at', f.at, 'handlers', coalesce(b.handlers, '{}'), 'tools', coalesce(b.tools, '{}'),
               'detail', f.error -> 'detail', 'output', CASE WHEN @schema@.sees_values() THEN f.error -> 'output' END)
               ORDER BY f.name), '[]')
      FROM failed f
      LEFT JOIN LATERAL (SELECT x.handlers, x.tools FROM @schema@.pod_builds x WHERE x.worker = f.name
                          ORDER BY x.expires_at DESC LIMIT 1) b ON true
     WHERE NOT EXISTS (SELECT FROM @schema@.pod_builds x JOIN @schema@.pod_reports p ON p.pod = x.pod
                        WHERE x.worker = f.name AND x.expires_at > now() AND p.expires_at > now()
                          AND (p.worker_errors ? f.name) IS NOT TRUE)
$$;
