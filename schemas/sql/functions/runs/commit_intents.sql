-- commit_intents: what becomes of every intent of a batch of commits. Internal, decides and writes nothing.
-- The caller holds the locks of the runs, and of the open operations of every run that registers a version above 1.
-- One row an intent, in the order given:
--   verdict    new, same (registered before, exactly so), invalid, intent_conflict, effect_in_doubt
--              intent_conflict also covers a retry that changes the request of a step that succeeded (changed_effect)
--   replaces   lower versions of the step that were not sent: cancelled with this registration. While a history may have
--              been lost they may have been sent in it, too (in doubt): the caller's cancel_operations() says so
--   after      the lower version that may have been sent and is not settled: this one waits for it (after_settled)
--   adopted    the operation of an earlier run of the submission that had this very effect
--   key        its external_key (shared_key)
-- o_problems: p_problems with the first refused intent of each item (commit_problems.sql).
-- o_ordinary: every intent is the valid first version of a new step in a run that is no retry, nor below one.
-- Tables: agent_runs, tool_operations.
DROP FUNCTION IF EXISTS @schema@.commit_intents;
CREATE OR REPLACE FUNCTION @schema@.commit_intents(p_problems jsonb[], p_run_ids uuid[], p_item integer[], p_operation_id text[],
    p_step text[], p_version integer[], p_tool text[], p_digest text[], p_body jsonb[], p_capability text[],
    p_declaration jsonb[], p_external_key text[], p_after_settled boolean[], p_compensates text[], p_max_bytes integer,
    OUT o_problems jsonb[], OUT o_ordinary boolean, OUT o_verdict text[], OUT o_replaces text[], OUT o_after text[],
    OUT o_adopted text[], OUT o_key text[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_n     integer := cardinality(p_item);
    v_times jsonb;
    v_lost  boolean := false;
    v_detail  text[];
    v_changed boolean[];
BEGIN
    o_problems := p_problems;
    o_ordinary := true;
    IF v_n = 0 THEN
        RETURN;
    END IF;
    IF 1 < ANY (p_version) THEN
        v_lost := @schema@.history_in_doubt();
    END IF;
    -- How often each step appears in one commit; two intents for a step are a mistake, whichever versions they name.
    IF v_n > 1 THEN
        SELECT jsonb_object_agg(d.item || '/' || d.step, d.times) FILTER (WHERE d.times > 1) INTO v_times
        FROM (SELECT i.item, i.step, count(*) AS times FROM unnest(p_item, p_step) AS i(item, step)
              WHERE i.step IS NOT NULL GROUP BY 1, 2) d;
    END IF;

    -- This query starts much faster than the complete one.
    o_ordinary := v_times IS NULL AND NOT EXISTS (
        SELECT FROM generate_series(1, v_n) n LEFT JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[p_item[n]]
        WHERE p_version[n] <> 1 OR p_compensates[n] IS NOT NULL OR r.prev_run_id IS NOT NULL OR r.below_retry
           OR @schema@.intent_problem(r.tenant_id, r.run_id, r.first_run_id, p_operation_id[n], p_step[n], p_version[n], p_tool[n],
                  p_digest[n], @schema@.payload_bytes(p_body[n], p_max_bytes), p_capability[n], pg_column_size(p_declaration[n]),
                  p_external_key[n], p_max_bytes) IS NOT NULL
           OR EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.run_id = r.run_id AND o.step_id = p_step[n] OFFSET 0)
           OR EXISTS (SELECT FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id[n] OFFSET 0));
    IF o_ordinary THEN
        o_verdict := array_fill('new'::text, ARRAY[v_n]);
        o_key := p_external_key;
        RETURN;
    END IF;

    SELECT array_agg(d.verdict ORDER BY d.ord), array_agg(d.changed IS NOT NULL ORDER BY d.ord),
           array_agg(CASE d.verdict
               WHEN 'invalid' THEN 'intent ' || coalesce(d.operation_id, d.ord::text) || ': ' || d.why
               WHEN 'intent_conflict' THEN CASE WHEN d.changed IS NULL
                   THEN d.operation_id || ' is registered with another run, tool or request'
                   ELSE format('step "%s" (effect_version %s) already succeeded as %s with a different request, so the new '
                               'request was not sent. Use "holdfast retry --resume" to continue from the previous checkpoint, '
                               '"holdfast retry --fresh" to repeat every effect, or a higher effect_version to repeat this step',
                               p_step[d.ord], p_version[d.ord], d.changed) END
               WHEN 'effect_in_doubt' THEN d.in_doubt || ' may have been sent and is not settled' END ORDER BY d.ord),
           array_agg(CASE WHEN d.verdict = 'new' AND d.adopted IS NULL AND d.after_settled THEN d.in_doubt END ORDER BY d.ord),
           array_agg(CASE WHEN d.verdict = 'new' THEN d.adopted END ORDER BY d.ord),
           array_agg(CASE WHEN d.verdict = 'new' THEN d.key END ORDER BY d.ord)
    INTO o_verdict, v_changed, v_detail, o_after, o_adopted, o_key
    FROM (SELECT k.ord, k.operation_id, k.after_settled, w.why, p.in_doubt, a.adopted, m.changed,
                 -- By the snapshot that found nothing to adopt: what succeeds meanwhile is met under its key.
                 CASE WHEN a.adopted IS NULL AND r.prev_run_id IS NOT NULL AND k.external_key <> k.operation_id
                      THEN @schema@.shared_key(r.first_run_id, k.step, k.version, k.tool, k.operation_id) ELSE k.external_key END AS key,
                 CASE WHEN e.operation_id IS NOT NULL AND (e.run_id <> r.run_id OR e.tool_name IS DISTINCT FROM k.tool
                           OR e.request_digest IS DISTINCT FROM k.digest) THEN 'intent_conflict'
                      WHEN w.why IS NOT NULL THEN 'invalid'
                      WHEN e.operation_id IS NOT NULL THEN 'same'
                      WHEN m.changed IS NOT NULL THEN 'intent_conflict'
                      WHEN p.in_doubt IS NOT NULL AND NOT k.after_settled AND k.compensates IS DISTINCT FROM p.in_doubt THEN 'effect_in_doubt'
                      ELSE 'new' END AS verdict
          FROM (SELECT g.n AS ord, p_item[g.n] AS item, p_operation_id[g.n] AS operation_id, p_step[g.n] AS step,
                       p_version[g.n] AS version, p_tool[g.n] AS tool, p_digest[g.n] AS digest, p_body[g.n] AS body,
                       p_capability[g.n] AS capability, p_declaration[g.n] AS declaration, p_external_key[g.n] AS external_key,
                       coalesce(p_after_settled[g.n], false) AS after_settled, p_compensates[g.n] AS compensates
                FROM generate_series(1, v_n) AS g(n) OFFSET 0) k
          LEFT JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[k.item]
          LEFT JOIN @schema@.tool_operations e ON e.operation_id = k.operation_id
          LEFT JOIN LATERAL (
              SELECT max(o.effect_version) AS newest,
                     (array_agg(o.operation_id ORDER BY o.effect_version DESC)
                         FILTER (WHERE o.effect_version < k.version
                                   AND (o.status = 'dispatching'
                                        OR (o.status = 'unknown' AND o.attempts <> o.attempts_not_sent)
                                        OR (v_lost AND o.status IN ('prepared', 'unknown')))))[1] AS in_doubt
              FROM @schema@.tool_operations o WHERE o.run_id = r.run_id AND o.step_id = k.step) p ON true
          LEFT JOIN LATERAL (SELECT coalesce(@schema@.replayed_operation(r.first_run_id, r.kept_rollback, k.step, k.tool, k.digest),
                                             @schema@.adoptable(r.run_id, r.first_run_id, k.step, k.tool, k.digest)) AS adopted
                             WHERE r.prev_run_id IS NOT NULL AND NOT r.fresh AND e.operation_id IS NULL
                               AND k.tool <> 'holdfast.undo' -- each execution of a step has its own undo
                             OFFSET 0) a ON true
          LEFT JOIN LATERAL (SELECT @schema@.changed_effect(r.run_id, r.first_run_id, k.step, k.version, k.tool, k.digest) AS changed
                             WHERE r.prev_run_id IS NOT NULL AND a.adopted IS NULL AND NOT r.fresh AND k.tool <> 'holdfast.undo') m ON true
          CROSS JOIN LATERAL (SELECT coalesce(
              @schema@.intent_problem(r.tenant_id, r.run_id, r.first_run_id, k.operation_id, k.step, k.version, k.tool, k.digest,
                  @schema@.payload_bytes(k.body, p_max_bytes), k.capability, pg_column_size(k.declaration), k.external_key,
                  p_max_bytes), CASE
              WHEN v_times ? (k.item || '/' || k.step) THEN 'the step is planned twice in one commit'
              WHEN e.operation_id IS NULL AND p.newest > k.version THEN 'the higher effect_version ' || p.newest || ' is already registered'
              WHEN k.compensates IS NOT NULL AND NOT EXISTS (
                  SELECT 1 FROM @schema@.tool_operations o
                  CROSS JOIN LATERAL (SELECT x.first_run_id FROM @schema@.agent_runs x WHERE x.run_id = o.run_id OFFSET 0) c
                  WHERE o.operation_id = k.compensates AND c.first_run_id = r.first_run_id OFFSET 0)
                  THEN 'compensates must name an operation of this submission'
              END) AS why OFFSET 0) w OFFSET 0) d;
    FOR n IN 1 .. v_n LOOP
        CONTINUE WHEN o_verdict[n] IN ('new', 'same') OR o_problems[p_item[n]] IS NOT NULL;
        o_problems[p_item[n]] := jsonb_build_object('outcome', o_verdict[n], 'detail', v_detail[n], 'code',
                                     CASE WHEN o_verdict[n] = 'intent_conflict' AND v_changed[n] THEN 'changed_request' END);
    END LOOP;

    SELECT array_agg(DISTINCT o.operation_id) INTO o_replaces
    FROM generate_series(1, v_n) AS g(n)
    -- OFFSET 0: by its key. The indexes of what is open hold the backlog of all runs.
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x
                        WHERE x.run_id = p_run_ids[p_item[g.n]] AND x.step_id = p_step[g.n] OFFSET 0) o
    WHERE o_verdict[g.n] = 'new' AND o.effect_version < p_version[g.n]
      AND (o.status = 'prepared' OR (o.status = 'unknown' AND o.attempts = o.attempts_not_sent));
END $$;

-- intent_problem: why an intent is invalid whatever the ledger holds; NULL if it is valid.
CREATE OR REPLACE FUNCTION @schema@.intent_problem(p_tenant text, p_run_id uuid, p_first_run_id uuid, p_operation_id text, p_step text,
    p_version integer, p_tool text, p_digest text, p_body_bytes integer, p_capability text, p_declaration_bytes integer,
    p_external_key text, p_max_bytes integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE
        WHEN p_operation_id IS NULL OR p_step IS NULL OR p_version IS NULL OR p_tool IS NULL OR p_digest IS NULL
             OR p_body_bytes IS NULL OR p_external_key IS NULL THEN 'a required field is missing'
        WHEN '' IN (p_step, p_tool, p_digest) THEN 'a required field is empty'
        WHEN p_version < 1 THEN 'effect_version must be positive'
        WHEN length(p_operation_id) > 200 THEN 'operation_id exceeds 200 characters'
        WHEN p_operation_id <> p_tenant || '/' || p_run_id || '/' || p_step || '/' || p_version
            THEN 'operation_id must be tenant/run/step/effect_version'
        -- Another key could meet the effect of another intent, and the remote's answer to that would count for this one.
        WHEN p_external_key NOT IN (p_operation_id,
                 p_tenant || '/' || p_first_run_id || '/' || p_step || '/' || p_version)
            THEN 'external_key must be the operation_id, or that of the submission''s first run'
        WHEN p_capability NOT IN ('idempotency_key', 'deterministic_id', 'query', 'none', 'safe_to_repeat') THEN 'unknown capability'
        WHEN p_body_bytes > p_max_bytes THEN 'the request is larger than ' || p_max_bytes || ' bytes'
        WHEN p_declaration_bytes > p_max_bytes THEN 'the declaration is larger than ' || p_max_bytes || ' bytes'
        WHEN @schema@.too_long('name', p_tool) IS NOT NULL THEN 'the tool''s ' || @schema@.too_long('name', p_tool)
    END;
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

-- changed_effect(…) → operation_id: an earlier run's remaining effect for this step and version whose tool or request differs.
-- Sending the intent would repeat that effect, for example because the request contains a timestamp. NULL: there is none.
CREATE OR REPLACE FUNCTION @schema@.changed_effect(p_run_id uuid, p_first_run_id uuid, p_step text, p_version integer,
                                                   p_tool text, p_digest text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_superseded uuid[] := @schema@.superseded_runs(p_first_run_id);
BEGIN
    RETURN (SELECT coalesce(o.adopted_from, o.operation_id)
            FROM @schema@.operations_of_chain(p_first_run_id, p_step) o
            WHERE o.run_id <> p_run_id AND (o.effect_version = p_version OR o.external_key LIKE '%/' || p_version) -- see correct.sql
              AND (o.tool_name, o.request_digest) <> (p_tool, p_digest) AND @schema@.effect_remains(o) AND o.run_id <> ALL (v_superseded)
            ORDER BY o.created_at DESC LIMIT 1);
END $$;

-- effect_remains(o): the operation succeeded, and its effect is not compensated, due for compensation or recorded as gone.
CREATE OR REPLACE FUNCTION @schema@.effect_remains(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT o.status = 'succeeded' AND NOT @schema@.is_stale_child(o)
              AND NOT @schema@.is_bookkeeping(o)
              AND @schema@.compensated_by(o) IS NULL
              AND NOT EXISTS (SELECT 1 FROM @schema@.same_effect(o) x
                              WHERE @schema@.is_to_be_undone(x) OR coalesce(x.undo_state = 'gone', false))
           );
END $$;

-- same_effect(o) → what stands for one effect: the operations that its remote knows by one key, which those of several runs are
-- with key_scope = submission, and those of later runs that adopted it, also under another step or in another task.
CREATE OR REPLACE FUNCTION @schema@.same_effect(o @schema@.tool_operations) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.adopted_from IS NOT NULL AND @schema@.sending_chain(o.adopted_from) IS NULL THEN -- the task that sent it was purged
        RETURN QUERY SELECT x.* FROM @schema@.operations_of_chain(@schema@.sending_chain(o.operation_id), o.step_id) x WHERE x.adopted_from = o.adopted_from;
        RETURN;
    ELSIF o.adopted_from IS NOT NULL THEN
        SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = o.adopted_from;
    END IF;
    RETURN QUERY SELECT * FROM @schema@.moved_names(o.operation_id);
    RETURN QUERY
    SELECT x.* FROM @schema@.agent_runs r
     CROSS JOIN unnest(@schema@.effect_steps(coalesce(o.adopted_from, o.operation_id))) AS s(step)
     CROSS JOIN LATERAL @schema@.operations_of_chain(r.first_run_id, s.step) x
     WHERE r.run_id = o.run_id AND (x.tool_name = o.tool_name OR x.adopted_from = o.operation_id) AND @schema@.remote_key(x) = @schema@.remote_key(o);
END $$;

-- remote_key(o) → the key by which the remote knows its effect. What was adopted was not sent: that of the operation that was.
CREATE OR REPLACE FUNCTION @schema@.remote_key(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE WHEN o.adopted_from IS NULL THEN o.external_key
                ELSE (SELECT a.external_key FROM @schema@.tool_operations a WHERE a.operation_id = o.adopted_from) END;
END $$;

-- later_names(o) → the operations of later runs that stand for the same effect, and may have it.
CREATE OR REPLACE FUNCTION @schema@.later_names(o @schema@.tool_operations) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    WITH RECURSIVE later(run_id, first_run_id) AS (
        SELECT r.run_id, r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = o.run_id
        UNION ALL
        SELECT n.run_id, n.first_run_id FROM later l
          CROSS JOIN LATERAL (SELECT n.run_id, n.first_run_id FROM @schema@.agent_runs n
                               WHERE n.first_run_id = l.first_run_id AND n.prev_run_id = l.run_id OFFSET 0) n)
    SELECT x.* FROM @schema@.same_effect(o) x JOIN later l ON l.run_id = x.run_id
     WHERE x.run_id <> o.run_id AND x.status NOT IN ('cancelled', 'failed_final');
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
