-- Budgets. A call is charged to the accounts of its tenant and key before it can be claimed. Internal.

CREATE OR REPLACE FUNCTION @schema@.is_charged(p_operation_id text, p_external_key text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.budget_charges c
                   WHERE c.external_key = p_external_key AND p_operation_id = ANY (c.operation_ids));
END $$;

-- budget_calls: those of the calls whose tool has a budget and that are not charged yet, in array order.
CREATE OR REPLACE FUNCTION @schema@.budget_calls(p_operation_ids text[]) RETURNS @schema@.budget_call[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT ROW(u.id, (r.o).external_key, (r.o).tool_name, k.tenant_id,
                   (r.o).status IN ('prepared', 'dispatching', 'unknown'), @schema@.budget_amount(r.o, r.a),
                   k.key IS NULL,
                   ARRAY[CASE WHEN @schema@.stored_budget(r.a, false) IS NOT NULL
                              THEN @schema@.limit_key(k.tenant_id, (r.o).tool_name, '') END,
                         -- Approved calls without a key share an account.
                         CASE WHEN (r.a).budget_key_by IS NOT NULL
                              THEN @schema@.limit_key(k.tenant_id, (r.o).tool_name, coalesce(k.key, 'none')) END]
                  )::@schema@.budget_call
        FROM unnest(p_operation_ids) WITH ORDINALITY AS u(id, n)
        CROSS JOIN LATERAL (SELECT y AS o, (SELECT z FROM @schema@.approval_rules z
                                            WHERE z.tool_name = y.tool_name) AS a
                            FROM @schema@.tool_operations y WHERE y.operation_id = u.id OFFSET 0) r
        CROSS JOIN LATERAL (SELECT split_part(u.id, '/', 1), @schema@.budget_key(r.o, r.a) OFFSET 0)
            AS k(tenant_id, key)
        WHERE (r.a).budget IS NOT NULL AND NOT @schema@.is_charged(u.id, (r.o).external_key)
        ORDER BY u.n);
END $$;

-- lock_accounts: creates or locks the accounts of the calls, in key order, and counts what results have reported.
CREATE OR REPLACE FUNCTION @schema@.lock_accounts(t timestamptz, p_calls @schema@.budget_call[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    a @schema@.approval_rules;
    x record;
BEGIN
    FOR x IN SELECT DISTINCT u.account, u.n = 2 AS per_key, c.tool_name, c.tenant_id
             FROM unnest(p_calls) c, unnest(c.accounts) WITH ORDINALITY AS u(account, n)
             WHERE u.account IS NOT NULL ORDER BY u.account
    LOOP
        INSERT INTO @schema@.budget_accounts AS b (account, tool_name, tenant_id, per_key, used, check_at)
        VALUES (x.account, x.tool_name, x.tenant_id, x.per_key, 0, t + interval '5 seconds')
        ON CONFLICT (account) DO UPDATE SET per_key = x.per_key WHERE b.per_key IS NULL; -- locks the row in any case
        SELECT * INTO a FROM @schema@.approval_rules r WHERE r.tool_name = x.tool_name;
        WHILE a.budget_of_result IS NOT NULL LOOP
            EXIT WHEN @schema@.review_account(t, x.account, a, true) < @schema@.review_page();
        END LOOP;
    END LOOP;
END $$;

-- uncharged_amount: what a call adds to an account. Calls that the service knows by one key share a charge, of their
-- highest amount.
CREATE OR REPLACE FUNCTION @schema@.uncharged_amount(c @schema@.budget_call, p_account uuid) RETURNS numeric
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN greatest(0, c.amount - coalesce((SELECT x.amount FROM (
        SELECT * FROM @schema@.budget_charges y WHERE y.external_key = c.external_key OFFSET 0) x
        WHERE x.account = p_account), 0));
END $$;

-- fits_budget: whether a call fits one of its locked accounts, to which the caller is about to add p_added.
-- It reviews at most ten pages, because the sweep keeps up with anything but a mass cancellation.
CREATE OR REPLACE FUNCTION @schema@.fits_budget(t timestamptz, c @schema@.budget_call, p_per_key boolean,
    p_added jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_account uuid := c.accounts[1 + p_per_key::integer];
    v_limit   bigint;
    v_more    numeric;
    a         @schema@.approval_rules;
BEGIN
    IF v_account IS NULL THEN
        RETURN true;
    END IF;
    SELECT * INTO a FROM @schema@.approval_rules r WHERE r.tool_name = c.tool_name;
    v_limit := @schema@.account_limit(a, p_per_key, c.tenant_id, v_account);
    IF v_limit IS NULL OR v_limit = 0 THEN -- NULL: it has just been lifted
        RETURN v_limit IS NULL;
    END IF;
    FOR v_page IN 0 .. 10 LOOP
        EXIT WHEN CASE WHEN v_page > 0 THEN @schema@.review_account(t, v_account, a, false) = 0 END;
        v_more := @schema@.uncharged_amount(c, v_account);
        -- A call that reserves nothing may still cost something.
        IF (v_more = 0 AND (c.amount > 0 OR a.budget_of_result IS NULL))
           OR (SELECT b.used FROM @schema@.budget_accounts b WHERE b.account = v_account)
              + coalesce((p_added -> v_account::text)::numeric, 0) + v_more <= v_limit THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END $$;

-- charge_budgets: charges those of these locked calls whose tool has a budget, in array order. Returns the calls that
-- must wait instead, as {operation_id: reason}. With p_approved none waits, and an unknown amount counts as 0.
-- Locks: budget_accounts, in key order.
CREATE OR REPLACE FUNCTION @schema@.charge_budgets(t timestamptz, p_operation_ids text[], p_approved boolean)
RETURNS jsonb LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_calls   @schema@.budget_call[] := @schema@.budget_calls(p_operation_ids);
    v_added   jsonb := '{}'; -- by account, so that each is updated once
    v_waiting text[] := '{}';
    v_reasons text[] := '{}';
    v_reason  text;
    v_account uuid;
    v_more    numeric;
    c         @schema@.budget_call;
BEGIN
    PERFORM @schema@.lock_accounts(t, v_calls);
    FOREACH c IN ARRAY v_calls LOOP
        v_reason := CASE WHEN p_approved THEN NULL
                         WHEN c.amount IS NULL THEN 'budget_amount_invalid'
                         WHEN c.lacks_key THEN 'budget_key_missing'
                         WHEN NOT @schema@.fits_budget(t, c, true, v_added) THEN 'budget_exceeded'
                         WHEN NOT @schema@.fits_budget(t, c, false, v_added) THEN 'budget_exceeded' END;
        IF v_reason IS NOT NULL THEN
            v_waiting := v_waiting || c.operation_id;
            v_reasons := v_reasons || v_reason;
            CONTINUE;
        END IF;
        FOREACH v_account IN ARRAY array_remove(c.accounts, NULL) LOOP
            v_more := @schema@.uncharged_amount(c, v_account);
            INSERT INTO @schema@.budget_charges AS x (external_key, account, operation_ids, amount, settled_at)
            VALUES (c.external_key, v_account, ARRAY[c.operation_id], v_more,
                    CASE WHEN c.is_open THEN timestamptz 'infinity' END)
            ON CONFLICT (external_key, account) DO UPDATE
            SET operation_ids = x.operation_ids || c.operation_id, amount = x.amount + v_more,
                settled_at = CASE WHEN x.settled_at IS NOT NULL THEN excluded.settled_at END;
            v_added := v_added || jsonb_build_object(v_account,
                                                     coalesce((v_added -> v_account::text)::numeric, 0) + v_more);
        END LOOP;
        UPDATE @schema@.tool_operations o SET charged = true WHERE o.operation_id = c.operation_id; -- see its trigger
    END LOOP;
    FOR v_account, v_more IN SELECT e.key::uuid, e.value::numeric FROM jsonb_each(v_added) e LOOP
        UPDATE @schema@.budget_accounts b SET used = b.used + v_more WHERE b.account = v_account;
    END LOOP;
    RETURN jsonb_object(v_waiting, v_reasons);
END $$;

-- correct_charge: after an operator has corrected the outcome of a locked call. p_effect: the operation that now stands
-- for its effect, or NULL if it had none. Locks: budget_accounts, in key order.
CREATE OR REPLACE FUNCTION @schema@.correct_charge(t timestamptz, o @schema@.tool_operations, p_effect text)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_charged uuid[] := ARRAY(SELECT c.account FROM @schema@.budget_charges c WHERE c.external_key = o.external_key);
BEGIN
    PERFORM FROM @schema@.budget_accounts b WHERE b.account = ANY (v_charged) ORDER BY b.account FOR UPDATE;
    PERFORM @schema@.charge_budgets(t, ARRAY[p_effect], true) WHERE p_effect IS NOT NULL;
    INSERT INTO @schema@.budget_settlements (account, succeeded, operation_id, external_key)
    SELECT c.account, true, o.operation_id, c.external_key FROM @schema@.budget_charges c
    WHERE c.external_key = o.external_key ON CONFLICT DO NOTHING;
END $$;
