-- commit_step: the protected write. Each item is one run's checkpoint with optional intents, a wait, events, an ending or a
-- release. An item is applied entirely or not at all.                                                 interface; worker
--
--   p_run_ids, p_owners, p_epochs, p_revisions   the lease, and the revision that the write expects
--   p_commit_ids, p_digests   identify the write and its content; the same when it is repeated
--   p_checkpoints             NULL: unchanged
--   p_journals                appended to the run's journal; NULL: nothing
--   p_finish, p_outputs       NULL, succeeded or failed; the output or failure
--   p_release                 releases the lease; without a wait the run is ready at once
--   p_wait_mode, p_wait_signal, p_wait_until, p_wait_ms
--                             the run waits for all or any of the operations in p_w_*, or with mode none only for the signal
--                             or the time. The first part that is met wakes it.
--   p_stay                    a waiting run keeps its lease if may_stay_live() allows it; otherwise it parks
--   p_listen                  every keyed event that the run waits for from now on, separated by spaces; a failed attempt
--                             changes nothing
--   p_open_waits              the sleeps and signal waits that an SDK's journal entries start and end; see track_waits()
--   p_mailbox                 {"kept": ...} or {"offered": ...}; see rewind_signals() and close_mailboxes()
--   p_notes                   see apply_notes()
--   p_withdraw                the step IDs of calls to cancel if they still wait for approval, separated by spaces
--   p_cancel                  the step IDs of children to cancel, separated by spaces
--   p_next                    with p_finish: {run_id, input, checkpoint} of the run that continues this one
--   p_large                   the run's history has passed half of its limit
--   p_retry_ms                the attempt failed with p_outputs and is due again after this time, or the run fails at max_attempts
--   p_i_*  intents   p_w_*  operations waited for   p_e_*  events   p_d_*  operations that may outlive the run
--   p_s_*  consumed signals. Each row names its item by its 1-based position in the batch.
--   p_i_claim_ms, p_dispatcher  if positive, claim the intent for this long if it may be sent now and needs no approval. The
--                             claim's owner is p_dispatcher/commit_id.
--
-- Outcomes, in order of precedence:
--   ok                also for a commit_id that this epoch or the previous one has applied
--   invalid           see detail; or the commit_id was used with different content
--   superseded        the epoch precedes the previous one
--   lease_lost        unknown run, other owner or epoch, or expired
--   not_running       the run has ended
--   revision_conflict checkpoint has the stored state
--   intent_conflict, effect_in_doubt, open_operations, event_too_large
-- code: changed_request for an intent_conflict in which a retry changes the request of a call that succeeded;
--       paused for an ok item whose handler is paused, so that its holder starts nothing more (its new calls wait);
--       next_run if waiting signals have started the task's next run, whose ID is in detail;
--       next_of_key if the next run of its ordered key is now ready, whose ID is in detail;
--       history_large for the first item of a run that has p_large.
-- adopted: intents that an earlier run of the submission has answered; they are not sent.
-- claimed, claimed_at, timeline: the intents that the caller now has to send, and when and on which timeline they were claimed.
-- current_owner: the pod of the lease's owner, without its token.
-- due: the run is ready. live: it waits and has kept its lease. woke_reason: in both cases, why its wait is over.
-- lock_wait_us, followups: the time taken to lock the leases, and whether followups_due() has new work; the same in every row.
-- Errors: 22023, 25001; 55P03 when a row stays locked.
-- Locks: gate (shared, only to claim), tasks (only to continue), leases, runs, operations, signals, tool_limits (SKIP LOCKED), event names (shared); ready, timers.
CREATE OR REPLACE FUNCTION @iface@.commit_step(
    p_run_ids uuid[], p_owners text[], p_epochs bigint[], p_revisions bigint[], p_commit_ids uuid[], p_digests text[],
    p_checkpoints jsonb[], p_finish text[], p_outputs jsonb[], p_release boolean[],
    p_wait_mode text[], p_wait_signal text[], p_wait_until timestamptz[], p_retry_ms bigint[],
    p_i_item integer[], p_i_operation_id text[], p_i_step text[], p_i_version integer[], p_i_tool text[],
    p_i_digest text[], p_i_body jsonb[], p_i_capability text[], p_i_declaration jsonb[], p_i_external_key text[],
    p_i_after_settled boolean[], p_i_compensates text[],
    p_w_item integer[], p_w_operation_id text[],
    p_e_item integer[], p_e_type text[], p_e_body jsonb[],
    p_d_item integer[], p_d_operation_id text[],
    p_s_item integer[], p_s_signal_id text[],
    p_wait_ms bigint[] DEFAULT NULL, p_journals jsonb[] DEFAULT NULL,
    p_stay boolean[] DEFAULT NULL, p_i_claim_ms bigint[] DEFAULT NULL, p_dispatcher text DEFAULT NULL,
    p_listen text[] DEFAULT NULL,
    p_open_waits jsonb[] DEFAULT NULL,
    p_mailbox jsonb[] DEFAULT NULL,
    p_withdraw text[] DEFAULT NULL,
    p_next jsonb[] DEFAULT NULL, p_large boolean[] DEFAULT NULL, p_notes jsonb[] DEFAULT NULL, p_cancel text[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, revision bigint, current_epoch bigint, current_owner text, checkpoint jsonb,
    due boolean, woke_reason text, detail text, adopted text[], lock_wait_us bigint, followups boolean,
    code text, live boolean, claimed text[], claimed_at timestamptz, timeline bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_claims    boolean := (0 < ANY (p_i_claim_ms)) IS TRUE;
    c           @schema@.control := @schema@.read_control(p_hold_gate => v_claims);
    v_n         integer;
    v_intent_n  integer;
    v_wait_n    integer;
    v_continues boolean;
    v_gate_open boolean;
    v_own_waits boolean;
    v_plain     boolean;   -- commit_plain() is tried, and takes the locks of the lease and the run
    v_call      @schema@.intent;
    u           record;
    v_has_open  boolean;   -- an operation that this batch must judge is unsettled
    v_known     boolean;   -- a call may have a result already
    v_listens   boolean;   -- a run waits for keyed events, or did so far
    v_intents   @schema@.intent[];
    v_claimed   boolean[]; -- by intent
    v_done      boolean;   -- unused: an assignment is cheaper than PERFORM
    t           timestamptz;
    f           @schema@.fenced_run;
    g           integer;
    a           record;
    d           record;
    m           record;
    -- By item.
    v_runs      @schema@.fenced_run[];
    v_problem   jsonb[];
    v_write     boolean[]; -- ok, and not applied before
    v_end       text[];
    v_waits     boolean[];
    v_live      boolean[];
    v_next      uuid[];    -- the run that its mailbox started
    v_handed    jsonb;     -- by run: the next run of its key
    -- Lists of items or of their runs.
    v_ok        integer[];
    v_refused   integer[];
    v_ended     integer[];
    v_linked    integer[]; -- ended, and not the success of a plain run
    v_retried   integer[];
    v_released  uuid[];
    v_holders   uuid[];
    v_parked    uuid[];
    v_ready     uuid[];
    v_listening uuid[];
BEGIN
    -- The usual batch is one small write without optional parts; see commit_plain().
    IF cardinality(p_run_ids) = 1 THEN
        IF 1 = ALL (ARRAY[cardinality(p_owners), cardinality(p_epochs), cardinality(p_revisions),
                cardinality(p_commit_ids), cardinality(p_digests), cardinality(p_checkpoints), cardinality(p_finish),
                cardinality(p_outputs), cardinality(p_release), cardinality(p_wait_mode), cardinality(p_wait_signal),
                cardinality(p_wait_until), cardinality(p_retry_ms), coalesce(cardinality(p_wait_ms), 1),
                coalesce(cardinality(p_journals), 1), coalesce(cardinality(p_stay), 1)])
           AND 0 = ALL (ARRAY[cardinality(p_e_item), cardinality(p_e_type), cardinality(p_e_body),
                cardinality(p_d_item), cardinality(p_d_operation_id), cardinality(p_s_item), cardinality(p_s_signal_id),
                num_nonnulls(p_wait_signal[1], p_wait_until[1], p_wait_ms[1], p_retry_ms[1], p_listen[1],
                    p_open_waits[1], p_mailbox[1], p_withdraw[1], p_next[1], p_cancel[1],
                    nullif(p_notes[1], '{"replays": true}'))])
           AND v_claims::integer = ALL (ARRAY[cardinality(p_i_item), cardinality(p_i_operation_id),
                cardinality(p_i_step), cardinality(p_i_version), cardinality(p_i_tool), cardinality(p_i_digest),
                cardinality(p_i_body), cardinality(p_i_capability), cardinality(p_i_declaration),
        cardinality(p_i_external_key), cardinality(p_i_after_settled), cardinality(p_i_compensates),
                coalesce(cardinality(p_i_claim_ms), 0), cardinality(p_w_item), cardinality(p_w_operation_id),
                num_nonnulls(p_wait_mode[1])])
           AND p_commit_ids[1] IS NOT NULL AND p_large[1] IS NOT TRUE
           AND (greatest(pg_column_size(p_checkpoints[1]), pg_column_size(p_journals[1]), pg_column_size(p_outputs[1]),
                         pg_column_size(p_i_body[1]), pg_column_size(p_i_declaration[1]))
                > @schema@.plain_bytes(c)) IS NOT TRUE
           AND current_setting('transaction_isolation') = 'read committed' THEN
            IF v_claims THEN
                v_call := ROW(1, 1, p_i_operation_id[1], p_i_step[1], 1, p_i_tool[1], p_i_digest[1], NULL,
                    p_i_capability[1], coalesce(p_i_declaration[1], '{}'), NULL, NULL, NULL, p_i_claim_ms[1],
                    NULL, NULL, NULL, NULL, NULL, NULL)::@schema@.intent;
                v_plain := p_finish[1] IS NULL AND p_stay[1] AND p_wait_mode[1] IN ('all', 'any')
                    AND 1 = ALL (ARRAY[p_i_item[1], p_w_item[1], p_i_version[1]])
                    AND v_call.operation_id = ALL (ARRAY[p_w_operation_id[1], p_i_external_key[1]])
                    AND num_nonnulls(p_i_compensates[1]) < num_nonnulls(p_i_body[1]) AND @schema@.is_plain_call(v_call)
                    AND v_call.claim_ms <= c.max_claim_ttl_ms AND length(p_dispatcher) BETWEEN 1 AND 160
                    AND @schema@.why_closed(c) IS NULL;
            ELSE
                v_plain := coalesce(p_finish[1] = 'succeeded', p_release[1] IS NOT TRUE);
            END IF;
        END IF;
    END IF;
    IF v_plain THEN
        u := @schema@.commit_plain(c, p_run_ids[1], p_owners[1], p_epochs[1], p_revisions[1], p_commit_ids[1],
            p_digests[1], p_checkpoints[1], p_journals[1], p_finish[1] IS NOT NULL, p_outputs[1], p_wait_mode[1],
            v_call, p_i_body[1], p_dispatcher, nullif(p_notes[1] ? 'replays', false));
        IF u.o_revision IS NOT NULL THEN
            RETURN QUERY SELECT 1, 'ok', u.o_revision, p_epochs[1], @schema@.pod_of(p_owners[1]), NULL::jsonb, false,
                NULL, NULL, NULL::text[], u.o_lock_wait_us, false, NULL, v_claims, nullif(p_i_operation_id, '{}'), u.t,
                CASE WHEN v_claims THEN c.timeline END;
            RETURN;
        END IF;
        lock_wait_us := u.o_lock_wait_us;
    END IF;

    v_n := @schema@.batch_size('commit', ARRAY[cardinality(p_run_ids), cardinality(p_owners),
        cardinality(p_epochs), cardinality(p_revisions), cardinality(p_commit_ids), cardinality(p_digests),
        cardinality(p_checkpoints), cardinality(p_finish), cardinality(p_outputs), cardinality(p_release),
        cardinality(p_wait_mode), cardinality(p_wait_signal), cardinality(p_wait_until), cardinality(p_retry_ms),
        cardinality(coalesce(p_wait_ms, p_epochs)), cardinality(coalesce(p_journals, p_outputs)),
        cardinality(coalesce(p_stay, p_release))], c.max_batch);
    v_intent_n := @schema@.check_group('commit', 'intents', ARRAY[cardinality(p_i_item), cardinality(p_i_operation_id),
        cardinality(p_i_step), cardinality(p_i_version), cardinality(p_i_tool), cardinality(p_i_digest),
        cardinality(p_i_body), cardinality(p_i_capability), cardinality(p_i_declaration),
        cardinality(p_i_external_key), cardinality(p_i_after_settled),
        cardinality(p_i_compensates), coalesce(cardinality(p_i_claim_ms), cardinality(p_i_item))], p_i_item, v_n);
    v_wait_n := @schema@.check_group('commit', 'waits', ARRAY[cardinality(p_w_item), cardinality(p_w_operation_id)],
                                     p_w_item, v_n);
    v_continues := num_nonnulls(VARIADIC p_next) > 0;
    v_gate_open := (v_claims OR true = ANY (p_stay)) IS TRUE AND @schema@.why_closed(c) IS NULL;
    v_own_waits := CASE WHEN 'holdfast.undo' = ANY (p_i_tool)
                        THEN @schema@.awaits_own_calls(p_w_item, p_w_operation_id, p_i_item, p_i_operation_id, p_i_tool)
                        ELSE p_w_item = p_i_item AND p_w_operation_id = p_i_operation_id END;
    IF (0 = ALL (ARRAY[cardinality(p_e_item), cardinality(p_e_type), cardinality(p_e_body), cardinality(p_d_item),
                       cardinality(p_d_operation_id), cardinality(p_s_item), cardinality(p_s_signal_id)])) IS NOT TRUE THEN
        PERFORM @schema@.check_group('commit', 'events', ARRAY[cardinality(p_e_item), cardinality(p_e_type), cardinality(p_e_body)],
                                     p_e_item, v_n),
                @schema@.check_group('commit', 'detached', ARRAY[cardinality(p_d_item), cardinality(p_d_operation_id)], p_d_item, v_n),
                @schema@.check_group('commit', 'signals', ARRAY[cardinality(p_s_item), cardinality(p_s_signal_id)], p_s_item, v_n);
    END IF;
    IF v_n > 1 THEN
        IF (SELECT count(DISTINCT x.run_id) <> count(x.run_id) FROM unnest(p_run_ids) AS x(run_id)) THEN
            RAISE EXCEPTION 'commit: a run is named twice' USING ERRCODE = '22023';
        END IF;
    END IF;
    IF v_claims AND coalesce(length(p_dispatcher), 0) NOT BETWEEN 1 AND 160 THEN
        RAISE EXCEPTION 'commit: a claim needs a dispatcher of 1 to 160 characters' USING ERRCODE = '22023';
    END IF;

    -- Lock.
    IF v_continues THEN
        PERFORM @schema@.lock_continuing_tasks(p_run_ids, p_next);
    END IF;
    IF v_plain IS NOT TRUE THEN
        t := clock_timestamp();
        PERFORM 1 FROM @schema@.worker_leases l WHERE l.run_id = ANY (p_run_ids) ORDER BY l.run_id FOR NO KEY UPDATE;
        lock_wait_us := @schema@.lock_wait(t);
        PERFORM 1 FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_ids) ORDER BY r.run_id FOR NO KEY UPDATE;
    END IF;
    IF num_nonnulls(VARIADIC p_finish) + num_nonnulls(VARIADIC p_retry_ms) + cardinality(p_d_item) > 0 OR 1 < ANY (p_i_version) THEN
        v_has_open := @schema@.lock_open_operations(p_run_ids, p_finish, p_retry_ms, p_i_item, p_i_version, p_d_item);
    END IF;
    IF cardinality(p_s_item) > 0 THEN
        PERFORM @schema@.lock_signals(p_run_ids, p_s_item, p_s_signal_id);
    END IF;
    t := clock_timestamp();

    -- Decide. The fence comes first, and then the first problem of an item counts.
    v_runs := @schema@.commit_fence(t, p_run_ids, p_owners, p_epochs, p_revisions, p_commit_ids, p_digests);
    FOR n IN 1 .. v_n LOOP
        v_waits[n] := num_nonnulls(p_wait_mode[n], p_wait_signal[n], p_wait_until[n], p_wait_ms[n], p_retry_ms[n]) > 0;
        IF v_waits[n] OR p_finish[n] NOT IN ('succeeded', 'failed') OR pg_column_size(p_outputs[n]) > c.max_output_bytes
           OR greatest(pg_column_size(p_checkpoints[n]), pg_column_size(p_journals[n])) > c.max_body_bytes OR n = ANY (p_w_item) THEN
            v_problem[n] := @schema@.decision_problem(p_finish[n], p_retry_ms[n], p_wait_mode[n], p_wait_signal[n], p_wait_until[n],
                p_wait_ms[n], n = ANY (p_w_item), pg_column_size(p_checkpoints[n]),
                -- An SDK checks a step's result before encryption, which adds a third.
                CASE WHEN p_journals[n] ? '$sealed' AND jsonb_typeof(p_journals[n]) = 'object'
                     THEN pg_column_size(p_journals[n]) / 4 * 3 ELSE pg_column_size(p_journals[n]) END,
                pg_column_size(p_outputs[n]), c.max_body_bytes, c.max_output_bytes);
        END IF;
    END LOOP;
    IF v_wait_n > 0 AND (v_own_waits AND num_nulls(VARIADIC p_w_operation_id) = 0) IS NOT TRUE THEN
        v_problem := @schema@.foreign_operations(v_problem, 'waits for', p_run_ids, p_w_item, p_w_operation_id, p_i_item, p_i_operation_id);
    END IF;
    IF cardinality(p_d_item) > 0 THEN
        v_problem := @schema@.foreign_operations(v_problem, 'detaches', p_run_ids, p_d_item, p_d_operation_id, '{}', '{}');
    END IF;
    IF v_intent_n > 0 THEN
        d := @schema@.decide_intents(v_runs, v_problem, p_i_item, p_i_operation_id, p_i_step, p_i_version, p_i_tool, p_i_digest, p_i_body,
            p_i_capability, p_i_declaration, p_i_external_key, p_i_after_settled, p_i_compensates, p_i_claim_ms, c.max_body_bytes);
        v_problem := d.p_problems;
        v_intents := d.o_intents;
        v_known := d.o_known;
    END IF;
    IF cardinality(p_e_item) > 0 THEN
        v_problem := @schema@.event_problems(v_problem, p_e_item, p_e_type, p_e_body, c.max_event_bytes);
    END IF;
    IF v_continues THEN
        v_problem := @schema@.continuation_problems(v_problem, p_finish, p_next, c.max_output_bytes, p_run_ids);
    END IF;
    IF 'succeeded' = ANY (p_finish) AND (v_has_open OR v_intents IS NOT NULL) THEN
        v_problem := @schema@.open_operation_problems(v_problem, p_run_ids, p_finish, v_intents, p_d_item, p_d_operation_id);
    END IF;
    FOR n IN 1 .. v_n LOOP
        f := v_runs[n];
        v_write[n] := f.outcome IS NULL AND v_problem[n] IS NULL;
        IF NOT v_write[n] THEN
            v_problem[n] := CASE WHEN f.outcome IS NULL THEN v_problem[n] ELSE @schema@.fence_problem(f.outcome) END;
            v_refused := CASE WHEN v_problem[n] IS NULL THEN v_refused ELSE v_refused || n END;
            CONTINUE;
        END IF;
        v_ok := v_ok || n;
        v_listens := v_listens OR f.listens OR p_listen[n] IS NOT NULL;
        IF p_finish[n] IS NOT NULL OR (p_retry_ms[n] IS NOT NULL AND f.last_attempt AND (p_notes[n] ? 'requested') IS NOT TRUE) THEN
            v_end[n] := coalesce(p_finish[n], 'failed');
            v_waits[n] := false;
            v_ended := v_ended || n;
            IF (f.plain AND v_end[n] = 'succeeded' AND p_next[n] IS NULL) IS NOT TRUE THEN
                v_linked := v_linked || n;
            END IF;
            IF f.admitted AND v_end[n] = 'succeeded' AND p_next[n] IS NULL AND f.paused IS NOT TRUE THEN
                v_holders := v_holders || f.run_id;
            END IF;
        ELSIF v_waits[n] AND p_stay[n] AND p_retry_ms[n] IS NULL AND v_gate_open AND f.may_stay AND NOT f.paused THEN
            v_live[n] := true;
            -- A wait for nothing but calls that this commit has just registered cannot be over.
            IF v_known OR NOT v_own_waits OR num_nonnulls(p_wait_signal[n], p_wait_until[n], p_wait_ms[n], p_cancel[n], p_withdraw[n]) > 0 THEN
                v_listening := v_listening || p_run_ids[n];
            END IF;
            CONTINUE;
        ELSIF v_waits[n] THEN
            v_parked := v_parked || p_run_ids[n];
            v_retried := CASE WHEN p_retry_ms[n] IS NULL THEN v_retried ELSE v_retried || n END;
        ELSIF p_release[n] THEN
            v_ready := v_ready || p_run_ids[n];
        ELSE
            CONTINUE;
        END IF;
        v_released := v_released || p_run_ids[n];
    END LOOP;
    IF v_refused IS NOT NULL THEN
        v_intents := (SELECT array_agg(x) FROM unnest(v_intents) x WHERE v_write[x.item]);
    END IF;

    -- Write.
    v_done := @schema@.advance_runs(t, v_ok, v_runs, v_end, v_waits, p_run_ids, p_epochs, p_revisions, p_commit_ids, p_digests,
        p_checkpoints, p_journals, p_finish, p_release, p_retry_ms, p_wait_mode, p_wait_signal, p_wait_until, p_wait_ms, p_open_waits,
        p_w_item, p_w_operation_id, p_s_item, p_notes);
    IF v_released IS NOT NULL THEN
        UPDATE @schema@.worker_leases l SET owner = NULL, expires_at = t, updated_at = t WHERE l.run_id = ANY (v_released);
    END IF;
    followups := false;
    IF v_intents IS NOT NULL THEN
        a := @schema@.register_intents(t, v_runs, p_commit_ids, v_end, v_intents, p_i_body, p_dispatcher,
                                       CASE WHEN v_gate_open THEN c.max_claim_ttl_ms END, d.o_retries);
        v_claimed := a.o_claimed;
        followups := a.o_followups;
    END IF;
    IF greatest(num_nonnulls(VARIADIC p_withdraw), num_nonnulls(VARIADIC p_mailbox), num_nonnulls(VARIADIC p_notes),
                cardinality(p_d_item), cardinality(p_s_item), cardinality(p_e_item)) > 0 THEN
        v_done := @schema@.write_optional_parts(t, v_ok, v_write, v_runs, v_end, p_run_ids, p_epochs, p_revisions, p_outputs, p_retry_ms,
            p_withdraw, p_mailbox, p_notes, p_i_item, p_i_step, p_d_item, p_d_operation_id, p_s_item, p_s_signal_id, p_e_item, p_e_type, p_e_body);
    END IF;
    IF num_nonnulls(VARIADIC p_cancel) > 0 THEN
        followups := bool_or(@schema@.request_child_cancels(t, p_run_ids[k.n], string_to_array(p_cancel[k.n], ' '))) IS TRUE OR followups
        FROM unnest(v_ok) AS k(n) WHERE p_cancel[k.n] IS NOT NULL AND v_end[k.n] IS NULL;
    END IF;
    IF v_ended IS NOT NULL THEN
        IF v_continues THEN
            PERFORM @schema@.continue_runs(t, v_ended, p_run_ids, p_next);
        END IF;
        IF v_holders IS NOT NULL THEN
            v_handed := @schema@.hand_over_keys(t, v_holders);
        END IF;
        followups := @schema@.commit_endings(t, v_ended, v_runs, p_commit_ids, v_end, p_outputs, p_next,
                                             v_has_open OR v_intents IS NOT NULL) OR followups;
    END IF;
    IF v_linked IS NOT NULL THEN
        m := @schema@.close_mailboxes(t, p_run_ids, p_mailbox, v_linked);
        v_next := m.o_next;
        followups := followups OR m.o_queued OR (v_handed IS NOT NULL AND v_next IS NOT NULL);
    END IF;
    IF v_retried IS NOT NULL THEN
        UPDATE @schema@.run_data d SET failure = p_outputs[k.n] FROM unnest(v_retried) AS k(n) WHERE d.run_id = ANY (ARRAY[p_run_ids[k.n]]);
    END IF;
    IF v_listens THEN
        PERFORM @schema@.set_event_waits(t, array_agg(p_run_ids[k.n]), array_agg(p_listen[k.n]))
        FROM unnest(v_ok) AS k(n) WHERE v_end[k.n] IS NULL AND p_retry_ms[k.n] IS NULL;
    END IF;
    IF v_parked IS NOT NULL THEN
        PERFORM @schema@.park_runs(v_parked, t);
    END IF;
    IF v_listening IS NOT NULL THEN
        PERFORM @schema@.wake_runs(v_listening, t, @schema@.process_of(p_owners[array_position(p_run_ids, v_listening[1])]));
    END IF;
    IF v_ready IS NOT NULL THEN
        PERFORM @schema@.queue_runs(v_ready, t);
    END IF;
    IF v_refused IS NOT NULL THEN
        PERFORM @schema@.refuse(t, 'commit', array_agg(p_run_ids[n]), array_agg(p_epochs[n]), array_agg(v_problem[n] ->> 'outcome'),
                                array_agg(p_owners[n]), array_agg(v_runs[n].epoch))
        FROM unnest(v_refused) n WHERE v_runs[n].epoch IS NOT NULL;
    END IF;

    -- Respond. An open gate implies that the server is on the timeline in control.
    timeline := CASE WHEN NOT v_claims THEN NULL WHEN v_gate_open THEN c.timeline ELSE @schema@.server_timeline() END;
    FOR n IN 1 .. v_n LOOP
        f := v_runs[n];
        item := n;
        outcome := coalesce(v_problem[n] ->> 'outcome', 'ok');
        revision := f.revision + v_write[n]::integer;
        current_epoch := f.epoch;
        current_owner := @schema@.pod_of(f.owner);
        detail := coalesce(v_problem[n] ->> 'detail', v_handed ->> f.run_id::text, v_next[n]::text);
        code := CASE WHEN v_problem[n] IS NOT NULL THEN v_problem[n] ->> 'code'
                     WHEN v_handed ->> f.run_id::text IS NOT NULL THEN 'next_of_key'
                     WHEN v_next[n] IS NOT NULL THEN 'next_run'
                     WHEN f.paused THEN 'paused'
                     WHEN p_large[n] AND v_write[n] THEN CASE WHEN @schema@.note_large_history(t, f.run_id) THEN 'history_large' END END;
        due := v_write[n] AND p_release[n] IS TRUE AND NOT v_waits[n] AND v_end[n] IS NULL;
        live := v_live[n] IS TRUE;
        checkpoint := NULL;
        woke_reason := NULL;
        adopted := NULL;
        claimed := NULL;
        claimed_at := t;
        IF outcome = 'revision_conflict' THEN
            checkpoint := (SELECT r.checkpoint FROM @schema@.agent_runs r WHERE r.run_id = f.run_id);
        ELSIF f.outcome = 'ok' OR f.run_id = ANY (v_parked) OR f.run_id = ANY (v_listening) THEN
            SELECT EXISTS (SELECT FROM @schema@.ready y WHERE y.run_id = f.run_id),
                   live OR (NOT v_write[n] AND r.wait_mode IS NOT NULL AND f.holds), r.woke_reason
            INTO due, live, woke_reason FROM @schema@.agent_runs r WHERE r.run_id = f.run_id;
            woke_reason := CASE WHEN due OR live THEN woke_reason END;
        END IF;
        IF v_write[n] AND v_known IS NOT TRUE THEN
            IF v_claimed IS NOT NULL THEN
                FOREACH g IN ARRAY array_positions(p_i_item, n) LOOP
                    CONTINUE WHEN v_claimed[g] IS NULL;
                    claimed := claimed || p_i_operation_id[g];
                END LOOP;
            END IF;
        ELSIF outcome = 'ok' AND n = ANY (p_i_item) THEN
            -- Read back, so that a repeated write gets the claims that it still holds.
            SELECT array_agg(o.operation_id ORDER BY k) FILTER (WHERE o.adopted_from IS NOT NULL),
                   array_agg(o.operation_id ORDER BY k) FILTER (WHERE o.held), min(o.created_at) FILTER (WHERE o.held)
            INTO adopted, claimed, claimed_at
            FROM unnest(array_positions(p_i_item, n)) k
            CROSS JOIN LATERAL (SELECT x.operation_id, x.adopted_from, x.created_at,
                                       x.status = 'dispatching' AND x.dispatch_until > t AND v_gate_open
                                       AND x.dispatch_owner = p_dispatcher || '/' || p_commit_ids[n] AS held
                                FROM @schema@.tool_operations x WHERE x.operation_id = p_i_operation_id[k] OFFSET 0) o;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
