-- commit_endings: stores and publishes the result of the items p_ended of commit_step(). Returns whether follow-ups were queued.
-- Internal; the caller holds the locks of the runs and has updated their rows. The other arrays are by item.
-- p_has_open: some of the runs may have unsettled operations.
CREATE OR REPLACE FUNCTION @schema@.commit_endings(t timestamptz, p_ended integer[], p_runs @schema@.fenced_run[], p_commit_ids uuid[],
    p_end text[], p_outputs jsonb[], p_next jsonb[], p_has_open boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_followups boolean := false;
    v_linked    uuid[];    -- the runs that are not plain
    v_hooked    uuid[];    -- the runs whose hooks have succeeded
    v_untraced  bigint;
    v_run_ids   uuid[];
    v_owners    text[];
    v_stored    integer[]; -- the items whose ending the run's row cannot show
    v_events    @schema@.new_event[];
    v_body      jsonb;
    r           @schema@.fenced_run;
    n           integer;
BEGIN
    FOREACH n IN ARRAY p_ended LOOP
        r := p_runs[n];
        v_run_ids := v_run_ids || r.run_id;
        IF r.plain IS NOT TRUE THEN
            v_linked := v_linked || r.run_id;
        END IF;
        v_body := CASE WHEN p_next[n] IS NOT NULL THEN jsonb_build_object('continued_as', (p_next[n] ->> 'run_id')::uuid)
                       ELSE jsonb_set('{}', CASE p_end[n] WHEN 'succeeded' THEN '{output}'::text[] ELSE '{failure}' END,
                                      coalesce(p_outputs[n], 'null')) END;
        IF r.below_retry AND p_end[n] = 'succeeded' AND r.task_id ^@ 'failure:' THEN
            v_hooked := v_hooked || @schema@.as_uuid(substr(r.task_id, 9));
        END IF;
        IF r.is_retry THEN
            v_body := v_body || @schema@.left_over(r.run_id, r.first_run_id);
        END IF;
        v_events := v_events || ROW(r.run_id, r.tenant_id, r.task_id,
            CASE WHEN p_next[n] IS NULL THEN 'run.' || p_end[n] ELSE 'run.continued' END, r.epoch, r.revision + 1, v_body)::@schema@.new_event;
        IF (p_end[n] = 'succeeded' AND r.short) IS NOT TRUE THEN
            v_stored := v_stored || n;
        END IF;
    END LOOP;
    -- The events of cancelled operations precede the run's last event.
    IF p_has_open THEN
        PERFORM @schema@.cancel_open(t, v_run_ids);
    END IF;
    IF v_linked IS NOT NULL THEN
        v_followups := @schema@.runs_ended(v_linked) IS TRUE;
    END IF;
    IF v_hooked IS NOT NULL THEN
        PERFORM @schema@.mark_stopped(@schema@.settled_starts(v_hooked));
    END IF;
    IF 'failed' = ANY (p_end) THEN
        -- The task of a run that continues has not failed, and the run's effects are final.
        v_run_ids := ARRAY(SELECT p_runs[k].run_id FROM unnest(p_ended) k WHERE p_next[k] IS NULL);
        v_owners := ARRAY(SELECT p_runs[k].owner FROM unnest(p_ended) k WHERE p_next[k] IS NULL);
        v_followups := @schema@.queue_failure_hooks(v_run_ids, v_owners) OR v_followups;
        v_followups := @schema@.start_declared_rollbacks(t, v_run_ids, v_owners) OR v_followups;
    END IF;
    WITH stored AS (
        UPDATE @schema@.run_data d
        SET output = CASE WHEN p_end[k] = 'succeeded' THEN p_outputs[k] END,
            -- A run that has recovered keeps its last error, as the sample of a cause; see rollups/causes.sql.
            failure = CASE p_end[k] WHEN 'failed' THEN p_outputs[k] WHEN 'succeeded' THEN d.failure END
        FROM unnest(p_ended) k WHERE d.run_id = ANY (ARRAY[p_runs[k].run_id]) AND coalesce(p_outputs[k], d.failure) IS NOT NULL
        RETURNING coalesce(d.traceparent, d.tracestate) IS NULL AS untraced)
    SELECT count(*) INTO v_untraced FROM stored s WHERE s.untraced;
    IF v_stored IS NOT NULL THEN
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, owner, commit_id)
        SELECT t, p_runs[k].tenant_id, p_runs[k].task_id, p_runs[k].run_id, p_end[k], 'running', p_end[k], p_runs[k].epoch,
               p_runs[k].revision + 1, p_runs[k].owner, p_commit_ids[k] FROM unnest(v_stored) k;
    END IF;
    PERFORM @schema@.emit_events(t, v_events, p_traced => v_untraced < cardinality(p_ended));
    RETURN v_followups;
END $$;

-- write_endings: the part of commit_step() that cancels children and ends runs. Internal; the caller holds the locks.
-- p_has_open: see commit_endings(). o_followups: some were queued.
-- o_next_of_key: by run, the next run of its key. o_next_runs: by item, the run that its mailbox has started.
CREATE OR REPLACE FUNCTION @schema@.write_endings(t timestamptz, p_actions @schema@.commit_actions,
    p_runs @schema@.fenced_run[], p_has_open boolean, p_run_ids uuid[], p_commit_ids uuid[], p_outputs jsonb[],
    p_cancel text[], p_next jsonb[], p_mailbox jsonb[],
    OUT o_followups boolean, OUT o_next_of_key jsonb, OUT o_next_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_closed record;
    v_slots  jsonb;
BEGIN
    o_followups := false;
    IF num_nonnulls(VARIADIC p_cancel) > 0 THEN
        SELECT bool_or(@schema@.request_child_cancels(t, p_run_ids[n], string_to_array(p_cancel[n], ' '))) IS TRUE
        INTO o_followups
        FROM unnest(p_actions.written) n WHERE p_cancel[n] IS NOT NULL AND p_actions.endings[n] IS NULL;
    END IF;
    IF p_actions.ended IS NULL THEN
        RETURN;
    END IF;
    IF num_nonnulls(VARIADIC p_next) > 0 THEN
        PERFORM @schema@.continue_runs(t, p_actions.ended, p_run_ids, p_next);
    END IF;
    IF p_actions.holders IS NOT NULL THEN
        o_next_of_key := @schema@.hand_over_keys(t, p_actions.holders);
    END IF;
    IF p_actions.linked IS NOT NULL THEN
        v_slots := @schema@.hand_over_slots(ARRAY(SELECT p_run_ids[n] FROM unnest(p_actions.linked) n));
        o_next_of_key := coalesce(o_next_of_key || v_slots, o_next_of_key, v_slots);
    END IF;
    o_followups := @schema@.commit_endings(t, p_actions.ended, p_runs, p_commit_ids, p_actions.endings, p_outputs,
                                           p_next, p_has_open) OR o_followups;
    IF p_actions.linked IS NOT NULL THEN
        v_closed := @schema@.close_mailboxes(t, p_run_ids, p_mailbox, p_actions.linked);
        o_next_runs := v_closed.o_next;
        o_followups := o_followups OR v_closed.o_queued OR (o_next_of_key IS NOT NULL AND o_next_runs IS NOT NULL);
    END IF;
END $$;
