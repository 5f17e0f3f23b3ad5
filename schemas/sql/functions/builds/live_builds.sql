-- Which builds are running. p_kind is handler or tool. Internal.

-- tools_without_worker: the tools that are functions which no live build has.
CREATE OR REPLACE FUNCTION @schema@.tools_without_worker() RETURNS SETOF text
LANGUAGE sql STABLE AS $$
    SELECT g.name FROM @schema@.registry g WHERE g.kind = 'tool' AND g.declaration ->> 'kind' = 'worker'
    EXCEPT
    SELECT b.name FROM @schema@.live_builds('tool') b
$$;

CREATE OR REPLACE FUNCTION @schema@.lacks_worker(p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.tools_without_worker() AS t(name) WHERE t.name = p_tool);
END $$;

-- is_tool_declared: whether a running pod has the tool. Pods register their tools every 30 seconds.
CREATE OR REPLACE FUNCTION @schema@.is_tool_declared(p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.registry g
                   WHERE g.kind = 'tool' AND g.name = p_tool AND g.seen_at > now() - interval '90 s');
END $$;

-- programs_seen_by: the same for handlers without an SDK, among the pods that have a slot for them.
-- If a handler reports no build, each pod counts as a build of its own.
CREATE OR REPLACE FUNCTION @schema@.programs_seen_by(p_owner text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_object_agg(x.name, jsonb_build_object('own', x.own, 'live', x.live)), '{}')
              FROM (SELECT s.key AS name, array_agg(DISTINCT b.build) AS live,
                           min(b.build) FILTER (WHERE p.pod = @schema@.pod_of(p_owner)) AS own
                      FROM @schema@.pod_reports p, jsonb_each(p.slots) s,
                           coalesce(p.handler_builds ->> s.key, 'pod ' || p.pod) AS b(build)
                     WHERE p.expires_at > statement_timestamp() AND s.value <> '0' GROUP BY 1) x
             WHERE x.own IS NOT NULL);
END $$;

-- build_at: the build with which a pod served a handler at a time. NULL if it reported none. p_process selects a connected build.
CREATE OR REPLACE FUNCTION @schema@.build_at(p_pod text, p_handler text, p_at timestamptz, p_process text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT b.build FROM @schema@.pod_builds b
             WHERE b.pod = p_pod AND b.since <= p_at AND b.expires_at + interval '1 minute' > p_at
               AND p_handler = ANY (b.handlers) AND b.process_id = coalesce(p_process, b.process_id)
             ORDER BY b.since DESC LIMIT 1);
END $$;

-- run_leases: the pod, time and connected build of each lease of a run that is recorded.
CREATE OR REPLACE FUNCTION @schema@.run_leases(p_run uuid) RETURNS TABLE (pod text, at timestamptz, build_process text)
LANGUAGE sql STABLE AS $$
    SELECT e.pod, e.at, e.build_process FROM @schema@.run_epochs e WHERE e.run_id = p_run
    UNION ALL
    SELECT @schema@.pod_of(r.started_by), r.started_at, @schema@.connected_build_of(r.started_by)
      FROM @schema@.agent_runs r WHERE r.run_id = p_run
    UNION ALL
    SELECT @schema@.pod_of(h.owner), h.at, @schema@.connected_build_of(h.owner)
      FROM @schema@.run_events h WHERE h.run_id = p_run AND h.kind = 'started'
$$;

-- run_build: the build that held a run at a time, or last before it, leaving out the builds p_except.
CREATE OR REPLACE FUNCTION @schema@.run_build(p_run uuid, p_at timestamptz, p_except text[]) RETURNS text
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN (SELECT b.build
              FROM @schema@.agent_runs r,
                   LATERAL (SELECT * FROM @schema@.run_leases(p_run) ORDER BY 2 DESC) e,
                   LATERAL @schema@.build_at(e.pod, r.handler, e.at, e.build_process) AS b(build)
             WHERE r.run_id = p_run AND e.at <= p_at AND (b.build = ANY (p_except)) IS NOT TRUE
             ORDER BY e.at DESC LIMIT 1);
END $$;
