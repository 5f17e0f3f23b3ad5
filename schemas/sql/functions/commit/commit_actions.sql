-- choose_actions: what commit_step() does with each item, given the fence and the problems. Internal; no writes.
-- p_may_be_over: the batch waits for something other than new calls that it registers.
CREATE OR REPLACE FUNCTION @schema@.choose_actions(p_runs @schema@.fenced_run[], p_problems jsonb[],
    p_gate_open boolean, p_may_be_over boolean, p_finish text[], p_release boolean[], p_retry_ms bigint[],
    p_wait_mode text[], p_wait_signal text[], p_wait_until timestamptz[], p_wait_ms bigint[], p_stay boolean[],
    p_listen text[], p_withdraw text[], p_cancel text[], p_next jsonb[], p_notes jsonb[])
RETURNS @schema@.commit_actions
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_actions @schema@.commit_actions;
    v_run     @schema@.fenced_run;
BEGIN
    v_actions.problems := p_problems;
    FOR n IN 1 .. cardinality(p_finish) LOOP
        v_run := p_runs[n];
        v_actions.writes[n] := v_run.outcome IS NULL AND p_problems[n] IS NULL;
        IF NOT v_actions.writes[n] THEN
            IF v_run.outcome IS NOT NULL THEN
                v_actions.problems[n] := @schema@.fence_problem(v_run.outcome);
            END IF;
            IF v_actions.problems[n] IS NOT NULL THEN
                v_actions.refused := v_actions.refused || n;
            END IF;
            CONTINUE;
        END IF;
        v_actions.written := v_actions.written || n;
        v_actions.listens := v_actions.listens OR v_run.listens OR p_listen[n] IS NOT NULL;
        v_actions.waits[n] := false;
        IF p_finish[n] IS NOT NULL
           OR (p_retry_ms[n] IS NOT NULL AND v_run.last_attempt AND (p_notes[n] ? 'requested') IS NOT TRUE) THEN
            v_actions.endings[n] := coalesce(p_finish[n], 'failed');
            v_actions.ended := v_actions.ended || n;
            IF (v_run.plain AND p_finish[n] = 'succeeded' AND p_next[n] IS NULL) IS NOT TRUE THEN
                v_actions.linked := v_actions.linked || n;
            END IF;
            IF v_run.admitted AND p_finish[n] = 'succeeded' AND p_next[n] IS NULL AND v_run.paused IS NOT TRUE THEN
                v_actions.holders := v_actions.holders || v_run.run_id;
            END IF;
        ELSIF num_nonnulls(p_wait_mode[n], p_wait_signal[n], p_wait_until[n], p_wait_ms[n], p_retry_ms[n]) > 0 THEN
            v_actions.waits[n] := true;
            IF p_stay[n] AND p_retry_ms[n] IS NULL AND p_gate_open AND v_run.may_stay AND NOT v_run.paused THEN
                v_actions.live[n] := true;
                IF p_may_be_over
                   OR num_nonnulls(p_wait_signal[n], p_wait_until[n], p_wait_ms[n], p_cancel[n], p_withdraw[n]) > 0 THEN
                    v_actions.listening := v_actions.listening || v_run.run_id;
                END IF;
                CONTINUE;
            END IF;
            v_actions.parked := v_actions.parked || v_run.run_id;
            IF p_retry_ms[n] IS NOT NULL THEN
                v_actions.retried := v_actions.retried || n;
            END IF;
        ELSIF p_release[n] THEN
            v_actions.ready := v_actions.ready || v_run.run_id;
        ELSE
            CONTINUE;
        END IF;
        v_actions.released := v_actions.released || v_run.run_id;
    END LOOP;
    RETURN v_actions;
END $$;
