-- What operators see of mailboxes.

-- chain_failed: whether the last retry of this run, or else the run itself, has failed or was cancelled. Internal.
CREATE OR REPLACE FUNCTION @schema@.chain_failed(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
DECLARE
    v_last uuid := @schema@.last_of_chain((SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id));
BEGIN
    RETURN (SELECT r.status IN ('failed', 'cancelled') FROM @schema@.agent_runs r WHERE r.run_id = v_last);
END $$;

-- signal_item: a signal without its payload. It takes the row's address, because passing the row would read the payload. Internal.
CREATE OR REPLACE FUNCTION @schema@.signal_item(p_row tid) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN jsonb_build_object('signal_id', s.signal_id, 'name', s.name, 'at', s.created_at, 'run_id', s.run_id,
        'state', CASE WHEN s.consumed_by IS NULL THEN 'waiting' WHEN s.set_aside IS NULL THEN 'consumed' ELSE 'set_aside' END,
        'reason', s.set_aside, 'set_aside_at', CASE WHEN s.set_aside IS NOT NULL THEN s.consumed_at END,
        'starts', s.start ->> 'handler', 'consumed_by', CASE WHEN s.set_aside IS NULL THEN s.consumed_by END,
        'consumed_at', CASE WHEN s.set_aside IS NULL THEN s.consumed_at END,
        'run_failed', CASE WHEN s.failed_once AND s.set_aside IS NULL THEN @schema@.chain_failed(s.consumed_by) END IS TRUE,
        'consumed_revision', s.consumed_revision, 'consumed_decision', s.consumed_decision)
    FROM @schema@.signals s WHERE s.ctid = p_row;
END $$;

-- mailbox_story: the fields "signals" and "mailbox" of story(). It lists the oldest 1,000 waiting signals and the newest 1,000 others,
-- and counts all. p_run: only that run's. Internal.
CREATE OR REPLACE FUNCTION @schema@.mailbox_story(k @schema@.agent_tasks, p_run uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN jsonb_build_object(
        'signals', (SELECT coalesce(jsonb_agg(@schema@.signal_item(x.row) ORDER BY x.seq, x.created_at, x.signal_id), '[]')
                    FROM ((SELECT s.ctid AS row, s.seq, s.created_at, s.signal_id FROM @schema@.signals s
                           WHERE s.tenant_id = k.tenant_id AND s.task_id = k.task_id AND s.consumed_by IS NULL AND s.seq >= 0
                             AND (p_run IS NULL OR coalesce(s.run_id, k.active_run_id) = p_run)
                           ORDER BY s.seq, s.created_at, s.signal_id LIMIT 1000)
                          UNION ALL
                          (SELECT s.ctid AS row, s.seq, s.created_at, s.signal_id FROM @schema@.signals s
                           WHERE s.tenant_id = k.tenant_id AND s.task_id = k.task_id AND s.consumed_by = coalesce(p_run, s.consumed_by)
                           ORDER BY s.consumed_at DESC, s.seq DESC LIMIT 1000)) x),
        'mailbox', (SELECT jsonb_build_object('waiting', count(*) FILTER (WHERE s.consumed_by IS NULL),
                               'consumed', count(s.consumed_by) FILTER (WHERE s.set_aside IS NULL), 'set_aside', count(s.set_aside),
                               'rewound', count(*) FILTER (WHERE s.set_aside = 'rewound'),
                               'stalled_since', (SELECT x.since FROM @schema@.stalled_tasks x
                                                 WHERE x.tenant_id = k.tenant_id AND x.task_id = k.task_id))
                    FROM @schema@.signals s WHERE s.tenant_id = k.tenant_id AND s.task_id = k.task_id AND s.purged_at IS NULL));
END $$;

-- admin_signals(p_query) → document                                     interface; worker, operator, viewer
--
-- One page of signals in order of arrival. With {tenant, task}, those of the task. Without a task, those that need an operator:
-- the ones that were set aside, the waiting ones of stalled tasks, and those of signal_or_start that a failed or cancelled run consumed.
-- Filters: tenant, name, run (that consumed them), and state: waiting, consumed or set_aside. Payloads are not returned.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_signals(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
SET plan_cache_mode = force_custom_plan
AS $$
DECLARE
    v_page   record := @schema@.page_request(p_query, '-infinity');
    v_after  text[] := regexp_match(v_page.id, '^([0-9]{1,18})_([0-9a-f]{1,32})$');
    v_task   text := p_query ->> 'task';
    v_tenant text := coalesce(p_query ->> 'tenant', CASE WHEN v_task IS NOT NULL THEN 'default' END);
    v_state  text := p_query ->> 'state';
    v_run    uuid := @schema@.as_uuid(p_query ->> 'run');
    v_runs   uuid[] := @schema@.retries_of(v_run);
BEGIN
    PERFORM @schema@.read_committed('admin_signals');
    IF v_state NOT IN ('waiting', 'consumed', 'set_aside') THEN
        RAISE EXCEPTION 'state must be waiting, consumed or set_aside' USING ERRCODE = '22023';
    ELSIF v_run IS NULL AND p_query ->> 'run' IS NOT NULL THEN
        RAISE EXCEPTION 'run must be a run ID' USING ERRCODE = '22023';
    ELSIF v_page.id <> '' AND v_after IS NULL THEN
        RAISE EXCEPTION 'cursor must be the next_cursor of an earlier page' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY
    SELECT @schema@.page_response(
               array_agg(@schema@.signal_item(x.row) || jsonb_build_object('tenant_id', x.tenant_id, 'task_id', x.task_id)),
               array_agg(@schema@.page_cursor(x.created_at, x.seq || '_' || x.id)), v_page.size)
      FROM (SELECT s.ctid AS row, s.tenant_id, s.task_id, s.seq, s.created_at, i.id
              FROM (SELECT a.ctid AS row FROM @schema@.signals a WHERE a.tenant_id = v_tenant AND a.task_id = v_task
                    UNION ALL
                    SELECT a.ctid FROM @schema@.signals a WHERE v_task IS NULL AND a.consumed_by = ANY (v_runs)
                    UNION ALL
                    SELECT a.ctid FROM @schema@.signals a
                     WHERE v_task IS NULL AND v_run IS NULL AND a.set_aside IS NOT NULL AND a.purged_at IS NULL
                    UNION ALL
                    SELECT a.ctid FROM @schema@.signals a
                     WHERE v_task IS NULL AND v_run IS NULL AND a.failed_once AND a.purged_at IS NULL AND a.set_aside IS NULL
                       AND @schema@.chain_failed(a.consumed_by)
                    UNION ALL
                    SELECT a.ctid FROM @schema@.stalled_tasks k JOIN @schema@.signals a USING (tenant_id, task_id)
                     WHERE v_task IS NULL AND v_run IS NULL AND a.consumed_by IS NULL) c
              JOIN @schema@.signals s ON s.ctid = c.row
             -- Signals of earlier releases have no seq, and need another tie-breaker.
             CROSS JOIN LATERAL (SELECT CASE WHEN s.seq > 0 THEN '0'
                                             ELSE left(@schema@.digest_of(concat_ws('/', s.tenant_id, s.task_id, s.signal_id)), 32) END) AS i(id)
             WHERE s.purged_at IS NULL AND s.tenant_id = coalesce(v_tenant, s.tenant_id) AND s.name = coalesce(p_query ->> 'name', s.name)
               AND (v_run IS NULL OR (s.consumed_by = ANY (v_runs) AND s.set_aside IS NULL))
               AND CASE v_state WHEN 'waiting' THEN s.consumed_by IS NULL WHEN 'set_aside' THEN s.set_aside IS NOT NULL
                                WHEN 'consumed' THEN s.consumed_by IS NOT NULL AND s.set_aside IS NULL ELSE true END
               AND (v_after IS NULL OR (s.seq, s.created_at, i.id) > (v_after[1]::bigint, v_page.at, v_after[2]))
             ORDER BY s.seq, s.created_at, i.id LIMIT v_page.size + 1) x;
END $$;

-- admin_signal_payloads(p_query) → document                             interface; worker, operator, viewer
--
-- {items}: for each of "signals", which have a signal_id and the tenant_id and task_id of their own or of the query, its stored
-- payload as JSON text, and the handler whose masks apply. The list ends after about 4 MB, and is empty for a viewer.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_signal_payloads(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_key@
AS $$
DECLARE
    v_task  jsonb := p_query - 'signals';
    v_items jsonb[] := '{}';
    v_bytes bigint := 0;
    v_name  jsonb;
    x       record;
BEGIN
    PERFORM @schema@.read_committed('admin_signal_payloads');
    FOR v_name IN SELECT v_task || e FROM jsonb_array_elements(p_query -> 'signals') e WHERE @schema@.sees_values() LOOP
        EXIT WHEN v_bytes > 4000000;
        SELECT s.tenant_id, s.payload::text AS payload,
               coalesce((SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = s.consumed_by), '') AS handler INTO x
        FROM @schema@.signals s
        WHERE s.tenant_id = v_name ->> 'tenant_id' AND s.task_id = v_name ->> 'task_id' AND s.signal_id = v_name ->> 'signal_id';
        v_bytes := v_bytes + coalesce(octet_length(x.payload), 0);
        v_items := v_items || to_jsonb(x);
    END LOOP;
    RETURN QUERY SELECT jsonb_build_object('items', v_items);
END $$;

-- mailbox_stats() → reason, count                                       interface; worker, operator, viewer
--
-- The signals that are set aside, by reason, up to 100,000 in all. The row without a reason counts stalled tasks.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.mailbox_stats()
RETURNS TABLE (reason text, count bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_once@
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('mailbox_stats');
    RETURN QUERY
    SELECT NULL, count(*) FROM @schema@.stalled_tasks
    UNION ALL
    SELECT s.set_aside, count(*) FROM (SELECT x.set_aside FROM @schema@.signals x WHERE x.set_aside IS NOT NULL AND x.purged_at IS NULL
                                       ORDER BY x.consumed_at DESC LIMIT 100000) s GROUP BY 1;
END $$;
