-- record_result(p_operation_ids[], p_owners[], p_revisions[], p_attempts[], p_digests[], p_verdicts[], p_remote_ids[],
--               p_results[], p_evidence[], p_kept[]) → item, outcome, run_id, woke, epoch, status     interface; worker
--
-- A tool's verified answer settles the operation: succeeded, or failed_final (a definitive refusal). It counts only in
-- the name of the claim under which it was sent (owner, revision, attempt as claim_operations answered them) while that
-- claim is the latest one and nobody took the operation for unknown, and only for the request that the ledger holds.
-- failed_for_key: a refusal that the remote marks as its first answer to this key; it is about every attempt, and settles
-- (failed_final) although others may have been sent, where the declaration says so and the key is still remembered.
-- A refusal of a safe_to_repeat operation always settles it: what earlier attempts did does not matter.
-- Everything else is evidence. Several results of one run are judged together; the wake rule is asked once for it.
-- p_kept: what the evidence is to hold instead of a result that settles nothing: the same, masked (NULL: as it is).
--
-- Outcomes: recorded (settled now; asked again with the same content: the same, nothing happens twice),
--   evidence_only   a refusal while another attempt may have been sent: that one may have acted, so the operation becomes
--                   unknown, with this answer as evidence. While a history may have been lost, that one may have
--   late            that claim existed, but the operation went on without it: kept as evidence, settles nothing
--   contradiction   late, and a fact that the settled operation denies: a success of one that failed or was cancelled,
--                   a refusal of the very attempt that succeeded, a second remote identity. Changes nothing; kept,
--                   published once, counted
--   digest_mismatch the answer speaks of another request; kept as evidence
--   missing         no such operation, or (status not NULL) no such claim was ever given out
-- woke: the run became ready by this call (or, asked again, is ready): send the hint. epoch: of the run's lease.
-- held: the process of p_token holds the run and gets no notice. Instead, one row of the run has the columns of live_states().
-- p_ends: the operation is that of a call record. ended: its success has also ended the run; see end_calls().
-- Errors: 22023, 25001, 54000 (too long or too large).
-- Locks: runs, operations (in key order), then ready, timers by wake_runs().
-- Tables: control, agent_runs, worker_leases, tool_operations, operation_evidence, ready, timers, signals,
--         outbox_events, refusals.
CREATE OR REPLACE FUNCTION @iface@.record_result(
    p_operation_ids text[], p_owners text[], p_revisions bigint[], p_attempts integer[], p_digests text[],
    p_verdicts text[], p_remote_ids text[], p_results jsonb[], p_evidence jsonb[], p_kept jsonb[] DEFAULT NULL, p_token uuid DEFAULT NULL,
    p_ends boolean[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, run_id uuid, woke boolean, epoch bigint, status text,
    held boolean, revision bigint, tenant_id text, woke_reason text, may_stay boolean, history_deferred boolean, operations jsonb,
    signals jsonb, as_of timestamptz, ended boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    c         @schema@.control := @schema@.read_control(false);
    v_n       integer;
    v_plain   boolean;  -- record_plain() is tried, and takes the locks
    v_caller  text := @schema@.process_of(p_token::text);
    v_woken   uuid[];
    v_ended   uuid[];
    v_numbered boolean;
    v_failing boolean := true; -- a tool may have failures to forget
    v_events  @schema@.new_event[];
    t         timestamptz;
    x         record;
    u         record;
    s         @schema@.live_state;
    -- By item.
    v_results @schema@.call_result[];
    v_settled uuid[];   -- its run, if this call settled the operation
    v_epochs  bigint[];
    v_held    uuid[];   -- its run, if the result is recorded and the caller holds the run
    v_ending  uuid[];   -- the same, if the result may end it
    v_other   text[];   -- its outcome, if this call did not settle the operation
    v_states  @schema@.live_state[];
BEGIN
    -- The usual batch is one small success.
    v_plain := p_verdicts = '{succeeded}' AND 1 = ALL (ARRAY[cardinality(p_operation_ids), cardinality(p_owners),
            cardinality(p_revisions), cardinality(p_attempts), cardinality(p_digests), cardinality(p_remote_ids),
            cardinality(p_results), cardinality(p_evidence), coalesce(cardinality(p_kept), 1)])
        AND (greatest(pg_column_size(p_results[1]), pg_column_size(p_evidence[1]), pg_column_size(p_kept[1]))
             > @schema@.plain_bytes(c) OR length(p_remote_ids[1]) > 1000) IS NOT TRUE
        AND current_setting('transaction_isolation') = 'read committed';
    IF v_plain THEN
        u := @schema@.record_plain(c, p_operation_ids[1], p_owners[1], p_revisions[1], p_attempts[1], p_digests[1],
                                   p_remote_ids[1], p_results[1], coalesce(p_evidence[1], '{}'), v_caller, p_ends[1]);
        IF u.o_run_id IS NOT NULL THEN
            RETURN QUERY SELECT 1, 'recorded', u.o_run_id, false, u.o_epoch, 'succeeded', NOT u.o_ended, (u.o_state).*,
                                u.t, u.o_ended;
            RETURN;
        END IF;
    END IF;

    v_n := @schema@.checked_operations(c, 'record_result', p_operation_ids,
        ARRAY[cardinality(p_operation_ids), cardinality(p_owners), cardinality(p_revisions), cardinality(p_attempts),
              cardinality(p_digests), cardinality(p_verdicts), cardinality(p_remote_ids), cardinality(p_results),
              cardinality(p_evidence), cardinality(coalesce(p_kept, p_results))], p_results || p_evidence || p_kept);
    IF NOT p_verdicts <@ '{succeeded,failed_final,failed_for_key}' THEN
        RAISE EXCEPTION 'record_result: the verdict must be succeeded or failed_final' USING ERRCODE = '22023';
    END IF;
    IF num_nonnulls(VARIADIC p_remote_ids) > 0 THEN
        PERFORM @schema@.check_texts('record_result', 'remote_id', p_remote_ids);
    END IF;
    FOR n IN 1 .. v_n LOOP
        v_results[n] := ROW(n, p_operation_ids[n], p_owners[n], p_revisions[n], p_attempts[n], p_digests[n],
            replace(p_verdicts[n], 'for_key', 'final'), p_verdicts[n] = 'failed_for_key', p_remote_ids[n],
            coalesce(p_evidence[n], '{}'))::@schema@.call_result;
    END LOOP;
    IF v_plain IS NOT TRUE THEN
        PERFORM @schema@.lock_operations(p_operation_ids);
    END IF;
    t := clock_timestamp();

    FOR x IN
        WITH settled AS (
            UPDATE @schema@.tool_operations o
               SET status = i.verdict, remote_id = coalesce(i.remote_id, o.remote_id), result = p_results[i.item], dispatch_until = NULL,
                   revision = o.revision + 1, updated_at = t, settled_at = t
              FROM unnest(v_results) i
             WHERE o.operation_id = ANY (ARRAY[i.operation_id])
               -- In a CASE, so that no plan reads the index of all dispatching operations.
               AND CASE WHEN @schema@.answers_claim(o, i.owner, i.revision, i.attempt, i.digest)
                        THEN i.verdict = 'succeeded' OR @schema@.refusal_is_final(i.operation_id, i.for_key, t) END
            RETURNING i.item, i.operation_id, i.owner, i.revision, i.attempt, i.verdict, i.evidence, o.run_id,
                      @schema@.success_event(o, pg_column_size(p_results[i.item])) AS body,
                      (SELECT l FROM @schema@.worker_leases l WHERE l.run_id = o.run_id) AS lease
        ), evidence AS (
            INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, dispatch_revision, epoch, kind, detail)
            SELECT t, k.operation_id, k.attempt, k.owner, k.revision, (k.lease).epoch, 'response',
                   @schema@.response_evidence(k.verdict, k.evidence) FROM settled k)
        SELECT k.item, k.run_id, (k.lease).epoch, (k.lease).owner, EXISTS (SELECT FROM @schema@.tool_pauses p WHERE p.failures > 0) AS failing,
               e.event, e.numbered
          FROM settled k CROSS JOIN LATERAL
               (SELECT ROW(r.run_id, r.tenant_id, r.task_id,
                           CASE k.verdict WHEN 'succeeded' THEN 'operation.succeeded' ELSE 'operation.failed' END,
                           (k.lease).epoch, r.revision, k.body)::@schema@.new_event, r.results_seen IS NOT NULL
                  FROM @schema@.agent_runs r WHERE r.run_id = k.run_id OFFSET 0) AS e(event, numbered)
         ORDER BY k.item
    LOOP
        v_failing := x.failing;
        v_numbered := v_numbered OR x.numbered;
        v_events := v_events || x.event;
        v_settled[x.item] := x.run_id;
        v_epochs[x.item] := x.epoch;
        IF @schema@.process_of(x.owner) = v_caller THEN
            v_held[x.item] := x.run_id;
            IF p_ends[x.item] AND p_verdicts[x.item] = 'succeeded' THEN
                v_ending := coalesce(v_ending, array_fill(NULL::uuid, ARRAY[v_n]));
                v_ending[x.item] := x.run_id;
            END IF;
        END IF;
    END LOOP;
    IF v_numbered THEN
        PERFORM @schema@.number_results(p_operation_ids);
    END IF;
    IF v_events IS NOT NULL THEN
        PERFORM @schema@.emit_events(t, v_events);
        IF v_ending IS NOT NULL THEN
            v_ended := @schema@.end_calls(v_ending, p_results, v_caller);
            FOR n IN 1 .. v_n LOOP
                CONTINUE WHEN (v_ending[n] = ANY (v_ended)) IS NOT TRUE;
                v_held[n] := NULL;
            END LOOP;
        END IF;
        IF (cardinality(v_ended) = cardinality(v_events)) IS NOT TRUE THEN
            v_woken := @schema@.wake_runs(v_settled, t, v_caller);
        END IF;
    END IF;

    IF coalesce(cardinality(v_events), 0) < v_n THEN
        FOR n IN 1 .. v_n LOOP
            v_other[n] := CASE WHEN v_settled[n] IS NULL THEN @schema@.record_unapplied(t, v_results[n], p_results[n], p_kept[n]) END;
            IF v_other[n] = 'recorded' THEN
                v_held[n] := (SELECT CASE WHEN @schema@.process_of(l.owner) = v_caller THEN l.run_id END
                              FROM @schema@.worker_leases l
                              WHERE l.run_id = (SELECT o.run_id FROM @schema@.tool_operations o
                                                WHERE o.operation_id = p_operation_ids[n]));
            END IF;
        END LOOP;
        PERFORM @schema@.refuse_operations(t, 'record_result', p_operation_ids, p_owners, v_other);
    END IF;

    IF v_failing THEN
        PERFORM @schema@.end_tool_holds(t, p_operation_ids);
    END IF;
    IF num_nonnulls(VARIADIC v_held) > 0 THEN
        v_states := @schema@.live_states(v_held, t, @schema@.why_closed(c) IS NULL);
    END IF;
    as_of := t;
    FOR n IN 1 .. v_n LOOP
        item := n;
        outcome := coalesce(v_other[n], 'recorded');
        run_id := v_settled[n];
        IF run_id IS NOT NULL THEN
            epoch := v_epochs[n];
            status := v_results[n].verdict;
            woke := (run_id = ANY (v_woken)) IS TRUE;
        ELSE
            SELECT o.run_id, o.status, (SELECT l.epoch FROM @schema@.worker_leases l WHERE l.run_id = o.run_id) INTO run_id, status, epoch
              FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_ids[n];
            woke := outcome = 'recorded' AND EXISTS (SELECT FROM @schema@.ready y WHERE y.run_id = record_result.run_id);
        END IF;
        s := v_states[n];
        held := s.revision IS NOT NULL;
        revision := s.revision;
        tenant_id := s.tenant_id;
        woke_reason := s.woke_reason;
        may_stay := s.may_stay;
        history_deferred := s.history_deferred;
        operations := s.operations;
        signals := s.signals;
        ended := (run_id = ANY (v_ended)) IS TRUE;
        RETURN NEXT;
    END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION @schema@.is_latest_claim(o @schema@.tool_operations, p_owner text, p_revision bigint, p_attempt integer)
RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
SELECT coalesce(o.dispatch_owner = p_owner AND o.claimed_revision = p_revision AND o.claimed_attempt = p_attempt, false)
$$;

-- answers_claim: whether a result is about the stored request, under the claim that is still open.
CREATE OR REPLACE FUNCTION @schema@.answers_claim(o @schema@.tool_operations, p_owner text, p_revision bigint,
    p_attempt integer, p_digest text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
SELECT o.status = 'dispatching' AND o.request_digest = p_digest
       AND @schema@.is_latest_claim(o, p_owner, p_revision, p_attempt)
$$;

-- response_evidence: the detail of the evidence for a response that settles its operation. It leaves out a body that
-- is the result, which whole_evidence() shows in its place.
CREATE OR REPLACE FUNCTION @schema@.response_evidence(p_verdict text, p_evidence jsonb) RETURNS jsonb
LANGUAGE sql STABLE AS $$
SELECT jsonb_build_object('verdict', p_verdict, 'evidence',
                          CASE WHEN p_evidence ? 'body_is_result' THEN p_evidence - 'body' ELSE p_evidence END)
$$;

-- refusal_is_final: whether a refusal of the latest attempt settles the operation, because no other attempt can have had an effect.
CREATE OR REPLACE FUNCTION @schema@.refusal_is_final(p_operation_id text, p_for_key boolean, t timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT CASE WHEN o.capability = 'safe_to_repeat' THEN true
                        WHEN @schema@.history_in_doubt() THEN false
                        WHEN o.attempts - o.attempts_not_sent > 1 THEN p_for_key AND @schema@.has_one_answer(o, t)
                        ELSE true END
              FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id);
END $$;
