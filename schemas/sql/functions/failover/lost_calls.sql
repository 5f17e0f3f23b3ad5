-- Gives calls the outcomes that Kafka has of them. Internal; the caller holds the locks of the run and its operations.

-- unreached_lost_calls: up to 20 lost calls of a task that may have had an effect and are not in the ledger. p_tool NULL: of any tool.
-- Batches count as one task, because their members can come back in other batches.
CREATE OR REPLACE FUNCTION @schema@.unreached_lost_calls(p_tenant text, p_task text, p_tool text) RETURNS SETOF text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT c.operation_id
    FROM (SELECT x.run_id FROM @schema@.lost_runs x WHERE x.tenant_id = p_tenant AND x.task_id = p_task
          UNION ALL
          SELECT x.run_id FROM @schema@.lost_runs x
          WHERE p_task ^@ 'batch:' AND x.tenant_id = p_tenant AND x.task_id ^@ 'batch:' AND NOT x.applied) l
    CROSS JOIN LATERAL (SELECT * FROM @schema@.lost_calls x WHERE x.run_id = l.run_id OFFSET 0) c
    WHERE coalesce(c.status, 'succeeded') = 'succeeded' AND coalesce(c.tool_name = p_tool, true)
      AND NOT EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id OFFSET 0)
    LIMIT 20;
END $$;

-- adopt_lost_call: applies the lost call with the ID of the open operation o. False if there is none.
-- p_executes: the run goes on, so its children and rollbacks are started again and settle by themselves.
CREATE OR REPLACE FUNCTION @schema@.adopt_lost_call(t timestamptz, o @schema@.tool_operations, p_executes boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c      @schema@.lost_calls;
    v_same boolean;
BEGIN
    DELETE FROM @schema@.lost_calls x WHERE x.operation_id = o.operation_id RETURNING * INTO c;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    v_same := coalesce(c.tool_name = o.tool_name AND c.request_digest = o.request_digest, true) OR o.request_digest = ''; -- audit_adopt()
    IF v_same AND p_executes AND o.tool_name IN ('holdfast.task', 'holdfast.rollback') THEN
        RETURN true;
    ELSIF v_same AND c.status IS NOT NULL THEN
        UPDATE @schema@.tool_operations x
        SET status = c.status, remote_id = coalesce(c.remote_id, x.remote_id), result = c.result, attempts = greatest(x.attempts, c.attempts),
            first_sent_at = coalesce(x.first_sent_at, CASE WHEN c.attempts > 0 THEN c.first_at END), dispatch_until = NULL, not_before = NULL,
            query_owner = NULL, query_since = NULL, query_until = NULL, revision = x.revision + 1, updated_at = t, settled_at = t
        WHERE x.operation_id = o.operation_id;
        DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = o.operation_id;
        PERFORM @schema@.wake_runs(ARRAY[o.run_id], t);
    ELSIF c.status IN ('failed_final', 'cancelled') OR o.capability = 'safe_to_repeat'
          OR (c.status IS NULL AND c.attempts = 0 AND o.capability = 'none' AND (SELECT k.failover_mode = 'async' FROM @schema@.control k)) THEN
        RETURN true; -- it had no effect, or was never claimed
    ELSIF v_same AND o.attempts >= c.attempts AND o.attempts > o.attempts_not_sent THEN
        RETURN true; -- the ledger has the same doubt
    ELSE
        -- The retention of its key counts from created_at. With another request, neither the key nor a query says anything about it.
        UPDATE @schema@.tool_operations x
        SET created_at = least(x.created_at, c.first_at), attempts = greatest(x.attempts, c.attempts - 1),
            attempts_not_sent = x.attempts_not_sent + greatest(0, c.attempts - 1 - x.attempts),
            capability = CASE WHEN v_same THEN x.capability ELSE 'none' END
        WHERE x.operation_id = o.operation_id;
        PERFORM @schema@.doubt_operations(t, ARRAY[o.operation_id]);
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (t, o.operation_id, 'recovered', jsonb_strip_nulls(jsonb_build_object(
        'status_in_kafka', coalesce(c.status, 'unknown'), 'remote_id', c.remote_id,
        'detail', CASE WHEN NOT v_same THEN format('before the failover, this step called %s with another request', c.tool_name) END)));
    RETURN true;
END $$;

-- enter_lost_calls: puts the settled calls of a run that will not execute again into the ledger. Kafka does not have their requests.
CREATE OR REPLACE FUNCTION @schema@.enter_lost_calls(t timestamptz, p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH calls AS (DELETE FROM @schema@.lost_calls c WHERE c.run_id = p_run_id AND (c.status IS NOT NULL OR c.attempts = 0) RETURNING *),
    entered AS (
        INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest, request_body,
            status, attempts, external_key, remote_id, result, first_sent_at, created_at, updated_at, settled_at)
        SELECT c.operation_id, p_run_id, split_part(c.operation_id, '/', 3), split_part(c.operation_id, '/', 4)::integer, c.tool_name,
               c.request_digest, '{}', c.status, c.attempts, c.operation_id, c.remote_id, c.result, c.first_at, t, t, t
        FROM calls c WHERE c.status = 'succeeded' ORDER BY 1
        ON CONFLICT DO NOTHING RETURNING operation_id)
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT t, e.operation_id, 'recovered', '{"status_in_kafka": "succeeded"}' FROM entered e;
END $$;

-- hold_for_lost_calls: makes a new call wait for approval if it may repeat an unreached call under another name.
CREATE OR REPLACE FUNCTION @schema@.hold_for_lost_calls(t timestamptz, l @schema@.lost_runs, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_detail jsonb := (SELECT jsonb_build_object('lost_calls', jsonb_agg(u.id))
                       FROM @schema@.unreached_lost_calls(l.tenant_id, l.task_id, o.tool_name) AS u(id) HAVING count(*) > 0);
BEGIN
    IF v_detail IS NULL THEN
        RETURN;
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (t, o.operation_id, CASE WHEN o.approval IS NULL THEN 'approval_requested' ELSE 'recovered' END, v_detail);
    IF o.approval IS NULL THEN
        UPDATE @schema@.tool_operations x SET approval = 'pending', priority = NULL, updated_at = t WHERE x.operation_id = o.operation_id;
        INSERT INTO @schema@.pending_approvals (operation_id, tenant_id, task_id, requested_at) VALUES (o.operation_id, l.tenant_id, l.task_id, t);
        PERFORM @schema@.emit_operations(t, ARRAY[o.operation_id], '{operation.approval_requested}', ARRAY[v_detail]);
    END IF;
END $$;

-- release_for_lost_calls: ends those waits of a run whose lost calls have all been reached, as by another branch.
CREATE OR REPLACE FUNCTION @schema@.release_for_lost_calls(t timestamptz, l @schema@.lost_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH released AS (
        UPDATE @schema@.tool_operations o
        SET approval = NULL, priority = (SELECT r.priority FROM @schema@.agent_runs r WHERE r.run_id = l.run_id), updated_at = t
        WHERE o.operation_id = ANY (ARRAY(SELECT p.operation_id FROM @schema@.pending_approvals p WHERE p.task_id = l.task_id))
          AND o.run_id = l.run_id AND o.status = 'prepared'
          AND EXISTS (SELECT FROM @schema@.operation_evidence e
                      WHERE e.operation_id = o.operation_id AND e.kind = 'approval_requested' AND e.detail ? 'lost_calls' OFFSET 0)
          AND NOT EXISTS (SELECT FROM @schema@.unreached_lost_calls(l.tenant_id, l.task_id, o.tool_name))
        RETURNING o.operation_id)
    DELETE FROM @schema@.pending_approvals p USING released x WHERE p.operation_id = x.operation_id;
END $$;

-- restore_call: decides a call that a lost run has just registered, before any pod can claim it. As a deferred trigger, it covers
-- every function that registers calls, including undos, and sees all calls of a commit.
CREATE OR REPLACE FUNCTION @schema@.restore_call() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
@plan_batch@
AS $$
DECLARE
    t timestamptz := clock_timestamp();
    l @schema@.lost_runs;
    o @schema@.tool_operations;
BEGIN
    SELECT * INTO l FROM @schema@.lost_runs x WHERE x.run_id = NEW.run_id;
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = NEW.operation_id;
    IF o.status <> 'prepared' THEN
        RETURN NULL;
    ELSIF @schema@.adopt_lost_call(t, o, p_executes => true) THEN
        PERFORM @schema@.release_for_lost_calls(t, l);
    ELSIF o.capability = 'safe_to_repeat' OR o.tool_name IN ('holdfast.task', 'holdfast.rollback') THEN
        RETURN NULL;
    ELSIF l.ending <> 'continued' AND NOT o.detached AND (SELECT r.status = 'running' FROM @schema@.agent_runs r WHERE r.run_id = l.run_id) THEN
        PERFORM @schema@.end_lost_run(t, l); -- it had ended before it came to this call
    ELSE
        PERFORM @schema@.hold_for_lost_calls(t, l, o);
    END IF;
    RETURN NULL;
END $$;

DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = '@schema@.tool_operations'::regclass AND tgname = 'restore_call') THEN
        CREATE CONSTRAINT TRIGGER restore_call AFTER INSERT ON @schema@.tool_operations INITIALLY DEFERRED
        FOR EACH ROW WHEN (NEW.status = 'prepared' AND @schema@.is_lost_run(NEW.run_id)) EXECUTE FUNCTION @schema@.restore_call();
    END IF;
END $$;
