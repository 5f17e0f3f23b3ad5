-- Gives calls the outcomes that Kafka has of them. Internal; the caller holds the locks of the run and its operations.

CREATE OR REPLACE FUNCTION @schema@.is_transactional(p_declaration jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_declaration @> '{"fixed_retention": true}';

-- lost_call_of: the lost call that the operation repeats. A task that is enqueued again has another run ID, so its call is
-- recognised by the step, tool and request.
CREATE OR REPLACE FUNCTION @schema@.lost_call_of(o @schema@.tool_operations) RETURNS @schema@.lost_calls
LANGUAGE plpgsql STABLE AS $$
DECLARE
    c @schema@.lost_calls;
    r record;
BEGIN
    SELECT * INTO c FROM @schema@.lost_calls x WHERE x.operation_id = o.operation_id AND x.state <> 'reached';
    IF NOT FOUND AND o.status = 'prepared' AND o.tool_name NOT IN ('holdfast.task', 'holdfast.rollback', 'holdfast.control')
       AND EXISTS (SELECT FROM @schema@.requests q WHERE q.tenant_id = split_part(o.operation_id, '/', 1) AND q.request_key = 'sql:' || o.run_id) THEN
        SELECT x.tenant_id, x.task_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = o.run_id;
        SELECT x.* INTO c FROM @schema@.lost_runs l
        CROSS JOIN LATERAL (SELECT * FROM @schema@.lost_calls y
                            WHERE y.operation_id = @schema@.operation_key(r.tenant_id, l.run_id, o.step_id, o.effect_version) OFFSET 0) x
        WHERE l.tenant_id = r.tenant_id AND l.task_id = r.task_id AND NOT l.applied
          AND coalesce(l.ending, 'succeeded') = 'succeeded' -- the effects of a failed run may have been undone
          AND (x.state = 'unreached' OR (x.state = 'harmless' AND x.status = 'succeeded')) -- also after a dismissal
          AND x.tool_name = o.tool_name AND x.request_digest = o.request_digest
        ORDER BY x.first_at LIMIT 1;
    END IF;
    RETURN c;
END $$;

-- child_returns: whether starting the child again gives its parent the outcome that Kafka has. After a lost retry it would not.
CREATE OR REPLACE FUNCTION @schema@.child_returns(o @schema@.tool_operations, c @schema@.lost_calls) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_child uuid := @schema@.derived_run_id(o.run_id, o.operation_id);
BEGIN
    RETURN c.status IS NULL OR @schema@.is_spawn(o.declaration)
        OR EXISTS (SELECT FROM @schema@.lost_runs l
                   WHERE l.run_id = v_child AND l.ending <> 'continued' AND (l.ending = 'succeeded') = (c.status = 'succeeded'));
END $$;

-- adopt_lost_call: applies the lost call that the open operation o repeats. False if o is a new call.
-- p_executes: the run goes on, so its children, rollbacks and transactional calls are started again and settle by themselves.
CREATE OR REPLACE FUNCTION @schema@.adopt_lost_call(t timestamptz, o @schema@.tool_operations, p_executes boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c      @schema@.lost_calls := @schema@.lost_call_of(o);
    v_same boolean := coalesce(c.tool_name = o.tool_name AND c.request_digest = o.request_digest, true) OR o.request_digest = ''; -- audit_adopt()
    v_ends boolean := v_same AND c.status IS NOT NULL;
    v_key  boolean := NOT EXISTS (SELECT FROM jsonb_each(c.key_options) k WHERE k.value <> coalesce(o.declaration -> k.key, 'null')); -- is the same
BEGIN
    IF c.operation_id IS NULL THEN
        RETURN false;
    END IF;
    UPDATE @schema@.lost_calls x SET state = 'reached', result = NULL WHERE x.operation_id = c.operation_id;
    IF c.operation_id <> o.operation_id THEN
        UPDATE @schema@.tool_operations x SET external_key = c.operation_id WHERE x.operation_id = o.operation_id AND x.external_key = o.operation_id;
        v_ends := v_ends AND (c.result ? '$sealed') IS NOT TRUE; -- it was encrypted for the other operation
    END IF;
    IF c.status = 'succeeded' AND @schema@.is_transactional(o.declaration) AND (p_executes OR o.detached) THEN
        v_ends := false; -- its writes may be lost too, and its result table knows
    END IF;
    IF v_same AND p_executes AND (o.tool_name IN ('holdfast.rollback', 'holdfast.control') OR (o.tool_name = 'holdfast.task' AND @schema@.child_returns(o, c))) THEN
        RETURN true;
    ELSIF v_ends THEN
        IF o.tool_name = 'holdfast.task' AND @schema@.account_for_child(c) THEN
            UPDATE @schema@.lost_runs l SET undos_lost = true WHERE l.run_id = o.run_id;
        END IF;
        UPDATE @schema@.tool_operations x
        SET status = c.status, remote_id = coalesce(c.remote_id, x.remote_id), result = c.result, attempts = greatest(x.attempts, c.attempts),
            first_sent_at = coalesce(x.first_sent_at, CASE WHEN c.attempts > 0 THEN c.first_at END), dispatch_until = NULL, not_before = NULL,
            query_owner = NULL, query_since = NULL, query_until = NULL, revision = x.revision + 1, updated_at = t, settled_at = t
        WHERE x.operation_id = o.operation_id;
        DELETE FROM @schema@.pending_approvals p WHERE p.operation_id = o.operation_id;
        PERFORM @schema@.number_results(ARRAY[o.operation_id]);
        PERFORM @schema@.wake_runs(ARRAY[o.run_id], t);
    ELSIF c.status IN ('failed_final', 'cancelled')
          OR (c.status IS NULL AND c.attempts = 0 AND o.capability = 'none' AND (SELECT k.failover_mode <> 'strict' FROM @schema@.control k)) THEN
        RETURN false; -- it had no effect, or was never claimed
    ELSIF o.capability = 'safe_to_repeat' AND coalesce(c.tool_name = o.tool_name, true) THEN
        RETURN true;
    ELSIF v_same AND o.attempts >= c.attempts AND o.attempts > o.attempts_not_sent THEN
        RETURN true; -- the ledger has the same doubt
    ELSE
        -- The retention of its key counts from created_at. With another request or key, neither a resend nor a query says anything about it.
        UPDATE @schema@.tool_operations x
        SET created_at = least(x.created_at, c.first_at), attempts = greatest(x.attempts, c.attempts - 1),
            attempts_not_sent = x.attempts_not_sent + greatest(0, c.attempts - 1 - x.attempts),
            capability = CASE WHEN v_same AND v_key THEN x.capability ELSE 'none' END
        WHERE x.operation_id = o.operation_id;
        PERFORM @schema@.doubt_operations(t, ARRAY[o.operation_id]);
    END IF;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (t, o.operation_id, 'recovered', jsonb_strip_nulls(jsonb_build_object(
        'status_in_kafka', coalesce(c.status, 'unknown'), 'remote_id', c.remote_id,
        'detail', CASE WHEN NOT v_same THEN format('before the failover, this step called %s with another request', c.tool_name)
                       WHEN NOT (v_key OR v_ends) THEN 'before the failover, the tool had another capability or other key options' END)));
    RETURN true;
END $$;

-- enter_lost_calls: puts the settled calls of a run that will not execute again into the ledger. Kafka does not have their requests.
CREATE OR REPLACE FUNCTION @schema@.enter_lost_calls(t timestamptz, p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH calls AS MATERIALIZED (SELECT * FROM @schema@.lost_calls c WHERE c.run_id = p_run_id AND c.state <> 'reached' AND (c.status IS NOT NULL OR c.attempts = 0)),
    reached AS (UPDATE @schema@.lost_calls c SET state = 'reached', result = NULL WHERE c.operation_id = ANY (ARRAY(SELECT x.operation_id FROM calls x))),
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

-- restore_correction: repeats a lost `op correct` of a call that has succeeded here. It takes the locks itself.
CREATE OR REPLACE FUNCTION @schema@.restore_correction(p_operation_id text, p_revision bigint, p_status text, p_remote_id text, p_result jsonb)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chain uuid;
    v_step  text;
BEGIN
    SELECT r.first_run_id INTO v_chain FROM @schema@.agent_runs r WHERE r.run_id = split_part(p_operation_id, '/', 2)::uuid FOR NO KEY UPDATE;
    UPDATE @schema@.tool_operations x
    SET revision = p_revision, updated_at = clock_timestamp(), remote_id = coalesce(p_remote_id, x.remote_id),
        result = CASE p_status WHEN 'succeeded' THEN p_result ELSE x.result END,
        undo_state = CASE p_status WHEN 'succeeded' THEN nullif(x.undo_state, 'gone') ELSE 'gone' END
    WHERE x.operation_id = p_operation_id RETURNING x.step_id INTO v_step;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (clock_timestamp(), p_operation_id, 'recovered', jsonb_build_object('status_in_kafka', p_status, 'detail', 'corrected by an operator'));
    PERFORM @schema@.rewind_journal(@schema@.last_of_chain(v_chain), ARRAY[v_step]);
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
    o @schema@.tool_operations;
BEGIN
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = NEW.operation_id;
    IF o.status <> 'prepared' THEN
        RETURN NULL;
    ELSIF @schema@.adopt_lost_call(t, o, p_executes => true) THEN
        PERFORM @schema@.release_lost_holds(t, l.family) FROM @schema@.lost_runs l WHERE l.run_id = o.run_id;
    ELSE
        PERFORM @schema@.hold_for_lost_calls(t, o);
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
