-- Finds the override that applies to a key or tenant. Internal.

-- limit_key: identifies a key of a tool or handler, given the digest of its text. For a tool it is the key's account,
-- and the digest '' gives the account of the tenant's total.
CREATE OR REPLACE FUNCTION @schema@.limit_key(p_tenant text, p_name text, p_digest text) RETURNS uuid
LANGUAGE sql STABLE
RETURN left(encode(sha256(convert_to(p_tenant || '/' || p_name || '/' || p_digest, 'UTF8')), 'hex'), 32)::uuid;

-- key_digest: the digest of a key's text, as a pod makes it.
CREATE OR REPLACE FUNCTION @schema@.key_digest(p_text text) RETURNS text
LANGUAGE sql STABLE
RETURN 'sha256:' || encode(sha256(convert_to(p_text, 'UTF8')), 'hex');

-- override_of: the override for the key, or else for the tenant, or else for all. Its fields are NULL if there is none.
CREATE OR REPLACE FUNCTION @schema@.override_of(p_kind text, p_name text, p_tenant text, p_key uuid)
RETURNS @schema@.limit_overrides
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT x.o FROM (VALUES (1, p_tenant, p_key::text), (2, p_tenant, ''), (3, '', '')) AS s(rank, tenant, key)
            CROSS JOIN LATERAL (SELECT o FROM @schema@.limit_overrides o
                                WHERE o.kind = p_kind AND o.name = p_name AND o.tenant_id = s.tenant AND o.key = s.key
                                OFFSET 0) x
            WHERE (x.o).until > statement_timestamp() ORDER BY s.rank LIMIT 1);
END $$;

-- is_overridden: a limit with an override stays in force, so that no deploy can switch the override off.
CREATE OR REPLACE FUNCTION @schema@.is_overridden(p_kind text, p_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.limit_overrides o
                   WHERE o.kind = p_kind AND o.name = p_name AND o.until > statement_timestamp());
END $$;
