-- An operator's changes to a mailbox.

-- replay_refusal: why a signal that is not waiting cannot wait again, or NULL. r is its task's last run.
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
    ELSIF s.set_aside IS NOT NULL THEN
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
--                    Without an active run, the oldest waiting signal_or_start signal then starts one.
--   to: "set_aside"  Takes waiting signals out of the queue; by default all. Refused while a run is active, which may have seen them.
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
    v_rows := ARRAY(SELECT s.ctid FROM @schema@.signals s
                    WHERE s.tenant_id = v_tenant AND s.task_id = v_task AND (s.consumed_by IS NOT NULL) = v_replay
                      AND CASE WHEN v_ids IS NOT NULL THEN s.signal_id = ANY (v_ids)
                               WHEN v_from IS NOT NULL THEN s.set_aside IS NULL AND s.consumed_by = v_from
                               WHEN v_replay THEN s.set_aside <> 'erased' AND s.purged_at IS NULL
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
