-- The causes and onsets that admin/installation/findings.c adds to the status. Internal.

-- last_served: maps each handler or tool that has lost its workers within a week to {at, service, pod} of the last one.
CREATE OR REPLACE FUNCTION @schema@.last_served(p_kind text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(x.name, jsonb_build_object('at', x.seen_at, 'service', x.service, 'pod', x.pod))
              FROM (SELECT DISTINCT ON (n.name) n.name, b.seen_at, b.expires_at, b.pod,
                           coalesce(b.service, b.worker) AS service
                      FROM @schema@.pod_builds b,
                           unnest(CASE p_kind WHEN 'handler' THEN b.handlers ELSE b.tools END) AS n(name)
                     WHERE b.expires_at > now() - interval '7 days' ORDER BY n.name, b.expires_at DESC) x
             WHERE x.expires_at <= now());
END $$;

-- latest_deploys: maps each handler that has had several builds within a day to {build, at} of the newest.
CREATE OR REPLACE FUNCTION @schema@.latest_deploys() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(x.name, jsonb_build_object('build', x.build, 'at', x.at))
              FROM (SELECT DISTINCT ON (n.name) n.name, b.build, min(b.since) AS at,
                           count(*) OVER (PARTITION BY n.name) AS builds
                      FROM @schema@.pod_builds b, unnest(b.handlers) AS n(name)
                     WHERE b.expires_at > now() - interval '1 day' GROUP BY n.name, b.build
                     ORDER BY n.name, max(b.expires_at) > now() DESC, min(b.since) DESC) x
             WHERE x.builds > 1);
END $$;

-- finding_facts: p_failing is the result of failing_counts().
--   long_steps   [{handler, count, since, run_id}] of the runs that have been executing for over a minute, oldest first
--   callers      maps a tool to the handlers of up to 200 of its unknown calls
CREATE OR REPLACE FUNCTION @schema@.finding_facts(p_failing jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    RETURN jsonb_build_object(
        'failing', p_failing, 'deploys', @schema@.latest_deploys(),
        'lost_handlers', @schema@.last_served('handler'), 'lost_tools', @schema@.last_served('tool'),
        'long_steps', ARRAY(
            SELECT jsonb_build_object('handler', h.name, 'count', count(*), 'since', min(e.since),
                                      'run_id', (array_agg(e.run_id ORDER BY e.since))[1])
              FROM @schema@.executing_runs() e, @schema@.handler_of(e.run_id) AS h(name)
             WHERE e.since < now() - interval '1 minute' GROUP BY h.name ORDER BY min(e.since)),
        'callers', (
            SELECT jsonb_object_agg(t.name, ARRAY(
                       SELECT DISTINCT @schema@.handler_of(c.run_id)
                         FROM (SELECT o.run_id FROM @schema@.tool_operations o
                                WHERE o.status = 'unknown' AND o.tool_name = t.name LIMIT 200) c ORDER BY 1))
              FROM unnest(@schema@.open_tools()) AS t(name)));
END $$;
