-- admin_note_replay(p_query) → document                                 interface; operator
--
-- For the replay of a dead letter to an ordered or debounced handler: {tenant, handler, key, request_key, sent_ms}.
-- key is its value of key_by, and sent_ms the timestamp of the original record, which is stored with the request.
-- Returns {later_task}: a task of that key which was first sent later but stored earlier, or null. It looks at the
-- key's last 100 runs in each state.
-- Errors: 25001, 55P03. Locks: the request.
CREATE OR REPLACE FUNCTION @iface@.admin_note_replay(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_index@
AS $$
DECLARE
    v_key     uuid := @schema@.key_of(p_query ->> 'tenant', p_query ->> 'handler', p_query ->> 'key');
    v_sent_ms bigint := p_query ->> 'sent_ms';
    v_stored  timestamptz;
BEGIN
    PERFORM @schema@.read_committed('admin_note_replay');
    UPDATE @schema@.requests q SET first_sent_ms = v_sent_ms
    WHERE q.tenant_id = p_query ->> 'tenant' AND q.request_key = p_query ->> 'request_key'
    RETURNING q.created_at INTO v_stored;
    RETURN QUERY SELECT jsonb_build_object('later_task', (
        SELECT r.task_id
        FROM (SELECT x.run_id FROM @schema@.flow_runs x
              WHERE x.key = v_key AND x.state IN ('forming', 'admitted', 'charged', 'sharing')
              UNION (SELECT x.run_id FROM @schema@.flow_runs x WHERE x.key = v_key AND x.state = 'waiting'
                     ORDER BY x.position DESC LIMIT 100)
              UNION (SELECT x.run_id FROM @schema@.flow_runs x WHERE x.key = v_key AND x.state = 'ended'
                     ORDER BY x.position DESC LIMIT 100)) k
        -- A batch has no request, but its members have.
        CROSS JOIN LATERAL (SELECT k.run_id
                            UNION ALL SELECT x.run_id FROM @schema@.flow_runs x WHERE x.merged_into = k.run_id) m
        CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = m.run_id OFFSET 0) r
        CROSS JOIN LATERAL (SELECT * FROM @schema@.requests x WHERE x.created_at = r.created_at OFFSET 0) q
        WHERE q.run_id = r.run_id AND q.outcome = 'created' AND q.verb = 'submit'
          AND q.request_key <> p_query ->> 'request_key' AND q.created_at <= coalesce(v_stored, 'infinity')
          AND v_sent_ms < coalesce(q.first_sent_ms, CASE WHEN @schema@.partition_of(q.source) IS NULL
                  THEN @schema@.unix_ms(q.created_at) ELSE split_part(q.source, '/', 4)::bigint END)
        ORDER BY r.created_at DESC LIMIT 1));
END $$;
