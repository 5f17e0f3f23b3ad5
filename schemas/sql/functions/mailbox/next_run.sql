-- Starts a task's next run for the signal_or_start signals that its last run has left. Internal.

-- awaits_retry: r has failed, and stops its key or has state that a run started by a signal would lack. Signals then wait for the
-- operator. It has state if continue_as_new gave it its input, or if it has received a signal in a wait.
CREATE OR REPLACE FUNCTION @schema@.awaits_retry(r @schema@.agent_runs) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF r.status IS DISTINCT FROM 'failed' THEN
        RETURN false;
    ELSIF EXISTS (SELECT FROM @schema@.stalled_tasks task WHERE task.tenant_id = r.tenant_id
                    AND task.task_id = r.task_id AND task.stopped_by = r.run_id AND task.skipped) THEN
        RETURN false;
    END IF;
    RETURN NOT @schema@.is_erased(r.run_id) AND (@schema@.stops_key(r.run_id) OR @schema@.is_later_link(r.first_run_id)
        OR EXISTS (SELECT FROM @schema@.signals s WHERE s.consumed_by = ANY (@schema@.retries_of(r.run_id))
                      AND s.set_aside IS NULL AND s.consumed_decision <> 'input'));
END $$;

-- next_starter: the oldest waiting signal that can start a run after r, or NULL. One that has already started a run qualifies
-- only if r reads its name; otherwise an input that always fails would be run again after every later signal.
CREATE OR REPLACE FUNCTION @schema@.next_starter(r @schema@.agent_runs) RETURNS @schema@.signals
LANGUAGE plpgsql STABLE
@plan_by_index@
SET enable_sort = off -- with stale statistics, sorting a whole mailbox looks as cheap as reading its oldest signal
AS $$
BEGIN
    RETURN (SELECT s FROM @schema@.signals s
            WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.consumed_by IS NULL AND s.seq >= 0
              AND s.start IS NOT NULL AND (s.started_run IS NULL OR s.name = ANY (ARRAY(
                  SELECT DISTINCT x.name FROM @schema@.signals x
                  WHERE x.consumed_by = ANY (@schema@.retries_of(r.run_id)) AND x.set_aside IS NULL AND x.consumed_decision <> 'input')))
            ORDER BY s.seq, s.created_at, s.signal_id LIMIT 1);
END $$;

-- start_options: what a signal keeps of a signal_or_start request. is_input: the input is the signal's payload.
CREATE OR REPLACE FUNCTION @schema@.start_options(p_run_id uuid, p_handler text, p_priority integer, p_not_before timestamptz,
    p_deadline timestamptz, p_max_attempts integer, p_labels jsonb, p_traceparent text, p_tracestate text, p_concurrency_key text,
    p_concurrency_limit integer, p_by text, p_is_input boolean) RETURNS jsonb
LANGUAGE sql STABLE
RETURN jsonb_strip_nulls(jsonb_build_object('run_id', p_run_id, 'handler', p_handler, 'priority', nullif(p_priority, 0),
    'not_before', p_not_before, 'deadline', p_deadline, 'max_attempts', p_max_attempts, 'labels', p_labels,
    'traceparent', p_traceparent, 'tracestate', p_tracestate, 'concurrency_key', p_concurrency_key,
    'concurrency_limit', CASE WHEN p_concurrency_key IS NOT NULL THEN p_concurrency_limit END, 'by', p_by,
    'is_input', nullif(p_is_input, false)));

-- submit_starter: submits the run of a waiting signal. False: the submission was refused. The caller holds the task's lock.
CREATE OR REPLACE FUNCTION @schema@.submit_starter(s @schema@.signals, p_run_id uuid, p_input jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o jsonb := s.start;
BEGIN
    PERFORM FROM @iface@.submit(ARRAY[s.tenant_id], ARRAY[s.task_id], ARRAY['m:' || p_run_id], '{false}', '{mailbox}', '{mailbox}',
        ARRAY[o ->> 'by'], '{NULL}', ARRAY[o ->> 'handler'], ARRAY[p_run_id], ARRAY[p_input], ARRAY[(o ->> 'priority')::integer],
        ARRAY[(o ->> 'not_before')::timestamptz], ARRAY[(o ->> 'deadline')::timestamptz], ARRAY[(o ->> 'max_attempts')::integer],
        '{false}', '{false}', ARRAY[o -> 'labels'], ARRAY[o ->> 'traceparent'], ARRAY[o ->> 'tracestate'], p_kafka_record => ARRAY[s.start_record],
        p_concurrency_key => ARRAY[o ->> 'concurrency_key'],
        p_concurrency_limit => ARRAY[(o ->> 'concurrency_limit')::integer],
        p_reply => ARRAY[o -> 'reply']) x
    WHERE x.outcome = 'created';
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    UPDATE @schema@.signals x SET started_run = p_run_id
    WHERE x.tenant_id = s.tenant_id AND x.task_id = s.task_id AND x.signal_id = s.signal_id;
    RETURN true;
END $$;

-- advance_mailbox: starts the run after r, the task's last, which has ended. If r succeeded, the signals before that run's are
-- set aside first: they were meant for r, and a leftover approval must not approve another run.
-- It queues a follow-up for what it cannot do now: the task is locked, there is much to set aside, or a pod has to encrypt
-- the input for another run ID. The follow-up passes that input as p_input, for the signal p_seq and the run p_run_id.
-- The caller holds the lock of r or of the task. Locks: signals; the task (SKIP LOCKED), then those of submit().
CREATE OR REPLACE FUNCTION @schema@.advance_mailbox(t timestamptz, r @schema@.agent_runs, p_seq bigint DEFAULT NULL,
    p_run_id uuid DEFAULT NULL, p_input jsonb DEFAULT NULL, OUT o_run uuid, OUT o_queued boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_batch constant integer := 5000;
    s       @schema@.signals;
    v_rows  tid[];
BEGIN
    o_queued := false;
    IF @schema@.awaits_retry(r) THEN
        RETURN;
    END IF;
    LOOP
        s := @schema@.next_starter(r);
        IF r.status = 'succeeded' THEN
            v_rows := ARRAY(SELECT x.ctid FROM @schema@.signals x
                            WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id AND x.consumed_by IS NULL AND x.seq >= 0
                              AND x.seq < coalesce(s.seq, 9223372036854775807)
                            ORDER BY x.seq, x.created_at, x.signal_id LIMIT v_batch FOR NO KEY UPDATE);
            PERFORM @schema@.set_aside_signals(t, r.run_id, v_rows, 'unconsumed') WHERE v_rows <> '{}';
            EXIT WHEN cardinality(v_rows) = v_batch;
        END IF;
        IF s.seq IS NULL THEN
            RETURN;
        END IF;
        o_run := @schema@.starter_run_id(s, r.run_id);
        o_run := CASE WHEN s.seq = p_seq THEN p_run_id WHEN NOT s.start_input ? '$sealed' OR o_run::text = s.start ->> 'run_id' THEN o_run END;
        PERFORM FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id FOR NO KEY UPDATE SKIP LOCKED;
        EXIT WHEN NOT FOUND OR o_run IS NULL;
        IF @schema@.submit_starter(s, o_run, CASE WHEN s.seq = p_seq THEN p_input ELSE s.start_input END) THEN
            o_queued := s.start ? 'concurrency_key';
            RETURN;
        END IF;
        o_run := NULL;
        v_rows := ARRAY(SELECT x.ctid FROM @schema@.signals x
                        WHERE x.tenant_id = s.tenant_id AND x.task_id = s.task_id AND x.signal_id = s.signal_id FOR NO KEY UPDATE);
        PERFORM @schema@.set_aside_signals(t, r.run_id, v_rows, 'start_refused');
    END LOOP;
    o_run := NULL;
    o_queued := true;
    INSERT INTO @schema@.followups (kind, subject, tenant_id) VALUES ('next_run', r.run_id || ' ' || coalesce(s.seq, 0), r.tenant_id);
END $$;

-- starter_of_followup: the signal whose input a next_run follow-up needs; no row if it needs none.
CREATE OR REPLACE FUNCTION @schema@.starter_of_followup(p_subject text) RETURNS SETOF @schema@.signals
LANGUAGE sql STABLE AS $$
    SELECT s.* FROM @schema@.agent_runs r
    CROSS JOIN LATERAL (SELECT * FROM @schema@.signals x
                        WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id AND x.consumed_by IS NULL AND x.seq >= 0
                          AND x.seq = nullif(split_part(p_subject, ' ', 2)::bigint, 0) OFFSET 0) s
    WHERE r.run_id = split_part(p_subject, ' ', 1)::uuid
$$;

-- start_next_runs: applies next_run follow-ups; see followups_apply(). One whose run is no longer the task's last is obsolete.
CREATE OR REPLACE FUNCTION @schema@.start_next_runs(p_ids bigint[], p_run_ids uuid[], p_places text[], p_inputs jsonb[],
    OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_subject text;
    v_last    uuid;
    r         @schema@.agent_runs;
    a         record;
BEGIN
    FOR n IN 1 .. cardinality(p_ids) LOOP
        v_subject := (SELECT f.subject FROM @schema@.followups f WHERE f.id = p_ids[n]);
        SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = split_part(v_subject, ' ', 1)::uuid;
        IF FOUND THEN
            SELECT k.active_run_id INTO v_last FROM @schema@.agent_tasks k
            WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            IF v_last = r.run_id THEN
                a := @schema@.advance_mailbox(clock_timestamp(), r,
                    CASE WHEN p_places[n] IS NOT NULL THEN split_part(v_subject, ' ', 2)::bigint END, p_run_ids[n], p_inputs[n]);
                o_runs := array_remove(o_runs || a.o_run, NULL);
            END IF;
        END IF;
        o_done := o_done || p_ids[n];
    END LOOP;
END $$;
