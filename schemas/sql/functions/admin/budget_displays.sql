-- What operators see of budgets. Internal.

-- budget_detail: a reason of charge_budgets() as the end of a sentence.
CREATE OR REPLACE FUNCTION @schema@.budget_detail(p_reason text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE p_reason
    WHEN 'budget_exceeded' THEN 'it exceeded the budget of its tool when it was made'
    WHEN 'budget_amount_invalid'
        THEN 'budget_of finds no amount from 0 to 2^53 - 1, the tool could read another amount or key, '
             'or a pod without that setting has encrypted the request'
    WHEN 'budget_key_missing'
        THEN 'key_by finds no key for the budget, or a pod without that setting has encrypted the request' END;

-- budget_facts: the fields that the inbox adds for a waiting call.
CREATE OR REPLACE FUNCTION @schema@.budget_facts(p_operation_id text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT jsonb_build_object('budget_reason', p.budget_reason,
                                               'budget_detail', @schema@.budget_detail(p.budget_reason))
                     FROM @schema@.pending_approvals p
                     WHERE p.operation_id = p_operation_id AND p.budget_reason IS NOT NULL), '{}')
        || coalesce((SELECT (SELECT jsonb_build_object('amount', @schema@.budget_amount(o, a))
                             FROM @schema@.approval_rules a WHERE a.tool_name = o.tool_name AND a.budget IS NOT NULL)
                     FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id), '{}');
END $$;

-- account_task: a task that an account was last charged for, since its key is only a digest. NULL once that is purged.
CREATE OR REPLACE FUNCTION @schema@.account_task(p_account uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT r.task_id FROM @schema@.agent_runs r
            WHERE r.run_id = (SELECT split_part(c.operation_ids[1], '/', 2)::uuid FROM @schema@.budget_charges c
                              WHERE c.account = p_account ORDER BY c.settled_at DESC LIMIT 1));
END $$;

-- has_own_override: whether an override for its key or its tenant applies to an account.
CREATE OR REPLACE FUNCTION @schema@.has_own_override(p_kind text, b @schema@.budget_accounts) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ((@schema@.override_of(p_kind, b.tool_name, b.tenant_id, b.account)).tenant_id <> '') IS TRUE;
END $$;

-- overridden_accounts: the accounts that have used the largest share of an override for their key or tenant. Of the
-- tenants with an override, it examines the 10,000 accounts that have used most.
CREATE OR REPLACE FUNCTION @schema@.overridden_accounts(p_tool text, p_per_key boolean, p_tenant text, p_limit integer)
RETURNS SETOF @schema@.budget_accounts
LANGUAGE plpgsql STABLE
@plan_queue@
AS $$
DECLARE
    v_kind constant text := @schema@.budget_kind(p_per_key);
BEGIN
    RETURN QUERY
    WITH overrides AS MATERIALIZED (
        SELECT o.tenant_id, o.key, o.value FROM @schema@.limit_overrides o
        WHERE o.kind = v_kind AND o.name = p_tool AND o.tenant_id <> '' AND p_tenant IN ('', o.tenant_id)
          AND o.until > statement_timestamp()
    ), accounts AS (
        SELECT x.b, o.value FROM overrides o
        CROSS JOIN LATERAL (SELECT b FROM @schema@.budget_accounts b
                            WHERE b.account = nullif(o.key, '')::uuid AND b.used > 0 OFFSET 0) x
        UNION ALL
        (SELECT b, (@schema@.override_of(v_kind, p_tool, b.tenant_id, b.account)).value FROM @schema@.budget_accounts b
         WHERE b.tool_name = p_tool AND b.per_key = p_per_key AND b.used > 0
           AND EXISTS (SELECT FROM overrides o WHERE o.key = '')
           AND b.tenant_id = ANY (ARRAY(SELECT o.tenant_id FROM overrides o WHERE o.key = ''))
         ORDER BY b.used DESC LIMIT 10000))
    SELECT (x.b).* FROM (SELECT DISTINCT * FROM accounts) x ORDER BY (x.b).used / nullif(x.value, 0) DESC LIMIT p_limit;
END $$;

-- fullest_accounts: the accounts of one kind that have used the largest share of their limit, of one tenant or all
-- (''). Those without an override of their own have one limit, so the index gives their order.
CREATE OR REPLACE FUNCTION @schema@.fullest_accounts(a @schema@.approval_rules, p_per_key boolean, p_tenant text,
    p_limit integer) RETURNS jsonb[]
LANGUAGE plpgsql STABLE
@plan_queue@
AS $$
DECLARE
    v_kind constant text := @schema@.budget_kind(p_per_key);
BEGIN
    RETURN ARRAY(
        SELECT jsonb_build_object('kind', v_kind, 'tenant_id', x.tenant_id, 'used', x.used, 'limit', x.most,
                                  'task_id', @schema@.account_task(x.account))
        FROM (SELECT y.account, y.tenant_id, y.used, m.most FROM (
                  (SELECT * FROM (SELECT * FROM @schema@.budget_accounts b
                                  WHERE b.tool_name = a.tool_name AND b.per_key = p_per_key
                                    AND p_tenant IN ('', b.tenant_id) AND b.used > 0
                                  ORDER BY b.used DESC LIMIT 10000) b
                   WHERE NOT @schema@.has_own_override(v_kind, b) LIMIT p_limit)
                  UNION ALL
                  SELECT * FROM @schema@.overridden_accounts(a.tool_name, p_per_key, p_tenant, p_limit)
                  UNION ALL -- within an hour of an upgrade, the sweep gives every account its kind
                  (SELECT * FROM @schema@.budget_accounts b
                   WHERE b.tool_name = a.tool_name AND b.per_key IS NULL AND p_tenant IN ('', b.tenant_id)
                     AND b.used > 0 AND p_per_key = (a.budget_key_by IS NOT NULL)
                   ORDER BY b.per_key, b.used DESC LIMIT p_limit)) y
              CROSS JOIN @schema@.account_limit(a, p_per_key, y.tenant_id, y.account) AS m(most)
              GROUP BY 1, 2, 3, 4
              ORDER BY y.used / nullif(m.most, 0) DESC, y.used DESC, y.tenant_id LIMIT p_limit) x
        ORDER BY x.used / nullif(x.most, 0) DESC, x.used DESC, x.tenant_id);
END $$;

-- unreported_warning: a sentence if budget_of_result found no amount in the result that the tool's fullest account has
-- counted last, otherwise NULL. A wrong pointer would leave the real costs uncounted in silence.
CREATE OR REPLACE FUNCTION @schema@.unreported_warning(a @schema@.approval_rules) RETURNS text
LANGUAGE plpgsql STABLE
@plan_queue@
AS $$
BEGIN
    RETURN (
        SELECT format('tool %s: budget_of_result = %s found no amount in the result of %s, so its reservation stands',
                      a.tool_name, a.budget_of_result, o.operation_id)
        FROM (SELECT b.account FROM @schema@.budget_accounts b
              WHERE b.tool_name = a.tool_name AND b.per_key = (a.budget_key_by IS NOT NULL)
                AND a.budget_of_result IS NOT NULL ORDER BY b.used DESC LIMIT 1) b,
             LATERAL (SELECT x.operation_ids FROM @schema@.budget_charges x
                      WHERE x.account = b.account AND x.settled_at < 'infinity' ORDER BY x.settled_at DESC LIMIT 1) c,
             LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = c.operation_ids[1] OFFSET 0) o
        WHERE o.status = 'succeeded' AND o.adopted_from IS NULL AND NOT @schema@.is_erased(o.run_id)
          AND @schema@.reported_amount(o, a.budget_of_result) IS NULL);
END $$;

-- budget_state: each budget of a tool with its fullest account, as "budgets". The other fields repeat the one that has
-- the smaller share left.
CREATE OR REPLACE FUNCTION @schema@.budget_state(a @schema@.approval_rules) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_budgets jsonb[] := ARRAY(
        SELECT jsonb_build_object('kind', @schema@.budget_kind(k.per_key), 'tenant_id', NULL, 'used', 0,
                   'limit', @schema@.account_limit(a, k.per_key, '', NULL), 'task_id', NULL,
                   'declared', @schema@.stored_budget(a, k.per_key),
                   'declared_by', @schema@.declarer_name(k.pod, 'tool', a.tool_name))
               || coalesce((@schema@.fullest_accounts(a, k.per_key, '', 1))[1], '{}')
        FROM (VALUES (false, a.total_pod), (true, a.key_pod)) AS k(per_key, pod)
        WHERE @schema@.stored_budget(a, k.per_key) IS NOT NULL ORDER BY k.per_key);
BEGIN
    RETURN (SELECT b FROM unnest(v_budgets) b
            ORDER BY (b -> 'used')::numeric / nullif((b -> 'limit')::numeric, 0) DESC LIMIT 1)
        || jsonb_build_object('budgets', v_budgets, 'period_ms', (extract(epoch FROM a.budget_period) * 1000)::bigint,
                              'warning', coalesce((SELECT min(@schema@.budget_warning(a, d.options))
                                                   FROM @schema@.running_limits('tool', a.tool_name) d),
                                                  @schema@.unreported_warning(a)));
END $$;

-- budget_use: a tool's budgets with the ten fullest accounts of each, of one tenant or all (''). NULL if it has none.
CREATE OR REPLACE FUNCTION @schema@.budget_use(p_tool text, p_tenant text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_build_object('limit', a.budget, 'key_by', a.budget_key_by,
                       'total_budget', @schema@.stored_budget(a, false), 'key_budget', @schema@.stored_budget(a, true),
                       'period_ms', (extract(epoch FROM a.budget_period) * 1000)::bigint,
                       'accounts', ARRAY(
                           SELECT unnest(@schema@.fullest_accounts(a, k.per_key, p_tenant, 10))
                           FROM (VALUES (false), (true)) AS k(per_key)
                           WHERE @schema@.stored_budget(a, k.per_key) IS NOT NULL))
            FROM @schema@.approval_rules a WHERE a.tool_name = p_tool AND a.budget IS NOT NULL);
END $$;

-- with_budgets: the tools of stats_of_operations(), with a field "budget" for each tool that has one, even an idle one.
CREATE OR REPLACE FUNCTION @schema@.with_budgets(p_tools jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE
SET enable_seqscan = on
AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.budget IS NOT NULL) THEN
        RETURN p_tools;
    END IF;
    RETURN (
        WITH waiting AS (
            SELECT (SELECT o.tool_name FROM @schema@.tool_operations o WHERE o.operation_id = p.operation_id) AS tool,
                   count(*) AS calls
            FROM @schema@.pending_approvals p WHERE p.budget_reason IS NOT NULL GROUP BY 1
        ), budgets AS (
            SELECT a.tool_name, jsonb_build_object('tool', a.tool_name, 'budget',
                       @schema@.budget_state(a) || jsonb_build_object('waiting', coalesce(w.calls, 0))) AS entry
            FROM @schema@.approval_rules a LEFT JOIN waiting w ON w.tool = a.tool_name
            WHERE a.budget IS NOT NULL)
        SELECT jsonb_agg(coalesce(e.entry, '{"prepared": 0, "dispatching": 0, "unsent": 0, "running": 0, "unknown": 0,
                             "unknown_oldest_seconds": 0, "contradicted": 0, "queued_oldest_seconds": 0,
                             "approvals_pending": 0, "approval_oldest_seconds": 0}') || coalesce(g.entry, '{}')
                         ORDER BY coalesce(g.tool_name, e.entry ->> 'tool'))
        FROM jsonb_array_elements(p_tools) AS e(entry) FULL JOIN budgets g ON g.tool_name = e.entry ->> 'tool');
END $$;
