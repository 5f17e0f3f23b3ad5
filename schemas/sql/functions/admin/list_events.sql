-- admin_events(p_query) → document                                      interface; worker, operator, viewer
--
-- One page of the keyed events that expired unclaimed, newest first, or of those that are still kept if "kept" is true.
-- Filters: tenant, name, key. Payloads are not returned.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_events(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
SET plan_cache_mode = force_custom_plan
AS $$
DECLARE
    v_page record := @schema@.page_request(p_query, 'infinity');
    v_seq  bigint := coalesce(substring(v_page.id FROM '^[0-9]{1,18}$')::bigint, 0);
    v_kept boolean := coalesce(p_query @> '{"kept": true}', false);
BEGIN
    PERFORM @schema@.read_committed('admin_events');
    RETURN QUERY
    SELECT @schema@.page_response(array_agg(jsonb_build_object(
               'tenant_id', x.tenant_id, 'name', split_part(x.name, '@', 1), 'key', @schema@.event_key(x.name), 'event_id', x.signal_id,
               'source', x.source, 'received_at', x.received_at, 'expires_at', x.at,
               'claimed', EXISTS (SELECT FROM @schema@.event_claims c WHERE c.seq = x.seq))),
           array_agg(@schema@.page_cursor(x.at, x.seq::text)), v_page.size)
      FROM (SELECT * FROM (SELECT u.expired_at AS at, u.seq, u.tenant_id, u.name, u.signal_id, u.source, u.received_at
                             FROM @schema@.unclaimed_events u WHERE NOT v_kept
                           UNION ALL
                           SELECT e.expires_at, e.seq, e.tenant_id, e.name, e.signal_id, e.source, e.received_at
                             FROM @schema@.keyed_events e WHERE v_kept) v
             WHERE (v.at, v.seq) < (v_page.at, v_seq) AND v.tenant_id = coalesce(p_query ->> 'tenant', v.tenant_id)
               AND (p_query ->> 'name' IS NULL OR split_part(v.name, '@', 1) = p_query ->> 'name')
               AND (p_query ->> 'key' IS NULL OR @schema@.event_key(v.name) = p_query ->> 'key')
             ORDER BY v.at DESC, v.seq DESC LIMIT v_page.size + 1) x;
END $$;
