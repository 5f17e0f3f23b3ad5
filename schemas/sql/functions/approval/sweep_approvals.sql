-- sweep_approvals: the sweep's part of approval. Fails calls whose approval has timed out, and moves calls into the inbox that were
-- queued before their tool required approval or had a budget (queued_calls.sql).
-- Returns the runs that woke. Internal.
-- Locks: runs, then operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.sweep_approvals(p_limit integer, p_careful boolean) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t         timestamptz := clock_timestamp();
    v_ids     text[];
    v_expired text[];
BEGIN
    PERFORM @schema@.review_held_calls();
    PERFORM @schema@.announce_held_calls(p_limit);
    v_ids := ARRAY(
        (SELECT p.operation_id FROM @schema@.pending_approvals p WHERE p.expires_at <= t ORDER BY p.expires_at LIMIT p_limit)
        UNION ALL
        SELECT unnest(@schema@.unreviewed_calls(@schema@.next_queued_calls(a.tool_name, (p_limit + 4) / 5)))
        FROM (SELECT r.tool_name FROM @schema@.approval_rules r WHERE r.review_priority IS NOT NULL LIMIT 5) a);
    IF cardinality(v_ids) = 0 THEN
        RETURN '{}';
    END IF;
    v_ids := @schema@.lock_calls(v_ids);
    t := clock_timestamp();

    -- A history that was lost may have approved and sent the call, so it cannot be reported as failed.
    IF NOT @schema@.history_in_doubt() AND NOT @schema@.awaits_comparison() THEN
        v_expired := ARRAY(SELECT p.operation_id FROM (SELECT * FROM @schema@.pending_approvals x WHERE x.operation_id = ANY (v_ids) OFFSET 0) p
                           WHERE p.expires_at <= t ORDER BY p.operation_id);
    END IF;
    IF p_careful THEN
        v_ids := @schema@.possible(format('SELECT @schema@.request_approvals(%L, $1)', t), v_ids);
        v_expired := @schema@.possible(format('SELECT @schema@.expire_approvals(%L, $1)', t), v_expired);
    END IF;
    PERFORM @schema@.request_approvals(t, v_ids);
    RETURN CASE WHEN cardinality(v_expired) > 0 THEN @schema@.expire_approvals(t, v_expired) ELSE '{}' END;
END $$;
