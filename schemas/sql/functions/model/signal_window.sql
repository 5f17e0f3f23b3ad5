-- The part of a mailbox that a context shows. Internal.

-- signal_window: how many signals of each name the pod p_owner is shown for a handler. A handler that does not declare a
-- window may rely on seeing all of them. An SDK's window is looked up by process, because two builds can differ.
CREATE OR REPLACE FUNCTION @schema@.signal_window(p_handler text, p_owner text) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT (b.signal_windows ->> p_handler)::integer FROM @schema@.pod_builds b
         WHERE b.process_id = coalesce(@schema@.connected_build_of(p_owner), @schema@.process_of(p_owner))
           AND p_handler = ANY (b.handlers) ORDER BY b.since DESC LIMIT 1),
        (SELECT @schema@.declared(g.declaration, 'signal_window')::integer FROM @schema@.registry g
         WHERE g.kind = 'handler' AND g.name = p_handler),
        100000);
END $$;

-- shown_signals: the oldest waiting signals of each name. The first of each name comes before any other, and the names
-- p_awaited before the rest, when the payloads exceed the limit. o_more: a later signal of the name is not shown.
CREATE OR REPLACE FUNCTION @schema@.shown_signals(p_run_id uuid, p_tenant text, p_task text, p_awaited text[], p_window integer)
RETURNS TABLE (o_row tid, o_nth bigint, o_more boolean, o_bytes bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_max_names constant integer := greatest(p_window, 2000); -- twice the keyed events that a run can wait for
    v_max_first constant bigint := @schema@.max_context_bytes();
    v_max_later constant bigint := CASE WHEN p_window < 100000 THEN 4 * 1024 * 1024 ELSE v_max_first END;
BEGIN
    RETURN QUERY
    WITH RECURSIVE names(name, n) AS (
        SELECT text '', 0
        UNION ALL
        SELECT (SELECT s.name FROM @schema@.signals s
                WHERE s.tenant_id = p_tenant AND s.task_id = p_task AND s.consumed_by IS NULL AND s.name > p.name
                ORDER BY s.name LIMIT 1), p.n + 1
        FROM names p WHERE p.name IS NOT NULL AND p.n < v_max_names
    ), heads AS (
        SELECT h.*, a.name, count(*) OVER (PARTITION BY a.name) AS found, h.nth = 1 AND a.name = ANY (p_awaited) AS awaited
        FROM (SELECT p.name FROM names p WHERE p.name <> '' UNION SELECT unnest(p_awaited)) a
        CROSS JOIN LATERAL (
            SELECT x.*, row_number() OVER () AS nth
            FROM (SELECT s.ctid AS row, s.seq, s.created_at, s.signal_id,
                         coalesce(@schema@.body_bytes(s.payload), 0) + coalesce(@schema@.body_bytes(s.signal_record), 0) AS bytes
                  FROM @schema@.signals s
                  WHERE s.tenant_id = p_tenant AND s.task_id = p_task AND s.consumed_by IS NULL AND s.name = a.name
                    AND coalesce(s.run_id, p_run_id) = p_run_id
                  ORDER BY s.seq, s.created_at, s.signal_id LIMIT p_window + 1) x) h
    ), summed AS (
        SELECT h.*, sum(h.bytes) OVER (ORDER BY h.awaited DESC, h.nth > 1, h.seq, h.created_at, h.signal_id) AS total
        FROM heads h WHERE h.nth <= p_window)
    SELECT u.row, u.nth, u.nth = max(u.nth) OVER (PARTITION BY u.name) AND u.nth < u.found, u.bytes
    FROM summed u WHERE u.total <= CASE WHEN u.nth = 1 THEN v_max_first ELSE v_max_later END;
END $$;

-- pending_signals: the signals of a held run's context. p_awaited: the names that it waited for, separated by spaces.
-- p_window replaces the handler's.
CREATE OR REPLACE FUNCTION @schema@.pending_signals(p_run_id uuid, p_tenant text, p_task text, p_awaited text,
    p_window integer DEFAULT NULL) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_awaited text[] := coalesce(string_to_array(p_awaited, ' '), '{}');
    v_window  integer;
BEGIN
    SELECT coalesce(p_window, @schema@.signal_window((SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = p_run_id),
                                                     (SELECT l.owner FROM @schema@.worker_leases l WHERE l.run_id = p_run_id))) INTO v_window
    WHERE @schema@.has_waiting_signals(p_tenant, p_task);
    IF v_window IS NULL THEN
        RETURN NULL;
    END IF;
    -- A keyed event or a replayed signal can be older than those before it, and must not pass one of its own name.
    RETURN (SELECT jsonb_agg(jsonb_build_object('signal_id', s.signal_id, 'name', s.name, 'payload', s.payload, 'at', s.created_at)
                             || CASE WHEN s.name = ANY (v_awaited) AND s.o_nth = 1 THEN jsonb '{"awaited": true}' ELSE '{}' END
                             || CASE WHEN s.signal_record IS NULL THEN '{}' ELSE jsonb_build_object('kafka_record', s.signal_record) END
                             || CASE WHEN s.o_more THEN jsonb '{"more": true}' ELSE '{}' END
                             ORDER BY s.reached, s.seq, s.signal_id)
            FROM (SELECT x.*, w.o_nth, w.o_more, max(x.created_at) OVER (PARTITION BY x.name ORDER BY w.o_nth) AS reached
                  FROM @schema@.shown_signals(p_run_id, p_tenant, p_task, v_awaited, v_window) w
                  CROSS JOIN LATERAL (SELECT y.signal_id, y.name, y.payload, y.signal_record, y.created_at, y.seq FROM @schema@.signals y
                                      WHERE y.ctid = w.o_row OFFSET 0) x) s);
END $$;

CREATE OR REPLACE FUNCTION @schema@.has_waiting_signals(p_tenant text, p_task text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM FROM @schema@.signals s WHERE s.tenant_id = p_tenant AND s.task_id = p_task AND s.consumed_by IS NULL
    ORDER BY s.name LIMIT 1;
    RETURN FOUND;
END $$;

-- signal_bytes: the size of the payloads that the pod p_owner would be shown.
CREATE OR REPLACE FUNCTION @schema@.signal_bytes(p_run_id uuid, p_tenant text, p_task text, p_handler text, p_owner text) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(sum(w.o_bytes), 0)
            FROM @schema@.shown_signals(p_run_id, p_tenant, p_task, '{}', @schema@.signal_window(p_handler, p_owner)) w);
END $$;
