-- The pods and builds that are running, and what they declare about handlers and tools.

-- is_running: whether the pod or connected build that registered at p_seen_at still runs.
-- A pod registers every 30 s. Its report expires sooner, and at once when it stops.
CREATE OR REPLACE FUNCTION @schema@.is_running(p_pod text, p_seen_at timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    t timestamptz := statement_timestamp();
BEGIN
    RETURN p_seen_at > t - interval '90 s'
       AND (SELECT p.expires_at BETWEEN p_seen_at AND t FROM @schema@.pod_reports p WHERE p.pod = p_pod) IS NOT TRUE
       AND (SELECT max(b.expires_at) <= t FROM @schema@.pod_builds b
            WHERE b.process_id = @schema@.process_of(p_pod)) IS NOT TRUE;
END $$;

CREATE OR REPLACE FUNCTION @schema@.declares_budget(p_declaration jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_declaration ?| '{budget,total_budget,key_budget}';

CREATE OR REPLACE FUNCTION @schema@.is_entity(p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p.entity FROM @schema@.flow_policies p WHERE p.handler = p_handler) IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_event(p_tool text, p_declaration jsonb) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT p_tool = 'holdfast.task' AND @schema@.is_entity(p_declaration ->> 'handler')
$$;

-- pods_without_claims: the running pods that may send a call that is not safe to repeat before Kafka has its claim. Internal.
CREATE OR REPLACE FUNCTION @schema@.pods_without_claims() RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT string_agg(p.pod, ', ' ORDER BY p.pod) FROM @schema@.pod_reports p
            WHERE p.expires_at > now() AND (p.config @> '{"publishes_claims": true}') IS NOT TRUE);
END $$;

-- default_attempts: max_attempts for a submission that has none. Internal.
CREATE OR REPLACE FUNCTION @schema@.default_attempts(p_handler text) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT min(n::integer) FROM unnest(@schema@.failure_option(p_handler, 'max_attempts', NULL)) n), 3);
END $$;

CREATE OR REPLACE FUNCTION @schema@.stops_on_failure(p @schema@.flow_policies) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT (p.stops_until > now()) IS TRUE
$$;

-- is_limited: whether a handler is paused or has a limit. Internal.
CREATE OR REPLACE FUNCTION @schema@.is_limited(m @schema@.handler_limits) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
SELECT m.paused OR m.max_concurrency IS NOT NULL OR m.rate_per_s IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION @schema@.paused_tenants() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT p.tenant_id FROM @schema@.tenant_pauses p WHERE p.paused);
END $$;

-- process_of(p_owner) → text: the first half of the UUID that ends an owner. One process uses the same half in all its
-- owners (fence/calls/presence.h). In the owners of 0.1.0 it is random and matches no registered pod.
CREATE OR REPLACE FUNCTION @schema@.process_of(p_owner text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN left(right(p_owner, 36), 18);

-- live_builds: one row per live pod and name that it serves. A pod without workers reports no build, and its
-- handlers count as the build "unknown".
CREATE OR REPLACE FUNCTION @schema@.live_builds(p_kind text) RETURNS TABLE (name text, build text, pod text, process_id text)
LANGUAGE sql STABLE AS $$
    SELECT n.name, b.build, b.pod, b.process_id
      FROM @schema@.pod_builds b, unnest(CASE p_kind WHEN 'handler' THEN b.handlers ELSE b.tools END) AS n(name)
     WHERE b.expires_at > statement_timestamp() AND NOT (b.program AND p_kind = 'handler')
    UNION ALL
    SELECT n.name, 'unknown', p.pod, NULL
      FROM @schema@.pod_reports p, jsonb_object_keys(p.slots) AS n(name)
     WHERE p_kind = 'handler' AND p.expires_at > statement_timestamp()
       AND NOT EXISTS (SELECT FROM @schema@.pod_builds b WHERE b.pod = p.pod AND b.expires_at > p.started_at
                                                         AND NOT b.program)
$$;

-- builds_seen_by: maps each name that the owner's pod serves to {own: its build, live: all live builds}.
CREATE OR REPLACE FUNCTION @schema@.builds_seen_by(p_owner text, p_kind text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(x.name, jsonb_build_object('own', x.own, 'live', x.live))
              FROM (SELECT b.name, min(b.build) FILTER (WHERE strpos(p_owner, '/' || b.process_id) > 0) AS own, -- a claim's owner has two tokens
                           array_agg(DISTINCT b.build) AS live
                      FROM @schema@.live_builds(p_kind) b GROUP BY b.name) x
             WHERE x.own IS NOT NULL);
END $$;

-- is_for_another_build: whether the pod's build gave the work back and a live build has not. Once that build is gone too,
-- the pod takes the work again, so that it fails or waits. p_builds is one value of builds_seen_by().
CREATE OR REPLACE FUNCTION @schema@.is_for_another_build(p_refused_by text[], p_builds jsonb) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN coalesce(p_builds ->> 'own' = ANY (p_refused_by) AND NOT to_jsonb(p_refused_by) @> (p_builds -> 'live'), false);
END $$;

-- failure_option: the values of an option that apply to a run, the latest declaration first. If the lease owner p_owner ends the run,
-- only its pod counts, because code without the option may have cleaned up by itself. Otherwise every live pod counts.
CREATE OR REPLACE FUNCTION @schema@.failure_option(p_handler text, p_option text, p_owner text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_own jsonb;
BEGIN
    IF p_owner IS NOT NULL THEN
        SELECT h.options INTO v_own FROM @schema@.pod_handlers h WHERE h.handler = p_handler
           AND h.pod = CASE WHEN @schema@.connected_build_of(p_owner) IS NULL THEN @schema@.pod_of(p_owner) ELSE left(p_owner, -37) END;
        IF FOUND THEN
            RETURN array_remove(ARRAY[v_own ->> p_option], NULL);
        END IF;
    END IF;
    RETURN array_remove((SELECT g.declaration ->> p_option FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = p_handler) || ARRAY(
        SELECT h.options ->> p_option FROM @schema@.pod_handlers h
        WHERE h.handler = p_handler AND h.options ? p_option AND @schema@.is_running(h.pod, h.seen_at)
        ORDER BY h.seen_at DESC), NULL);
END $$;

-- crash_limit: after this many crashes in a row, such a run waits for another build or an operator.
CREATE OR REPLACE FUNCTION @schema@.crash_limit() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 5;
