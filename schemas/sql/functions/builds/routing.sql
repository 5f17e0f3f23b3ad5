-- The builds of each service, and the names whose work is routed by build. Internal.

-- note_build: adds the names that a worker has declared. Locks: the build's row.
CREATE OR REPLACE FUNCTION @schema@.note_build(t timestamptz, p_service text, p_build text, p_handlers text[],
    p_tools text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.builds AS b (service, build, handlers, tools, started_at)
    VALUES (p_service, p_build, p_handlers, p_tools, t)
    ON CONFLICT (service, build) DO UPDATE
    SET handlers = ARRAY(SELECT unnest(b.handlers) UNION SELECT unnest(p_handlers) ORDER BY 1),
        tools = ARRAY(SELECT unnest(b.tools) UNION SELECT unnest(p_tools) ORDER BY 1),
        started_at = coalesce(b.started_at, t)
    WHERE b.started_at IS NULL OR NOT (b.handlers @> p_handlers AND b.tools @> p_tools);
END $$;

-- lock_routing: orders the changes of ramps and of the live builds. It precedes the rows of builds.
CREATE OR REPLACE FUNCTION @schema@.lock_routing() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast routing @schema@', 0));
END $$;

-- update_routing: stores in control the names of the live builds that have a ramp, and the pinned handlers. A pod that
-- was cut off may lease runs before it reports again, so a pin counts for another day.
-- The caller has called lock_routing(). Locks: control, if the names have changed.
CREATE OR REPLACE FUNCTION @schema@.update_routing(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handlers text[];
    v_tools    text[];
BEGIN
    WITH ramped AS (
        SELECT DISTINCT report.handlers, report.tools FROM @schema@.pod_builds report
        WHERE report.expires_at > t - interval '1 minute'
          AND (SELECT b.percent IS NOT NULL FROM @schema@.builds b
               WHERE b.service = report.rollout_service AND b.build = report.build))
    SELECT nullif(ARRAY(SELECT unnest(r.handlers) FROM ramped r
                        UNION SELECT unnest(report.pinned) FROM @schema@.pod_builds report
                              WHERE report.expires_at > t - interval '1 day' ORDER BY 1), '{}'),
           nullif(ARRAY(SELECT DISTINCT unnest(r.tools) FROM ramped r ORDER BY 1), '{}')
    INTO v_handlers, v_tools;
    UPDATE @schema@.control c SET routed_handlers = v_handlers, routed_tools = v_tools
    WHERE (c.routed_handlers, c.routed_tools) IS DISTINCT FROM (v_handlers, v_tools);
END $$;
