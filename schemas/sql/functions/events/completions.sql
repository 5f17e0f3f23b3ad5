-- Completions from sources. Each is stored as a keyed event, because it can arrive before the response that contains its remote
-- ID. A follow-up then encrypts its payload for the operation. The subject of that follow-up is "SEQ OPERATION_ID". Internal.

-- operation_to_complete: the latest operation of the tenant and tool that has the completion's key or remote ID, or NULL.
CREATE OR REPLACE FUNCTION @schema@.operation_to_complete(e @schema@.keyed_events) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tool text := split_part(e.name, '/', 1) COLLATE "default";
    v_key  text := @schema@.event_key(e.name) COLLATE "default";
BEGIN
    IF split_part(e.name, '@', 1) = v_tool || '/remote_id' THEN
        RETURN (SELECT o.operation_id FROM @schema@.remote_ids i
                CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = i.operation_id OFFSET 0) o
                WHERE i.tenant_id = e.tenant_id AND i.tool_name = v_tool AND i.remote_id = v_key ORDER BY o.created_at DESC LIMIT 1);
    END IF;
    -- A key is the ID of an operation, but a retry may send its own operation under it.
    RETURN (SELECT o.operation_id
            FROM (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = @schema@.as_uuid(split_part(v_key, '/', 2)) OFFSET 0) r
            CROSS JOIN LATERAL @schema@.operations_of_chain(r.first_run_id, split_part(v_key, '/', 3)) o
            WHERE r.tenant_id = e.tenant_id AND o.tool_name = v_tool AND o.tool_name <> 'holdfast.task' AND o.external_key = v_key
              AND o.adopted_from IS NULL
            ORDER BY o.attempts > 0 DESC, o.created_at DESC LIMIT 1);
END $$;

-- queue_completions: queues those of the events that are completions of a known operation. They no longer expire.
-- The caller holds the locks of their names. Returns whether there were any.
CREATE OR REPLACE FUNCTION @schema@.queue_completions(p_seqs bigint[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH found AS MATERIALIZED (
        SELECT e.seq, @schema@.operation_to_complete(e) AS operation_id FROM @schema@.keyed_events e
        WHERE e.seq = ANY (p_seqs) AND e.verdict IS NOT NULL),
    queued AS (
        UPDATE @schema@.keyed_events e SET expires_at = 'infinity' FROM found f
        WHERE e.seq = f.seq AND f.operation_id IS NOT NULL AND isfinite(e.expires_at) RETURNING e.seq, e.tenant_id, f.operation_id)
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'complete_operation', q.seq || ' ' || q.operation_id, q.tenant_id FROM queued q ORDER BY q.seq;
    RETURN FOUND;
END $$;

-- index_remote_ids: makes these locked operations known by their remote IDs, and queues the completions that came first.
-- Locks: event names (shared).
CREATE OR REPLACE FUNCTION @schema@.index_remote_ids(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tenants text[];
    v_names   text[];
BEGIN
    WITH added AS (
        INSERT INTO @schema@.remote_ids (operation_id, remote_id, tenant_id, tool_name)
        SELECT o.operation_id, o.remote_id, (SELECT r.tenant_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id), o.tool_name
        FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids) AND length(o.remote_id) <= 200
        ON CONFLICT DO NOTHING RETURNING *)
    SELECT array_agg(a.tenant_id), array_agg(@schema@.keyed_name(a.tool_name || '/remote_id', a.remote_id))
    INTO v_tenants, v_names FROM added a;
    PERFORM @schema@.lock_event_names(v_tenants, v_names, false);
    PERFORM @schema@.queue_completions(ARRAY(
        SELECT e.seq FROM unnest(v_tenants, v_names) AS u(tenant_id, name)
        CROSS JOIN LATERAL (SELECT x.seq FROM @schema@.keyed_events x WHERE x.tenant_id = u.tenant_id AND x.name = u.name OFFSET 0) e));
END $$;

-- complete_operations: passes queued completions to the ledger, in their order. p_results are encrypted for the operations.
-- The evidence names the record in Kafka and holds no payload, because masks are applied only by pods.
-- Locks: runs and operations (SKIP LOCKED), then those of converge().
CREATE OR REPLACE FUNCTION @schema@.complete_operations(p_ids bigint[], p_results jsonb[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    f        record;
    v_digest text;
    v_busy   text[] := '{}';
BEGIN
    FOR f IN SELECT u.id, u.result, k.operation_id, e.seq, e.verdict, e.source, o.run_id,
                    CASE WHEN split_part(e.name, '@', 1) LIKE '%/remote_id' THEN @schema@.event_key(e.name) END AS remote_id
             FROM unnest(p_ids, p_results) AS u(id, result)
             CROSS JOIN LATERAL (SELECT split_part(x.subject, ' ', 1)::bigint AS seq, split_part(x.subject, ' ', 2) AS operation_id
                                 FROM @schema@.followups x WHERE x.id = u.id OFFSET 0) k
             CROSS JOIN LATERAL (SELECT * FROM @schema@.keyed_events x WHERE x.seq = k.seq OFFSET 0) e
             LEFT JOIN LATERAL (SELECT x.run_id FROM @schema@.tool_operations x WHERE x.operation_id = k.operation_id OFFSET 0) o ON true
             ORDER BY e.seq
    LOOP
        CONTINUE WHEN f.operation_id = ANY (v_busy);
        IF f.run_id IS NULL THEN -- purged meanwhile
            UPDATE @schema@.keyed_events e SET expires_at = clock_timestamp() WHERE e.seq = f.seq;
        ELSE
            SELECT o.request_digest INTO v_digest FROM @schema@.tool_operations o
            WHERE o.operation_id = f.operation_id
              AND EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = f.run_id FOR NO KEY UPDATE SKIP LOCKED)
            FOR NO KEY UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                v_busy := v_busy || f.operation_id;
                CONTINUE;
            END IF;
            o_runs := o_runs || ARRAY(
                SELECT c.run_id FROM @iface@.converge(ARRAY[f.operation_id], '{NULL}', '{NULL}', ARRAY[v_digest], ARRAY[f.verdict],
                    ARRAY[f.remote_id COLLATE "default"], ARRAY[f.result], ARRAY[jsonb '{}'], ARRAY[left('kafka:' || f.source, 200)],
                    ARRAY[jsonb 'null']) c WHERE c.woke);
            DELETE FROM @schema@.keyed_events e WHERE e.seq = f.seq;
        END IF;
        o_done := o_done || f.id;
    END LOOP;
END $$;
