-- commit_responses: the columns of commit_step() that differ by item. Internal; the writes are done.
--   p_next_of_key, p_next_runs  see write_endings()
--   p_claimed                   by intent, from register_intents()
--   p_known                     a call may have had a result already, so the intents are read back
CREATE OR REPLACE FUNCTION @schema@.commit_responses(t timestamptz, p_actions @schema@.commit_actions,
    p_runs @schema@.fenced_run[], p_next_of_key jsonb, p_next_runs uuid[], p_claimed boolean[], p_known boolean,
    p_gate_open boolean, p_commit_ids uuid[], p_release boolean[], p_large boolean[], p_i_item integer[],
    p_i_operation_id text[], p_dispatcher text)
RETURNS TABLE (item integer, outcome text, revision bigint, current_epoch bigint, current_owner text, checkpoint jsonb,
    due boolean, woke_reason text, detail text, adopted text[], code text, live boolean, claimed text[],
    claimed_at timestamptz)
LANGUAGE plpgsql VOLATILE AS $$
#variable_conflict use_column
DECLARE
    v_run     @schema@.fenced_run;
    v_problem jsonb;
    v_written boolean;
    v_intent  integer;
BEGIN
    FOR n IN 1 .. cardinality(p_commit_ids) LOOP
        v_run := p_runs[n];
        v_problem := p_actions.problems[n];
        v_written := p_actions.writes[n];
        item := n;
        outcome := coalesce(v_problem ->> 'outcome', 'ok');
        revision := v_run.revision + v_written::integer;
        current_epoch := v_run.epoch;
        current_owner := @schema@.pod_of(v_run.owner);
        detail := coalesce(v_problem ->> 'detail', p_next_of_key ->> v_run.run_id::text, p_next_runs[n]::text);
        code := CASE WHEN v_problem IS NOT NULL THEN v_problem ->> 'code'
                     WHEN p_next_of_key ->> v_run.run_id::text IS NOT NULL THEN 'next_of_key'
                     WHEN p_next_runs[n] IS NOT NULL THEN 'next_run'
                     WHEN v_run.paused THEN 'paused'
                     WHEN p_large[n] AND v_written
                         THEN CASE WHEN @schema@.note_large_history(t, v_run.run_id) THEN 'history_large' END END;
        due := v_written AND p_release[n] IS TRUE AND NOT p_actions.waits[n] AND p_actions.endings[n] IS NULL;
        live := p_actions.live[n] IS TRUE;
        checkpoint := NULL;
        woke_reason := NULL;
        adopted := NULL;
        claimed := NULL;
        claimed_at := t;
        IF outcome = 'revision_conflict' THEN
            checkpoint := (SELECT r.checkpoint FROM @schema@.agent_runs r WHERE r.run_id = v_run.run_id);
        ELSIF v_run.outcome = 'ok' OR v_run.run_id = ANY (p_actions.parked)
              OR v_run.run_id = ANY (p_actions.listening) THEN
            SELECT EXISTS (SELECT FROM @schema@.ready y WHERE y.run_id = v_run.run_id),
                   live OR (NOT v_written AND r.wait_mode IS NOT NULL AND v_run.holds), r.woke_reason
            INTO due, live, woke_reason FROM @schema@.agent_runs r WHERE r.run_id = v_run.run_id;
            woke_reason := CASE WHEN due OR live THEN woke_reason END;
        END IF;
        IF v_written AND p_known IS NOT TRUE THEN
            IF p_claimed IS NOT NULL THEN
                FOREACH v_intent IN ARRAY array_positions(p_i_item, n) LOOP
                    CONTINUE WHEN p_claimed[v_intent] IS NULL;
                    claimed := claimed || p_i_operation_id[v_intent];
                END LOOP;
            END IF;
        ELSIF outcome = 'ok' AND n = ANY (p_i_item) THEN
            -- Read back, so that a repeated write gets the claims that it still holds.
            SELECT array_agg(o.operation_id ORDER BY k) FILTER (WHERE o.adopted_from IS NOT NULL),
                   array_agg(o.operation_id ORDER BY k) FILTER (WHERE o.held), min(o.created_at) FILTER (WHERE o.held)
            INTO adopted, claimed, claimed_at
            FROM unnest(array_positions(p_i_item, n)) k
            CROSS JOIN LATERAL (SELECT x.operation_id, x.adopted_from, x.created_at,
                                       x.status = 'dispatching' AND x.dispatch_until > t AND p_gate_open
                                       AND x.dispatch_owner = p_dispatcher || '/' || p_commit_ids[n] AS held
                                FROM @schema@.tool_operations x
                                WHERE x.operation_id = p_i_operation_id[k] OFFSET 0) o;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
