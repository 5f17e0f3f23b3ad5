-- Budgets. A call is charged to the account of its tenant and key before it can be claimed. Internal.
-- Settling a call touches no account, so other tools pay nothing. review_account() reads the outcomes later, which can
-- only overstate what is used, and always does so before a call is made to wait.

-- keep_budgets: stores the budget of each tool that declares one. Never removes one, nor its budget_of: without that,
-- a limit of 1,000 cents would allow 1,000 calls.
CREATE OR REPLACE FUNCTION @schema@.keep_budgets(p_tools text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.approval_rules AS a (tool_name, required, timeout_ms, budget, budget_of, budget_key_by,
                                              budget_period)
    SELECT u.tool, false, nullif(@schema@.declared(u.declared, 'approval_timeout_ms')::bigint, 0),
           (u.declared -> 'budget')::bigint, u.declared ->> 'budget_of', u.declared ->> 'key_by',
           interval '1 millisecond' * coalesce(@schema@.declared(u.declared, 'budget_period_ms'), 86400000)::float8
    FROM unnest(p_tools, p_declarations) AS u(tool, declared)
    WHERE @schema@.declared(u.declared, 'budget') > 0 AND NOT starts_with(u.tool, 'holdfast.') ORDER BY u.tool
    ON CONFLICT (tool_name) DO UPDATE
    SET timeout_ms = excluded.timeout_ms, budget = excluded.budget,
        budget_of = coalesce(excluded.budget_of, a.budget_of),
        budget_key_by = excluded.budget_key_by, budget_period = excluded.budget_period
    WHERE (a.timeout_ms, a.budget, a.budget_of, a.budget_key_by, a.budget_period) IS DISTINCT FROM
          (excluded.timeout_ms, excluded.budget, coalesce(excluded.budget_of, a.budget_of), excluded.budget_key_by,
           excluded.budget_period);
END $$;

-- request_field: the value at a JSON pointer. An encrypted request has none.
CREATE OR REPLACE FUNCTION @schema@.request_field(p_request jsonb, p_pointer text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN p_request #> ARRAY(SELECT replace(replace(u.name, '~1', '/'), '~0', '~')
                              FROM unnest((string_to_array(p_pointer, '/'))[2:]) WITH ORDINALITY AS u(name, n)
                              ORDER BY u.n);
END $$;

-- budget_amount: what a call counts; NULL if that is unknown. The pod selects the amount, because the request may be
-- encrypted. The request is read here if the pod had another budget_of, or none.
CREATE OR REPLACE FUNCTION @schema@.budget_amount(o @schema@.tool_operations, a @schema@.approval_rules) RETURNS numeric
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_value jsonb := CASE WHEN a.budget_of IS NULL THEN '1'
                          WHEN a.budget_of = o.declaration ->> 'budget_of' AND o.declaration ? 'budget_amount'
                              THEN o.declaration -> 'budget_amount'
                          ELSE @schema@.request_field(o.request_body, a.budget_of) END;
BEGIN
    IF jsonb_typeof(v_value) = 'number' THEN -- a service may round a larger one
        RETURN CASE WHEN v_value::numeric BETWEEN 0 AND 9007199254740991 THEN v_value::numeric END;
    END IF;
    RETURN NULL;
END $$;

-- budget_key: the digest of a call's key, as rate_key_declare() makes it; '' without key_by; NULL if it is unknown.
CREATE OR REPLACE FUNCTION @schema@.budget_key(o @schema@.tool_operations, a @schema@.approval_rules) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_value jsonb;
BEGIN
    IF a.budget_key_by IS NULL THEN
        RETURN '';
    ELSIF a.budget_key_by = o.declaration ->> 'key_by' AND o.declaration ? 'rate_key' THEN
        RETURN o.declaration ->> 'rate_key';
    END IF;
    v_value := @schema@.request_field(o.request_body, a.budget_key_by);
    -- The pod may spell other values differently.
    RETURN CASE WHEN jsonb_typeof(v_value) = 'string' OR v_value::text ~ '^(-?[0-9]{1,15}|true|false)$'
                THEN 'sha256:' || encode(sha256(convert_to(v_value #>> '{}', 'UTF8')), 'hex') END;
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_charged(p_operation_id text, p_external_key text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.budget_charges c
                   WHERE c.external_key = p_external_key AND p_operation_id = ANY (c.operation_ids));
END $$;

-- had_no_effect: whether a settled call is known not to have acted. A safe_to_repeat call also fails when its attempts
-- are used up, whatever they did. An operator's latest correction overrides a success.
CREATE OR REPLACE FUNCTION @schema@.had_no_effect(o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.status <> 'succeeded' THEN
        RETURN o.capability <> 'safe_to_repeat' OR o.attempts = o.attempts_not_sent;
    END IF;
    RETURN o.adopted_from IS NOT NULL OR (o.undo_state = 'gone' AND (
        SELECT e.detail ->> 'verdict' = 'failed_final' FROM @schema@.operation_evidence e
        WHERE e.operation_id = o.operation_id AND e.detail ->> 'verb' = 'correct'
        ORDER BY e.evidence_id DESC LIMIT 1)) IS TRUE;
END $$;

-- review_account: deletes the charges of a locked account that no longer count, and returns what is used then.
-- A call that was purged before its outcome was read counts as an effect of this moment.
CREATE OR REPLACE FUNCTION @schema@.review_account(t timestamptz, p_account uuid, p_period interval) RETURNS numeric
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_freed numeric;
    v_used  numeric;
BEGIN
    UPDATE @schema@.budget_charges c SET settled_at = s.at
    FROM @schema@.budget_charges x CROSS JOIN LATERAL (
        SELECT max(CASE WHEN (r.o).operation_id IS NULL THEN t
                        WHEN (r.o).status IN ('prepared', 'dispatching', 'unknown') THEN 'infinity'
                        WHEN @schema@.had_no_effect(r.o) THEN '-infinity'
                        ELSE coalesce((r.o).settled_at, (r.o).updated_at) END) AS at
        FROM (SELECT (SELECT y FROM @schema@.tool_operations y WHERE y.operation_id = u.id) AS o
              FROM unnest(x.operation_ids) AS u(id) OFFSET 0) r) s
    WHERE x.account = p_account AND x.settled_at IS NULL AND s.at < 'infinity'
      AND c.external_key = x.external_key AND c.account = x.account;
    WITH freed AS (DELETE FROM @schema@.budget_charges c WHERE c.account = p_account AND c.settled_at <= t - p_period
                   RETURNING c.amount)
    SELECT coalesce(sum(f.amount), 0) INTO v_freed FROM freed f;
    UPDATE @schema@.budget_accounts b SET used = b.used - v_freed WHERE b.account = p_account
    RETURNING b.used INTO v_used;
    RETURN v_used;
END $$;

-- charge_budgets: charges those of these locked calls whose tool has a budget, in array order. Returns the calls that
-- must wait instead, as {operation_id: reason}. With p_approved none waits, and an unknown amount counts as 0.
-- Calls that the service knows by one key share a charge, of their highest amount.
-- Locks: budget_accounts, in key order.
CREATE OR REPLACE FUNCTION @schema@.charge_budgets(t timestamptz, p_operation_ids text[], p_approved boolean)
RETURNS jsonb LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_waiting  text[] := '{}';
    v_reasons  text[] := '{}';
    v_reason   text;
    v_account  uuid;
    v_used     numeric;
    v_more     numeric;
    v_reviewed boolean;
    x          record;
BEGIN
    FOR x IN SELECT (r.o).operation_id, (r.o).external_key, (r.o).tool_name, k.tenant_id, k.key, (r.a).budget,
                    (r.a).budget_period, @schema@.budget_amount(r.o, r.a) AS amount,
                    left(encode(sha256(convert_to(concat_ws('/', k.tenant_id, (r.o).tool_name, k.key), 'UTF8')), 'hex'),
                         32)::uuid AS account
             FROM unnest(p_operation_ids) WITH ORDINALITY AS u(id, n)
             CROSS JOIN LATERAL (SELECT y AS o, (SELECT z FROM @schema@.approval_rules z
                                                 WHERE z.tool_name = y.tool_name) AS a
                                 FROM @schema@.tool_operations y WHERE y.operation_id = u.id OFFSET 0) r
             CROSS JOIN LATERAL (SELECT split_part(u.id, '/', 1), @schema@.budget_key(r.o, r.a) OFFSET 0)
                 AS k(tenant_id, key)
             WHERE (r.a).budget IS NOT NULL AND NOT @schema@.is_charged(u.id, (r.o).external_key)
             ORDER BY account, u.n
    LOOP
        v_reason := CASE WHEN p_approved THEN NULL WHEN x.amount IS NULL THEN 'budget_amount_invalid'
                         WHEN x.key IS NULL THEN 'budget_key_missing' END;
        IF v_reason IS NULL AND x.account IS DISTINCT FROM v_account THEN
            v_account := x.account;
            v_reviewed := false;
            INSERT INTO @schema@.budget_accounts AS b (account, tool_name, tenant_id, used, check_at)
            VALUES (v_account, x.tool_name, x.tenant_id, 0, t + interval '5 seconds')
            ON CONFLICT (account) DO UPDATE SET check_at = least(b.check_at, excluded.check_at);
            SELECT b.used INTO v_used FROM @schema@.budget_accounts b WHERE b.account = v_account;
        END IF;
        WHILE v_reason IS NULL LOOP
            v_more := greatest(0, x.amount - coalesce((SELECT c.amount FROM @schema@.budget_charges c
                                                       WHERE c.external_key = x.external_key
                                                         AND c.account = v_account), 0));
            EXIT WHEN p_approved OR v_more = 0 OR v_used + v_more <= x.budget;
            IF v_reviewed THEN
                v_reason := 'budget_exceeded';
            ELSE
                v_used := @schema@.review_account(t, v_account, x.budget_period);
                v_reviewed := true;
            END IF;
        END LOOP;
        IF v_reason IS NOT NULL THEN
            v_waiting := v_waiting || x.operation_id;
            v_reasons := v_reasons || v_reason;
            CONTINUE;
        END IF;
        INSERT INTO @schema@.budget_charges AS c (external_key, account, operation_ids, amount)
        VALUES (x.external_key, v_account, ARRAY[x.operation_id], v_more)
        ON CONFLICT (external_key, account) DO UPDATE
        SET operation_ids = c.operation_ids || x.operation_id, amount = c.amount + v_more, settled_at = NULL;
        UPDATE @schema@.budget_accounts b SET used = b.used + v_more WHERE b.account = v_account;
        v_used := v_used + v_more;
    END LOOP;
    RETURN jsonb_object(v_waiting, v_reasons);
END $$;

-- correct_charge: after an operator has corrected the outcome of a locked call. p_effect: the operation that now stands
-- for its effect, or NULL if it had none. Locks: one row of budget_accounts.
CREATE OR REPLACE FUNCTION @schema@.correct_charge(t timestamptz, o @schema@.tool_operations, p_effect text)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.budget_accounts b SET check_at = t
    WHERE b.account = ANY (ARRAY(SELECT c.account FROM @schema@.budget_charges c
                                 WHERE c.external_key = o.external_key));
    UPDATE @schema@.budget_charges c SET settled_at = NULL WHERE c.external_key = o.external_key;
    PERFORM @schema@.charge_budgets(t, ARRAY[p_effect], true) WHERE p_effect IS NOT NULL;
END $$;

-- sweep_budgets: keeps `used` current for the gauge, and deletes empty accounts. The charges of a lifted budget end
-- when their calls are settled. Locks: budget_accounts (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.sweep_budgets(t timestamptz, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_period interval;
    v_next   timestamptz;
    b        @schema@.budget_accounts;
BEGIN
    FOR b IN SELECT * FROM @schema@.budget_accounts x WHERE x.check_at <= t
             ORDER BY x.check_at LIMIT p_limit FOR UPDATE SKIP LOCKED
    LOOP
        v_period := coalesce((SELECT a.budget_period FROM @schema@.approval_rules a WHERE a.tool_name = b.tool_name),
                             '0');
        PERFORM @schema@.review_account(t, b.account, v_period);
        v_next := coalesce(
            (SELECT t FROM @schema@.budget_charges c WHERE c.account = b.account AND c.settled_at IS NULL LIMIT 1),
            (SELECT min(c.settled_at) + v_period FROM @schema@.budget_charges c WHERE c.account = b.account));
        IF v_next IS NULL THEN
            DELETE FROM @schema@.budget_accounts x WHERE x.account = b.account;
        ELSE -- within an hour, in case the period is shortened
            UPDATE @schema@.budget_accounts x
            SET check_at = least(greatest(v_next, t + interval '5 seconds'), t + interval '1 hour')
            WHERE x.account = b.account;
        END IF;
    END LOOP;
END $$;

-- budget_detail: a reason of charge_budgets() as the end of a sentence.
CREATE OR REPLACE FUNCTION @schema@.budget_detail(p_reason text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE p_reason
    WHEN 'budget_exceeded' THEN 'it exceeded the budget of its tool when it was made'
    WHEN 'budget_amount_invalid'
        THEN 'budget_of finds no number from 0 to 2^53 - 1, or a pod without that setting has encrypted the request'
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
            SELECT a.tool_name, jsonb_build_object('tool', a.tool_name, 'budget', jsonb_build_object(
                       'limit', a.budget, 'period_ms', (extract(epoch FROM a.budget_period) * 1000)::bigint,
                       'used', coalesce(b.used, 0), 'tenant_id', b.tenant_id, 'waiting', coalesce(w.calls, 0),
                       'task_id', @schema@.account_task(b.account))) AS entry
            FROM @schema@.approval_rules a
            LEFT JOIN waiting w ON w.tool = a.tool_name
            LEFT JOIN LATERAL (SELECT x.used, x.tenant_id, x.account FROM @schema@.budget_accounts x
                               WHERE x.tool_name = a.tool_name ORDER BY x.used DESC LIMIT 1) b ON true
            WHERE a.budget IS NOT NULL)
        SELECT jsonb_agg(coalesce(e.entry, '{"prepared": 0, "dispatching": 0, "unsent": 0, "unknown": 0,
                             "unknown_oldest_seconds": 0, "contradicted": 0, "queued_oldest_seconds": 0,
                             "approvals_pending": 0, "approval_oldest_seconds": 0}') || coalesce(g.entry, '{}')
                         ORDER BY coalesce(g.tool_name, e.entry ->> 'tool'))
        FROM jsonb_array_elements(p_tools) AS e(entry) FULL JOIN budgets g ON g.tool_name = e.entry ->> 'tool');
END $$;
