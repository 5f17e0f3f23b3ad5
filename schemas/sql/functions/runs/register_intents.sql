-- The ledger rows that commit_step() writes. Internal; the caller holds the locks of the runs.

-- lock_open_operations: locks the unsettled operations of the runs that may end, replace a call or detach one. Returns whether
-- there are any.
CREATE OR REPLACE FUNCTION @schema@.lock_open_operations(p_run_ids uuid[], p_finish text[], p_retry_ms bigint[],
    p_i_item integer[], p_i_version integer[], p_d_item integer[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[];
BEGIN
    FOR n IN 1 .. cardinality(p_run_ids) LOOP
        IF p_finish[n] IS NOT NULL OR p_retry_ms[n] IS NOT NULL OR n = ANY (p_d_item) THEN
            v_runs := v_runs || p_run_ids[n];
        END IF;
    END LOOP;
    IF 1 < ANY (p_i_version) THEN
        v_runs := v_runs || ARRAY(SELECT p_run_ids[u.item] FROM unnest(p_i_item, p_i_version) AS u(item, version) WHERE u.version > 1);
    END IF;
    PERFORM 1 FROM @schema@.tool_operations o
    WHERE o.run_id = ANY (v_runs) AND o.status IN ('prepared', 'dispatching', 'unknown')
    ORDER BY o.operation_id || '' FOR NO KEY UPDATE; -- an expression, so that no plan reads the whole index for its order
    RETURN FOUND;
END $$;

-- claim_intents: for each intent, the owner of its claim if it may be sent now, or NULL. The caller has seen the gate open.
-- An intent is left to claim_operations() if it waits for another operation, shares its key with an earlier run, belongs to a run
-- that ends, exceeds its tool's limits, or would overtake a higher priority. With a limit, it does not overtake its own priority
-- either. Limits by key are applied only by claim_operations().
-- Locks: tool_limits (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.claim_intents(t timestamptz, p_dispatcher text, p_commit_ids uuid[], p_write boolean[],
    p_end text[], p_priorities integer[], p_item integer[], p_operation_id text[], p_tool text[], p_external_key text[],
    p_claim_ms bigint[], p_verdict text[], p_adopted text[], p_after text[], p_max_claim_ms bigint) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_owners  text[] := array_fill(NULL::text, ARRAY[cardinality(p_item)]);
    v_tools   text[] := '{}';
    v_left    integer[]; -- by tool; NULL: no limit
    v_spent   integer[];
    v_waiting integer[]; -- by tool: the highest priority in its queue
    v_longest bigint;
    k         integer;
BEGIN
    FOR n IN 1 .. cardinality(p_item) LOOP
        CONTINUE WHEN (p_claim_ms[n] BETWEEN 1 AND p_max_claim_ms AND p_write[p_item[n]] AND p_end[p_item[n]] IS NULL
                       AND p_verdict[n] = 'new' AND p_adopted[n] IS NULL AND p_after[n] IS NULL
                       AND p_external_key[n] = p_operation_id[n] AND p_tool[n] NOT IN ('holdfast.task', 'holdfast.undo', 'holdfast.rollback')) IS NOT TRUE;
        k := array_position(v_tools, p_tool[n]);
        IF k IS NULL THEN
            v_tools := v_tools || p_tool[n];
            k := cardinality(v_tools);
            v_left[k] := @schema@.tool_allowance(ARRAY[p_tool[n]]) ->> p_tool[n];
            IF v_left[k] > 0 THEN
                v_left[k] := (SELECT CASE WHEN m.key_interval IS NULL THEN v_left[k] ELSE 0 END
                              FROM @schema@.tool_limits m WHERE m.tool_name = p_tool[n]);
            END IF;
            v_spent[k] := 0;
            v_waiting[k] := (SELECT o.priority FROM @schema@.tool_operations o
                             WHERE o.status = 'prepared' AND o.tool_name = p_tool[n] AND o.after_operation IS NULL
                               AND o.priority IS NOT NULL
                             ORDER BY o.priority DESC LIMIT 1);
        END IF;
        CONTINUE WHEN v_spent[k] >= v_left[k] OR v_waiting[k] > p_priorities[p_item[n]]
                      OR (v_left[k] IS NOT NULL AND v_waiting[k] = p_priorities[p_item[n]]);
        v_owners[n] := p_dispatcher || '/' || p_commit_ids[p_item[n]];
        v_spent[k] := v_spent[k] + 1;
        v_longest := greatest(v_longest, p_claim_ms[n]);
    END LOOP;
    IF v_longest IS NOT NULL THEN
        PERFORM @schema@.note_claim_duration(v_longest);
    END IF;
    IF 0 < ANY (v_left) THEN
        UPDATE @schema@.tool_limits m SET tokens = @schema@.bucket(m, t) - g.spent, tokens_at = t
        FROM unnest(v_tools, v_spent) AS g(tool, spent) WHERE m.tool_name = g.tool AND g.spent > 0 AND m.rate_per_s IS NOT NULL;
    END IF;
    RETURN v_owners;
END $$;

-- register_intents: stores the new intents of the items in p_write. One with an element in p_claimed starts as claim_take() would
-- leave it, and those at the positions p_held are held (held_calls.sql). Returns whether follow-ups were queued.
CREATE OR REPLACE FUNCTION @schema@.register_intents(t timestamptz, p_run_ids uuid[], p_epochs bigint[], p_revisions bigint[],
    p_commit_ids uuid[], p_write boolean[], p_priorities integer[], p_item integer[], p_operation_id text[], p_step text[],
    p_version integer[], p_tool text[], p_digest text[], p_body jsonb[], p_capability text[], p_declaration jsonb[],
    p_compensates text[], p_verdict text[], p_replaces text[], p_after text[], p_adopted text[], p_key text[],
    p_claimed text[], p_claim_ms bigint[], p_held integer[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_replaces IS NOT NULL THEN
        PERFORM @schema@.cancel_operations(t, array_agg(o.operation_id ORDER BY o.operation_id))
        FROM unnest(p_replaces) AS u(operation_id)
        CROSS JOIN LATERAL (SELECT x.operation_id, x.run_id FROM @schema@.tool_operations x
                            WHERE x.operation_id = u.operation_id OFFSET 0) o
        WHERE p_write[array_position(p_run_ids, o.run_id)];
    END IF;
    INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest, request_body,
        status, remote_id, result, settled_at, capability, declaration, retention_ms, external_key, after_operation, compensates,
        adopted_from, created_at, updated_at, run_revision, priority,
        dispatch_owner, dispatch_until, first_sent_at, escalate_at, revision, attempts, claimed_revision, claimed_attempt)
    SELECT p_operation_id[g.n], p_run_ids[p_item[g.n]], p_step[g.n], p_version[g.n], p_tool[g.n], p_digest[g.n], p_body[g.n],
           CASE WHEN a.operation_id IS NOT NULL OR p_tool[g.n] = 'holdfast.undo' THEN 'succeeded'
                WHEN g.attempt = 1 THEN 'dispatching' ELSE 'prepared' END,
           a.remote_id, a.result, CASE WHEN a.operation_id IS NOT NULL OR p_tool[g.n] = 'holdfast.undo' THEN t END,
           coalesce(p_capability[g.n], 'none'), coalesce(p_declaration[g.n], '{}'),
           trunc(@schema@.declared(p_declaration[g.n], 'retention_ms')), p_key[g.n], p_after[g.n], p_compensates[g.n],
           a.operation_id, t, t, p_revisions[p_item[g.n]] + 1, p_priorities[p_item[g.n]],
           p_claimed[g.n], g.sent_at + p_claim_ms[g.n] * interval '1 millisecond', g.sent_at,
           g.sent_at + @schema@.declared(p_declaration[g.n], 'escalate_after_ms')::float8 * interval '1 millisecond',
           coalesce(g.attempt, 0), coalesce(g.attempt, 0), g.attempt, g.attempt
    FROM (SELECT n, CASE WHEN p_claimed[n] IS NOT NULL THEN 1 END AS attempt, CASE WHEN p_claimed[n] IS NOT NULL THEN t END AS sent_at
          FROM generate_series(1, cardinality(p_item)) n WHERE p_verdict[n] = 'new' AND p_write[p_item[n]]
          ORDER BY p_operation_id[n] OFFSET 0) g
    LEFT JOIN @schema@.tool_operations a ON a.operation_id = p_adopted[g.n];
    IF num_nonnulls(VARIADIC p_claimed) > 0 THEN
        INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind, detail)
        SELECT t, p_operation_id[n], 1, p_claimed[n], 1, p_epochs[p_item[n]], 'claimed',
               jsonb_build_object('token', p_commit_ids[p_item[n]], 'until', t + p_claim_ms[n] * interval '1 millisecond')
        FROM generate_series(1, cardinality(p_item)) n WHERE p_claimed[n] IS NOT NULL;
    END IF;
    IF p_held IS NOT NULL THEN
        PERFORM @schema@.hold_calls(t, array_agg(p_operation_id[n])) FROM unnest(p_held) n;
    END IF;
    IF (p_tool && '{holdfast.task,holdfast.rollback}') IS NOT TRUE THEN
        RETURN false;
    END IF;
    PERFORM @schema@.start_requested_rollbacks(t, array_agg(p_run_ids[p_item[n]])) FROM unnest(array_positions(p_tool, 'holdfast.rollback')) n
    WHERE p_verdict[n] = 'new' AND p_adopted[n] IS NULL AND p_write[p_item[n]] HAVING count(*) > 0;
    INSERT INTO @schema@.followups (kind, subject, tenant_id)
    SELECT 'start_child', p_operation_id[n], split_part(p_operation_id[n], '/', 1) FROM generate_series(1, cardinality(p_item)) n
    WHERE p_tool[n] = 'holdfast.task' AND p_verdict[n] = 'new' AND p_adopted[n] IS NULL AND p_write[p_item[n]]
      AND (n = ANY (p_held)) IS NOT TRUE
    ORDER BY n;
    RETURN FOUND OR 'holdfast.rollback' = ANY (p_tool);
END $$;
