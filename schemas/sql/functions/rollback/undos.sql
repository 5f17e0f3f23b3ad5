-- Undos that a task registers, and rollbacks that it requests while it runs. Internal.
--
-- An undo is an operation on the built-in tool holdfast.undo that succeeds when it is registered. Its request is the
-- undo's, and its declaration names the undo's tool as compensate_tool, so a rollback compensates it like any effect.
-- The undo of a call is named CALL.undo, has the call's step in its declaration, and takes the call's place in a
-- rollback.
--
-- A request is an operation on holdfast.rollback. It stays `prepared` until the rollback has ended.

-- step_undo_name: returns the step_id under which an SDK registers the undo of a step. A name that is no identifier is
-- shortened and hashed.
CREATE OR REPLACE FUNCTION @schema@.step_undo_name(p_step text) RETURNS text
LANGUAGE sql STABLE
RETURN CASE WHEN p_step ~ '^[A-Za-z0-9_.:-]{1,59}$' THEN p_step || '.undo'
            ELSE left(regexp_replace(p_step || '.undo', '[^A-Za-z0-9_.:-]', '_', 'g'), 39)
                 || '-' || left(encode(sha256(convert_to(p_step || '.undo', 'UTF8')), 'hex'), 24) END;

-- is_part_of_undo: returns whether a call can be undone, or undoes another. A late attempt of such a call could reverse
-- the work that follows it.
CREATE OR REPLACE FUNCTION @schema@.is_part_of_undo(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN o.compensates IS NOT NULL OR coalesce(o.declaration ->> 'compensate_tool', '') <> ''
           OR EXISTS (SELECT FROM @schema@.call_undo(o));
END $$;

-- effect_time: returns when the work of an operation began. New code and retries can register an undo later than that.
-- Such an undo of a step names the operation that its step came after, and its place among those that did.
CREATE OR REPLACE FUNCTION @schema@.effect_time(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain    uuid;
    v_previous @schema@.tool_operations;
BEGIN
    IF o.tool_name <> 'holdfast.undo' OR NOT o.declaration ?| '{call,after}' THEN
        RETURN o.created_at;
    ELSIF @schema@.undoes_call(o.declaration) THEN
        RETURN (SELECT least(min(same.created_at), o.created_at)
                FROM @schema@.undone_call(o) its_call, @schema@.same_effect(its_call) same
                WHERE same.status = 'succeeded');
    END IF;
    v_chain := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = o.run_id);
    SELECT * INTO v_previous FROM @schema@.operations_of_chain(v_chain, o.declaration ->> 'after') op
    WHERE op.adopted_from IS NULL AND op.created_at < o.created_at ORDER BY op.created_at DESC LIMIT 1;
    RETURN (o.declaration ->> 'nth')::integer * interval '1 microsecond'
           + CASE WHEN FOUND THEN @schema@.effect_time(v_previous)
                  WHEN o.declaration ->> 'after' <> '' THEN o.created_at
                  ELSE (SELECT run.created_at FROM @schema@.agent_runs run WHERE run.run_id = v_chain) END;
END $$;

-- start_requested_rollbacks: starts the rollbacks of locked runs that have just registered a request. One that is in
-- progress covers the new request too.
CREATE OR REPLACE FUNCTION @schema@.start_requested_rollbacks(p_t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.start_rollback(p_t, requester.run_id, NULL, 'the task requested it')
    FROM (SELECT DISTINCT unnest(p_run_ids)) AS requester(run_id)
    WHERE (SELECT rollback_row.ended_at IS NULL FROM @schema@.rollbacks rollback_row
           WHERE rollback_row.run_id = requester.run_id) IS NOT TRUE;
END $$;

-- answer_rollback_requests: settles the requests of a locked chain, and so wakes its run.
CREATE OR REPLACE FUNCTION @schema@.answer_rollback_requests(p_t timestamptz, p_chain uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_requests text[] := ARRAY(SELECT request.operation_id FROM @schema@.rollback_requests(p_chain) request);
BEGIN
    UPDATE @schema@.tool_operations op
    SET status = 'dispatching', attempts = 1, first_sent_at = p_t, priority = coalesce(op.priority, 0)
    WHERE op.operation_id = ANY (v_requests) AND op.status || '' = 'prepared'; -- by the key, not the queue's index
    PERFORM @schema@.settle_operations(p_t, v_requests, array_fill('succeeded'::text, ARRAY[cardinality(v_requests)]),
                                       NULL, NULL, NULL);
END $$;

-- requested_rewind: returns the fields of the journal entry that rewinds the next retry of the run's chain, or NULL if
-- the chain has requested no rollback.
--   undone    the requests, and the actions that were undone
--   followed  the requests after which a call or child had an effect that remains
-- Only the pod sees the steps, so it decides which requests the retry keeps (schemas/messages/journal.h).
CREATE OR REPLACE FUNCTION @schema@.requested_rewind(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain    uuid := (SELECT run.first_run_id FROM @schema@.agent_runs run WHERE run.run_id = p_run_id);
    v_requests @schema@.tool_operations[] := ARRAY(SELECT op FROM @schema@.operations_of_chain(v_chain) op
                                                   WHERE op.tool_name = 'holdfast.rollback');
    v_undone   text[];
BEGIN
    IF cardinality(v_requests) = 0 THEN
        RETURN NULL;
    END IF;
    v_undone := @schema@.undone_operations(@schema@.chain_family(p_run_id));
    RETURN jsonb_build_object(
        'undone', ARRAY(
            SELECT (latest.op).step_id
            FROM (SELECT DISTINCT ON (op.step_id) op FROM @schema@.operations_of_chain(v_chain) op
                  WHERE NOT (op.compensates IS NOT NULL AND op.detached) AND NOT @schema@.undoes_call(op.declaration)
                  ORDER BY op.step_id, op.created_at DESC OFFSET 0) latest
            WHERE CASE WHEN (latest.op).status = 'succeeded' THEN NOT @schema@.effect_remains(latest.op)
                       ELSE (latest.op).tool_name = 'holdfast.rollback'
                            OR (latest.op).operation_id = ANY (v_undone) END),
        'followed', ARRAY(
            SELECT DISTINCT request.step_id FROM unnest(v_requests) request
            WHERE NOT EXISTS (SELECT FROM unnest(v_requests) newer
                              WHERE newer.step_id = request.step_id AND newer.adopted_from IS NULL
                                AND newer.created_at > request.created_at)
              AND EXISTS (SELECT FROM @schema@.tool_operations op
                          WHERE op.run_id = request.run_id AND op.created_at > request.created_at
                            AND op.compensates IS NULL AND NOT @schema@.is_notice(op.tool_name, op.declaration)
                            AND (op.status IN ('dispatching', 'unknown') OR @schema@.effect_remains(op)
                                 OR @schema@.child_has_effects(op.operation_id)) OFFSET 0)));
END $$;

-- replayed_operation: returns the operation that answers a retry's call from before the request p_request, which the
-- retry keeps; or NULL. Its effect may be undone: the task function needs only its result to reach the request again.
CREATE OR REPLACE FUNCTION @schema@.replayed_operation(p_chain uuid, p_request text, p_step text, p_tool text,
    p_digest text) RETURNS text
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN (SELECT coalesce(earlier.adopted_from, earlier.operation_id)
            FROM (SELECT op.run_id, op.created_at FROM @schema@.operations_of_chain(p_chain, p_request) op
                  WHERE op.adopted_from IS NULL AND op.status = 'succeeded' ORDER BY op.created_at DESC LIMIT 1) request
            CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations op
                                WHERE op.run_id = request.run_id AND op.step_id = p_step OFFSET 0) earlier
            WHERE earlier.created_at <= request.created_at AND earlier.status = 'succeeded'
              AND earlier.tool_name = p_tool AND earlier.request_digest = p_digest
            ORDER BY earlier.effect_version DESC LIMIT 1);
END $$;

-- stopping_task: returns a task of these chains whose failed or cancelled run may still be executing, or NULL.
CREATE OR REPLACE FUNCTION @schema@.stopping_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT run.task_id FROM @schema@.runs_of_chains(p_chains) run
            WHERE run.status IN ('failed', 'cancelled')
              AND (SELECT @schema@.may_execute_now(lease)
                   FROM @schema@.worker_leases lease WHERE lease.run_id = run.run_id) LIMIT 1);
END $$;

-- executing_task: returns a task whose code must stop before the undos of these chains are sent, or NULL. If any chain
-- has undos, code without one counts too, because it may use or recreate what an earlier undo removes.
CREATE OR REPLACE FUNCTION @schema@.executing_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task text := @schema@.stopping_task(p_chains);
BEGIN
    RETURN CASE WHEN v_task IS NULL THEN NULL WHEN @schema@.any_has_undos(p_chains) THEN v_task END;
END $$;
