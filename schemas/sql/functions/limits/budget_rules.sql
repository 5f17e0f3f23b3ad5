-- Which budgets a tool has: a total for each tenant, a budget for each key, or both. Internal.

-- stored_budget: the declared value that is in force; NULL if the tool has no budget of this kind.
CREATE OR REPLACE FUNCTION @schema@.stored_budget(a @schema@.approval_rules, p_per_key boolean) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_per_key = (a.budget_key_by IS NOT NULL) THEN a.budget WHEN NOT p_per_key THEN a.total_budget END;

-- budget_kind: the name of a budget in overrides and displays.
CREATE OR REPLACE FUNCTION @schema@.budget_kind(p_per_key boolean) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_per_key THEN 'key_budget' ELSE 'total_budget' END;

-- keeps_total: whether the declaration's option `budget` is the total although it has key_by, because key_by has come
-- with a rate limit and may be meant only for that.
CREATE OR REPLACE FUNCTION @schema@.keeps_total(a @schema@.approval_rules, p_declaration jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_declaration ?& '{budget,key_by,key_rate_limit}' AND NOT p_declaration ? 'key_budget'
       AND @schema@.stored_budget(a, false) IS NOT NULL AND a.was_per_key IS NOT TRUE;

-- budget_warning: what the declaration leaves open, or NULL.
CREATE OR REPLACE FUNCTION @schema@.budget_warning(a @schema@.approval_rules, p_declaration jsonb) RETURNS text
LANGUAGE sql STABLE
RETURN CASE WHEN @schema@.keeps_total(a, p_declaration) THEN format(
    'the budget of tool %s remains a total for each tenant, because key_by was added with key_rate_limit; '
    'rename budget to total_budget to confirm that, or to key_budget for a budget for each key', a.tool_name) END;

-- declared_budget: a declaration's value for one kind of budget, or NULL.
CREATE OR REPLACE FUNCTION @schema@.declared_budget(a @schema@.approval_rules, p_declaration jsonb, p_per_key boolean)
RETURNS bigint LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_option text := @schema@.budget_kind(p_per_key);
BEGIN
    IF NOT p_declaration ? v_option AND p_per_key = (p_declaration ? 'key_by' AND NOT p_declaration ? 'key_budget'
                                                     AND NOT @schema@.keeps_total(a, p_declaration)) THEN
        v_option := 'budget';
    END IF;
    RETURN CASE WHEN @schema@.declared(p_declaration, v_option) > 0 AND (p_declaration ? 'key_by' OR NOT p_per_key)
                THEN (p_declaration -> v_option)::bigint END;
END $$;

-- choose_budgets: stores the budgets that running pods declare for a tool. p_starting is the declaration of a pod that
-- has not registered yet, or NULL. The newest declaration decides the period and the selectors, and the lowest value
-- among those that agree with it applies. budget_of is never removed: without it, 1,000 cents would allow 1,000 calls.
-- Locks: the tool's row of approval_rules.
CREATE OR REPLACE FUNCTION @schema@.choose_budgets(p_tool text, p_starting jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_all    @schema@.limit_declarations[];
    v_newest jsonb;
    v_total  record;
    v_key    record;
    a        @schema@.approval_rules;
    n        @schema@.approval_rules; -- a with the new values
BEGIN
    INSERT INTO @schema@.approval_rules (tool_name, required) VALUES (p_tool, false) ON CONFLICT DO NOTHING;
    SELECT * INTO a FROM @schema@.approval_rules x WHERE x.tool_name = p_tool FOR NO KEY UPDATE;
    v_all := ARRAY(SELECT d FROM @schema@.running_limits('tool', p_tool) d ORDER BY d.since DESC, d.pod);
    IF p_starting IS NOT NULL THEN
        v_all := ROW('tool', p_tool, NULL, p_starting, 'infinity', NULL)::@schema@.limit_declarations || v_all;
    END IF;
    v_newest := v_all[1].options;
    v_all := ARRAY(SELECT d FROM unnest(v_all) d
                   WHERE (d.options -> 'budget_of', d.options -> 'budget_period_ms')
                         IS NOT DISTINCT FROM (v_newest -> 'budget_of', v_newest -> 'budget_period_ms'));
    SELECT x.value, x.pod INTO v_total
    FROM (SELECT d.pod, @schema@.declared_budget(a, d.options, false) AS value FROM unnest(v_all) d) x
    WHERE x.value IS NOT NULL ORDER BY x.value, x.pod LIMIT 1;
    SELECT x.value, x.pod, x.key_by INTO v_key
    FROM (SELECT d.pod, d.since, d.options ->> 'key_by' AS key_by, @schema@.declared_budget(a, d.options, true) AS value
          FROM unnest(v_all) d) x
    WHERE x.value IS NOT NULL ORDER BY max(x.since) OVER (PARTITION BY x.key_by) DESC, x.value, x.pod LIMIT 1;
    IF v_total.value IS NULL AND v_key.value IS NULL THEN
        DELETE FROM @schema@.approval_rules x WHERE x.tool_name = p_tool AND x.budget IS NULL AND NOT x.required;
        RETURN;
    ELSIF v_total.value IS NULL AND @schema@.is_overridden('total_budget', p_tool) THEN
        SELECT @schema@.stored_budget(a, false) AS value, a.total_pod AS pod INTO v_total;
    ELSIF v_key.value IS NULL AND @schema@.is_overridden('key_budget', p_tool) THEN
        SELECT @schema@.stored_budget(a, true) AS value, a.key_pod AS pod, a.budget_key_by AS key_by INTO v_key;
    END IF;

    n := a;
    n.budget := coalesce(v_key.value, v_total.value);
    n.total_budget := CASE WHEN v_key.value IS NOT NULL THEN v_total.value END;
    n.was_per_key := n.total_budget IS NOT NULL AND a.budget_key_by IS NOT NULL
                     AND (a.total_budget IS NULL OR a.was_per_key);
    n.budget_key_by := v_key.key_by;
    n.total_pod := v_total.pod;
    n.key_pod := v_key.pod;
    n.budget_of := coalesce(v_newest ->> 'budget_of', a.budget_of);
    n.budget_default := v_newest ->> 'budget_default';
    n.budget_of_result := (SELECT d.options ->> 'budget_of_result' FROM unnest(v_all) d
                           WHERE d.options ? 'budget_of_result' ORDER BY d.since DESC LIMIT 1);
    n.budget_period := interval '1 ms' * coalesce(@schema@.declared(v_newest, 'budget_period_ms'), 86400000)::float8;
    n.timeout_ms := nullif(@schema@.declared(v_newest, 'approval_timeout_ms')::bigint, 0);
    UPDATE @schema@.approval_rules x
    SET budget = n.budget, total_budget = n.total_budget, was_per_key = n.was_per_key, budget_key_by = n.budget_key_by,
        total_pod = n.total_pod, key_pod = n.key_pod, budget_of = n.budget_of, budget_default = n.budget_default,
        budget_of_result = n.budget_of_result, budget_period = n.budget_period, timeout_ms = n.timeout_ms
    WHERE x.tool_name = p_tool AND n IS DISTINCT FROM a;
END $$;

-- keep_budgets: applies the budgets in declarations that no pod has registered yet.
CREATE OR REPLACE FUNCTION @schema@.keep_budgets(p_tools text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.choose_budgets(u.tool, u.declared) FROM unnest(p_tools, p_declarations) AS u(tool, declared)
    WHERE @schema@.declares_budget(u.declared) AND NOT starts_with(u.tool, 'holdfast.') ORDER BY u.tool;
END $$;

-- account_limit: the limit of an account, with its override.
CREATE OR REPLACE FUNCTION @schema@.account_limit(a @schema@.approval_rules, p_per_key boolean, p_tenant text,
    p_account uuid) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((@schema@.override_of(@schema@.budget_kind(p_per_key), a.tool_name, p_tenant, p_account)).value,
                    @schema@.stored_budget(a, p_per_key));
END $$;
