-- The times at which a handler or tool got a new build. Internal.

-- note_deploys: call it before storing that a pod serves p_names with p_builds. It notes a build that no pod served
-- until now, and one that remains after the last noted build has gone, as when a canary is withdrawn. It does not note
-- the same build twice in a row, as after a restart. Locks: deploys (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.note_deploys(t timestamptz, p_kind text, p_names text[], p_builds text[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_live jsonb := (SELECT jsonb_object_agg(s.name, ' ' || s.builds || ' ') FROM @schema@.build_sets(p_kind) s);
BEGIN
    WITH noted AS (
        INSERT INTO @schema@.deploys (kind, name, at, build)
        SELECT p_kind, u.name, t, u.build FROM unnest(p_names, p_builds) AS u(name, build)
        LEFT JOIN LATERAL (SELECT d.build FROM @schema@.deploys d WHERE d.kind = p_kind AND d.name = u.name
                           ORDER BY d.at DESC LIMIT 1) latest ON true
        WHERE u.build IS DISTINCT FROM latest.build
          AND (coalesce(strpos(v_live ->> u.name, ' ' || u.build || ' '), 0) = 0
               OR strpos(v_live ->> u.name, ' ' || latest.build || ' ') = 0)
        ON CONFLICT DO NOTHING RETURNING name)
    DELETE FROM @schema@.deploys WHERE ctid = ANY (ARRAY(
        SELECT d.ctid FROM @schema@.deploys d
        WHERE d.kind = p_kind AND d.name = ANY (ARRAY(SELECT n.name FROM noted n))
          AND d.at < t - @schema@.rollup_retention(3600, '') FOR UPDATE SKIP LOCKED));
END $$;

-- note_worker_deploy: for the build of an SDK worker.
CREATE OR REPLACE FUNCTION @schema@.note_worker_deploy(t timestamptz, p_build text, p_handlers text[], p_tools text[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.note_deploys(t, u.kind, u.names, array_fill(p_build, ARRAY[cardinality(u.names)]))
    FROM (VALUES ('handler', p_handlers), ('tool', p_tools)) AS u(kind, names) WHERE u.names <> '{}';
END $$;

-- note_handler_deploys: for the handlers without an SDK, whose builds are in the report of their pod.
CREATE OR REPLACE FUNCTION @schema@.note_handler_deploys(t timestamptz, p_builds jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.note_deploys(t, 'handler', array_agg(b.key), array_agg(b.value)) FROM jsonb_each_text(p_builds) b;
END $$;

-- deploys_between: the last 100, oldest first. Pods that start together may each have noted the same build.
CREATE OR REPLACE FUNCTION @schema@.deploys_between(p_kind text, p_name text, p_from timestamptz, p_until timestamptz)
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_agg(jsonb_build_object('at', x.at, 'build', x.build) ORDER BY x.at), '[]')
            FROM (SELECT d.at, d.build, lag(d.build) OVER (ORDER BY d.at) AS before
                  FROM (SELECT y.at, y.build FROM @schema@.deploys y
                        WHERE y.kind = p_kind AND y.name = p_name AND y.at >= p_from AND y.at < p_until
                        ORDER BY y.at DESC LIMIT 100) d) x
            WHERE x.build IS DISTINCT FROM x.before);
END $$;
