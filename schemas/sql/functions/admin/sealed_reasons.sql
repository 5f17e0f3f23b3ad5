-- The part 'reason' of sealed_values(), sealed_replace() and sealed_keys(). Its values are JSON strings. Internal.

-- reason_stores: every column that stores a reason, or reply headers, which are encrypted in the same form.
-- field: the path within a jsonb column. only_if: the rows that have one there.
-- The numbers order the pages of a rekey.
CREATE OR REPLACE FUNCTION @schema@.reason_stores()
RETURNS TABLE (n integer, relation text, keys text[], col text, field text[], only_if text)
LANGUAGE sql IMMUTABLE AS $$
    VALUES (1, 'run_events', '{history_id}'::text[], 'detail', '{detail}'::text[], 'kind = ''cancelled'''),
           (2, 'run_events', '{history_id}', 'detail', '{reason}', 'kind = ''created'''),
           (3, 'run_data', '{run_id}', 'failure', '{detail}', 'failure ->> ''reason'' = ''cancelled'''),
           (4, 'requests', '{tenant_id,request_key}', 'detail', '{reason}', '(verb = ''cancel'' OR outcome IN (''created'', ''duplicate''))'),
           (5, 'operation_evidence', '{evidence_id}', 'detail', '{why}', 'detail ? ''login'''),
           (6, 'outbox_events', '{shard,seq}', 'body', '{failure,detail}', 'type = ''run.cancelled'''),
           (7, 'outbox_events', '{shard,seq}', 'body', '{operation,detail,why}', 'body #> ''{operation,detail}'' ? ''resolved_by'''),
           (8, 'operator_actions', '{action_id}', 'reason', NULL, 'true'),
           (9, 'handler_limits', '{handler}', 'pause_reason', NULL, 'true'),
           (10, 'tool_pauses', '{tool_name}', 'pause_reason', NULL, 'true'),
           (11, 'gate_log', '{log_id}', 'reason', NULL, 'true'),
           (12, 'control', '{the_one}', 'gate_reason', NULL, 'true'),
           (13, 'rollbacks', '{run_id}', 'reason', NULL, 'requested_by IS NOT NULL'),
           (14, 'tenant_pauses', '{tenant_id}', 'pause_reason', NULL, 'true'),
           (15, 'signals', '{tenant_id,task_id,signal_id}', 'start', '{reply,headers}', 'true'),
           (16, 'run_data', '{run_id}', 'reply', '{headers}', 'true'),
           (17, 'outbox_events', '{shard,seq}', 'body', '{$reply,headers}', 'type LIKE ''submission.%'''),
           (18, 'limit_overrides', '{id}', 'reason', NULL, 'true')
$$;

-- reason_expression: SQL for a row's reason as jsonb, or NULL.
CREATE OR REPLACE FUNCTION @schema@.reason_expression(p_col text, p_field text[], p_only_if text) RETURNS text
LANGUAGE sql STABLE
RETURN format('CASE WHEN %s THEN to_jsonb(%s) END', p_only_if,
              CASE WHEN p_field IS NULL THEN quote_ident(p_col) ELSE format('%I #>> %L', p_col, p_field) END);

-- reason_key: SQL that compares a row's key, by p_operator, with the key in the id $1.
CREATE OR REPLACE FUNCTION @schema@.reason_key(p_relation text, p_keys text[], p_operator text) RETURNS text
LANGUAGE sql STABLE
RETURN format('(%1$s) %2$s (SELECT %1$s FROM jsonb_populate_record(NULL::@schema@.%3$I, $1))',
              array_to_string(p_keys, ', '), p_operator, p_relation);

-- reason_page: as sealed_page(). An id is a JSON object with the row's key and the number of its store.
CREATE OR REPLACE FUNCTION @schema@.reason_page(p_after jsonb, p_limit integer) RETURNS TABLE (id text, value jsonb)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_store integer := coalesce((p_after ->> 'store')::integer, 0);
    v_rows  integer;
    s       record;
BEGIN
    FOR s IN SELECT * FROM @schema@.reason_stores() x WHERE x.n >= v_store ORDER BY x.n LOOP
        RETURN QUERY EXECUTE format('SELECT jsonb_build_object(''store'', %s, %s)::text, %s FROM @schema@.%I WHERE %s ORDER BY %s LIMIT $2',
            s.n, (SELECT string_agg(format('%L, %I', k, k), ', ') FROM unnest(s.keys) k),
            @schema@.reason_expression(s.col, s.field, s.only_if), s.relation,
            CASE WHEN s.n = v_store THEN @schema@.reason_key(s.relation, s.keys, '>') ELSE 'true' END, array_to_string(s.keys, ', '))
        USING p_after, p_limit;
        GET DIAGNOSTICS v_rows = ROW_COUNT;
        p_limit := p_limit - v_rows;
        EXIT WHEN p_limit = 0;
    END LOOP;
END $$;

-- replace_reasons: as sealed_replace(). Returns the ids that were replaced.
-- Locks: rows of several tables, so it waits for none. A locked row is reported as stale, and rekey reads it again.
CREATE OR REPLACE FUNCTION @schema@.replace_reasons(p_ids text[], p_marks text[], p_values jsonb[]) RETURNS SETOF text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    i record;
BEGIN
    FOR i IN SELECT * FROM unnest(p_ids, p_marks, p_values) AS u(id, mark, value)
             JOIN @schema@.reason_stores() s ON s.n = (u.id::jsonb ->> 'store')::integer
    LOOP
        RETURN QUERY EXECUTE format('UPDATE @schema@.%1$I SET %2$I = %3$s WHERE (%4$s) = (SELECT %4$s FROM @schema@.%1$I
                                     WHERE %5$s AND @schema@.digest_of((%6$s)::text) = $2 FOR NO KEY UPDATE SKIP LOCKED) RETURNING $4',
            i.relation, i.col, CASE WHEN i.field IS NULL THEN '$3 #>> ''{}''' ELSE format('jsonb_set(%I, %L, $3)', i.col, i.field) END,
            array_to_string(i.keys, ', '), @schema@.reason_key(i.relation, i.keys, '='),
            @schema@.reason_expression(i.col, i.field, i.only_if))
        USING i.id::jsonb, i.mark, i.value, i.id;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION @schema@.all_reasons() RETURNS SETOF jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    s record;
BEGIN
    FOR s IN SELECT * FROM @schema@.reason_stores() LOOP
        RETURN QUERY EXECUTE format('SELECT %1$s FROM @schema@.%2$I WHERE %1$s IS NOT NULL',
                                    @schema@.reason_expression(s.col, s.field, s.only_if), s.relation);
    END LOOP;
END $$;
