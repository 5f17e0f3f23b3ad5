-- admin_operations(p_query) → document                                  interface; worker, operator, viewer
--
-- One page of unknown operations, oldest first, or of failed compensations if "compensations" is true. Filter: tool.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_operations(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
SET enable_seqscan = off
SET jit = off
AS $$
DECLARE
    v_page record := @schema@.page_request(p_query, '-infinity');
BEGIN
    PERFORM @schema@.read_committed('admin_operations');
    IF p_query @> '{"compensations": true}' THEN
        RETURN QUERY
        SELECT @schema@.page_response(array_agg(to_jsonb(x)), array_agg(@schema@.page_cursor('epoch', x.operation_id)), v_page.size)
          FROM (SELECT * FROM @schema@.failed_undos f
                 WHERE f.operation_id > v_page.id AND f.tool_name = coalesce(p_query ->> 'tool', f.tool_name)
                 ORDER BY f.operation_id LIMIT v_page.size + 1) x;
        RETURN;
    END IF;
    RETURN QUERY
    SELECT @schema@.page_response(array_agg(to_jsonb(x) - 'at'), array_agg(@schema@.page_cursor(x.at, x.operation_id)), v_page.size)
      FROM (SELECT o.operation_id, o.tenant_id, o.task_id, o.run_id, o.run_status, o.step_id, o.tool_name, o.capability,
                   o.attempts, o.revision, o.first_sent_at, o.escalated_at, s.at
              FROM @schema@.unknown_operations o, coalesce(o.first_sent_at, 'epoch') s (at)
             WHERE (s.at, o.operation_id) > (v_page.at, v_page.id) AND o.tool_name = coalesce(p_query ->> 'tool', o.tool_name)
             ORDER BY s.at, o.operation_id LIMIT v_page.size + 1) x;
END $$;
