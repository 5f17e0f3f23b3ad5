-- Applies the outcomes of charged calls to their accounts. Internal.
-- Settling a charged call only leaves a note. review_account() reads the notes before a call is made to wait, and, if
-- results can raise an amount, before any call is admitted. Its cost follows the notes, and not the open calls.

CREATE OR REPLACE FUNCTION @schema@.note_settlement() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO @schema@.budget_settlements (account, succeeded, operation_id, external_key)
    SELECT c.account, NEW.status = 'succeeded', NEW.operation_id, c.external_key FROM @schema@.budget_charges c
    WHERE c.external_key = NEW.external_key ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

DO $$
BEGIN
    -- Replacing a trigger would lock its table at every migration.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger
                   WHERE tgrelid = '@schema@.tool_operations'::regclass AND tgname = 'note_settlement') THEN
        CREATE TRIGGER note_settlement AFTER UPDATE OF status ON @schema@.tool_operations FOR EACH ROW
        WHEN (NEW.charged AND NEW.status IN ('succeeded', 'failed_final', 'cancelled'))
        EXECUTE FUNCTION @schema@.note_settlement();
    END IF;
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

-- review_page: how many notes, and how many charges, one call of review_account() reads.
CREATE OR REPLACE FUNCTION @schema@.review_page() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 200;

-- review_charge: brings a charge of a locked account up to date with its calls. Returns by how much its amount has
-- risen, or NULL if it has to be looked at again. A call that was purged meanwhile counts as an effect of this moment.
-- Locks: operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.review_charge(t timestamptz, c @schema@.budget_charges, p_result_pointer text)
RETURNS numeric LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_settled_at timestamptz;
    v_reported   numeric;
    v_amount     numeric;
    v_id         text;
    o            @schema@.tool_operations;
BEGIN
    FOREACH v_id IN ARRAY c.operation_ids LOOP
        SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id;
        IF o.status IN ('prepared', 'dispatching', 'unknown') AND o.charged IS NULL THEN -- release 0.8.0 charged it
            SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = v_id FOR NO KEY UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
            UPDATE @schema@.tool_operations x SET charged = true WHERE x.operation_id = v_id;
        END IF;
        v_settled_at := greatest(v_settled_at, CASE
            WHEN o.operation_id IS NULL THEN t
            WHEN o.status IN ('prepared', 'dispatching', 'unknown') THEN 'infinity'
            WHEN @schema@.had_no_effect(o) THEN '-infinity'
            ELSE coalesce(o.settled_at, o.updated_at) END);
        IF o.status = 'succeeded' AND p_result_pointer IS NOT NULL THEN
            v_reported := greatest(v_reported, @schema@.reported_amount(o, p_result_pointer));
        END IF;
    END LOOP;
    v_amount := CASE WHEN v_settled_at = 'infinity' THEN greatest(v_reported, c.amount)
                     ELSE coalesce(v_reported, c.amount) END;
    UPDATE @schema@.budget_charges x SET settled_at = v_settled_at, amount = v_amount
    WHERE x.external_key = c.external_key AND x.account = c.account;
    RETURN v_amount - c.amount;
END $$;

-- review_account: reads a page of the notes of a locked account, and deletes a page of the charges that no longer
-- count. Returns how many rows it has dealt with. With p_successes it reads only the notes of calls that succeeded.
-- The charges of a lifted budget end when their calls are settled.
CREATE OR REPLACE FUNCTION @schema@.review_account(t timestamptz, p_account uuid, a @schema@.approval_rules,
    p_successes boolean) RETURNS integer
LANGUAGE plpgsql VOLATILE
@plan_batch@
SET enable_bitmapscan = off
AS $$
DECLARE
    v_keys   text[] := '{}';
    v_done   integer := 0;
    v_change numeric := 0;
    v_more   numeric;
    c        @schema@.budget_charges;
    s        @schema@.budget_settlements;
BEGIN
    FOR s IN SELECT * FROM @schema@.budget_settlements x WHERE x.account = p_account AND x.succeeded >= p_successes
             ORDER BY x.succeeded, x.operation_id LIMIT @schema@.review_page()
    LOOP
        DELETE FROM @schema@.budget_settlements x
        WHERE x.account = s.account AND x.succeeded = s.succeeded AND x.operation_id = s.operation_id;
        v_keys := v_keys || s.external_key;
        v_done := v_done + 1;
    END LOOP;
    IF NOT p_successes THEN
        v_keys := v_keys || ARRAY(SELECT x.external_key FROM @schema@.budget_charges x
                                  WHERE x.account = p_account AND x.settled_at IS NULL LIMIT @schema@.review_page());
    END IF;
    FOR c IN SELECT x.* FROM (SELECT DISTINCT unnest(v_keys)) AS k(key) CROSS JOIN LATERAL (
                 SELECT * FROM @schema@.budget_charges y WHERE y.external_key = k.key OFFSET 0) x
             WHERE x.account = p_account
    LOOP
        v_more := @schema@.review_charge(t, c, a.budget_of_result);
        v_change := v_change + coalesce(v_more, 0);
        v_done := v_done + (v_more IS NOT NULL AND c.settled_at IS NULL)::integer;
    END LOOP;
    FOR c IN SELECT * FROM @schema@.budget_charges x
             WHERE x.account = p_account AND x.settled_at <= t - coalesce(a.budget_period, '0') AND NOT p_successes
             ORDER BY x.settled_at LIMIT @schema@.review_page()
    LOOP
        DELETE FROM @schema@.budget_charges x WHERE x.external_key = c.external_key AND x.account = c.account;
        v_change := v_change - c.amount;
        v_done := v_done + 1;
    END LOOP;
    IF v_change <> 0 THEN
        UPDATE @schema@.budget_accounts b SET used = b.used + v_change WHERE b.account = p_account;
    END IF;
    RETURN v_done;
END $$;

-- sweep_budgets: keeps `used` current for the displays, and deletes empty accounts. It examines up to p_limit accounts
-- with notes and as many that are due, but stops after five times as many rows.
-- Locks: budget_accounts and operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.sweep_budgets(t timestamptz, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE
SET enable_bitmapscan = off
AS $$
DECLARE
    v_left    integer := 5 * p_limit;
    v_account uuid;
    v_next    timestamptz;
    a         @schema@.approval_rules;
    b         @schema@.budget_accounts;
BEGIN
    FOR v_account IN
        (SELECT x.account FROM @schema@.budget_accounts x WHERE x.check_at <= t ORDER BY x.check_at LIMIT p_limit)
        UNION (SELECT s.account FROM @schema@.budget_settlements s ORDER BY s.account LIMIT p_limit)
    LOOP
        EXIT WHEN v_left <= 0;
        SELECT * INTO b FROM @schema@.budget_accounts x WHERE x.account = v_account FOR UPDATE SKIP LOCKED;
        IF NOT FOUND THEN
            DELETE FROM @schema@.budget_settlements s WHERE s.account = v_account
               AND NOT EXISTS (SELECT FROM @schema@.budget_accounts x WHERE x.account = v_account);
            CONTINUE;
        END IF;
        SELECT * INTO a FROM @schema@.approval_rules x WHERE x.tool_name = b.tool_name;
        v_left := v_left - @schema@.review_account(t, v_account, a, false);
        v_next := coalesce(
            (SELECT t FROM @schema@.budget_charges c WHERE c.account = v_account AND c.settled_at IS NULL LIMIT 1),
            (SELECT c.settled_at + coalesce(a.budget_period, '0') FROM @schema@.budget_charges c
             WHERE c.account = v_account ORDER BY c.settled_at LIMIT 1));
        IF v_next IS NULL THEN
            DELETE FROM @schema@.budget_accounts x WHERE x.account = v_account;
        ELSE -- within an hour, in case the period is shortened
            UPDATE @schema@.budget_accounts x
            SET check_at = least(CASE WHEN v_next <= t THEN t ELSE greatest(v_next, t + interval '5 seconds') END,
                                 t + interval '1 hour'),
                per_key = x.account <> @schema@.limit_key(x.tenant_id, x.tool_name, '')
            WHERE x.account = v_account;
        END IF;
    END LOOP;
END $$;
