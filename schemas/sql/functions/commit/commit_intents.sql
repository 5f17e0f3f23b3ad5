-- What becomes of an intent of commit_step(). Internal; these functions write nothing.
-- The caller holds the lock of the run, and of its open operations if it registers a version above 1.

-- decide_intent: returns the intent with its decision filled in. p_twice: the commit has another intent for the same step.
-- STABLE gives the decision one snapshot, so an effect that succeeds meanwhile is either adopted or met under its key.
CREATE OR REPLACE FUNCTION @schema@.decide_intent(r @schema@.fenced_run, i @schema@.intent, p_twice boolean, p_max_bytes integer)
RETURNS @schema@.intent LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_invalid  text := coalesce(@schema@.intent_problem(r, i, p_max_bytes), CASE WHEN p_twice THEN 'the step is planned twice in one commit' END);
    v_known    boolean; -- the step has an operation
    v_conflict boolean; -- NULL: no operation has the intent's ID
    o          record;
BEGIN
    SELECT EXISTS (SELECT FROM @schema@.tool_operations e WHERE e.run_id = r.run_id AND e.step_id = i.step),
           (SELECT e.run_id <> r.run_id OR e.tool_name IS DISTINCT FROM i.tool OR e.request_digest IS DISTINCT FROM i.digest
            FROM @schema@.tool_operations e WHERE e.operation_id = i.operation_id),
           @schema@.declares_budget(i.declaration) OR -- request_approvals() charges it
           @schema@.declares_approval(i.declaration) OR EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.tool_name = i.tool)
    INTO v_known, v_conflict, i.needs_approval;
    i.registered := v_conflict IS NOT NULL;
    IF v_known AND NOT i.registered THEN
        FOR o IN SELECT e.operation_id, e.effect_version, e.status,
                        e.status = 'prepared' OR (e.status = 'unknown' AND e.attempts = e.attempts_not_sent) AS unsent
                 FROM @schema@.tool_operations e WHERE e.run_id = r.run_id AND e.step_id = i.step ORDER BY e.effect_version DESC
        LOOP
            IF o.effect_version > i.version THEN
                v_invalid := coalesce(v_invalid, 'the higher effect_version ' || o.effect_version || ' is already registered');
            ELSIF o.unsent THEN
                i.replaces := i.replaces || o.operation_id;
                -- Writes that a failover lost may have sent it.
                i.after := coalesce(i.after, CASE WHEN @schema@.history_in_doubt() THEN o.operation_id END);
            ELSIF o.status IN ('dispatching', 'unknown') THEN
                i.after := coalesce(i.after, o.operation_id);
            END IF;
        END LOOP;
    END IF;
    IF i.compensates IS NOT NULL THEN
        IF r.first_run_id IS DISTINCT FROM (SELECT (SELECT a.first_run_id FROM @schema@.agent_runs a WHERE a.run_id = e.run_id)
                                            FROM @schema@.tool_operations e WHERE e.operation_id = i.compensates) THEN
            v_invalid := coalesce(v_invalid, 'compensates must name an operation of this submission');
        END IF;
    END IF;

    IF v_conflict THEN
        i.problem := @schema@.commit_problem('intent_conflict', i.operation_id || ' is registered with another run, tool or request');
    ELSIF v_invalid IS NOT NULL THEN
        i.problem := @schema@.commit_problem('invalid', 'intent ' || coalesce(i.operation_id, i.ord::text) || ': ' || v_invalid);
    END IF;
    IF r.is_retry AND (v_conflict OR (v_invalid IS NULL AND NOT i.registered)) THEN
        i := @schema@.decide_retried_intent(r.run_id, i);
    END IF;
    IF i.after IS NOT NULL AND i.problem IS NULL THEN
        IF i.after_settled IS NOT TRUE AND i.compensates IS DISTINCT FROM i.after THEN
            i.problem := @schema@.commit_problem('effect_in_doubt', i.after || ' may have been sent and is not settled');
        END IF;
        i.after := CASE WHEN i.after_settled AND i.adopted IS NULL THEN i.after END;
    END IF;
    RETURN i;
END $$;

-- decide_retried_intent: a retry adopts the same effect of an earlier run.
-- If the request of a step that succeeded has changed, a notice is sent, the call of a task that replays a journal
-- is held, and any other is refused.
CREATE OR REPLACE FUNCTION @schema@.decide_retried_intent(p_run_id uuid, i @schema@.intent) RETURNS @schema@.intent
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r         record;
    v_changed text;
BEGIN
    SELECT a.run_id, a.first_run_id, a.fresh, a.kept_rollback, a.handler, a.reuses ->> i.step AS reuses
    INTO r FROM @schema@.agent_runs a WHERE a.run_id = p_run_id;
    IF NOT r.fresh AND i.tool <> 'holdfast.undo' THEN -- each execution of a step has its own undo
        i.adopted := coalesce(@schema@.replayed_operation(r.first_run_id, r.kept_rollback, i.step, i.tool, i.digest),
                              @schema@.adoptable(r.run_id, r.first_run_id, i.step, i.tool, i.digest),
                              (SELECT e.operation_id FROM @schema@.tool_operations e WHERE e.operation_id = r.reuses
                                 AND (e.tool_name = 'holdfast.task') = (i.tool = 'holdfast.task') AND @schema@.effect_remains(e)));
        IF i.tool = 'holdfast.task' AND i.adopted IS NOT NULL THEN
            -- The result of a detached child is not its output. After such a change, start_children() finds the same task.
            i.adopted := (SELECT o.operation_id FROM @schema@.tool_operations o WHERE o.operation_id = i.adopted
                          AND @schema@.is_spawn(o.declaration) = coalesce(@schema@.is_spawn(i.declaration), false));
        END IF;
        IF i.adopted IS NOT NULL AND NOT i.registered THEN
            RETURN i;
        END IF;
        v_changed := @schema@.changed_effect(r.run_id, r.first_run_id, i.step, i.version, i.tool, i.digest);
    END IF;
    IF v_changed IS NOT NULL
       AND (i.registered OR NOT (@schema@.replays_journal(p_run_id) OR @schema@.is_notice(i.tool, i.declaration))) THEN
        i.problem := jsonb_build_object('outcome', 'intent_conflict', 'code', 'changed_request', 'detail',
            format('step "%s" (effect_version %s) already succeeded as %s with a different request or tool, so the new '
                   'request was not sent. Restore the earlier call and retry, or use "holdfast retry --resume" to continue from the previous checkpoint. '
                   'A higher effect_version makes this effect happen twice, and "holdfast retry --fresh" does that to every effect',
                   i.step, i.version, v_changed));
    ELSIF i.external_key <> i.operation_id THEN
        i.external_key := @schema@.shared_key(r.first_run_id, i.step, i.version, i.tool, i.operation_id);
    END IF;
    RETURN i;
END $$;

-- intent_problem: why an intent is invalid whatever the ledger holds; NULL if it is valid.
CREATE OR REPLACE FUNCTION @schema@.intent_problem(r @schema@.fenced_run, i @schema@.intent, p_max_bytes integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE
        WHEN num_nulls(i.operation_id, i.step, i.version, i.tool, i.digest, i.body_bytes, i.external_key) > 0 THEN 'a required field is missing'
        WHEN '' IN (i.step, i.tool, i.digest) THEN 'a required field is empty'
        WHEN i.version < 1 THEN 'effect_version must be positive'
        WHEN length(i.operation_id) > 200 THEN 'operation_id exceeds 200 characters'
        WHEN i.operation_id <> concat_ws('/', r.tenant_id, r.run_id, i.step, i.version)
            THEN 'operation_id must be tenant/run/step/effect_version'
        -- Another key could meet the effect of another intent, and the remote's answer to that would count for this one.
        WHEN i.external_key <> i.operation_id AND i.external_key <> concat_ws('/', r.tenant_id, r.first_run_id, i.step, i.version)
            THEN 'external_key must be the operation_id, or that of the submission''s first run'
        WHEN i.capability NOT IN ('idempotency_key', 'deterministic_id', 'query', 'none', 'safe_to_repeat') THEN 'unknown capability'
        WHEN i.body_bytes > p_max_bytes THEN format('the request is larger than %s bytes', p_max_bytes)
        WHEN pg_column_size(i.declaration) > p_max_bytes THEN format('the declaration is larger than %s bytes', p_max_bytes)
        WHEN i.declaration ? 'has_undo' AND NOT @schema@.is_event(i.tool, i.declaration)
            THEN 'only a child that is an entity can have an undo; a rollback sends the undos that another child registers itself'
        WHEN i.tool = 'holdfast.undo' AND @schema@.undo_entity(i.declaration ->> 'compensate_tool') IS NOT NULL
             AND NOT @schema@.is_entity(@schema@.undo_entity(i.declaration ->> 'compensate_tool')) THEN 'an undo must be a tool or an entity'
        ELSE 'the tool''s ' || @schema@.too_long('name', i.tool) END;
END $$;

-- adoptable(…) → operation_id: the effect of an earlier run of the same submission that answers this intent: the same
-- step, tool and request, succeeded; under the name of no run that adopted it compensated, about to be, or gone by a person's
-- word; not replaced by a higher version that may have had its effect. compensate() and close_undo() lock the runs of the
-- submission, and refuse what a run that goes on, or has succeeded, has adopted.
CREATE OR REPLACE FUNCTION @schema@.adoptable(p_run_id uuid, p_first_run_id uuid, p_step text, p_tool text, p_digest text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_superseded uuid[] := @schema@.superseded_runs(p_first_run_id);
BEGIN
    RETURN (SELECT coalesce(o.adopted_from, o.operation_id) -- the original, which may have had another step
            FROM @schema@.operations_of_chain(p_first_run_id, p_step) o
            WHERE o.run_id <> p_run_id AND o.tool_name = p_tool AND o.request_digest = p_digest
              AND o.status = 'succeeded'
              AND o.run_id <> ALL (v_superseded)
              AND @schema@.effect_remains(o)
              AND NOT EXISTS (SELECT 1 FROM @schema@.operations_of_chain(p_first_run_id, p_step) n
                              WHERE n.effect_version > o.effect_version AND n.run_id <> ALL (v_superseded)
                                AND n.status NOT IN ('cancelled', 'failed_final'))
            ORDER BY o.created_at DESC LIMIT 1);
END $$;

-- shared_key(…) → external_key: of an intent with key_scope = submission. The key under which an earlier run may have had this
-- very effect, or still may, and nobody knows: the remote answers what became of it. Else its own: under a key that was refused,
-- has succeeded, or was cancelled at the remote, the old answer would be repeated, and nothing would happen.
-- The first such key: an effect that audit_adopt() found was sent under that of the run before.
CREATE OR REPLACE FUNCTION @schema@.shared_key(p_first_run_id uuid, p_step text, p_version integer, p_tool text,
                                               p_operation_id text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT x.external_key FROM @schema@.operations_of_chain(p_first_run_id, p_step) x
          WHERE x.effect_version = p_version AND x.tool_name IN (p_tool, '') -- '': audit_adopt() may not know it
            AND (x.status = 'dispatching' OR (x.status = 'unknown' AND (x.attempts <> x.attempts_not_sent OR x.detached)))
            AND NOT EXISTS (SELECT FROM @schema@.operations_of_chain(p_first_run_id, p_step) y
                             WHERE y.external_key = x.external_key
                               AND ((y.status = 'succeeded' AND y.adopted_from IS NULL)
                                    OR (y.undo = 'remote_cancel' AND y.undo_state = 'registered')))
          ORDER BY x.created_at LIMIT 1), p_operation_id);
END $$;

-- awaits_own_calls: whether a batch waits for exactly the calls that it registers. An undo is no call: it is stored as
-- settled, so a wait for it would be over.
CREATE OR REPLACE FUNCTION @schema@.awaits_own_calls(p_w_item integer[], p_w_operation_id text[], p_i_item integer[],
    p_i_operation_id text[], p_i_tool text[]) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    w integer := 0;
BEGIN
    FOR n IN 1 .. cardinality(p_i_item) LOOP
        CONTINUE WHEN p_i_tool[n] = 'holdfast.undo';
        w := w + 1;
        IF (p_w_item[w] = p_i_item[n] AND p_w_operation_id[w] = p_i_operation_id[n]) IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN w = cardinality(p_w_item);
END $$;

-- decide_intents: decide_intent() for each intent of an item that has passed the fence and has no problem yet.
-- o_retries: an intent belongs to a retry, or to a run below one. o_known: a call may have a result already.
CREATE OR REPLACE FUNCTION @schema@.decide_intents(p_runs @schema@.fenced_run[], INOUT p_problems jsonb[], p_i_item integer[],
    p_i_operation_id text[], p_i_step text[], p_i_version integer[], p_i_tool text[], p_i_digest text[], p_i_body jsonb[],
    p_i_capability text[], p_i_declaration jsonb[], p_i_external_key text[], p_i_after_settled boolean[], p_i_compensates text[],
    p_i_claim_ms bigint[], p_max_body_bytes integer, OUT o_intents @schema@.intent[], OUT o_retries boolean, OUT o_known boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_twice jsonb; -- has the key item/step for each step with several intents
    f       @schema@.fenced_run;
    i       @schema@.intent;
BEGIN
    IF cardinality(p_i_item) > 1 THEN
        SELECT jsonb_object_agg(d.key, true) INTO v_twice
        FROM (SELECT concat(u.item, '/', u.step) FROM unnest(p_i_item, p_i_step) AS u(item, step) GROUP BY 1 HAVING count(*) > 1) AS d(key);
    END IF;
    FOR n IN 1 .. cardinality(p_i_item) LOOP
        f := p_runs[p_i_item[n]];
        CONTINUE WHEN f.outcome IS NOT NULL OR p_problems[p_i_item[n]] IS NOT NULL;
        i := @schema@.decide_intent(f, ROW(n, p_i_item[n], p_i_operation_id[n], p_i_step[n], p_i_version[n], p_i_tool[n], p_i_digest[n],
            @schema@.payload_bytes(p_i_body[n], p_max_body_bytes), coalesce(p_i_capability[n], 'none'), coalesce(p_i_declaration[n], '{}'),
            p_i_external_key[n], p_i_after_settled[n], p_i_compensates[n], p_i_claim_ms[n], NULL, NULL, NULL, NULL, NULL, NULL),
            v_twice ? concat(p_i_item[n], '/', p_i_step[n]), p_max_body_bytes);
        p_problems[i.item] := i.problem;
        o_intents := o_intents || i;
        o_retries := o_retries OR f.is_retry OR f.below_retry;
        o_known := o_known OR o_retries OR i.registered;
    END LOOP;
END $$;
