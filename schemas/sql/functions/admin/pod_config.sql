-- other_sources(p_pod) → [{digest, sources, applies}]
--
-- The sources of the live pods in p_pod's consumer group that differ from its own. "applies" lists the digests of further
-- sources that such a pod applies. A pod that started after p_pod still counts for five minutes after it stops, so that
-- restarting the only pod with a new source loses no event; nobody waits for it to apply anything. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.other_sources(p_pod text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT DISTINCT p.config - 'settings' - 'group' - 'source_counts' - 'paused_sources'
               || CASE WHEN p.expires_at > now() THEN '{}' ELSE jsonb_build_object('applies', ARRAY[me.config -> 'digest']) END
          FROM @schema@.pod_reports me
          JOIN @schema@.pod_reports p ON p.config -> 'group' = me.config -> 'group' AND p.config -> 'digest' <> me.config -> 'digest'
         WHERE me.pod = p_pod
           AND (p.expires_at > now() OR p.started_at > me.started_at AND p.expires_at > now() - interval '5 min')
         ORDER BY 1));
END $$;

-- source_handlers() → {handler: whether it keeps the order of a key}
--
-- The declared handlers of the sources that need an order. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.source_handlers() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(declared.name, EXISTS (
                       SELECT FROM @schema@.flow_policies policy
                        WHERE policy.handler = declared.name AND policy.enabled
                          AND (policy.ordered OR policy.debounce IS NOT NULL)))
              FROM @schema@.registry declared
             WHERE declared.kind = 'handler' AND declared.name = ANY (ARRAY(
                       SELECT source ->> 'handler'
                         FROM @schema@.pod_reports p, jsonb_array_elements(p.config -> 'sources') source
                        WHERE source @> '{"needs_order": true}')));
END $$;

-- config_differences() → [{setting, groups}]
--
-- The settings that differ between live pods. Each group lists the pods that share a value. A pod that lacks a handler or
-- tool is not compared on its settings. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.config_differences() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('setting', g.key, 'groups', jsonb_agg(g.pods ORDER BY g.pods))
          FROM (SELECT s.key, array_agg(p.pod ORDER BY p.pod) AS pods
                  FROM @schema@.pod_reports p, jsonb_each(p.config -> 'settings') s
                 WHERE p.expires_at > now() GROUP BY s.key, s.value) g
         GROUP BY g.key HAVING count(*) > 1 ORDER BY g.key));
END $$;

-- source_counts() → [{name, read, selected, unconverted, unordered, waits_for_schema}]
--
-- The events that each source has seen since the live pods started. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.source_counts() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('name', c.name, 'read', sum(c.read), 'selected', sum(c.selected), 'unordered', sum(c.unordered),
                                  'unconverted', sum(c.unconverted), 'waits_for_schema', bool_or(c.waits_for_schema))
          FROM @schema@.pod_reports p, jsonb_to_recordset(p.config -> 'source_counts')
               AS c(name text, read bigint, selected bigint, unconverted bigint, unordered bigint, waits_for_schema boolean)
         WHERE p.expires_at > now() GROUP BY c.name ORDER BY c.name));
END $$;

-- paused_sources() → [{source, topic, needs, cause}]
--
-- The sources that a live pod does not read until they have the option `needs`. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.paused_sources() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT DISTINCT ON (paused ->> 'source', paused ->> 'needs') paused
          FROM @schema@.pod_reports p, jsonb_array_elements(p.config -> 'paused_sources') paused
         WHERE p.expires_at > now() ORDER BY paused ->> 'source', paused ->> 'needs', p.pod));
END $$;
