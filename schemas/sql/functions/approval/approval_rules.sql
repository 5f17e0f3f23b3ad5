-- Which tools need approval. The requirement outlives the declaration that introduced it, so a pod or build that lacks the
-- setting cannot send a call past it.

-- declares_approval: whether a tool's declaration has approval = required. Internal.
CREATE OR REPLACE FUNCTION @schema@.declares_approval(p_declaration jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_declaration @> '{"approval": "required"}';

-- keep_approval_rules: stores the requirement of each tool that declares it. Never removes one. Internal.
CREATE OR REPLACE FUNCTION @schema@.keep_approval_rules(p_tools text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.approval_rules AS a (tool_name, timeout_ms)
    SELECT u.tool, nullif(@schema@.declared(u.declaration, 'approval_timeout_ms')::bigint, 0)
    FROM unnest(p_tools, p_declarations) AS u(tool, declaration)
    WHERE @schema@.declares_approval(u.declaration) AND u.tool <> 'holdfast.task' ORDER BY u.tool
    ON CONFLICT (tool_name) DO UPDATE
    SET timeout_ms = excluded.timeout_ms, required = true,
        review_priority = CASE WHEN a.required THEN a.review_priority ELSE excluded.review_priority END,
        review_tenant = CASE WHEN a.required THEN a.review_tenant END
    WHERE a.timeout_ms IS DISTINCT FROM excluded.timeout_ms OR NOT a.required;
END $$;

-- require_approval(p_query) → document                                  interface; worker
--
-- p_query maps tool names to declarations. A pod calls this before it claims anything; register() does the same later.
-- Returns {outcome: ok}, with {warnings} for the pod's log if there are any.
-- Errors: 22023, 25001, 54000. Locks: rows of approval_rules, in key order.
CREATE OR REPLACE FUNCTION @iface@.require_approval(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
BEGIN
    PERFORM @schema@.batch_check('require_approval', ARRAY[count(*)::integer]),
            @schema@.check_texts('require_approval', 'name', array_agg(e.key)),
            @schema@.keep_approval_rules(array_agg(e.key), array_agg(e.value)),
            @schema@.keep_budgets(array_agg(e.key), array_agg(e.value))
    FROM jsonb_each(p_query) e;
    RETURN QUERY
    SELECT jsonb_strip_nulls(jsonb_build_object('outcome', 'ok', 'warnings', jsonb_agg(w.warning)))
    FROM (SELECT (SELECT @schema@.budget_warning(a, e.value) FROM @schema@.approval_rules a WHERE a.tool_name = e.key)
          FROM jsonb_each(p_query) e) AS w(warning) WHERE w.warning IS NOT NULL;
END $$;
