-- Tells this installation's members of Kafka consumer groups from those of others. Only the pods and
-- commands of release 0.9.0 call these functions.

-- record_members(p_query) → document                                    interface; worker
--
-- Stores {ids}, the member IDs of a pod's consumers, which it repeats every five minutes. Returns {}.
-- Errors: 25001. Locks: group_members (the pod's own rows; old ones with SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.record_members(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
BEGIN
    PERFORM @schema@.read_committed('record_members');
    PERFORM set_config('synchronous_commit', 'off', true); -- as in pod_report()
    INSERT INTO @schema@.group_members (member_id, seen_at)
    SELECT DISTINCT left(i.id, 500), now() FROM jsonb_array_elements_text(p_query -> 'ids') i (id)
    ON CONFLICT (member_id) DO UPDATE SET seen_at = excluded.seen_at;
    DELETE FROM @schema@.group_members g WHERE g.member_id = ANY (ARRAY(
        SELECT x.member_id FROM @schema@.group_members x WHERE x.seen_at < now() - interval '1 hour'
        FOR UPDATE SKIP LOCKED));
    RETURN QUERY SELECT '{}'::jsonb;
END $$;

-- foreign_members(p_query) → document                                   interface; worker, operator, viewer
--
-- Returns {is_new, foreign}.
--   is_new    the database has never taken work, and none of its pods is reading records
--   foreign   those of {members: [{id, ...}]} that no pod has stored in the last 15 minutes.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.foreign_members(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_new boolean := NOT (SELECT s.is_called FROM @schema@.outbox_seq s); -- no event, so no run has started
BEGIN
    PERFORM @schema@.read_committed('foreign_members');
    IF v_new THEN
        v_new := NOT EXISTS (SELECT FROM @schema@.requests q WHERE @schema@.partition_of(q.source) IS NOT NULL)
             AND NOT EXISTS (SELECT FROM @schema@.pod_reports p
                             WHERE p.expires_at > now() AND p.config -> 'settings' ? 'sources');
    END IF;
    RETURN QUERY SELECT jsonb_build_object('is_new', v_new, 'foreign', ARRAY(
        SELECT m.item FROM jsonb_array_elements(p_query -> 'members') WITH ORDINALITY m (item, n)
        WHERE NOT EXISTS (
            SELECT FROM @schema@.group_members g
            WHERE g.member_id = left(m.item ->> 'id', 500) AND g.seen_at > now() - interval '15 min')
        ORDER BY m.n));
END $$;
