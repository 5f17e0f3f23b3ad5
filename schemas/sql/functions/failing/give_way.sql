-- A debounced run or a firing that waits after an error gives way to the successor that makes it unnecessary. Internal.

-- is_replaceable: whether the handler's debounced runs and firings may give way. stop_on_failure asks for an operator instead.
CREATE OR REPLACE FUNCTION @schema@.is_replaceable(p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.stops_on_failure(p) FROM @schema@.flow_policies p WHERE p.handler = p_handler) IS NOT TRUE;
END $$;

-- give_way: ends the run if it waits after an error and has left nothing behind. Returns the time of its first error, or NULL if it
-- stays. p_next: see end_waiting_run(). Locks: the task and the run (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.give_way(p_run_id uuid, p_next uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_since timestamptz := (@schema@.failing_state(p_run_id) ->> 'since')::timestamptz;
    r       @schema@.agent_runs;
BEGIN
    IF v_since IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id FOR NO KEY UPDATE SKIP LOCKED;
    PERFORM FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND OR coalesce(@schema@.repair_refusal(r), @schema@.left_behind(r)) IS NOT NULL THEN
        RETURN NULL;
    END IF;
    PERFORM @schema@.end_waiting_run(clock_timestamp(), p_run_id, 'successor', p_next);
    -- The gauge counts it for a while, because no scrape may see a run that is replaced quickly.
    UPDATE @schema@.failing_work f SET check_at = clock_timestamp() + interval '5 minutes' WHERE f.subject = p_run_id::text;
    RETURN v_since;
END $$;

-- inherited_since: when the runs that gave way to this one began to fail, or NULL.
CREATE OR REPLACE FUNCTION @schema@.inherited_since(p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
BEGIN
    RETURN (SELECT min(r.failing_since) FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_id || ARRAY(
        SELECT m.run_id FROM @schema@.flow_runs m WHERE m.merged_into = p_run_id AND m.state = 'merged' ORDER BY m.position LIMIT 1)));
END $$;

-- replace_debounced: if a newer input of the key is due, the holder gives way, and its retry takes its place in the queue. That retry is
-- then debounced away like any other run. Returns when to examine the key again, or NULL. The caller holds the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.replace_debounced(t timestamptz, p @schema@.flow_policies, p_key uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_first  timestamptz := (SELECT f.at FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state = 'waiting' ORDER BY f.position LIMIT 1);
    v_last   @schema@.flow_runs;
    v_holder @schema@.flow_runs;
    v_due    timestamptz;
    v_since  timestamptz;
    v_next   uuid;
BEGIN
    IF v_first IS NULL OR NOT p.enabled OR NOT @schema@.is_replaceable(p.handler) THEN
        RETURN NULL;
    END IF;
    SELECT * INTO v_last FROM @schema@.flow_runs f WHERE f.key = p_key AND f.state = 'waiting' ORDER BY f.position DESC LIMIT 1;
    v_due := least(v_last.at + p.debounce, v_first + p.debounce_max);
    IF v_due > t THEN
        RETURN v_due;
    END IF;
    SELECT * INTO v_holder FROM @schema@.flow_runs f
    WHERE f.key = p_key AND f.state IN ('admitted', 'charged') AND f.position < v_last.position AND f.batch_size IS NULL LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    v_next := @schema@.derived_run_id(v_holder.run_id, 'successor');
    v_since := @schema@.give_way(v_holder.run_id, v_next);
    IF v_since IS NULL THEN -- a commit cannot wait for the queues to announce an error, so poll
        RETURN t + least(interval '500 milliseconds' + (t - v_due) / 4, interval '10 seconds');
    END IF;
    PERFORM @schema@.create_runs(clock_timestamp(),
        ARRAY[@schema@.run_after(v_holder.run_id, v_next, jsonb_build_object('retry_of', v_holder.run_id))]);
    UPDATE @schema@.flow_runs f SET state = 'waiting', key = p_key, other_keys = v_holder.other_keys, at = v_first WHERE f.run_id = v_next;
    UPDATE @schema@.agent_runs r SET failing_since = v_since WHERE r.run_id = v_next;
    PERFORM @schema@.queue_by_key(ARRAY[v_next], ARRAY[k.key], ARRAY[k.max_running]) FROM @schema@.keyed_runs k WHERE k.run_id = v_holder.run_id;
    PERFORM @schema@.pass_task(v_holder.run_id, v_next);
    RETURN NULL;
END $$;

-- firings_give_way: whether a failing firing of the schedule gives way to the next.
CREATE OR REPLACE FUNCTION @schema@.firings_give_way(s @schema@.schedules) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN s.overlap = 'skip' AND s.missed <> 'all' AND @schema@.is_replaceable(s.handler);
END $$;

-- end_failing_firing: lets p_run_id, a firing of a locked schedule, give way. Returns as give_way().
CREATE OR REPLACE FUNCTION @schema@.end_failing_firing(s @schema@.schedules, p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_since timestamptz;
BEGIN
    IF @schema@.firings_give_way(s) THEN
        v_since := @schema@.give_way(p_run_id, NULL);
        PERFORM @schema@.queue_failure_hooks(ARRAY[p_run_id]) WHERE v_since IS NOT NULL;
    END IF;
    RETURN v_since;
END $$;

-- replace_firing: lets the last run of a locked schedule give way. Returns as give_way().
CREATE OR REPLACE FUNCTION @schema@.replace_firing(s @schema@.schedules) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN CASE WHEN s.overlap = 'skip' THEN @schema@.end_failing_firing(s, @schema@.last_of_chain(s.last_run_id)) END;
END $$;

-- replace_backfilled: lets the backfilled time that holds a locked schedule's queue give way. Returns whether it did.
CREATE OR REPLACE FUNCTION @schema@.replace_backfilled(s @schema@.schedules) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_holder uuid := (SELECT k.run_id FROM @schema@.keyed_runs k
                      WHERE k.tenant_id = s.tenant_id AND k.key = 'schedule:' || s.name AND k.state = 'admitted'
                      LIMIT 1);
BEGIN
    RETURN v_holder IS NOT NULL AND @schema@.end_failing_firing(s, v_holder) IS NOT NULL;
END $$;
