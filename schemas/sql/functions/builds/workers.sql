-- admit_build(p_query) → document                                       interface; worker
--
-- The first build_report() of one connected build, whose entry also has {service}. Returns {}, or records nothing and returns why:
--   {service, name}  another named service owns that handler or tool, or has a live build with it
--   {dropped}        the setting, of those in {expects}, that would no longer protect anything
-- Errors: 25001, 55P03. Locks: admissions (advisory), then those of build_report().
CREATE OR REPLACE FUNCTION @iface@.admit_build(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
DECLARE
    d         constant @schema@.service_declarations := @schema@.declaration_of(p_query);
    v_service constant text := CASE WHEN d.named THEN d.service END;
BEGIN
    PERFORM @schema@.read_committed('admit_build');
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast admissions @schema@', 0));
    RETURN QUERY
    SELECT jsonb_build_object('service', b.service, 'name', n.name)
      FROM (SELECT x.service, x.handlers, x.tools FROM @schema@.service_declarations x WHERE NOT x.replaced AND x.named AND x.owns
            UNION ALL SELECT x.service, x.handlers, x.tools FROM @schema@.pod_builds x WHERE x.expires_at > statement_timestamp()) b,
           LATERAL (SELECT h FROM unnest(b.handlers) h WHERE h = ANY (d.handlers)
                    UNION ALL SELECT t FROM unnest(b.tools) t WHERE t = ANY (d.tools)) n(name)
     WHERE b.service <> v_service
       AND NOT EXISTS (SELECT FROM @schema@.service_moves m WHERE m.name = n.name AND m.services @> ARRAY[b.service, v_service])
    UNION ALL
    SELECT jsonb_build_object('dropped', e) FROM jsonb_array_elements(p_query -> 'expects') e
     WHERE e @> '{"protects": true}' AND @schema@.drops_name(d, e ->> 'kind', e ->> 'name')
    LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;
    PERFORM @iface@.build_report(p_query);
    UPDATE @schema@.pod_builds b SET service = v_service
     WHERE b.process_id = @schema@.process_of(p_query ->> 'token') AND b.service IS DISTINCT FROM v_service;
    RETURN QUERY SELECT '{}'::jsonb;
END $$;

-- worker_processes: the worker processes of the live pods, for admin_status. Internal.
CREATE OR REPLACE FUNCTION @schema@.worker_processes() RETURNS jsonb
LANGUAGE sql STABLE AS $$
    SELECT coalesce(jsonb_agg(w - 'executing' || jsonb_build_object('pod', p.pod)
                              ORDER BY w ->> 'service', w ->> 'build', w ->> 'process'), '[]')
      FROM @schema@.pod_reports p, jsonb_array_elements(p.workers) w WHERE p.expires_at > now()
$$;
