-- The operator's requests for overrides, and for what is left of a limit.
-- A query names {tool} or {handler}, and may narrow that to {tenant} and {key}. A key without a tenant is one of the
-- tenant "default". The text of a key is never stored.

-- limit_target: what a query names. With {total: true}, or if the tool has no other, it is the total budget.
-- o_problem: the outcome and detail if there is no such limit.
CREATE OR REPLACE FUNCTION @schema@.limit_target(p_query jsonb, OUT o_kind text, OUT o_name text, OUT o_tenant text,
    OUT o_key text, OUT o_problem text[])
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_key text := p_query ->> 'key';
    a     @schema@.approval_rules;
BEGIN
    o_name := coalesce(p_query ->> 'tool', p_query ->> 'handler');
    o_tenant := coalesce(p_query ->> 'tenant', CASE WHEN v_key IS NULL THEN '' ELSE 'default' END);
    IF num_nonnulls(p_query ->> 'tool', p_query ->> 'handler') <> 1 THEN
        RAISE EXCEPTION 'name either a tool or a handler' USING ERRCODE = '22023';
    ELSIF p_query ->> 'tenant' = '' OR p_query ->> 'tenant' LIKE '%/%' OR length(o_tenant) > 250 THEN
        RAISE EXCEPTION 'the tenant must be a name of 1 to 250 characters without a slash' USING ERRCODE = '22023';
    ELSIF p_query @> '{"total": true}' AND (v_key IS NOT NULL OR p_query ->> 'tool' IS NULL) THEN
        RAISE EXCEPTION 'total selects the budget of a tool for a whole tenant, so it takes no key or handler'
            USING ERRCODE = '22023';
    END IF;
    o_key := coalesce(@schema@.limit_key(o_tenant, o_name, @schema@.key_digest(v_key))::text, '');
    IF p_query ->> 'tool' IS NULL THEN
        o_kind := 'key_concurrency';
        SELECT CASE WHEN p.key_concurrency IS NULL THEN ARRAY['missing', 'has no key_concurrency']
                    WHEN p.key_by IS NULL AND v_key IS NOT NULL THEN ARRAY['not_allowed', 'has no key_by'] END
        INTO o_problem FROM (SELECT) one LEFT JOIN @schema@.flow_policies p ON p.handler = o_name;
    ELSE
        SELECT * INTO a FROM @schema@.approval_rules x WHERE x.tool_name = o_name;
        o_kind := @schema@.budget_kind(a.budget_key_by IS NOT NULL AND NOT p_query @> '{"total": true}');
        o_problem := CASE
            WHEN a.budget IS NULL THEN ARRAY['missing', 'has no budget']
            WHEN @schema@.stored_budget(a, o_kind = 'key_budget') IS NULL THEN ARRAY['missing', 'has no total budget']
            WHEN o_kind = 'total_budget' AND v_key IS NOT NULL
                THEN ARRAY['not_allowed', 'has only a total for each tenant; declare key_budget, or name no key'] END;
    END IF;
    IF o_problem IS NOT NULL THEN
        o_problem[2] := concat_ws(' ', CASE o_kind WHEN 'key_concurrency' THEN 'handler' ELSE 'tool' END,
                                  left(o_name, 250), o_problem[2]);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION @schema@.override_document(o @schema@.limit_overrides) RETURNS jsonb
LANGUAGE sql STABLE
RETURN CASE WHEN o.id IS NOT NULL THEN jsonb_build_object(
    'id', o.id, 'kind', o.kind, 'name', o.name, 'tenant_id', nullif(o.tenant_id, ''), 'key_id', nullif(o.key, ''),
    'value', o.value, 'until', nullif(o.until, 'infinity'), 'set_at', o.set_at, 'set_by', o.set_by,
    'reason', o.reason) END;

-- replaced_limit: what applies to a target of limit_target() now, in words.
CREATE OR REPLACE FUNCTION @schema@.replaced_limit(p_kind text, p_name text, p_tenant text, p_key text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    o @schema@.limit_overrides := @schema@.override_of(p_kind, p_name, p_tenant, nullif(p_key, '')::uuid);
BEGIN
    IF o.id IS NULL THEN
        RETURN 'the declared value ' || CASE p_kind
            WHEN 'key_concurrency'
                THEN (SELECT p.key_concurrency FROM @schema@.flow_policies p WHERE p.handler = p_name)
            ELSE (SELECT @schema@.stored_budget(a, p_kind = 'key_budget') FROM @schema@.approval_rules a
                  WHERE a.tool_name = p_name) END;
    END IF;
    RETURN format('the override %s for %s%s, set by %s', o.value,
                  CASE WHEN o.tenant_id = '' THEN 'all tenants' WHEN o.key = '' THEN 'tenant ' || o.tenant_id
                       ELSE 'this key' END,
                  to_char(nullif(o.until, 'infinity') AT TIME ZONE 'UTC', '" until "YYYY-MM-DD HH24:MI:SS"+00"'),
                  o.set_by);
END $$;

-- stale_override: the refusal of a change whose target does not have the value that the operator saw.
CREATE OR REPLACE FUNCTION @schema@.stale_override(p_kind text, p_name text, p_tenant text, p_key text) RETURNS jsonb
LANGUAGE sql STABLE
RETURN jsonb_build_object('outcome', 'stale', 'detail',
    'the limit has changed since it was shown; it is now ' || @schema@.replaced_limit(p_kind, p_name, p_tenant, p_key));

-- unseen_target: why the tenant or key of an override may be misspelled, or NULL. p_queue is a handler's key_of().
CREATE OR REPLACE FUNCTION @schema@.unseen_target(p_tenant text, p_key text, p_queue uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_tenant = '' THEN
        RETURN NULL;
    END IF;
    RETURN coalesce(format(@schema@.unmatched_filter('{}', 'tenant', p_tenant), p_tenant), CASE
        WHEN p_key = '' THEN NULL
        WHEN p_queue IS NULL THEN (
            SELECT format('no call of tenant %s with this key has used the budget so far', p_tenant)
            WHERE NOT EXISTS (SELECT FROM @schema@.budget_accounts b WHERE b.account = p_key::uuid))
        WHEN NOT EXISTS (SELECT FROM @schema@.flow_runs x
                         WHERE x.key = p_queue AND x.state IN ('forming', 'admitted', 'charged', 'sharing')
                         UNION ALL SELECT FROM @schema@.flow_runs x WHERE x.key = p_queue AND x.state = 'waiting'
                         UNION ALL SELECT FROM @schema@.flow_runs x WHERE x.key = p_queue AND x.state = 'ended')
            THEN format('no known run of tenant %s has this key', p_tenant) END);
END $$;

-- admin_set_override(p_query) → document                                interface; operator
--
-- Replaces a limit with {value}, and an earlier override of the same target. It ends at {until}, or after {for_ms}, if
-- one is given. {by, reason} are recorded. Returns {outcome, detail, override, replaced, warning}: see
-- replaced_limit() and unseen_target(). With {dry_run: true} it changes nothing, and returns no override but expect,
-- a code for the target and the value that applies to it. A request with that {expect} needs both to be unchanged.
-- Outcomes: ok; missing (there is no such limit); not_allowed (the limit has no keys); stale.
-- Errors: 22023, 25001, 54000. Locks: rows of limit_overrides.
CREATE OR REPLACE FUNCTION @iface@.admin_set_override(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    t       timestamptz := statement_timestamp();
    v_value numeric := @schema@.as_amount(p_query -> 'value');
    v_until timestamptz := coalesce((p_query ->> 'until')::timestamptz,
                                    t + interval '1 ms' * @schema@.declared(p_query, 'for_ms')::float8, 'infinity');
    v_most  bigint;
    v_queue uuid;
    v_reply jsonb;
    v_code  text;
    v_held  boolean := false; -- the target has a row, which is locked
    g       record;
    o       @schema@.limit_overrides;
BEGIN
    PERFORM @schema@.read_committed('admin_set_override');
    PERFORM @schema@.check_people('admin_set_override', ARRAY[p_query ->> 'by'], ARRAY[p_query ->> 'reason']);
    g := @schema@.limit_target(p_query);
    v_most := CASE g.o_kind WHEN 'key_concurrency' THEN 1000 ELSE 9007199254740991 END;
    IF (v_value <= v_most AND v_value = trunc(v_value)) IS NOT TRUE THEN
        RAISE EXCEPTION 'the value must be a whole number from 0 to %', v_most USING ERRCODE = '22023';
    ELSIF v_until <= t OR num_nonnulls(p_query ->> 'until', p_query ->> 'for_ms') > 1 THEN
        RAISE EXCEPTION 'give either a time in the future or a positive duration' USING ERRCODE = '22023';
    ELSIF g.o_problem IS NOT NULL THEN
        RETURN QUERY SELECT jsonb_build_object('outcome', g.o_problem[1], 'detail', g.o_problem[2]);
        RETURN;
    END IF;
    v_queue := @schema@.key_of(g.o_tenant, p_query ->> 'handler', p_query ->> 'key');
    IF NOT p_query @> '{"dry_run": true}' THEN
        PERFORM FROM @schema@.limit_overrides x
        WHERE x.kind = g.o_kind AND x.name = g.o_name AND x.tenant_id = g.o_tenant AND x.key = g.o_key FOR UPDATE;
        v_held := FOUND;
    END IF;
    v_reply := jsonb_build_object('outcome', 'ok',
                                  'replaced', @schema@.replaced_limit(g.o_kind, g.o_name, g.o_tenant, g.o_key),
                                  'warning', @schema@.unseen_target(g.o_tenant, g.o_key, v_queue));
    v_code := @schema@.key_digest(
        jsonb_build_array(g.o_kind, g.o_name, g.o_tenant, g.o_key, v_reply -> 'replaced')::text);
    IF p_query @> '{"dry_run": true}' THEN
        RETURN QUERY SELECT v_reply || jsonb_build_object('expect', v_code);
        RETURN;
    ELSIF p_query ->> 'expect' <> v_code THEN
        RETURN QUERY SELECT @schema@.stale_override(g.o_kind, g.o_name, g.o_tenant, g.o_key);
        RETURN;
    END IF;
    INSERT INTO @schema@.limit_overrides AS x (kind, name, tenant_id, key, value, until, set_at, set_by, reason, queue,
                                               apply_at)
    VALUES (g.o_kind, g.o_name, g.o_tenant, g.o_key, v_value, v_until, t, p_query ->> 'by', p_query ->> 'reason',
            v_queue, CASE g.o_kind WHEN 'key_concurrency' THEN t END)
    ON CONFLICT (kind, name, tenant_id, key) DO UPDATE
    SET value = excluded.value, until = excluded.until, set_at = t, set_by = excluded.set_by, reason = excluded.reason,
        queue = excluded.queue, apply_at = excluded.apply_at
    WHERE v_held OR p_query ->> 'expect' IS NULL
    RETURNING x.* INTO o;
    IF NOT FOUND THEN -- a concurrent request has inserted the row
        RETURN QUERY SELECT @schema@.stale_override(g.o_kind, g.o_name, g.o_tenant, g.o_key);
        RETURN;
    END IF;
    -- flow_apply() deletes the ended overrides of handlers.
    DELETE FROM @schema@.limit_overrides x WHERE x.id = ANY (ARRAY(
        SELECT e.id FROM @schema@.limit_overrides e
        WHERE e.kind = o.kind AND e.name = o.name AND e.kind <> 'key_concurrency' AND e.until <= t
        FOR UPDATE SKIP LOCKED));
    RETURN QUERY SELECT v_reply || jsonb_build_object('override', @schema@.override_document(o));
END $$;

-- admin_remove_override(p_query) → document                             interface; operator
--
-- Ends the override with this {id}, or the one for exactly this target. Returns {outcome, detail, override}.
-- With {if_set_at}, that must still be its set_at, because an override that replaces another keeps the ID.
-- Outcomes: ok; missing; stale. Errors: 22023, 25001. Locks: one row of limit_overrides.
CREATE OR REPLACE FUNCTION @iface@.admin_remove_override(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    t    timestamptz := statement_timestamp();
    v_id uuid := @schema@.as_uuid(p_query ->> 'id');
    o    @schema@.limit_overrides;
BEGIN
    PERFORM @schema@.read_committed('admin_remove_override');
    IF p_query ->> 'id' IS NULL THEN
        SELECT (SELECT x.id FROM @schema@.limit_overrides x
                WHERE x.kind = g.o_kind AND x.name = g.o_name AND x.tenant_id = g.o_tenant AND x.key = g.o_key)
        INTO v_id FROM @schema@.limit_target(p_query) g;
    END IF;
    SELECT * INTO o FROM @schema@.limit_overrides x WHERE x.id = v_id AND x.until > t FOR UPDATE;
    IF NOT FOUND THEN
        RETURN QUERY SELECT jsonb_build_object('outcome', 'missing', 'detail', 'there is no such override');
        RETURN;
    ELSIF o.set_at <> (p_query ->> 'if_set_at')::timestamptz THEN
        RETURN QUERY SELECT @schema@.stale_override(o.kind, o.name, o.tenant_id, o.key);
        RETURN;
    ELSIF o.kind = 'key_concurrency' THEN
        UPDATE @schema@.limit_overrides x SET until = '-infinity', apply_at = t WHERE x.id = v_id;
    ELSE
        DELETE FROM @schema@.limit_overrides x WHERE x.id = v_id;
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', 'ok', 'override', @schema@.override_document(o));
END $$;

-- admin_overrides(p_query) → document                                   interface; worker, operator, viewer
--
-- One page of the overrides in force, oldest first. Filters: tool, handler, tenant and key. With a tenant, those for
-- all tenants are left out. Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_overrides(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_page record := @schema@.page_request(p_query, '-infinity');
    v_rows @schema@.limit_overrides[];
BEGIN
    PERFORM @schema@.read_committed('admin_overrides');
    v_rows := ARRAY(
        SELECT o FROM @schema@.limit_overrides o
        WHERE o.set_at >= v_page.at AND (o.set_at, o.id) > (v_page.at, v_page.uuid) AND o.until > statement_timestamp()
          AND (o.tenant_id = p_query ->> 'tenant') IS NOT FALSE
          AND (p_query ->> 'tool' IS NULL OR (o.name = p_query ->> 'tool' AND o.kind <> 'key_concurrency'))
          AND (p_query ->> 'handler' IS NULL OR (o.name = p_query ->> 'handler' AND o.kind = 'key_concurrency'))
          AND (o.key = @schema@.limit_key(o.tenant_id, o.name, @schema@.key_digest(p_query ->> 'key'))::text)
              IS NOT FALSE
        ORDER BY o.set_at, o.id LIMIT v_page.size + 1);
    RETURN QUERY SELECT jsonb_build_object(
        'items', ARRAY(SELECT @schema@.override_document(o) FROM unnest(v_rows[:v_page.size]) o),
        'next_cursor', CASE WHEN cardinality(v_rows) > v_page.size
                            THEN @schema@.page_cursor(v_rows[v_page.size].set_at, v_rows[v_page.size].id::text) END);
END $$;

-- limit_state: one entry of admin_limits(). A tenant is not shown who overrode a limit for all tenants, or why.
CREATE OR REPLACE FUNCTION @schema@.limit_state(p_kind text, p_name text, p_tenant text, p_key uuid, p_declared bigint,
    p_pod text, p_used numeric) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    o       @schema@.limit_overrides := @schema@.override_of(p_kind, p_name, p_tenant, p_key);
    v_limit bigint := coalesce(o.value, p_declared);
BEGIN
    RETURN jsonb_build_object(
        'kind', p_kind, 'limit', v_limit, 'declared', p_declared, 'used', p_used,
        'remaining', CASE WHEN p_used IS NOT NULL THEN greatest(0, v_limit - p_used) END,
        'declared_by',
        @schema@.declarer_name(p_pod, CASE p_kind WHEN 'key_concurrency' THEN 'handler' ELSE 'tool' END, p_name),
        'override', @schema@.override_document(o) - CASE o.tenant_id WHEN '' THEN '{set_by,reason}'::text[]
                                                                     ELSE '{}' END);
END $$;

-- admin_limits(p_query) → document                                      interface; worker, operator, viewer
--
-- The limits of a tool or handler for one tenant, by default "default", as {tenant_id, items}. Without
-- a key, a limit for each key has no `used` or `remaining`.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_limits(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_tenant text;
    v_key    uuid;
    v_items  jsonb[];
    g        record;
BEGIN
    PERFORM @schema@.read_committed('admin_limits');
    g := @schema@.limit_target(p_query);
    v_tenant := coalesce(nullif(g.o_tenant, ''), 'default');
    v_key := nullif(g.o_key, '')::uuid;
    IF g.o_problem[1] = 'missing' THEN
        v_items := '{}';
    ELSIF g.o_kind = 'key_concurrency' THEN
        v_items := ARRAY(
            SELECT @schema@.limit_state(g.o_kind, p.handler, v_tenant, v_key, p.key_concurrency, p.concurrency_pod,
                       CASE WHEN q.key IS NOT NULL THEN @schema@.key_holders(q.key) END)
                   || jsonb_build_object('key_by', p.key_by)
            FROM @schema@.flow_policies p
            CROSS JOIN coalesce(@schema@.key_of(v_tenant, p.handler, p_query ->> 'key'),
                                CASE WHEN p.key_by IS NULL THEN @schema@.flow_key(v_tenant, p.handler, '', '{}') END)
                AS q(key)
            WHERE p.handler = g.o_name);
    ELSE
        v_items := ARRAY(
            SELECT @schema@.limit_state(@schema@.budget_kind(k.per_key), a.tool_name, v_tenant, k.account,
                       @schema@.stored_budget(a, k.per_key), k.pod,
                       CASE WHEN k.account IS NOT NULL THEN coalesce(
                           (SELECT b.used FROM @schema@.budget_accounts b WHERE b.account = k.account), 0) END)
                   || jsonb_build_object('period_ms', (extract(epoch FROM a.budget_period) * 1000)::bigint,
                                         'key_by', CASE WHEN k.per_key THEN a.budget_key_by END)
            FROM @schema@.approval_rules a
            CROSS JOIN LATERAL (VALUES (false, @schema@.limit_key(v_tenant, a.tool_name, ''), a.total_pod),
                                       (true, v_key, a.key_pod)) AS k(per_key, account, pod)
            WHERE a.tool_name = g.o_name AND @schema@.stored_budget(a, k.per_key) IS NOT NULL ORDER BY k.per_key);
    END IF;
    RETURN QUERY SELECT jsonb_build_object('tenant_id', v_tenant, 'items', v_items);
END $$;
