-- other_sources(p_config) → [{digest, sources, applies}]
--
-- The sources of the live pods in p_config's consumer group that differ from p_config's. "applies" lists the digests of
-- further sources that such a pod applies. Locks: none.
CREATE OR REPLACE FUNCTION @schema@.other_sources(p_config jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT DISTINCT p.config - 'settings' - 'group' FROM @schema@.pod_reports p
         WHERE p.expires_at > now() AND p.config -> 'group' = p_config -> 'group' AND p.config -> 'digest' <> p_config -> 'digest'
         ORDER BY 1));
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
