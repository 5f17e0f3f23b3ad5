-- Lists services, and moves or releases their names.

-- undeclared: a sentence for each of the settings [{kind, name, setting, service}] that applies to nothing. Internal.
CREATE OR REPLACE FUNCTION @schema@.undeclared(p_expects jsonb) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT DISTINCT format('%s: no build%s declares the %s %s', e.setting, ' of service ' || e.service, replace(e.kind, 'handler', 'task'), e.name)
          FROM jsonb_to_recordset(p_expects) AS e(kind text, name text, setting text, service text)
         WHERE CASE WHEN EXISTS (SELECT FROM @schema@.service_declarations d
                                  WHERE NOT d.replaced AND @schema@.declares_name(d, e.kind, e.name) AND d.service = coalesce(e.service, d.service))
                    THEN false
                    -- Any other pod that has the name registers it twice a minute.
                    ELSE e.service IS NOT NULL OR NOT EXISTS (SELECT FROM @schema@.registry g
                                                               WHERE g.kind = e.kind AND g.name = e.name AND g.seen_at > now() - interval '45 s') END
         ORDER BY 1);
END $$;

CREATE OR REPLACE FUNCTION @schema@.undeclared_on_pods() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.undeclared((SELECT jsonb_agg(DISTINCT e) FROM @schema@.pod_reports p, jsonb_array_elements(p.expects) e WHERE p.expires_at > now()));
END $$;

-- service_names: each current name of each service. Internal.
CREATE OR REPLACE FUNCTION @schema@.service_names() RETURNS TABLE (service text, kind text, name text)
LANGUAGE sql STABLE AS $$
    SELECT d.service, 'handler', unnest(d.handlers) FROM @schema@.service_declarations d WHERE NOT d.replaced
    UNION SELECT d.service, 'tool', unnest(d.tools) FROM @schema@.service_declarations d WHERE NOT d.replaced
$$;

-- admin_services(p_query) → document                                    interface; worker, operator, viewer
--
-- {items: [{name, connected, work, handlers, tools}]}. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_services(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
BEGIN
    PERFORM @schema@.read_committed('admin_services');
    RETURN QUERY SELECT jsonb_build_object('items', ARRAY(
        SELECT jsonb_build_object('name', n.service, 'work', (SELECT @schema@.service_work()) -> n.service,
                   'connected', EXISTS (SELECT FROM @schema@.service_declarations d WHERE NOT d.replaced AND d.service = n.service AND d.expires_at > now()),
                   'handlers', coalesce(array_agg(n.name ORDER BY n.name) FILTER (WHERE n.kind = 'handler'), '{}'),
                   'tools', coalesce(array_agg(n.name ORDER BY n.name) FILTER (WHERE n.kind = 'tool'), '{}'))
          FROM @schema@.service_names() n GROUP BY n.service ORDER BY n.service));
END $$;

-- admin_move_names(p_query) → document                                  interface; operator
--
-- Lets the service {to} declare {name}, or every name, of the service {from}. Returns {outcome, detail}.
-- Outcomes: ok, invalid, missing. Errors: 25001. Locks: rows of service_moves, in key order.
CREATE OR REPLACE FUNCTION @iface@.admin_move_names(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
DECLARE
    v_from constant text := p_query ->> 'from';
    v_to   constant text := p_query ->> 'to';
    v_name constant text := p_query ->> 'name';
BEGIN
    PERFORM @schema@.read_committed('admin_move_names');
    IF (v_to ~ '^[!-~]{1,40}$' AND v_to <> v_from) IS NOT TRUE THEN
        RETURN QUERY SELECT jsonb_build_object('outcome', 'invalid', 'detail',
                                               'name another service, with 1 to 40 printable ASCII characters and no spaces');
        RETURN;
    END IF;
    INSERT INTO @schema@.service_moves (name, services)
    SELECT DISTINCT n.name, ARRAY[v_from, v_to] FROM @schema@.service_names() n WHERE n.service = v_from AND n.name = coalesce(v_name, n.name) ORDER BY 1
        ON CONFLICT (name) DO UPDATE SET services = excluded.services;
    RETURN QUERY SELECT CASE
        WHEN FOUND THEN jsonb_build_object('outcome', 'ok', 'detail', format('%s and %s may both declare %s; deploy %2$s first', v_from, v_to,
                                                                             coalesce(v_name, 'the names of ' || v_from)))
        ELSE jsonb_build_object('outcome', 'missing', 'detail', format('service %s does not declare %s', v_from, coalesce(v_name, 'anything'))) END;
END $$;

-- admin_release_service(p_query) → document                             interface; operator
--
-- The service {name} no longer has any name. Returns {outcome, detail}.
-- Outcomes: ok, missing, not_allowed (its workers would declare them again). Errors: 25001, 55P03. Locks: admissions (advisory), its rows.
CREATE OR REPLACE FUNCTION @iface@.admin_release_service(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
DECLARE
    v_name constant text := p_query ->> 'name';
    v_live boolean;
BEGIN
    PERFORM @schema@.read_committed('admin_release_service');
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast admissions @schema@', 0));
    v_live := (SELECT bool_or(d.expires_at > clock_timestamp()) FROM @schema@.service_declarations d WHERE NOT d.replaced AND d.service = v_name);
    UPDATE @schema@.service_declarations d SET replaced = true WHERE NOT d.replaced AND d.service = v_name AND NOT v_live;
    RETURN QUERY SELECT jsonb_build_object(
        'outcome', CASE WHEN v_live THEN 'not_allowed' WHEN NOT v_live THEN 'ok' ELSE 'missing' END,
        'detail', format(CASE WHEN v_live THEN 'service %s has workers; stop them and wait 20 s, or use holdfast service move'
                              WHEN NOT v_live THEN 'the names of service %s are released'
                              ELSE 'service %s does not declare anything' END, v_name));
END $$;
