-- Compares the builds of each service.
--
-- The figures are read from the latest runs when they are requested, so nothing is counted while nobody looks.

-- build_sample: the most runs of each kind, such as the started or the failed ones, that a comparison reads.
CREATE OR REPLACE FUNCTION @schema@.build_sample() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 2000;

-- ended_since: the latest 20,000 runs of each ending since p_since. Internal.
CREATE OR REPLACE FUNCTION @schema@.ended_since(p_since timestamptz) RETURNS TABLE (run_id uuid, at timestamptz)
LANGUAGE sql STABLE AS $$
    SELECT e.run_id, e.at FROM unnest('{succeeded,failed}'::text[]) AS k(kind)
    CROSS JOIN LATERAL (SELECT h.run_id, h.at FROM @schema@.run_events h
                        WHERE h.kind = k.kind AND h.kind IN ('succeeded', 'failed', 'cancelled') AND h.at >= p_since
                        ORDER BY h.at DESC LIMIT 20000) e
    UNION ALL
    SELECT r.run_id, r.succeeded_at
    FROM (SELECT x.run_id, x.succeeded_at FROM @schema@.agent_runs x
          WHERE x.created_at >= p_since - @schema@.short_run() ORDER BY x.created_at DESC LIMIT 20000) r
    WHERE r.succeeded_at >= p_since
$$;

-- build_facts: the latest runs of these handlers that have started, succeeded or failed since p_since, and those that
-- are failing now. A run counts for the build that started it, or that executed it last. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_facts(p_handlers text[], p_since timestamptz)
RETURNS TABLE (fact text, handler text, build text, took interval)
LANGUAGE plpgsql STABLE @plan_purge@ AS $$
BEGIN
    RETURN QUERY
    SELECT 'started', r.handler, @schema@.run_build(r.run_id, first.at, NULL), NULL::interval
    FROM (SELECT x.run_id, x.handler
          FROM (SELECT a.run_id, a.handler, a.status FROM @schema@.agent_runs a WHERE a.created_at >= p_since
                ORDER BY a.created_at DESC LIMIT 20000) x
          WHERE x.handler = ANY (p_handlers) AND x.status <> 'pending' LIMIT @schema@.build_sample()) r
    CROSS JOIN LATERAL (SELECT min(l.at) AS at FROM @schema@.run_leases(r.run_id) l) first;
    RETURN QUERY
    SELECT r.status, r.handler, @schema@.run_build(r.run_id, 'infinity', NULL), r.at - first.at
    FROM (SELECT x.run_id, x.handler, x.status, e.at
          FROM (SELECT * FROM @schema@.ended_since(p_since) ORDER BY 2 DESC) e
          CROSS JOIN LATERAL (SELECT a.run_id, a.handler, a.status FROM @schema@.agent_runs a
                              WHERE a.run_id = e.run_id OFFSET 0) x
          WHERE x.handler = ANY (p_handlers) LIMIT @schema@.build_sample()) r
    CROSS JOIN LATERAL (SELECT min(l.at) AS at FROM @schema@.run_leases(r.run_id) l) first;
    RETURN QUERY
    SELECT 'failing', f.name, @schema@.run_build(f.run_id, 'infinity', NULL), NULL::interval
    FROM (SELECT w.run_id, w.name FROM @schema@.failing_work w
          WHERE w.kind = 'handler' AND w.name = ANY (p_handlers) LIMIT @schema@.build_sample()) f
    WHERE @schema@.failing_state(f.run_id) IS NOT NULL;
END $$;

-- build_call_facts: the same for the attempts of these tools among the latest 20,000 rows of evidence. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_call_facts(p_tools text[], p_since timestamptz)
RETURNS TABLE (fact text, build text)
LANGUAGE plpgsql STABLE @plan_purge@ AS $$
BEGIN
    RETURN QUERY
    SELECT CASE WHEN (c.o).claimed_attempt > (c.e).attempt OR (c.o).status = 'failed_final'
                     OR ((c.o).status = 'unknown' AND NOT @schema@.call_is_running(c.o))
                THEN 'call_failed' ELSE 'call' END, @schema@.attempt_build(c.o, c.e)
    FROM (SELECT recent.e, op.o
          FROM (SELECT x AS e FROM @schema@.operation_evidence x WHERE p_tools <> '{}'
                ORDER BY x.evidence_id DESC LIMIT 20000) recent
          CROSS JOIN LATERAL (SELECT x AS o FROM @schema@.tool_operations x
                              WHERE x.operation_id = (recent.e).operation_id OFFSET 0) op
          WHERE (recent.e).kind = 'claimed' AND (recent.e).at >= p_since AND (op.o).tool_name = ANY (p_tools)
          LIMIT @schema@.build_sample()) c;
END $$;

-- build_figures: maps each build of a service to its figures, as in the schema Build of openapi.json. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_figures(p_handlers text[], p_tools text[], p_since timestamptz) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_object_agg(g.build, to_jsonb(g) - 'build'), '{}') FROM (
        SELECT f.build, count(*) FILTER (WHERE f.fact = 'started') AS started,
               round(100 * count(*) FILTER (WHERE f.fact = 'started')
                     / nullif(sum(count(*) FILTER (WHERE f.fact = 'started')) OVER (), 0), 1) AS share,
               count(*) FILTER (WHERE f.fact = 'succeeded') AS succeeded,
               count(*) FILTER (WHERE f.fact = 'failed') AS failed,
               count(*) FILTER (WHERE f.fact = 'failing') AS failing,
               count(*) FILTER (WHERE f.fact IN ('call', 'call_failed')) AS calls,
               count(*) FILTER (WHERE f.fact = 'call_failed') AS failed_calls,
               percentile_disc(0.5) WITHIN GROUP (ORDER BY f.ms) FILTER (WHERE f.fact = 'succeeded') AS p50_ms,
               percentile_disc(0.95) WITHIN GROUP (ORDER BY f.ms) FILTER (WHERE f.fact = 'succeeded') AS p95_ms
        FROM (SELECT r.fact, r.build, round(1000 * extract(epoch FROM r.took), 1) AS ms
              FROM @schema@.build_facts(p_handlers, p_since) r
              UNION ALL SELECT c.fact, c.build, NULL FROM @schema@.build_call_facts(p_tools, p_since) c) f
        WHERE f.build IS NOT NULL GROUP BY f.build) g);
END $$;

-- compared_needs: for each live build, the open runs that no other live build can continue, and those that it executed
-- last and no other has tried. It reads all open work. Internal.
CREATE OR REPLACE FUNCTION @schema@.compared_needs(p_service text)
RETURNS TABLE (service text, build text, needed bigint, untried bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    WITH served AS MATERIALIZED (
        SELECT p.rollout_service AS service, n.kind, n.name, array_agg(DISTINCT p.build) AS builds
        FROM @schema@.pod_builds p
        CROSS JOIN LATERAL (SELECT 'handler', unnest(p.handlers) UNION ALL SELECT 'tool', unnest(p.tools))
            AS n(kind, name)
        WHERE p.expires_at > now() AND p.rollout_service = coalesce(p_service, p.rollout_service) GROUP BY 1, 2, 3
    ), work AS MATERIALIZED (
        SELECT s.service, w.run_id, w.kind, w.refused_by,
               CASE WHEN w.pin IS NULL THEN ARRAY(SELECT unnest(s.builds) EXCEPT SELECT unnest(w.refused_by))
                    ELSE ARRAY[w.pin] END AS takers
        FROM @schema@.open_build_work() w JOIN served s ON s.kind = w.kind AND s.name = w.name
    ), counted AS (
        SELECT w.service, w.run_id, bool_or(cardinality(w.takers) = 1) AS needed,
               CASE WHEN cardinality(w.takers) = 1 THEN w.takers[1]
                    WHEN w.kind = 'handler' THEN @schema@.run_build(w.run_id, 'infinity', w.refused_by) END AS build
        FROM work w GROUP BY 1, 2, 4)
    SELECT c.service, c.build, count(*) FILTER (WHERE c.needed), count(*) FILTER (WHERE NOT c.needed)
    FROM counted c WHERE c.build IS NOT NULL GROUP BY 1, 2;
END $$;

-- stop_verdict: whether a build can be stopped, as in the schema Build of openapi.json. p_last: no other live build
-- would take the new work of its service. Internal.
CREATE OR REPLACE FUNCTION @schema@.stop_verdict(p_live boolean, p_percent integer, p_last boolean, p_needed bigint,
    p_untried bigint) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_needed > 0 THEN CASE WHEN p_live THEN 'needed' ELSE 'missing' END
            WHEN NOT p_live THEN 'stopped'
            WHEN p_percent > 0 OR p_last THEN 'serving'
            WHEN p_untried IS NULL THEN 'not_counted'
            WHEN p_untried > 0 THEN 'after_replay'
            ELSE 'yes' END;

-- admin_builds(p_query) → document                                      interface; worker, operator, viewer
--
-- {since, items}: the builds of all services, or of {service}, that are live, have a ramp above 0%, are needed, or have
-- reported since {since} (default: an hour ago). The items are described as Build in openapi.json. Runs are compared
-- one by one only while at most 5,000 runs and calls are open, or with {exact: true}.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_builds(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_since   constant timestamptz := coalesce((p_query ->> 'since')::timestamptz, now() - interval '1 hour');
    v_service constant text := p_query ->> 'service';
    v_compare boolean;
BEGIN
    PERFORM @schema@.read_committed('admin_builds');
    v_compare := (p_query @> '{"exact": true}') IS TRUE OR NOT EXISTS (
        SELECT FROM @schema@.ready
        UNION ALL SELECT FROM @schema@.agent_runs r WHERE num_nulls(r.wait_mode) = 0
        UNION ALL SELECT FROM @schema@.tool_operations o WHERE o.status = 'prepared'
        OFFSET 5000);
    RETURN QUERY
    WITH reports AS MATERIALIZED (
        SELECT p.rollout_service AS service, p.build, max(p.seen_at) AS seen_at,
               count(DISTINCT p.pod) FILTER (WHERE p.expires_at > now()) AS pods
        FROM @schema@.pod_builds p WHERE p.expires_at > least(v_since, now()) GROUP BY 1, 2
    ), known AS MATERIALIZED (
        SELECT n.service, n.build, sum(n.runs) AS runs, sum(n.runs) FILTER (WHERE n.pinned) AS pinned
        FROM @schema@.needed_builds() n GROUP BY 1, 2
    ), listed AS MATERIALIZED (
        SELECT b.*, r.seen_at, coalesce(r.pods, 0) AS pods, coalesce(k.pinned, 0) AS pinned,
               greatest(k.runs, c.needed, 0)::bigint AS needed,
               CASE WHEN v_compare THEN coalesce(c.untried, 0) END AS untried
        FROM (SELECT x.service, x.build FROM reports x UNION SELECT x.service, x.build FROM known x
              UNION SELECT x.service, x.build FROM @schema@.builds x WHERE x.percent > 0) i
        JOIN @schema@.builds b USING (service, build)
        LEFT JOIN reports r USING (service, build)
        LEFT JOIN known k USING (service, build)
        LEFT JOIN (SELECT * FROM @schema@.compared_needs(v_service) WHERE v_compare) c USING (service, build)
        WHERE b.service = coalesce(v_service, b.service)
    ), figures AS MATERIALIZED (
        SELECT s.service, @schema@.build_figures(
                   ARRAY(SELECT DISTINCT unnest(x.handlers) FROM listed x WHERE x.service = s.service),
                   ARRAY(SELECT DISTINCT unnest(x.tools) FROM listed x WHERE x.service = s.service),
                   v_since) AS by_build
        FROM (SELECT DISTINCT x.service FROM listed x) s)
    SELECT jsonb_build_object('since', v_since, 'sample', @schema@.build_sample(), 'items', ARRAY(
        SELECT jsonb_build_object(
                   'service', l.service, 'build', l.build, 'pods', l.pods, 'started_at', l.started_at,
                   'seen_at', l.seen_at, 'percent', l.percent, 'set_at', l.set_at, 'set_by', l.set_by,
                   'pinned', l.pinned, 'needed_by', l.needed, 'untried', l.untried,
                   'can_stop', @schema@.stop_verdict(l.pods > 0, l.percent, NOT EXISTS (
                       SELECT FROM listed other
                       WHERE other.service = l.service AND other.build <> l.build AND other.pods > 0
                         AND (other.percent IS NULL OR (other.percent > 0 AND l.percent = 0))), l.needed, l.untried),
                   'started', 0, 'share', NULL, 'succeeded', 0, 'failed', 0, 'failing', 0, 'calls', 0,
                   'failed_calls', 0, 'p50_ms', NULL, 'p95_ms', NULL)
               || coalesce(f.by_build -> l.build, '{}')
        FROM listed l JOIN figures f USING (service) ORDER BY l.service, l.started_at DESC, l.build));
END $$;
