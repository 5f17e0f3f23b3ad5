-- An automatic rollback sends no undo past a later call that stands and has no undo: the parcel has left, so a refund
-- needs a decision. The rollback is then blocked until an operator decides, or the tool declares that it needs no undo.
-- Internal.

-- began_with_guard: returns whether a run's chain, and every chain above it, began on release 0.11.0 or later.
CREATE OR REPLACE FUNCTION @schema@.began_with_guard(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_upgraded_at timestamptz := (SELECT installation.once_since FROM @schema@.control installation);
BEGIN
    RETURN v_upgraded_at IS NULL OR NOT EXISTS (
        SELECT FROM @schema@.chain_ancestry(p_run_id) AS ancestor(chain)
        WHERE (SELECT run.created_at FROM @schema@.agent_runs run WHERE run.run_id = ancestor.chain) < v_upgraded_at);
END $$;

-- declares_no_undo: returns whether a tool's declaration says that its calls may stand when earlier work is undone.
CREATE OR REPLACE FUNCTION @schema@.declares_no_undo(p_declaration jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_declaration @> '{"needs_no_undo": true}' OR p_declaration @> '{"notice": true}'
    OR p_declaration @> '{"capability": "safe_to_repeat"}';

-- needs_no_undo: returns whether the current declaration of a tool says so.
CREATE OR REPLACE FUNCTION @schema@.needs_no_undo(p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.declares_no_undo(tool.declaration) FROM @schema@.registry tool
            WHERE tool.kind = 'tool' AND tool.name = p_tool) IS TRUE;
END $$;

-- lacks_undo: returns whether the kept effect o is a call of a tool that has no undo, and may need one.
CREATE OR REPLACE FUNCTION @schema@.lacks_undo(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.tool_name ^@ 'holdfast.' OR o.capability = 'safe_to_repeat' OR @schema@.declares_no_undo(o.declaration)
       OR o.declaration ->> 'compensate_tool' <> '' THEN
        RETURN false;
    END IF;
    RETURN NOT @schema@.needs_no_undo(o.tool_name) AND NOT EXISTS (SELECT FROM @schema@.call_undo(o));
END $$;

-- is_own_cleanup: returns whether the call o repeats an undo of its chain, or uses the tool of a compensation there.
-- The guards of compensate() deal with such a call.
CREATE OR REPLACE FUNCTION @schema@.is_own_cleanup(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := @schema@.sending_chain(o.operation_id);
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operations_of_chain(v_chain) op
                   WHERE op.declaration ->> 'compensate_tool' = o.tool_name
                     AND (op.tool_name <> 'holdfast.undo' OR op.request_digest = o.request_digest));
END $$;

-- blocking_call: returns the first of the kept effects p_kept that blocks the undo of the effect e, or NULL. That is a
-- later call of the same chain or of one above it. A child's calls do not block the undos of its parent or siblings.
CREATE OR REPLACE FUNCTION @schema@.blocking_call(e @schema@.tool_operations, p_kept @schema@.tool_operations[])
RETURNS text
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    v_began  timestamptz := @schema@.rollback_time(e);
    v_chains uuid[] := ARRAY(SELECT @schema@.chain_ancestry(e.run_id));
    v_call   @schema@.tool_operations;
BEGIN
    FOR v_call IN SELECT * FROM unnest(p_kept) kept WHERE kept.created_at > v_began
                  ORDER BY kept.created_at, kept.operation_id
    LOOP
        CONTINUE WHEN @schema@.sending_chain(v_call.operation_id) <> ALL (v_chains);
        IF @schema@.lacks_undo(v_call) AND NOT @schema@.is_own_cleanup(v_call) THEN
            RETURN v_call.operation_id;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- plan_blocker: indexes the kept effect o of a wide rollback if it can block an undo, under the kind "stands CHAIN".
CREATE OR REPLACE FUNCTION @schema@.plan_blocker(p @schema@.rollback_plans, o @schema@.tool_operations) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p.tools <> '{}' AND @schema@.lacks_undo(o)
       AND (SELECT rollback_row.guarded FROM @schema@.rollbacks rollback_row WHERE rollback_row.run_id = p.run_id) THEN
        INSERT INTO @schema@.planned_cleanups (run_id, tool, kind, at, subject)
        VALUES (p.run_id, '', 'stands ' || @schema@.sending_chain(o.operation_id), o.created_at, o.operation_id);
    END IF;
END $$;

-- planned_blocker: returns the indexed call that blocking_call() would examine first for the planned effect e.
CREATE OR REPLACE FUNCTION @schema@.planned_blocker(e @schema@.planned_effects) RETURNS @schema@.planned_cleanups
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := @schema@.sending_chain(e.operation_id);
BEGIN
    RETURN (SELECT first.entry FROM @schema@.chain_ancestry(v_chain) AS ancestor(chain)
            CROSS JOIN LATERAL (SELECT cleanup AS entry FROM @schema@.planned_cleanups cleanup
                                WHERE cleanup.run_id = e.run_id AND cleanup.tool = ''
                                  AND cleanup.kind = 'stands ' || ancestor.chain AND cleanup.at > e.began_at
                                ORDER BY cleanup.at, cleanup.subject LIMIT 1) first
            ORDER BY (first.entry).at, (first.entry).subject LIMIT 1);
END $$;

-- guard_planned_effect: applies the rule to the pending effect e of a wide rollback, and returns clear or blocked. It
-- removes the indexed calls that turn out to block nothing, and returns more after a page of them.
CREATE OR REPLACE FUNCTION @schema@.guard_planned_effect(p @schema@.rollback_plans, e @schema@.planned_effects)
RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_entry @schema@.planned_cleanups;
    v_call  @schema@.tool_operations;
BEGIN
    FOR n IN 1 .. @schema@.rollback_page() LOOP
        v_entry := @schema@.planned_blocker(e);
        IF v_entry.subject IS NULL THEN
            RETURN 'clear';
        END IF;
        SELECT * INTO v_call FROM @schema@.tool_operations op WHERE op.operation_id = v_entry.subject;
        IF v_call.compensates IS NULL AND @schema@.lacks_undo(v_call)
           AND (v_call.tool_name <> ALL (p.tools) OR NOT @schema@.is_own_cleanup(v_call)) THEN
            PERFORM @schema@.block_rollback(p.run_id, v_call.operation_id, e.call_id);
            RETURN 'blocked';
        END IF;
        DELETE FROM @schema@.planned_cleanups cleanup
        WHERE cleanup.run_id = p.run_id AND cleanup.tool = '' AND cleanup.kind = v_entry.kind
          AND cleanup.at = v_entry.at AND cleanup.subject = v_entry.subject;
    END LOOP;
    RETURN 'more';
END $$;

-- block_rollback: records that the call p_standing keeps a run's rollback from compensating the operation p_next. The
-- caller deletes the follow-up.
CREATE OR REPLACE FUNCTION @schema@.block_rollback(p_run_id uuid, p_standing text, p_next text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.blocked_rollbacks (run_id, operation_id, tool_name, undo_tool, since)
    VALUES (p_run_id, p_standing,
            (SELECT op.tool_name FROM @schema@.tool_operations op WHERE op.operation_id = p_standing),
            (SELECT op.declaration ->> 'compensate_tool' FROM @schema@.tool_operations op
             WHERE op.operation_id = p_next),
            clock_timestamp())
    ON CONFLICT (run_id) DO NOTHING;
END $$;

-- release_rollbacks: queues these blocked rollbacks again. The caller has locked their rows of blocked_rollbacks.
CREATE OR REPLACE FUNCTION @schema@.release_rollbacks(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    DELETE FROM @schema@.blocked_rollbacks blocked WHERE blocked.run_id = ANY (p_run_ids);
    UPDATE @schema@.rollbacks rollback_row SET advanced_at = clock_timestamp()
    WHERE rollback_row.run_id = ANY (p_run_ids);
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'rollback', run.run_id, run.tenant_id FROM @schema@.agent_runs run WHERE run.run_id = ANY (p_run_ids);
END $$;

-- release_for_tools: releases up to 2,000 rollbacks that calls of these tools block. Pods repeat their registration,
-- which releases the rest, and any rollback that was blocked during this transaction.
-- Locks: rows of blocked_rollbacks (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.release_for_tools(p_tools text[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    PERFORM @schema@.release_rollbacks(ARRAY(
        SELECT blocked.run_id FROM @schema@.blocked_rollbacks blocked
        WHERE blocked.tool_name = ANY (p_tools) LIMIT 2000 FOR UPDATE SKIP LOCKED));
END $$;

-- decide_rollback: makes a blocked rollback an operator's. With p_keep, it records the remaining effects as standing
-- instead of undoing them. The caller has locked its row of blocked_rollbacks.
CREATE OR REPLACE FUNCTION @schema@.decide_rollback(p_run_id uuid, p_keep boolean, p_by text, p_reason text)
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.rollbacks rollback_row SET guarded = false, keeps = p_keep, requested_by = p_by, reason = p_reason
    WHERE rollback_row.run_id = p_run_id;
    PERFORM @schema@.release_rollbacks(ARRAY[p_run_id]);
END $$;

-- lift_guards: lets nothing block the rollback of a run, which an operator has requested. That rollback would wait for
-- the blocked ones of its children, so these go on too. Locks: rows of blocked_rollbacks, then of rollbacks.
CREATE OR REPLACE FUNCTION @schema@.lift_guards(p_run_id uuid, p_by text, p_reason text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_child uuid;
BEGIN
    IF (SELECT true FROM @schema@.blocked_rollbacks blocked ORDER BY blocked.run_id LIMIT 1) THEN
        FOR v_child IN
            SELECT blocked.run_id FROM @schema@.blocked_rollbacks blocked
            WHERE blocked.run_id = ANY (ARRAY(SELECT below.run_id FROM @schema@.unstopped_runs(p_run_id, NULL) below))
            ORDER BY blocked.run_id FOR UPDATE
        LOOP
            PERFORM @schema@.decide_rollback(v_child, false, p_by, p_reason);
        END LOOP;
    END IF;
    UPDATE @schema@.rollbacks rollback_row SET guarded = false
    WHERE rollback_row.run_id = p_run_id AND rollback_row.guarded AND rollback_row.ended_at IS NULL;
END $$;

-- keep_effect: records a locked, pending operation as standing, as close_undo() does after a failed undo.
CREATE OR REPLACE FUNCTION @schema@.keep_effect(b @schema@.rollbacks, p_operation_id text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_now timestamptz := clock_timestamp();
BEGIN
    UPDATE @schema@.tool_operations op
    SET undo = 'compensate', undo_state = 'stands', settled_at = coalesce(op.settled_at, op.updated_at),
        updated_at = v_now
    WHERE op.operation_id = p_operation_id;
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    VALUES (v_now, p_operation_id, 'rollback',
            jsonb_strip_nulls(jsonb_build_object('by', b.requested_by, 'rollback_of', b.run_id))),
           (v_now, p_operation_id, 'manual',
            jsonb_build_object('verb', 'close_undo', 'who', b.requested_by, 'why', b.reason, 'undo', 'compensate',
                               'effect', 'stands'));
END $$;
