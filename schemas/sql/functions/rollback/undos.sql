-- Undos that a task registers, and rollbacks that it requests while it runs. Internal.
-- An undo is an operation on the built-in tool holdfast.undo that succeeds when it is registered. Its request is the undo's, and its
-- declaration names the undo's tool as compensate_tool, so a rollback compensates it like any effect. The undo of a call is named
-- CALL.undo, has the call's step in its declaration, and takes the call's place in a rollback.
-- A request is an operation on holdfast.rollback. It stays `prepared` until the rollback has ended.

-- step_undo_name: the step_id under which an SDK registers the undo of this step. A name that is no identifier is shortened and hashed.
CREATE OR REPLACE FUNCTION @schema@.step_undo_name(p_step text) RETURNS text
LANGUAGE sql STABLE
RETURN CASE WHEN p_step ~ '^[A-Za-z0-9_.:-]{1,59}$' THEN p_step || '.undo'
            ELSE left(regexp_replace(p_step || '.undo', '[^A-Za-z0-9_.:-]', '_', 'g'), 39)
                 || '-' || left(encode(sha256(convert_to(p_step || '.undo', 'UTF8')), 'hex'), 24) END;

-- rollback_entries: the undos or the requests of a chain, by their index.
CREATE OR REPLACE FUNCTION @schema@.rollback_entries(p_chain uuid, p_tool text) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT x.* FROM @schema@.chain_of(p_chain) AS h(run_id)
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations o
                        WHERE o.run_id = h.run_id AND o.tool_name = p_tool
                          AND o.tool_name IN ('holdfast.undo', 'holdfast.rollback') OFFSET 0) x
$$;

CREATE OR REPLACE FUNCTION @schema@.has_undos(p_chain uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.rollback_entries(p_chain, 'holdfast.undo'));
END $$;

CREATE OR REPLACE FUNCTION @schema@.any_has_undos(p_chains uuid[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM unnest(p_chains) AS c(id) WHERE @schema@.has_undos(c.id));
END $$;

-- stalls_rollback: whether an operation needs an operator or a lookup.
CREATE OR REPLACE FUNCTION @schema@.stalls_rollback(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE o.status WHEN 'prepared' THEN o.approval = 'pending'
                         WHEN 'unknown' THEN o.capability NOT IN ('idempotency_key', 'safe_to_repeat')
                         ELSE o.undo_state IS NOT NULL AND @schema@.undo_is_open(o) END;
END $$;

-- sending_undos: the run has an unfinished rollback of its own. A parent's rollback does not count, because it can be waiting for a
-- sibling that needs this run's concurrency key. One without undos counts only while it advances by itself: release 0.3.0 waited for
-- none, so a program may rely on continuing beside one that is blocked.
CREATE OR REPLACE FUNCTION @schema@.sending_undos(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_advanced timestamptz := (SELECT b.advanced_at FROM @schema@.rollbacks b WHERE b.run_id = p_run_id AND b.ended_at IS NULL);
    v_chains   uuid[];
BEGIN
    IF v_advanced IS NULL THEN
        RETURN false;
    ELSIF @schema@.follows_plan(p_run_id) THEN
        RETURN @schema@.plan_is_sending(p_run_id, v_advanced > statement_timestamp() - interval '1 minute');
    END IF;
    v_chains := @schema@.chain_family(p_run_id);
    IF @schema@.any_has_undos(v_chains) THEN
        RETURN true;
    END IF;
    RETURN v_advanced > statement_timestamp() - interval '1 minute'
           AND NOT EXISTS (SELECT FROM @schema@.rollback_operations(v_chains) o WHERE @schema@.stalls_rollback(o));
END $$;

-- call_undo: the undo of a call, if any: the one that a rollback has chosen, or else that of the latest run with this effect.
-- A corrected call has a higher version than its undo. If an undo failed and the effect stands, that of a later run takes over.
-- A call that reuses the effect of another request may have an undo that does not fit it, so that one comes last.
CREATE OR REPLACE FUNCTION @schema@.call_undo(o @schema@.tool_operations) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT u.* FROM @schema@.same_effect(o) c
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = c.run_id AND x.step_id = c.step_id || '.undo'
                          AND x.effect_version <= c.effect_version ORDER BY x.effect_version DESC LIMIT 1) u
    WHERE u.tool_name = 'holdfast.undo' AND @schema@.undoes_call(u.declaration)
    ORDER BY coalesce(u.undo_state, 'stands') = 'stands',
             EXISTS (SELECT FROM @schema@.tool_operations s
                     WHERE s.operation_id = c.adopted_from AND (s.tool_name, s.request_digest) <> (c.tool_name, c.request_digest) OFFSET 0),
             u.created_at DESC LIMIT 1;
END $$;

-- is_part_of_undo: whether a call can be undone, or undoes another. A late attempt of it could reverse the work that follows.
CREATE OR REPLACE FUNCTION @schema@.is_part_of_undo(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN o.compensates IS NOT NULL OR coalesce(o.declaration ->> 'compensate_tool', '') <> '' OR EXISTS (SELECT FROM @schema@.call_undo(o));
END $$;

-- undone_call: for the undo of a call, that call in the same run.
CREATE OR REPLACE FUNCTION @schema@.undone_call(o @schema@.tool_operations) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.tool_operations c WHERE c.run_id = o.run_id AND c.step_id = o.declaration ->> 'call' ORDER BY c.effect_version DESC LIMIT 1
$$;

-- effect_time: when the work of an operation began. New code and retries register an undo later than that.
CREATE OR REPLACE FUNCTION @schema@.effect_time(o @schema@.tool_operations) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid;
    p       @schema@.tool_operations;
BEGIN
    IF o.tool_name <> 'holdfast.undo' OR NOT o.declaration ?| '{call,after}' THEN
        RETURN o.created_at;
    ELSIF @schema@.undoes_call(o.declaration) THEN
        RETURN (SELECT least(min(x.created_at), o.created_at) FROM @schema@.undone_call(o) c, @schema@.same_effect(c) x WHERE x.status = 'succeeded');
    END IF;
    v_chain := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id);
    SELECT * INTO p FROM @schema@.operations_of_chain(v_chain, o.declaration ->> 'after') x
    WHERE x.adopted_from IS NULL AND x.created_at < o.created_at ORDER BY x.created_at DESC LIMIT 1;
    RETURN (o.declaration ->> 'nth')::integer * interval '1 microsecond'
           + CASE WHEN FOUND THEN @schema@.effect_time(p)
                  WHEN o.declaration ->> 'after' <> '' THEN o.created_at
                  ELSE (SELECT r.created_at FROM @schema@.agent_runs r WHERE r.run_id = v_chain) END;
END $$;

-- is_bookkeeping: the operation is no effect of its own, so a retry registers it again instead of adopting it.
CREATE OR REPLACE FUNCTION @schema@.is_bookkeeping(o @schema@.tool_operations) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT o.tool_name = 'holdfast.rollback' OR (o.tool_name = 'holdfast.undo' AND @schema@.undoes_call(o.declaration))
$$;

-- rollback_requests: the requests of a chain that wait for the end of a rollback.
CREATE OR REPLACE FUNCTION @schema@.rollback_requests(p_chain uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.rollback_entries(p_chain, 'holdfast.rollback') o WHERE o.status IN ('prepared', 'unknown')
$$;

-- rollback_limit: the time up to which a rollback covers the chain's operations. A run that is still active goes on to rely on
-- what it starts after its request.
CREATE OR REPLACE FUNCTION @schema@.rollback_limit(p_chain uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT max(o.created_at) FROM @schema@.rollback_requests(p_chain) o
                     WHERE (SELECT r.status FROM @schema@.agent_runs r WHERE r.run_id = o.run_id) = 'running'), 'infinity');
END $$;

-- start_requested_rollbacks: for locked runs that have just registered a request. One in progress covers the new request too.
CREATE OR REPLACE FUNCTION @schema@.start_requested_rollbacks(p_t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.start_rollback(p_t, u.run_id, NULL, 'the task requested it')
    FROM (SELECT DISTINCT unnest(p_run_ids)) AS u(run_id)
    WHERE (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = u.run_id) IS NOT TRUE;
END $$;

-- answer_rollback_requests: settles the requests of a locked chain, and so wakes its run.
CREATE OR REPLACE FUNCTION @schema@.answer_rollback_requests(p_t timestamptz, p_chain uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids text[] := ARRAY(SELECT o.operation_id FROM @schema@.rollback_requests(p_chain) o);
BEGIN
    UPDATE @schema@.tool_operations o SET status = 'dispatching', attempts = 1, first_sent_at = p_t, priority = coalesce(o.priority, 0)
    WHERE o.operation_id = ANY (v_ids) AND o.status || '' = 'prepared'; -- by the key, not the queue's index
    PERFORM @schema@.settle_operations(p_t, v_ids, array_fill('succeeded'::text, ARRAY[cardinality(v_ids)]), NULL, NULL, NULL);
END $$;

-- requested_rewind: for a chain that has requested a rollback, the fields of the rewind entry of its next retry; otherwise NULL.
-- "undone" has the requests and the undone actions. "followed" has the requests after which a call or child had an effect that remains.
-- Only the pod sees the steps, so it decides which requests the retry keeps (schemas/messages/journal.h).
CREATE OR REPLACE FUNCTION @schema@.requested_rewind(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain    uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_requests @schema@.tool_operations[] := ARRAY(SELECT o FROM @schema@.operations_of_chain(v_chain) o WHERE o.tool_name = 'holdfast.rollback');
    v_undone   text[];
BEGIN
    IF cardinality(v_requests) = 0 THEN
        RETURN NULL;
    END IF;
    v_undone := @schema@.undone_operations(@schema@.chain_family(p_run_id));
    RETURN jsonb_build_object(
        'undone', ARRAY(SELECT (l.o).step_id
                        FROM (SELECT DISTINCT ON (o.step_id) o FROM @schema@.operations_of_chain(v_chain) o
                              WHERE NOT (o.compensates IS NOT NULL AND o.detached)
                                AND NOT @schema@.undoes_call(o.declaration)
                              ORDER BY o.step_id, o.created_at DESC OFFSET 0) l
                        WHERE CASE WHEN (l.o).status = 'succeeded' THEN NOT @schema@.effect_remains(l.o)
                                   ELSE (l.o).tool_name = 'holdfast.rollback' OR (l.o).operation_id = ANY (v_undone) END),
        'followed', ARRAY(SELECT DISTINCT q.step_id FROM unnest(v_requests) q
                          WHERE NOT EXISTS (SELECT FROM unnest(v_requests) n
                                            WHERE n.step_id = q.step_id AND n.adopted_from IS NULL AND n.created_at > q.created_at)
                            AND EXISTS (SELECT FROM @schema@.tool_operations o
                                        WHERE o.run_id = q.run_id AND o.created_at > q.created_at AND o.compensates IS NULL
                                          AND NOT @schema@.is_notice(o.tool_name, o.declaration)
                                          AND (o.status IN ('dispatching', 'unknown') OR @schema@.effect_remains(o)
                                               OR @schema@.child_has_effects(o.operation_id)) OFFSET 0)));
END $$;

-- replayed_operation: the operation that answers an intent that precedes the request p_request, which a retry keeps; or NULL.
-- Its effect may be undone. The function needs only its result to reach the request again.
CREATE OR REPLACE FUNCTION @schema@.replayed_operation(p_chain uuid, p_request text, p_step text, p_tool text, p_digest text) RETURNS text
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN (SELECT coalesce(o.adopted_from, o.operation_id)
            FROM (SELECT x.run_id, x.created_at FROM @schema@.operations_of_chain(p_chain, p_request) x
                  WHERE x.adopted_from IS NULL AND x.status = 'succeeded' ORDER BY x.created_at DESC LIMIT 1) q
            CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = q.run_id AND x.step_id = p_step OFFSET 0) o
            WHERE o.created_at <= q.created_at AND o.status = 'succeeded' AND o.tool_name = p_tool AND o.request_digest = p_digest
            ORDER BY o.effect_version DESC LIMIT 1);
END $$;

-- stopping_task: a task of these chains whose ended run may still be executing, or NULL.
CREATE OR REPLACE FUNCTION @schema@.stopping_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT r.task_id FROM @schema@.runs_of_chains(p_chains) r
            WHERE r.status IN ('failed', 'cancelled')
              AND (SELECT @schema@.may_execute(l, clock_timestamp())
                   FROM @schema@.worker_leases l WHERE l.run_id = r.run_id) LIMIT 1);
END $$;

-- executing_task: the stopping_task() if these chains have undos; otherwise NULL.
-- Code without an undo counts too, because it may use or recreate what an earlier undo removes.
CREATE OR REPLACE FUNCTION @schema@.executing_task(p_chains uuid[]) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task text := @schema@.stopping_task(p_chains);
BEGIN
    RETURN CASE WHEN v_task IS NULL THEN NULL WHEN @schema@.any_has_undos(p_chains) THEN v_task END;
END $$;
