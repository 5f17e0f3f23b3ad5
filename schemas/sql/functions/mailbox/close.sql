-- What the end of a run does to its task's mailbox. Internal; the caller holds the run's lock, under which signals are stored.

-- reads_signal: whether a run of the retry chain has received a signal of this name.
CREATE OR REPLACE FUNCTION @schema@.reads_signal(p_chain uuid, p_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.chain_of(p_chain) AS h(run_id)
                   CROSS JOIN LATERAL (SELECT FROM @schema@.signals s
                                       WHERE s.consumed_by = h.run_id AND s.name = p_name AND s.set_aside IS NULL
                                         AND s.consumed_decision <> 'input' LIMIT 1) x);
END $$;

-- set_aside_signals: p_rows are the addresses of locked signals of the run's task.
CREATE OR REPLACE FUNCTION @schema@.set_aside_signals(t timestamptz, p_run_id uuid, p_rows tid[], p_reason text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.signals s
    SET set_aside = p_reason, consumed_by = p_run_id, consumed_at = t, consumed_revision = NULL, consumed_decision = NULL
    WHERE s.ctid = ANY (p_rows);
END $$;

-- close_bound_signals: deals with the waiting signals that belong to an ended run: those that name it, and the one that started it.
-- A run that reads signals of that name leaves the latter in the queue. So does one that failed in a step, which may have
-- preceded its first wait. Any other run uses it up, so that it starts no second run.
CREATE OR REPLACE FUNCTION @schema@.close_bound_signals(t timestamptz, r @schema@.agent_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    s record;
BEGIN
    FOR s IN SELECT x.ctid, x.name, x.run_id, x.start @> '{"is_input": true}' AS is_input FROM @schema@.signals x
             WHERE CASE WHEN x.consumed_by IS NULL THEN coalesce(x.run_id, x.started_run) END IN (r.run_id, r.first_run_id)
             FOR NO KEY UPDATE
    LOOP
        IF r.continued_as IS NOT NULL THEN
            UPDATE @schema@.signals x SET run_id = CASE WHEN x.run_id IS NOT NULL THEN r.continued_as END,
                                          started_run = CASE WHEN x.run_id IS NULL THEN r.continued_as END
            WHERE x.ctid = s.ctid;
        ELSIF s.run_id IS NOT NULL THEN
            PERFORM @schema@.set_aside_signals(t, r.run_id, ARRAY[s.ctid], 'unconsumed');
        ELSIF @schema@.reads_signal(r.first_run_id, s.name) THEN
            CONTINUE;
        ELSIF r.status = 'failed' AND r.entity_key IS NULL AND @schema@.has_journal(r.first_run_id) THEN
            CONTINUE;
        ELSIF s.is_input AND r.status <> 'succeeded' AND (SELECT l.epoch = 0 FROM @schema@.worker_leases l WHERE l.run_id = r.run_id) THEN
            PERFORM @schema@.set_aside_signals(t, r.run_id, ARRAY[s.ctid], 'not_started');
        ELSIF s.is_input THEN
            UPDATE @schema@.signals x
            SET consumed_by = r.run_id, consumed_at = t, consumed_revision = r.revision, consumed_decision = 'input'
            WHERE x.ctid = s.ctid;
        ELSIF r.status = 'succeeded' THEN
            PERFORM @schema@.set_aside_signals(t, r.run_id, ARRAY[s.ctid], 'unconsumed');
        END IF;
    END LOOP;
END $$;

-- close_for_submissions: before new submissions replace the last runs of these locked tasks, sets aside the plain
-- signals that waited for a retry. An approval of the earlier input must not approve another.
CREATE OR REPLACE FUNCTION @schema@.close_for_submissions(t timestamptz, p_items integer[], p_tenants text[], p_tasks text[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ended record;
BEGIN
    FOR v_ended IN
        SELECT run.run_id, run.tenant_id, run.task_id FROM unnest(p_items) n
        CROSS JOIN LATERAL (SELECT task.active_run_id FROM @schema@.agent_tasks task
                            WHERE task.tenant_id = p_tenants[n] AND task.task_id = p_tasks[n] OFFSET 0) known
        CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = known.active_run_id OFFSET 0) run
        WHERE run.status IN ('failed', 'cancelled')
    LOOP
        PERFORM @schema@.set_aside_signals(t, v_ended.run_id, ARRAY(
            SELECT s.ctid FROM @schema@.signals s
            WHERE s.tenant_id = v_ended.tenant_id AND s.task_id = v_ended.task_id AND s.consumed_by IS NULL
              AND s.start IS NULL FOR NO KEY UPDATE), 'unconsumed');
    END LOOP;
END $$;

-- holds_signals: whether r is its task's last run, has ended, and has left signals that need another run. Those that a
-- cancellation leaves do not, unless one of them asked for a run.
CREATE OR REPLACE FUNCTION @schema@.holds_signals(r @schema@.agent_runs) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.has_waiting_signals(r.tenant_id, r.task_id) THEN
        RETURN false;
    END IF;
    RETURN r.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = r.tenant_id AND k.task_id = r.task_id)
           AND (r.status = 'failed' OR (@schema@.next_starter(r)).seq IS NOT NULL);
END $$;

CREATE OR REPLACE FUNCTION @schema@.note_stalled(t timestamptz, r @schema@.agent_runs) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF r.status <> 'succeeded' AND @schema@.holds_signals(r) THEN
        INSERT INTO @schema@.stalled_tasks AS task (tenant_id, task_id, since, stopped_by)
        VALUES (r.tenant_id, r.task_id, t,
                CASE WHEN @schema@.stops_key(r.run_id) OR NOT @schema@.awaits_retry(r) THEN NULL
                     WHEN (@schema@.next_starter(r)).seq IS NOT NULL THEN r.run_id END)
        ON CONFLICT (tenant_id, task_id) DO UPDATE SET stopped_by = excluded.stopped_by
        WHERE task.skipped IS NOT TRUE AND task.stopped_by IS DISTINCT FROM excluded.stopped_by;
    ELSE
        DELETE FROM @schema@.stalled_tasks x WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id;
    END IF;
END $$;

-- close_mailboxes: call it after the last events of these runs, which precede those of the runs that it starts.
--   p_offered   by run: {"offered": [signal IDs]} were in the last context of a handler that consumes only what it waited for.
--               If it never waited for their name, it may have read them or not, so they are neither consumed nor repeated.
--   p_items     the positions of the runs that have just ended; NULL means all
--   o_next      by run: the run that was started after it.   o_queued: follow-ups were queued.
-- Locks: signals; tasks (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.close_mailboxes(t timestamptz, p_run_ids uuid[], p_offered jsonb[] DEFAULT NULL,
    p_items integer[] DEFAULT NULL, OUT o_next uuid[], OUT o_queued boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_rows tid[];
    r      @schema@.agent_runs;
    n      integer;
    a      record;
BEGIN
    o_queued := false;
    FOR r IN SELECT x.* FROM @schema@.agent_runs x
             WHERE x.run_id = ANY (p_run_ids) AND coalesce(array_position(p_run_ids, x.run_id) = ANY (p_items), true)
               AND (EXISTS (SELECT FROM @schema@.signals s
                            WHERE s.tenant_id = x.tenant_id AND s.task_id = x.task_id AND s.consumed_by IS NULL OFFSET 0)
                    OR (x.status <> 'succeeded' AND EXISTS (SELECT FROM @schema@.signals s WHERE s.consumed_by = x.run_id OFFSET 0)))
             ORDER BY x.run_id
    LOOP
        n := array_position(p_run_ids, r.run_id);
        PERFORM @schema@.close_bound_signals(t, r);
        CONTINUE WHEN r.continued_as IS NOT NULL;
        IF r.status <> 'succeeded' THEN
            UPDATE @schema@.signals s SET failed_once = true WHERE s.consumed_by = r.run_id AND s.start IS NOT NULL;
            PERFORM @schema@.note_stalled(t, r);
            -- With stop_on_failure, only a stop holds the later events.
            INSERT INTO @schema@.followups (kind, subject, tenant_id) SELECT 'next_run', r.run_id || ' 0', r.tenant_id
            FROM @schema@.flow_policies p WHERE p.handler = r.handler AND @schema@.stops_on_failure(p);
            CONTINUE;
        END IF;
        IF p_offered[n] ? 'offered' THEN
            SELECT array_agg(s.ctid) INTO v_rows FROM jsonb_array_elements_text(p_offered[n] -> 'offered') AS u(id)
            CROSS JOIN LATERAL (SELECT x.ctid, x.name, x.consumed_by FROM @schema@.signals x
                                WHERE x.tenant_id = r.tenant_id AND x.task_id = r.task_id AND x.signal_id = u.id FOR NO KEY UPDATE) s
            WHERE s.consumed_by IS NULL AND NOT @schema@.reads_signal(r.first_run_id, s.name);
            PERFORM @schema@.set_aside_signals(t, r.run_id, v_rows, 'unconsumed');
        END IF;
        a := @schema@.advance_mailbox(t, r);
        o_next := coalesce(o_next, array_fill(NULL::uuid, ARRAY[cardinality(p_run_ids)]));
        o_next[n] := a.o_run;
        o_queued := o_queued OR a.o_queued;
    END LOOP;
END $$;
