-- Reads the family of an ended run under flow control, a page at a time. Internal.
-- The walk waits at unfinished work, and collects the names of the effects. The caller holds the lock of flow_apply().

-- ending_page: how many runs and operations one round reads for an ended run.
CREATE OR REPLACE FUNCTION @schema@.ending_page() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 200;

-- is_unfinished_call: whether a call of an ended run can still have an effect.
-- An unknown call that will not be sent again can still arrive. It counts until it is settled, or an operator has
-- accepted that by retrying its run, which would otherwise wait for itself.
CREATE OR REPLACE FUNCTION @schema@.is_unfinished_call(t timestamptz, o @schema@.tool_operations) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.status <> 'unknown' THEN
        RETURN o.status = 'dispatching';
    END IF;
    RETURN (o.not_before IS NOT NULL AND @schema@.may_repeat_key(o, t))
        OR (o.attempts <> o.attempts_not_sent
            AND @schema@.last_of_chain(@schema@.sending_chain(o.operation_id)) = o.run_id);
END $$;

-- is_unfinished_task: whether a run that has not succeeded is active, still executing or sending undos.
CREATE OR REPLACE FUNCTION @schema@.is_unfinished_task(t timestamptz, p_run_id uuid, p_status text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_status IN ('pending', 'running') OR @schema@.sending_undos(p_run_id)
        OR (SELECT @schema@.may_execute(l, t) FROM @schema@.worker_leases l WHERE l.run_id = p_run_id);
END $$;

-- walk_page: advances e by a page. o_unfinished names the call or task at which it had to stop instead, if any.
CREATE OR REPLACE FUNCTION @schema@.walk_page(t timestamptz, INOUT e @schema@.flow_endings, OUT o_unfinished text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_left   integer := @schema@.ending_page();
    v_status text;
    v_task   text;
    v_below  @schema@.walk_frame[];
    v_names  text[];
    f        @schema@.walk_frame;
    o        @schema@.tool_operations;
BEGIN
    WHILE v_left > 0 AND cardinality(e.unvisited) > 0 LOOP
        f := e.unvisited[1];
        SELECT r.status, r.task_id INTO v_status, v_task FROM @schema@.agent_runs r WHERE r.run_id = f.run_id;
        IF f.step_id IS NULL AND f.path <> '' THEN
            IF f.awaited AND v_status <> 'succeeded' AND @schema@.is_unfinished_task(t, f.run_id, v_status) THEN
                o_unfinished := 'task ' || v_task;
                RETURN;
            ELSIF f.counted AND @schema@.is_later_link(f.run_id) THEN
                v_names := v_names || text '*'; -- its earlier links may have done anything
            END IF;
        END IF;
        IF f.step_id IS NULL AND f.awaited AND f.counted THEN
            e.journals := e.journals || f;
        END IF;
        v_below := '{}';
        FOR o IN SELECT * FROM @schema@.tool_operations x
                 WHERE x.run_id = f.run_id
                   AND (x.step_id, x.effect_version) > (coalesce(f.step_id, ''), coalesce(f.effect_version, 0))
                 ORDER BY x.step_id, x.effect_version LIMIT v_left
        LOOP
            IF o.tool_name = 'holdfast.task' THEN
                v_below := v_below || ARRAY(
                    SELECT ROW(c.run_id, f.path || o.step_id || '/', f.above || f.run_id, f.awaited,
                               f.counted AND o.status <> 'succeeded', NULL, NULL)::@schema@.walk_frame
                    FROM (SELECT @schema@.current_run(x.run_id) FROM @schema@.child_runs x
                          WHERE x.operation_id = o.operation_id OFFSET 0) AS c(run_id)
                    WHERE NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
                      AND (f.awaited OR o.status <> 'succeeded') AND c.run_id <> ALL (f.above || f.run_id));
            ELSIF v_status <> 'succeeded' AND (f.awaited OR (f.run_id = e.run_id AND o.status = 'dispatching'))
                  AND @schema@.is_unfinished_call(t, o) THEN
                o_unfinished := 'operation ' || o.operation_id;
                RETURN;
            END IF;
            IF f.counted AND @schema@.has_effect(o, false) THEN
                v_names := v_names || (f.path || o.step_id);
            END IF;
            f.step_id := o.step_id;
            f.effect_version := o.effect_version;
            v_left := v_left - 1;
        END LOOP;
        e.unvisited := v_below || ARRAY(SELECT f WHERE v_left = 0) || e.unvisited[2:];
        v_left := v_left - 1;
    END LOOP;
    e.effects := e.effects || v_names;
END $$;

-- unfinished_work: for an operator, a call or task in the next page of an ended run that can still have an effect.
CREATE OR REPLACE FUNCTION @schema@.unfinished_work(t timestamptz, p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    e @schema@.flow_endings := (SELECT x FROM @schema@.flow_endings x WHERE x.run_id = p_run_id);
BEGIN
    e.unvisited := coalesce(e.unvisited, ARRAY[ROW(p_run_id, '', '{}', true, false, NULL, NULL)::@schema@.walk_frame]);
    RETURN (@schema@.walk_page(t, e)).o_unfinished;
END $$;

-- advance_ending: does one step for an ended run whose code has stopped. Returns done once the run can free its key and
-- its row has all effects, more if there is another page, or else waiting.
-- A page with unfinished work is read again, so a small family is always judged at one moment.
CREATE OR REPLACE FUNCTION @schema@.advance_ending(t timestamptz, p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    e         @schema@.flow_endings := (SELECT x FROM @schema@.flow_endings x WHERE x.run_id = p_run_id);
    v_holds   boolean; -- its unfinished work holds the key
    v_failed  boolean;
    v_chain   uuid;
    w         record;
BEGIN
    SELECT @schema@.is_ordered(r.handler)
           OR (SELECT p.key_concurrency FROM @schema@.flow_policies p WHERE p.handler = r.handler) IS NOT NULL,
           r.status <> 'succeeded', r.first_run_id INTO v_holds, v_failed, v_chain
    FROM @schema@.agent_runs r WHERE r.run_id = p_run_id;
    IF v_failed AND @schema@.sending_undos(p_run_id) THEN -- they change what it has found
        UPDATE @schema@.flow_endings x SET unvisited = NULL, effects = NULL
        WHERE x.run_id = p_run_id AND x.unvisited IS NOT NULL;
        RETURN 'waiting';
    ELSIF EXISTS (SELECT FROM @schema@.unread_journal(e, 1)) THEN
        RETURN 'waiting';
    END IF;
    e.unvisited := coalesce(e.unvisited, ARRAY(
        SELECT ROW(h.run_id, '', '{}', v_holds AND h.run_id = p_run_id, v_failed, NULL, NULL)::@schema@.walk_frame
        FROM @schema@.chain_of(v_chain) AS h(run_id) WHERE v_failed OR h.run_id = p_run_id));
    e.passed := e.passed + coalesce(cardinality(e.journals), 0);
    e.journals := NULL;
    w := @schema@.walk_page(t, e);
    IF w.o_unfinished IS NOT NULL THEN
        RETURN 'waiting';
    END IF;
    e := w.e;
    UPDATE @schema@.flow_endings x
    SET unvisited = e.unvisited, journals = e.journals, passed = e.passed, effects = e.effects, due_at = t
    WHERE x.run_id = p_run_id;
    RETURN CASE WHEN cardinality(e.unvisited) > 0 OR EXISTS (SELECT FROM @schema@.unread_journal(e, 1))
                THEN 'more' ELSE 'done' END;
END $$;
