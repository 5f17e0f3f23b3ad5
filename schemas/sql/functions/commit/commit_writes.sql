-- The writes of commit_step(). Internal. The caller has locked and validated the items p_ok; other arguments are its own.

-- advance_runs: gives each run its next revision, and appends to its journal. Returns true.
CREATE OR REPLACE FUNCTION @schema@.advance_runs(t timestamptz, p_ok integer[], p_runs @schema@.fenced_run[], p_end text[],
    p_waits boolean[], p_run_ids uuid[], p_epochs bigint[], p_revisions bigint[], p_commit_ids uuid[], p_digests text[],
    p_checkpoints jsonb[], p_journals jsonb[], p_finish text[], p_release boolean[], p_retry_ms bigint[], p_wait_mode text[],
    p_wait_signal text[], p_wait_until timestamptz[], p_wait_ms bigint[], p_open_waits jsonb[], p_w_item integer[],
    p_w_operation_id text[], p_s_item integer[], p_notes jsonb[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_appended integer;
BEGIN
    UPDATE @schema@.agent_runs r
    SET revision = r.revision + 1,
        status = coalesce(p_end[k.n], r.status),
        checkpoint = coalesce(p_checkpoints[k.n], r.checkpoint),
        checkpoint_at = CASE WHEN p_checkpoints[k.n] <> r.checkpoint THEN t ELSE r.checkpoint_at END,
        attempts = 0,
        failures = CASE WHEN p_retry_ms[k.n] IS NOT NULL THEN r.failures + ((p_notes[k.n] ? 'requested') IS NOT TRUE)::integer
                        WHEN p_finish[k.n] IS NULL AND (p_release[k.n] OR p_waits[k.n]) THEN 0
                        ELSE r.failures END,
        wait_mode = CASE WHEN p_waits[k.n] THEN coalesce(p_wait_mode[k.n], 'none') END,
        wait_operations = CASE WHEN k.n = ANY (p_w_item)
                               THEN ARRAY(SELECT p_w_operation_id[w] FROM unnest(array_positions(p_w_item, k.n)) w) END,
        wait_signal = p_wait_signal[k.n],
        has_waited = r.has_waited OR p_waits[k.n] IS TRUE,
        awaited_signal = CASE WHEN p_end[k.n] IS NULL
                                   AND (p_retry_ms[k.n] IS NOT NULL OR (p_release[k.n] OR p_waits[k.n]) IS NOT TRUE)
                              THEN coalesce(r.wait_signal, r.awaited_signal) END,
        wait_until = CASE WHEN p_end[k.n] IS NULL
                          THEN coalesce(p_wait_until[k.n], t + coalesce(p_retry_ms[k.n], p_wait_ms[k.n]) * interval '1 millisecond') END,
        open_waits = CASE WHEN p_end[k.n] IS NULL AND num_nonnulls(r.open_waits, p_open_waits[k.n]) > 0
                          THEN @schema@.track_waits(r.open_waits, p_open_waits[k.n], p_waits[k.n] AND p_retry_ms[k.n] IS NULL,
                               p_wait_signal[k.n], coalesce(p_wait_until[k.n], t + p_wait_ms[k.n] * interval '1 millisecond'), t) END,
        woke_reason = NULL,
        replays = CASE WHEN p_notes[k.n] ? 'replays' THEN true ELSE r.replays END,
        diverged = CASE WHEN p_journals[k.n] IS NULL AND (p_retry_ms[k.n] IS NOT NULL OR p_finish[k.n] = 'failed') THEN r.diverged END,
        succeeded_at = CASE WHEN p_end[k.n] = 'succeeded' AND p_runs[k.n].short THEN t END,
        commit_id = p_commit_ids[k.n], commit_epoch = p_epochs[k.n], commit_revision = r.revision + 1,
        commit_digest = p_digests[k.n], updated_at = t
    FROM unnest(p_ok) AS k(n) WHERE r.run_id = ANY (ARRAY[p_run_ids[k.n]]);
    IF num_nonnulls(VARIADIC p_journals) > 0 THEN
        INSERT INTO @schema@.run_journal (run_id, revision, entries)
        SELECT p_run_ids[k.n], p_revisions[k.n] + 1, p_journals[k.n] FROM unnest(p_ok) AS k(n)
        WHERE NOT @schema@.is_large_value(p_journals[k.n]);
        GET DIAGNOSTICS v_appended = ROW_COUNT;
        IF v_appended < num_nonnulls(VARIADIC p_journals) AND p_ok IS NOT NULL THEN
            PERFORM @schema@.append_large_journals(p_ok, p_run_ids, p_revisions, p_journals, p_s_item);
        END IF;
    END IF;
    RETURN true;
END $$;

-- write_optional_parts: withdrawn and detached calls, signals, notes and events, which most commits lack. Returns true.
CREATE OR REPLACE FUNCTION @schema@.write_optional_parts(t timestamptz, p_ok integer[], p_write boolean[], p_runs @schema@.fenced_run[],
    p_end text[], p_run_ids uuid[], p_epochs bigint[], p_revisions bigint[], p_outputs jsonb[], p_retry_ms bigint[], p_withdraw text[],
    p_mailbox jsonb[], p_notes jsonb[], p_i_item integer[], p_i_step text[], p_d_item integer[], p_d_operation_id text[],
    p_s_item integer[], p_s_signal_id text[], p_e_item integer[], p_e_type text[], p_e_body jsonb[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF num_nonnulls(VARIADIC p_withdraw) > 0 THEN
        PERFORM @schema@.withdraw_calls(t, array_agg(p_run_ids[k.n]), array_agg(p_withdraw[k.n]))
        FROM unnest(p_ok) AS k(n) WHERE p_withdraw[k.n] IS NOT NULL AND p_end[k.n] IS NULL;
    END IF;
    IF cardinality(p_d_item) > 0 THEN
        UPDATE @schema@.tool_operations o SET detached = true, updated_at = t
        FROM unnest(p_d_item, p_d_operation_id) AS u(item, operation_id)
        WHERE o.operation_id = u.operation_id AND p_write[u.item]
          AND o.status IN ('dispatching', 'unknown') AND NOT o.detached;
    END IF;
    IF cardinality(p_s_item) > 0 THEN
        PERFORM @schema@.consume_signals(t, p_run_ids, p_write, p_end, p_retry_ms, p_i_item, p_i_step, p_s_item, p_s_signal_id);
    END IF;
    IF num_nonnulls(VARIADIC p_mailbox) > 0 THEN
        PERFORM @schema@.rewind_signals(t, r, p_mailbox[k.n] -> 'kept')
        FROM unnest(p_ok) AS k(n) JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[p_run_ids[k.n]]) WHERE p_mailbox[k.n] ? 'kept';
    END IF;
    IF num_nonnulls(VARIADIC p_notes) > 0 THEN
        PERFORM @schema@.apply_notes(t, p_run_ids[k.n], p_notes[k.n], p_outputs[k.n])
        FROM unnest(p_ok) AS k(n)
        WHERE CASE p_notes[k.n]
              -- Every saga ends with this note, but it concerns only the undos of steps.
              WHEN '{"function_ended": true}' THEN EXISTS (
                  SELECT FROM @schema@.rollback_entries(p_runs[k.n].first_run_id, 'holdfast.undo') undo_op
                  WHERE @schema@.is_step_undo(undo_op))
              ELSE p_notes[k.n] <> '{"replays": true}' END;
    END IF;
    IF cardinality(p_e_item) > 0 THEN
        PERFORM @schema@.emit_events(t, ARRAY(
            SELECT ROW(p_run_ids[e.n], p_runs[e.n].tenant_id, p_runs[e.n].task_id, p_e_type[e.ord], p_epochs[e.n], p_revisions[e.n] + 1,
                       p_e_body[e.ord])::@schema@.new_event
            FROM unnest(p_e_item) WITH ORDINALITY AS e(n, ord) WHERE p_write[e.n] ORDER BY e.ord), p_publishes => true);
    END IF;
    RETURN true;
END $$;

-- schedule_runs: stores what the runs that go on wait for, and parks, wakes or queues them. Returns true.
CREATE OR REPLACE FUNCTION @schema@.schedule_runs(t timestamptz, p_actions @schema@.commit_actions, p_run_ids uuid[],
    p_owners text[], p_outputs jsonb[], p_retry_ms bigint[], p_listen text[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_actions.retried IS NOT NULL THEN
        UPDATE @schema@.run_data d SET failure = p_outputs[k.n]
        FROM unnest(p_actions.retried) AS k(n) WHERE d.run_id = ANY (ARRAY[p_run_ids[k.n]]);
    END IF;
    IF p_actions.listens THEN
        PERFORM @schema@.set_event_waits(t, array_agg(p_run_ids[k.n]), array_agg(p_listen[k.n]))
        FROM unnest(p_actions.written) AS k(n) WHERE p_actions.endings[k.n] IS NULL AND p_retry_ms[k.n] IS NULL;
    END IF;
    IF p_actions.parked IS NOT NULL THEN
        PERFORM @schema@.park_runs(p_actions.parked, t);
    END IF;
    IF p_actions.listening IS NOT NULL THEN
        PERFORM @schema@.wake_runs(p_actions.listening, t,
                                   @schema@.process_of(p_owners[array_position(p_run_ids, p_actions.listening[1])]));
    END IF;
    IF p_actions.ready IS NOT NULL THEN
        PERFORM @schema@.queue_runs(p_actions.ready, t);
    END IF;
    RETURN true;
END $$;
