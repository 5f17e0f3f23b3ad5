-- An operator's changes to a mailbox.

-- call_after_signal: a call that a run made after it had the signal, and whose effect remains or is unknown. Unsettled ones come
-- first. No row if there is none. Internal.
CREATE OR REPLACE FUNCTION @schema@.call_after_signal(s @schema@.signals) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_received boolean := (s.consumed_decision <> 'input') IS TRUE;
BEGIN
    RETURN QUERY
    SELECT o.* FROM @schema@.agent_runs r, @schema@.operations_of_chain(r.first_run_id) o
    WHERE r.run_id = CASE WHEN v_received THEN s.consumed_by WHEN s.start ? 'is_input' THEN s.started_run END
      AND (NOT v_received OR o.created_at >= s.consumed_at) AND o.adopted_from IS NULL AND o.compensates IS NULL
      AND o.capability <> 'safe_to_repeat' AND o.tool_name NOT IN ('holdfast.undo', 'holdfast.rollback')
      AND CASE WHEN o.status IN ('dispatching', 'unknown') THEN o.attempts > o.attempts_not_sent ELSE @schema@.effect_remains(o) END
    ORDER BY o.status = 'succeeded' LIMIT 1;
END $$;

-- repeat_refusal: why replaying these signals would repeat an effect, or NULL. An operator who names a signal asks for that, but
-- an unknown outcome has to be settled first. Internal.
CREATE OR REPLACE FUNCTION @schema@.repeat_refusal(p_rows tid[], p_named boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT format('signal %s cannot be replayed: its run then made the call %s, %s', s.signal_id, o.operation_id,
                          CASE o.status WHEN 'succeeded' THEN 'which a new run would repeat; retry the task, or name the signals to replay'
                                        ELSE 'whose outcome is not known; settle it first' END)
            FROM (SELECT DISTINCT ON (x.consumed_by, x.started_run) x.ctid AS row FROM @schema@.signals x WHERE x.ctid = ANY (p_rows)
                  ORDER BY x.consumed_by, x.started_run, x.consumed_at) earliest
            JOIN @schema@.signals s ON s.ctid = earliest.row, @schema@.call_after_signal(s) o
            WHERE o.status <> 'succeeded' OR NOT p_named LIMIT 1);
END $$;

-- skip_refusal: why a consumed signal cannot be taken back from r, the task's last run, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.skip_refusal(s @schema@.signals, r @schema@.agent_runs) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE WHEN r.status = 'succeeded' OR s.consumed_by <> ALL (@schema@.retries_of(r.run_id))
                    THEN 'it was consumed, and not by a run that can be retried'
                WHEN strpos(s.name, '@') > 0 OR s.consumed_decision = 'input' THEN 'it is a keyed event or the input of its run'
                ELSE (SELECT format('its run then made the call %s; roll the task back first', o.operation_id)
                      FROM @schema@.call_after_signal(s) o) END;
END $$;

-- replay_refusal: why a signal cannot be replayed, or NULL. r is its task's last run.
-- p_first_start: the seq of the first replayed signal that can start a run. Internal.
CREATE OR REPLACE FUNCTION @schema@.replay_refusal(s @schema@.signals, r @schema@.agent_runs, p_first_start bigint) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last @schema@.agent_runs;
BEGIN
    IF s.purged_at IS NOT NULL OR s.set_aside = 'erased' OR (s.set_aside IS NULL AND @schema@.is_erased(s.consumed_by)) THEN
        RETURN 'its payload was purged or erased';
    ELSIF r.status = 'succeeded' AND s.seq < p_first_start THEN
        RETURN 'no run would receive it; submit the task again first';
    ELSIF s.set_aside IS NOT NULL OR s.consumed_by IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT * INTO v_last FROM @schema@.agent_runs x
    WHERE x.run_id = @schema@.last_of_chain((SELECT c.first_run_id FROM @schema@.agent_runs c WHERE c.run_id = s.consumed_by));
    RETURN CASE WHEN v_last.status NOT IN ('failed', 'cancelled')
                    THEN format('it was consumed, and run %s has not failed', v_last.run_id)
                -- That run's retry would also find the signal in its journal.
                WHEN v_last.run_id = r.run_id AND (s.start IS NULL OR @schema@.awaits_retry(r))
                    THEN 'the task''s last run consumed it; retry the task instead' END;
END $$;

-- admin_move_signals(p_query) → document                                interface; operator
--
-- Changes signals of {tenant, task}: those in signal_ids (at most 1,000), or by default the first 10,000 of the rest.
--   to: "waiting"    Replays. By default the signals that were set aside, or with {run} those that this failed or cancelled run
--                    consumed. They join the end of the queue if a run is active, and otherwise return to their places.
--                    A signal that a retry set aside is replayed only if it is named.
--                    Without an active run, the oldest waiting signal_or_start signal then starts one.
--   to: "set_aside"  Takes waiting signals out of the queue; by default all. Refused while a run is active, which may have seen them.
--                    A named signal may also be one that the last run consumed before it failed. Its retry then goes on without it.
-- Returns {outcome, detail, task_id, moved, more, run_id}. more: repeat the call. run_id: the active run, if there is one.
-- Outcomes: ok; missing; task_active; not_allowed (see detail; nothing is changed).
-- Errors: 22023, 25001, 55P03. Locks: task, run, signals.
CREATE OR REPLACE FUNCTION @iface@.admin_move_signals(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_by_index@
SET plan_cache_mode = force_custom_plan
AS $$
DECLARE
    v_batch  constant integer := 10000;
    v_tenant text := coalesce(p_query ->> 'tenant', 'default');
    v_task   text := p_query ->> 'task';
    v_replay boolean := p_query ->> 'to' = 'waiting';
    v_ids    text[] := nullif(ARRAY(SELECT DISTINCT jsonb_array_elements_text(nullif(p_query -> 'signal_ids', 'null'))), '{}');
    v_from   uuid := @schema@.as_uuid(p_query ->> 'run');
    v_runs   uuid[];
    v_active boolean;
    v_answer text[]; -- outcome and detail
    v_rows   tid[];
    v_more   boolean;
    v_start  bigint;
    v_run    uuid;
    r        @schema@.agent_runs;
    t        timestamptz;
BEGIN
    PERFORM @schema@.read_committed('admin_move_signals');
    IF coalesce(p_query ->> 'to', '') NOT IN ('waiting', 'set_aside') OR cardinality(v_ids) > 1000 THEN
        RAISE EXCEPTION 'to must be waiting or set_aside, and at most 1000 signal IDs can be named' USING ERRCODE = '22023';
    ELSIF p_query ->> 'run' IS NOT NULL AND (v_from IS NULL OR v_ids IS NOT NULL OR NOT v_replay) THEN
        RAISE EXCEPTION 'run must be a run ID, and is for a replay without signal IDs' USING ERRCODE = '22023';
    END IF;
    SELECT k.active_run_id INTO v_run FROM @schema@.agent_tasks k WHERE k.tenant_id = v_tenant AND k.task_id = v_task FOR NO KEY UPDATE;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_run FOR NO KEY UPDATE;
    v_active := r.status IN ('pending', 'running');
    v_runs := @schema@.retries_of(coalesce(v_from, r.run_id));
    v_rows := ARRAY(SELECT s.ctid FROM @schema@.signals s
                    WHERE s.tenant_id = v_tenant AND s.task_id = v_task
                      -- A waiting signal that has started a run starts another only if it is replayed.
                      AND CASE WHEN v_replay THEN s.consumed_by IS NOT NULL OR (s.started_run IS NOT NULL AND NOT v_active)
                               ELSE s.consumed_by IS NULL OR (v_ids IS NOT NULL AND s.set_aside IS NULL) END
                      AND CASE WHEN v_ids IS NOT NULL THEN s.signal_id = ANY (v_ids)
                               WHEN v_from IS NOT NULL THEN CASE WHEN s.consumed_decision IS NULL AND s.started_run IS NOT NULL THEN s.started_run
                                                                 WHEN s.set_aside IS NULL THEN s.consumed_by END = ANY (v_runs)
                               WHEN v_replay AND s.consumed_by IS NULL THEN (SELECT (@schema@.next_starter(r)).seq IS NULL)
                               WHEN v_replay THEN s.set_aside NOT IN ('erased', 'rewound') AND s.purged_at IS NULL
                               ELSE true END
                    ORDER BY s.seq, s.created_at, s.signal_id LIMIT v_batch FOR NO KEY UPDATE);
    t := clock_timestamp();
    v_more := cardinality(v_rows) = v_batch;
    v_start := (SELECT min(s.seq) FROM @schema@.signals s WHERE s.ctid = ANY (v_rows) AND s.start IS NOT NULL);
    IF v_replay AND r.status = 'succeeded' AND v_ids IS NULL AND v_start IS NOT NULL THEN
        v_rows := ARRAY(SELECT s.ctid FROM @schema@.signals s WHERE s.ctid = ANY (v_rows) AND s.seq >= v_start);
    END IF;

    v_answer := coalesce(
        CASE WHEN r.run_id IS NULL THEN ARRAY['missing', format('tenant %s has no such task', v_tenant)]
             WHEN NOT EXISTS (SELECT FROM @schema@.agent_runs x
                              WHERE x.run_id = coalesce(v_from, r.run_id) AND x.tenant_id = v_tenant AND x.task_id = v_task)
                 THEN ARRAY['missing', 'the task has no such run']
             WHEN v_active AND NOT v_replay THEN ARRAY['task_active', 'the task has an active run; cancel it first'] END,
        (SELECT ARRAY['missing', format('the task has no signal %s', u.id)] FROM unnest(v_ids) AS u(id)
         WHERE NOT EXISTS (SELECT FROM @schema@.signals s WHERE s.tenant_id = v_tenant AND s.task_id = v_task AND s.signal_id = u.id)
         LIMIT 1),
        (SELECT ARRAY['not_allowed', format('signal %s cannot be replayed: %s', s.signal_id, w.why)]
         FROM @schema@.signals s, @schema@.replay_refusal(s, r, coalesce(v_start, 9223372036854775807)) AS w(why)
         WHERE v_replay AND s.ctid = ANY (v_rows) AND w.why IS NOT NULL LIMIT 1),
        (SELECT ARRAY['not_allowed', w.why] FROM @schema@.repeat_refusal(v_rows, v_ids IS NOT NULL) AS w(why) WHERE v_replay AND w.why IS NOT NULL),
        (SELECT ARRAY['not_allowed', format('signal %s cannot be set aside: %s', s.signal_id, w.why)]
         FROM @schema@.signals s, @schema@.skip_refusal(s, r) AS w(why)
         WHERE NOT v_replay AND s.ctid = ANY (v_rows) AND s.consumed_by IS NOT NULL AND w.why IS NOT NULL LIMIT 1),
        -- An approval of the earlier run's work must not approve the retry's by the way.
        (SELECT ARRAY[CASE v_rows WHEN '{}' THEN 'not_allowed' ELSE 'ok' END,
                      format('signal %s was set aside by a retry, after an earlier run had consumed it; '
                             'name it to deliver it again', s.signal_id)]
         FROM @schema@.signals s
         WHERE v_replay AND v_ids IS NULL AND v_from IS NULL AND s.tenant_id = v_tenant AND s.task_id = v_task
           AND s.set_aside = 'rewound' AND s.purged_at IS NULL LIMIT 1),
        '{ok,NULL}');

    IF v_answer[1] = 'ok' AND v_replay THEN
        UPDATE @schema@.signals s
        SET seq = coalesce(u.seq, s.seq), run_id = NULL, started_run = NULL, set_aside = NULL, consumed_by = NULL, consumed_at = NULL,
            consumed_revision = NULL, consumed_decision = NULL
        FROM (SELECT x.row, CASE WHEN v_active THEN nextval('@schema@.signal_seq') END AS seq FROM unnest(v_rows) AS x(row)) u
        WHERE s.ctid = u.row;
        IF v_active THEN
            PERFORM @schema@.wake_runs(ARRAY[r.run_id], t);
        ELSE
            v_run := (@schema@.advance_mailbox(t, r)).o_run;
        END IF;
    ELSIF v_answer[1] = 'ok' THEN
        PERFORM @schema@.append_rewind(r.run_id, jsonb_build_object('type', 'rewind', 'steps', '[]'::jsonb, 'signal', c.name, 'nth', min(c.nth)))
        FROM (SELECT s.ctid AS row, s.name, row_number() OVER (PARTITION BY s.name ORDER BY s.consumed_at, s.seq, s.created_at, s.signal_id) AS nth
              FROM @schema@.signals s WHERE s.consumed_by = ANY (v_runs) AND s.set_aside IS NULL) c
        WHERE c.row = ANY (v_rows) GROUP BY c.name;
        PERFORM @schema@.set_aside_signals(t, r.run_id, v_rows, 'operator');
        v_run := NULL;
    END IF;
    IF v_answer[1] = 'ok' AND v_run IS NULL THEN
        PERFORM @schema@.note_stalled(t, r);
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', v_answer[1], 'detail', v_answer[2], 'task_id', v_task,
        'moved', CASE WHEN v_answer[1] = 'ok' THEN cardinality(v_rows) ELSE 0 END,
        'more', v_answer[1] = 'ok' AND v_more, 'run_id', CASE WHEN v_answer[1] = 'ok' THEN v_run END);
END $$;
