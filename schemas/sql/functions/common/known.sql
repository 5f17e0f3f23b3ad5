-- known(p_kind) → name, digest, declaration, pod, seen_at                    interface; worker, operator, viewer
--
-- The handlers or tools (p_kind 'handler', 'tool', NULL: both) that any pod ever declared, with the last time one did.
-- A handler is reported as ordered for as long as its order applies, even if an older pod has declared it last.
-- Errors: 25001. Locks: none. Tables: registry, flow_policies.
CREATE OR REPLACE FUNCTION @iface@.known(p_kind text)
RETURNS TABLE (kind text, name text, digest text, declaration jsonb, pod text, seen_at timestamptz)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('known');
    RETURN QUERY
    SELECT r.kind, r.name, r.digest,
           r.declaration || coalesce((SELECT jsonb_build_object('flow', jsonb_build_object('ordered', true, 'key_by', p.key_by))
                                        FROM @schema@.flow_policies p
                                       WHERE r.kind = 'handler' AND p.handler = r.name AND p.enabled AND p.retiring), '{}'),
           r.pod, r.seen_at
      FROM @schema@.registry r WHERE p_kind IS NULL OR r.kind = p_kind ORDER BY r.kind, r.name;
END
$$;
