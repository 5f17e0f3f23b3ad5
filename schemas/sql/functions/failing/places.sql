-- After an error, work prefers another pod. A pod chooses among its own workers (worker/placement.h).

-- has_other_pod: whether a live pod besides p_pod serves the handler, and has not reported that it fails there.
-- Internal.
CREATE OR REPLACE FUNCTION @schema@.has_other_pod(p_pod text, p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.pod_reports p
                   WHERE p.pod <> p_pod AND p.expires_at > statement_timestamp() AND (p.slots ->> p_handler)::bigint > 0
                     AND (p.failing_until > statement_timestamp() AND p_handler = ANY (p.failing)) IS NOT TRUE);
END $$;

-- tool_has_other_pod: has_other_pod() for a tool of a worker. Internal.
CREATE OR REPLACE FUNCTION @schema@.tool_has_other_pod(p_pod text, p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.live_builds('tool') b JOIN @schema@.pod_reports p ON p.pod = b.pod
                   WHERE b.name = p_tool AND p.pod <> p_pod AND p.expires_at > statement_timestamp()
                     AND (p.failing_tools_until > statement_timestamp()
                          AND p_tool = ANY (p.failing_tools)) IS NOT TRUE);
END $$;

-- is_for_another_pod: the pod on which a run has failed leaves it to the others for five seconds. It then takes it, because they
-- may be full or gone. Internal.
CREATE OR REPLACE FUNCTION @schema@.is_for_another_pod(p_failed_on text, p_owner text, p_ready_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (p_failed_on = @schema@.pod_of(p_owner) AND abs(extract(epoch FROM statement_timestamp() - p_ready_since)) < 5) IS TRUE;
END $$;

-- with_place: counts an error in {place: errors}, which keeps the first eight places. Internal.
CREATE OR REPLACE FUNCTION @schema@.with_place(p_places jsonb, p_place text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_place IS NULL OR (NOT p_places ? p_place AND (SELECT count(*) >= 8 FROM jsonb_object_keys(p_places))) THEN
        RETURN p_places;
    END IF;
    RETURN coalesce(p_places, '{}') || jsonb_build_object(p_place, coalesce((p_places ->> p_place)::bigint, 0) + 1);
END $$;

-- report_failing(p_query) → document                                    interface; worker
--
-- Records for ten seconds that {handlers} fail on every worker of {pod}. Maps each to whether another pod can serve it.
-- With {tools} instead, it does the same for tools.
-- Errors: 25001, 55P03. Locks: the pod's report.
CREATE OR REPLACE FUNCTION @iface@.report_failing(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_index@
AS $$
DECLARE
    v_handlers text[] := ARRAY(SELECT jsonb_array_elements_text(p_query -> 'handlers'));
    v_tools    text[] := ARRAY(SELECT jsonb_array_elements_text(p_query -> 'tools'));
BEGIN
    PERFORM @schema@.read_committed('report_failing');
    PERFORM set_config('synchronous_commit', 'off', true); -- the sweep shares this connection and must not wait for a standby
    IF p_query ? 'tools' THEN
        UPDATE @schema@.pod_reports p
           SET failing_tools = v_tools, failing_tools_until = clock_timestamp() + interval '10 seconds'
        WHERE p.pod = p_query ->> 'pod';
        RETURN QUERY SELECT coalesce(jsonb_object_agg(n, @schema@.tool_has_other_pod(p_query ->> 'pod', n)), '{}')
                     FROM unnest(v_tools) n;
        RETURN;
    END IF;
    UPDATE @schema@.pod_reports p SET failing = v_handlers, failing_until = clock_timestamp() + interval '10 seconds' WHERE p.pod = p_query ->> 'pod';
    RETURN QUERY SELECT coalesce(jsonb_object_agg(h, @schema@.has_other_pod(p_query ->> 'pod', h)), '{}') FROM unnest(v_handlers) h;
END $$;
