-- The names that each service declares. They are those of its live builds or, while it has no worker, of its last ones.

-- declaration_of: the row for a connected build's report, without its times. Internal.
CREATE OR REPLACE FUNCTION @schema@.declaration_of(p_report jsonb) RETURNS @schema@.service_declarations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    w       constant jsonb := p_report #> '{workers,0}';
    v_names constant jsonb := p_report -> 'declares';
    d       @schema@.service_declarations;
BEGIN
    d.named := coalesce(w ->> 'service' <> '', false);
    d.service := w ->> CASE WHEN d.named THEN 'service' ELSE 'worker' END;
    d.handlers := ARRAY(SELECT jsonb_array_elements_text(v_names -> 'handlers') COLLATE "C" ORDER BY 1);
    d.tools := ARRAY(SELECT jsonb_array_elements_text(v_names -> 'tools') COLLATE "C" ORDER BY 1);
    d.owns := v_names @> '{"owns": true}';
    d.id := left(encode(sha256(convert_to(jsonb_build_array(d.service, d.named, d.handlers, d.tools)::text, 'UTF8')), 'hex'), 32)::uuid;
    RETURN d;
END $$;

-- same_service: several applications without a service name can share an address, so those are told apart by their names. Internal.
CREATE OR REPLACE FUNCTION @schema@.same_service(a @schema@.service_declarations, b @schema@.service_declarations) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN a.named AND b.named THEN a.service = b.service ELSE a.handlers && b.handlers OR a.tools && b.tools END;

CREATE OR REPLACE FUNCTION @schema@.declares_name(d @schema@.service_declarations, p_kind text, p_name text) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_name = ANY (CASE p_kind WHEN 'handler' THEN d.handlers ELSE d.tools END);

-- keep_declaration: d is live until p_until, and replaces those of its service that are not. Internal.
-- Locks: its row of service_declarations; the others (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.keep_declaration(t timestamptz, d @schema@.service_declarations, p_until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.service_declarations (id, service, named, handlers, tools, owns, expires_at, replaced)
    VALUES (d.id, d.service, d.named, d.handlers, d.tools, d.owns, p_until, false)
        ON CONFLICT (id) DO UPDATE SET owns = d.owns, expires_at = p_until, replaced = false;
    UPDATE @schema@.service_declarations SET replaced = true WHERE id = ANY (ARRAY(
        SELECT x.id FROM @schema@.service_declarations x
         WHERE NOT x.replaced AND NOT @schema@.may_last(x.expires_at, t) AND @schema@.same_service(x, d) FOR UPDATE SKIP LOCKED));
END $$;

-- drops_name: whether only d's service has the name, and d is a new declaration without it. A known one is an older build that
-- reconnects during a deploy, or a rollback. Internal.
CREATE OR REPLACE FUNCTION @schema@.drops_name(d @schema@.service_declarations, p_kind text, p_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN NOT @schema@.declares_name(d, p_kind, p_name)
       AND NOT EXISTS (SELECT FROM @schema@.service_declarations x WHERE x.id = d.id)
       AND (SELECT bool_and(@schema@.same_service(x, d)) FROM @schema@.service_declarations x
             WHERE NOT x.replaced AND @schema@.declares_name(x, p_kind, p_name)) IS TRUE;
END $$;
