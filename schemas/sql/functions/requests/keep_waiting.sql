-- keep_waiting: replaces control_grace_ms for the cancels or signals that the caller has just stored as waiting for their task.
-- p_keep_ms is by item; NULL or 0 keeps the default. Internal.
CREATE OR REPLACE FUNCTION @schema@.keep_waiting(t timestamptz, p_tenants text[], p_keys text[], p_outcomes text[], p_keep_ms bigint[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF 'waiting' = ANY (p_outcomes) THEN
        UPDATE @schema@.requests q SET waiting_until = t + least(u.keep_ms, 31622400000) * interval '1 millisecond'
        FROM unnest(p_tenants, p_keys, p_outcomes, p_keep_ms) AS u(tenant_id, request_key, outcome, keep_ms)
        WHERE u.outcome = 'waiting' AND u.keep_ms > 0 AND q.tenant_id = u.tenant_id AND q.request_key = u.request_key;
    END IF;
END $$;
