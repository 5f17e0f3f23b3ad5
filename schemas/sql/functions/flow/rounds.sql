-- A round of flow control: a pod reads the payloads that SQL cannot decrypt with flow_due(), and passes what it has made of them
-- to flow_apply(), which makes every decision.

-- flow_work: the first runs of a handler in one of the states of flow_runs_work_idx. Internal.
CREATE OR REPLACE FUNCTION @schema@.flow_work(p_handler text, p_state text, p_limit integer) RETURNS SETOF @schema@.flow_runs
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.flow_runs f WHERE f.handler = p_handler AND f.state = p_state ORDER BY f.position LIMIT p_limit
$$;

-- flow_handlers: the handlers that have such runs, so that idle handlers cost a round nothing. Internal.
CREATE OR REPLACE FUNCTION @schema@.flow_handlers() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE h(name) AS (
            SELECT text ''
            UNION ALL
            SELECT (SELECT f.handler FROM @schema@.flow_runs f WHERE f.state IN ('new', 'rejoining', 'forming', 'sharing') AND f.handler > h.name
                    ORDER BY f.handler LIMIT 1)
            FROM h WHERE h.name IS NOT NULL)
        SELECT h.name FROM h WHERE h.name <> '');
END $$;

-- flow_next_at: when a round has work, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.flow_next_at(t timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE
SET enable_bitmapscan = off
AS $$
BEGIN
    RETURN least((SELECT t FROM @schema@.flow_runs f WHERE f.state IN ('new', 'rejoining', 'forming', 'sharing') ORDER BY f.handler LIMIT 1),
                 (SELECT t FROM @schema@.flow_stops s WHERE s.state <> 'stopped' ORDER BY s.position LIMIT 1),
                 (SELECT min(CASE WHEN p.changed OR p.adopt_priority IS NOT NULL THEN t ELSE p.settles_at END)
                  FROM @schema@.flow_policies p),
                 (SELECT o.apply_at FROM @schema@.limit_overrides o WHERE o.apply_at IS NOT NULL
                  ORDER BY o.apply_at LIMIT 1),
                 (SELECT greatest(t, e.due_at) FROM @schema@.flow_endings e ORDER BY e.due_at LIMIT 1),
                 (SELECT k.due_at FROM @schema@.flow_keys k WHERE k.due_at IS NOT NULL ORDER BY k.due_at LIMIT 1),
                 (SELECT k.check_at FROM @schema@.flow_keys k WHERE k.check_at IS NOT NULL ORDER BY k.check_at LIMIT 1),
                 (SELECT f.at FROM @schema@.flow_runs f WHERE f.state = 'delayed' ORDER BY f.at LIMIT 1));
END $$;

-- flow_due: about p_limit payloads and 4 MB of each kind.                                              interface; worker
-- `value` is encrypted for `place`, and `record` for record_place. The kinds:
--   key, batch_key  the input of run_id, which needs a key for `selectors`. A handler's rows are in order, and none may be skipped.
--   member          the input of members[1] for the batch run_id. A batch's rows are complete and in order.
--   journal         row items[1] of unread_journal() for the ended run run_id, with its path as task_id. None may be skipped.
--   succeeded, failed, cancelled   the result of run_id for the runs `members`; `items` has their indexes if it is a batch
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.flow_due(p_limit integer)
RETURNS TABLE (kind text, run_id uuid, handler text, task_id text, selectors text[], value jsonb, place text, record jsonb,
    record_place text, members uuid[], items bigint[], batch_size integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
SET enable_bitmapscan = off
AS $$
#variable_conflict use_column
DECLARE
    v_limit integer := @schema@.batch_check('flow_due', ARRAY[p_limit]);
    v_unit  integer := 4 * 1024 * 1024 / greatest(v_limit, 1); -- this many bytes count as one more payload
    v_keys    bigint := v_limit; -- what is left for each kind
    v_members bigint := v_limit;
    v_results bigint := v_limit;
    v_journal bigint := v_limit;
    v_weight  bigint;
    v_batch   uuid;
    p         @schema@.flow_policies;
BEGIN
    -- In random order, so that one handler's backlog does not block another handler.
    FOR p IN SELECT * FROM @schema@.flow_policies x WHERE x.handler = ANY ((SELECT @schema@.flow_handlers())::text[]) ORDER BY random() LOOP
        handler := p.handler;
        members := NULL;
        items := NULL;
        batch_size := 0;
        FOR kind, run_id, task_id, selectors, value, place, record, record_place IN
            SELECT CASE WHEN p.batch_size IS NULL OR f.batch_size IS NOT NULL THEN 'key' ELSE 'batch_key' END, f.run_id, r.task_id,
                   CASE WHEN f.batch_size IS NULL THEN coalesce(p.key_by, '') || p.former_key_by ELSE '{""}' END,
                   CASE WHEN f.batch_size IS NOT NULL THEN '{}' ELSE @schema@.whole_input(d.input, d.input_parts) END,
                   'run/' || r.first_run_id || '/input', d.kafka_record, 'task/' || r.tenant_id || '/' || r.task_id || '/record'
            FROM @schema@.flow_work(p.handler, 'new', greatest(v_keys, 0)::integer) f
            LEFT JOIN @schema@.agent_runs r ON r.run_id = f.run_id LEFT JOIN @schema@.run_data d ON d.run_id = f.run_id
            -- An earlier retry may yet become new.
            WHERE (f.position > (SELECT x.position FROM @schema@.flow_work(p.handler, 'rejoining', 1) x)) IS NOT TRUE
            ORDER BY f.position
        LOOP
            RETURN NEXT;
            v_keys := v_keys - 1 - (@schema@.body_bytes(value) + coalesce(@schema@.body_bytes(record), 0)) / v_unit;
            EXIT WHEN v_keys <= 0;
        END LOOP;

        -- A retry that returns to its batch has no key, and is not a further input.
        FOR v_batch IN SELECT f.run_id FROM @schema@.flow_work(p.handler, 'forming', v_limit) f LOOP
            EXIT WHEN v_members <= 0;
            FOR kind, run_id, task_id, value, place, record, record_place, v_weight, members IN
                SELECT 'member', v_batch, r.task_id, @schema@.whole_input(d.input, d.input_parts),
                       'run/' || r.first_run_id || '/input', d.kafka_record,
                       'task/' || r.tenant_id || '/' || r.task_id || '/record', 1 + m.bytes / v_unit, ARRAY[m.run_id]
                FROM @schema@.flow_runs m
                LEFT JOIN @schema@.agent_runs r ON r.run_id = m.run_id LEFT JOIN @schema@.run_data d ON d.run_id = m.run_id
                WHERE m.merged_into = v_batch AND m.key IS NOT NULL ORDER BY m.item
            LOOP
                RETURN NEXT;
                v_members := v_members - v_weight;
            END LOOP;
        END LOOP;

        FOR kind, run_id, value, place, record, batch_size IN
            SELECT r.status, f.run_id, coalesce(CASE r.status WHEN 'succeeded' THEN d.output WHEN 'failed' THEN d.failure END, 'null'),
                   'run/' || f.run_id || '/output', NULL::jsonb, coalesce(f.batch_size, 0)
            FROM @schema@.flow_work(p.handler, 'sharing', v_limit) f
            LEFT JOIN @schema@.agent_runs r ON r.run_id = f.run_id LEFT JOIN @schema@.run_data d ON d.run_id = f.run_id
            WHERE (r.continued_as IS NOT NULL) IS NOT TRUE
        LOOP
            EXIT WHEN v_results <= 0;
            v_results := v_results - @schema@.body_bytes(value) / v_unit;
            v_weight := CASE WHEN flow_due.batch_size > 0 AND kind = 'succeeded' THEN 1 ELSE 1 + @schema@.body_bytes(value) / v_unit END;
            SELECT array_agg(m.run_id), array_agg(m.item) FILTER (WHERE flow_due.batch_size > 0) INTO members, items
            FROM (SELECT x.run_id, x.item FROM @schema@.flow_runs x WHERE x.merged_into = flow_due.run_id AND x.state = 'merged'
                  ORDER BY x.position LIMIT v_limit / v_weight + 1) m;
            CONTINUE WHEN members IS NULL;
            RETURN NEXT;
            v_results := v_results - v_weight * cardinality(members);
        END LOOP;
    END LOOP;

    FOR kind, run_id, task_id, value, place, record, members, items, batch_size IN
        SELECT 'journal', (d.e).run_id, j.path, j.entries, 'run/' || j.run_id || '/journal', NULL::jsonb, NULL::uuid[], ARRAY[j.number], 0
        FROM (SELECT e FROM @schema@.flow_endings e WHERE e.due_at <= now() ORDER BY e.due_at LIMIT v_limit) d,
             @schema@.unread_journal(d.e, v_limit) j
    LOOP
        RETURN NEXT;
        v_journal := v_journal - 1 - @schema@.body_bytes(value) / v_unit;
        EXIT WHEN v_journal <= 0;
    END LOOP;
END $$;

-- flow_apply: applies each item at most once, however many pods pass it, and admits runs.             interface; worker
--   p_kinds, p_values  key: see assign_keys(); batch: the input of a batch; unreadable: see expire_unreadable();
--                      invalid_input: see requeue_replaced(); steps: see record_steps(); otherwise see finish_unexecuted()
-- applied: 0 if nothing changed. due: runs that became ready. wait_ms: until a round has work; NULL if none is expected.
-- It does nothing while the gate is closed or another call is running.
-- Errors: 22023, 25001. Locks: gate (shared), two advisory locks; tasks, leases and runs (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.flow_apply(p_limit integer, p_kinds text[], p_run_ids uuid[], p_values jsonb[])
RETURNS TABLE (applied integer, due uuid[], wait_ms integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
SET enable_bitmapscan = off
AS $$
#variable_conflict use_column
DECLARE
    v_limit integer := @schema@.batch_check('flow_apply', ARRAY[p_limit]);
    t       timestamptz;
    g       record;
BEGIN
    IF NOT @schema@.gate_open() OR NOT pg_try_advisory_xact_lock(hashtextextended('@schema@.flow_apply', 0)) THEN
        RETURN QUERY SELECT 0, '{}'::uuid[], 0;
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.queues_lock()); -- waits only for hand-overs that have begun
    t := clock_timestamp();
    PERFORM @schema@.apply_overrides(t, v_limit);
    PERFORM @schema@.apply_policy_changes(t);
    applied := CASE WHEN 'steps' = ANY (p_kinds) THEN @schema@.record_steps(p_kinds, p_run_ids, p_values) ELSE 0 END;
    applied := applied + @schema@.take_endings(t, v_limit) + @schema@.release_delayed(t, v_limit) + @schema@.break_deadlocks(t, v_limit);
    applied := applied + @schema@.adopt_backlog(t, v_limit);
    FOR g IN SELECT CASE WHEN u.kind IN ('key', 'batch', 'unreadable', 'invalid_input') THEN u.kind END AS kind,
                    array_agg(u.kind ORDER BY u.n) AS kinds,
                    array_agg(u.run_id ORDER BY u.n) AS run_ids, array_agg(u.value ORDER BY u.n) AS payloads
             FROM unnest(p_kinds, p_run_ids, p_values) WITH ORDINALITY AS u(kind, run_id, value, n) WHERE u.kind <> 'steps' GROUP BY 1
    LOOP
        IF g.kind = 'key' THEN
            applied := applied + @schema@.assign_keys(t, g.run_ids, g.payloads);
        ELSIF g.kind = 'batch' THEN
            due := @schema@.start_batches(t, g.run_ids, g.payloads);
        ELSIF g.kind = 'unreadable' THEN
            applied := applied + @schema@.expire_unreadable(t, g.run_ids, g.payloads);
        ELSIF g.kind = 'invalid_input' THEN
            applied := applied + @schema@.requeue_replaced(t, g.run_ids, g.payloads);
        ELSE
            applied := applied + @schema@.finish_unexecuted(g.run_ids, g.kinds, g.payloads, 'merged');
        END IF;
    END LOOP;
    PERFORM @schema@.finish_sharing(f.run_id) FROM unnest(@schema@.flow_handlers()) AS p(handler), @schema@.flow_work(p.handler, 'sharing', v_limit) f;
    SELECT applied + count(*) FILTER (WHERE CASE WHEN f.item IS NULL THEN @schema@.rejoin_debounced(f) ELSE @schema@.rejoin_batch(f) END)
           + (SELECT count(*) FROM (SELECT FROM @schema@.flow_keys k WHERE k.due_at <= t LIMIT 1) x) INTO applied
    FROM unnest(@schema@.flow_handlers()) AS p(handler), @schema@.flow_work(p.handler, 'rejoining', v_limit) f;
    applied := applied + @schema@.release_stops(t, v_limit);
    due := due || @schema@.admit_due_keys(t, v_limit);
    applied := applied + cardinality(due);
    t := @schema@.flow_next_at(t);
    wait_ms := CASE WHEN t IS NOT NULL THEN least(60000, greatest(0, ceil(extract(epoch FROM t - clock_timestamp()) * 1000))) END;
    RETURN NEXT;
END $$;
