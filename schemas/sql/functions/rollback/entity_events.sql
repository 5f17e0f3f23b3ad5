-- The events that a task sends to entities. Each is a child task, but once it is applied, retries and rollbacks treat it as one call.
-- An undo that is an event has the compensate_tool holdfast.task/ENTITY. Internal.

-- undo_entity: the entity that a compensate_tool names, or NULL if it names a tool.
CREATE OR REPLACE FUNCTION @schema@.undo_entity(p_tool text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_tool ^@ 'holdfast.task/' THEN split_part(p_tool, '/', 2) END;

-- is_spent_event: whether nothing remains of an event, because it was undone, or has ended without an effect.
CREATE OR REPLACE FUNCTION @schema@.is_spent_event(p_last_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN (SELECT CASE WHEN @schema@.chain_has_succeeded(r.run_id)
                            THEN EXISTS (SELECT FROM @schema@.call_undo(o) u WHERE @schema@.rollback_state(u) = 'undone')
                        WHEN r.status IN ('pending', 'running') OR @schema@.stops_key(r.run_id) THEN false
                        WHEN r.admitted IS NULL AND r.prev_run_id IS NULL THEN true
                        ELSE @schema@.is_event(o.tool_name, o.declaration) AND NOT @schema@.rolling_back(r.run_id) AND NOT @schema@.child_has_effects(o.operation_id) END
            FROM @schema@.agent_runs r, @schema@.started_by(r.run_id) o WHERE r.run_id = p_last_run_id);
END $$;

-- sender_refusal: why this event cannot be retried alone, or NULL. Its sender has recorded the failure, so it would neither undo the
-- event nor refrain from sending it again.
CREATE OR REPLACE FUNCTION @schema@.sender_refusal(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.reason(CASE WHEN o.compensates IS NULL THEN 'failure_recorded' ELSE 'event_is_undo' END,
                                   (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id))
            FROM @schema@.started_by(p_run_id) o
            WHERE o.status = 'failed_final' AND NOT @schema@.stops_key(p_run_id)
              AND (o.compensates IS NOT NULL OR (NOT o.detached AND @schema@.is_event(o.tool_name, o.declaration))) LIMIT 1);
END $$;

-- renew_events: gives a new task to each of these child starts that repeats a spent event. The old task has lost its place in the
-- queue, and its steps saw an older state. The caller holds the locks of lock_parents().
CREATE OR REPLACE FUNCTION @schema@.renew_events(p_ids bigint[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.tool_operations o SET remote_id = @schema@.child_task_id(o.run_id, o.step_id, o.effect_version)
    WHERE o.operation_id = ANY (ARRAY(
        SELECT q.operation_id FROM @schema@.child_requests(p_ids) q
        WHERE CASE WHEN q.status = 'prepared' AND q.last_run_id IS NOT NULL AND @schema@.is_entity(q.options ->> 'handler')
                   THEN @schema@.is_spent_event(q.last_run_id) END));
END $$;

-- send_undo_event: registers the compensation of an operation that has just become due, if that is an event. undo_due() cannot list it,
-- because a pod without tools does not ask. followups_due() reads the event from the undo. Locks: as compensate().
CREATE OR REPLACE FUNCTION @schema@.send_undo_event(p_operation_id text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o     record;
    v_why text;
BEGIN
    SELECT x.declaration ->> 'compensate_tool' AS tool, x.request_digest INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_id;
    IF @schema@.undo_entity(o.tool) IS NULL THEN
        RETURN;
    END IF;
    SELECT c.detail INTO v_why FROM @iface@.compensate(ARRAY[p_operation_id], '{compensate}', ARRAY[o.tool], ARRAY[jsonb '{}'],
                                                       ARRAY[o.request_digest], '{none}', '{NULL}', '{NULL}',
                                                       '{on_cancel}') c
    WHERE c.outcome = 'not_allowed';
    IF FOUND THEN
        PERFORM FROM @iface@.undo_refused(ARRAY[p_operation_id], '{compensate}', ARRAY[v_why]);
    END IF;
END $$;
