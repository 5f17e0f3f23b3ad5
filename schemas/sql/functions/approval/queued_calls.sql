-- Applies an approval requirement or budget to the calls that were queued before it. Internal.
-- The sweep reads the tool's queue once. A claim deals with any call that the sweep has not reached or has missed.

-- needs_review: whether an unsent call has passed neither the approval nor the budget of its tool.
CREATE OR REPLACE FUNCTION @schema@.needs_review(o @schema@.tool_operations) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT o.approval IS NULL AND o.attempts = o.attempts_not_sent
           AND EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.tool_name = o.tool_name
                         AND (a.required OR NOT @schema@.is_charged(o.operation_id, o.external_key)) OFFSET 0)
$$;

-- next_queued_calls: the next p_limit or so calls in the queue of a tool whose rule is new, and advances its position.
-- Locks: one row of approval_rules (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.next_queued_calls(p_tool text, p_limit integer) RETURNS text[]
LANGUAGE plpgsql VOLATILE
@plan_queue@
AS $$
DECLARE
    v_ids text[] := '{}';
    a     @schema@.approval_rules;
    x     record;
BEGIN
    SELECT * INTO a FROM @schema@.approval_rules r WHERE r.tool_name = p_tool FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN v_ids;
    END IF;
    WHILE a.review_priority IS NOT NULL AND cardinality(v_ids) < p_limit LOOP
        FOR x IN SELECT o.operation_id, split_part(o.operation_id, '/', 1) AS tenant_id, o.created_at
                 FROM @schema@.tool_operations o
                 WHERE o.status = 'prepared' AND o.tool_name = p_tool AND o.lane = '' AND o.priority = a.review_priority
                   AND (split_part(o.operation_id, '/', 1), o.created_at)
                       > (coalesce(a.review_tenant, ''), coalesce(a.review_at, '-infinity'))
                 ORDER BY 2, 3 FETCH FIRST (p_limit) ROWS WITH TIES
        LOOP
            v_ids := v_ids || x.operation_id;
            a.review_tenant := x.tenant_id;
            a.review_at := x.created_at;
        END LOOP;
        CONTINUE WHEN FOUND;
        a.review_tenant := NULL;
        a.review_priority := (SELECT o.priority FROM @schema@.tool_operations o
                              WHERE o.status = 'prepared' AND o.tool_name = p_tool AND o.lane = ''
                                AND o.priority < a.review_priority
                              ORDER BY o.priority DESC LIMIT 1);
    END LOOP;
    IF a.review_priority IS NULL THEN -- last, the calls that wait for another attempt
        v_ids := v_ids || ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                                WHERE o.status = 'unknown' AND o.tool_name = p_tool AND o.not_before IS NOT NULL
                                ORDER BY o.not_before LIMIT p_limit);
    END IF;
    UPDATE @schema@.approval_rules r
    SET review_priority = a.review_priority, review_tenant = a.review_tenant, review_at = a.review_at
    WHERE r.tool_name = p_tool;
    RETURN v_ids;
END $$;

-- unreviewed_calls: those of the calls that need a review, in array order.
CREATE OR REPLACE FUNCTION @schema@.unreviewed_calls(p_operation_ids text[]) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT u.id FROM unnest(p_operation_ids) WITH ORDINALITY AS u(id, n)
                 WHERE (SELECT @schema@.needs_review(o) FROM @schema@.tool_operations o WHERE o.operation_id = u.id)
                 ORDER BY u.n);
END $$;

-- lock_calls: those of the calls that could be locked with their runs, in array order.
-- Locks: runs, then operations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.lock_calls(p_operation_ids text[]) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[] := ARRAY(SELECT o.run_id FROM @schema@.tool_operations o
                           WHERE o.operation_id = ANY (p_operation_ids));
    v_ids  text[];
BEGIN
    v_runs := ARRAY(SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_runs)
                    FOR NO KEY UPDATE SKIP LOCKED);
    v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                   WHERE o.operation_id = ANY (p_operation_ids) AND o.run_id = ANY (v_runs)
                   FOR NO KEY UPDATE SKIP LOCKED);
    RETURN ARRAY(SELECT u.id FROM unnest(p_operation_ids) WITH ORDINALITY AS u(id, n)
                 WHERE u.id = ANY (v_ids) ORDER BY u.n);
END $$;

-- review_claimed_calls: charges the calls that a claim has chosen, or moves them into the inbox, if that is still due.
-- Locks: as lock_calls(), then budget_accounts.
CREATE OR REPLACE FUNCTION @schema@.review_claimed_calls(p_operation_ids text[], p_careful boolean) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids text[] := @schema@.unreviewed_calls(p_operation_ids);
    t     timestamptz;
BEGIN
    IF v_ids = '{}' THEN
        RETURN;
    END IF;
    v_ids := @schema@.lock_calls(v_ids);
    t := clock_timestamp();
    IF p_careful THEN
        v_ids := @schema@.possible(format('SELECT @schema@.request_approvals(%L, $1)', t), v_ids);
    END IF;
    PERFORM @schema@.request_approvals(t, v_ids);
END $$;
