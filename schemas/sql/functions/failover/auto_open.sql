-- failover.auto_open. A pod supplies the comparison with Kafka; every other condition for opening the gate is decided here.

-- failover_state(OUT state, OUT why): idle (no promotion, or the gate was closed explicitly),
-- wait (with a reason) or audit.
CREATE OR REPLACE FUNCTION @schema@.failover_state(OUT state text, OUT why jsonb)
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF @schema@.gate_reason() IS DISTINCT FROM 'other_timeline' OR (SELECT c.gate_closed FROM @schema@.control c) THEN
        state := 'idle';
        RETURN;
    END IF;
    PERFORM @schema@.note_foreign(clock_timestamp());
    SELECT CASE
               WHEN @schema@.server_timeline() < c.timeline THEN @schema@.reason('timeline_went_back')
               WHEN w.open_at IS NULL THEN @schema@.reason('auto_open_unused')
               -- The audit follows the wait, so that it sees what those claims wrote to Kafka.
               WHEN @schema@.history_in_doubt() AND c.lost_claims_until > clock_timestamp()
                   THEN @schema@.reason('audit_awaits_claims',
                                         to_char(c.lost_claims_until AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS "UTC"'))
           END
      INTO STRICT why FROM @schema@.control c, @schema@.failover_watch w;
    state := CASE WHEN why IS NULL THEN 'audit' ELSE 'wait' END;
END $$;

-- failover_poll(p_pod, p_claim_ttl_ms) → state, detail, timeline, since                                 interface; worker
--
-- States: idle; wait (detail says why); audit (compare Kafka from `since` on, then call failover_finish with `timeline`).
-- One pod is told to audit, and another every 15 s until one finishes. p_claim_ttl_ms is the pod's longest claim.
-- Errors: 22023, 25001. Locks: control, failover_watch (SKIP LOCKED). Tables: those, claim_durations.
CREATE OR REPLACE FUNCTION @iface@.failover_poll(p_pod text, p_claim_ttl_ms bigint)
RETURNS TABLE (state text, detail text, timeline bigint, since timestamptz)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET jit = off
AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('failover_poll');
    IF coalesce(length(p_pod), 0) NOT BETWEEN 1 AND 200 OR coalesce(p_claim_ttl_ms, 0) < 1 THEN
        RAISE EXCEPTION 'failover_poll: a pod name and a positive claim duration are required' USING ERRCODE = '22023';
    END IF;
    PERFORM @schema@.note_claim_duration(p_claim_ttl_ms);
    timeline := coalesce(@schema@.server_timeline(), 0);
    state := 'idle';
    IF @schema@.gate_reason() IS NULL THEN
        PERFORM FROM @schema@.failover_watch w
         WHERE w.open_at IS NULL OR w.open_at NOT BETWEEN t - interval '10 seconds' AND t FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE @schema@.failover_watch SET open_at = t;
        END IF;
    ELSE
        SELECT s.state, @schema@.explain_reason(s.why) INTO state, detail FROM @schema@.failover_state() s;
    END IF;
    IF state = 'audit' THEN
        -- Every lost write is later than open_at, which survived. The margin is for clock differences.
        SELECT w.open_at - interval '1 minute' INTO since FROM @schema@.failover_watch w
         WHERE w.auditor IS NULL OR w.auditor = p_pod OR w.audit_at < t - interval '15 seconds'
            OR w.audit_at < (SELECT c.gate_changed_at FROM @schema@.control c) FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE @schema@.failover_watch w SET auditor = p_pod, audit_at = t
             WHERE w.auditor IS DISTINCT FROM p_pod OR w.audit_at < (SELECT c.gate_changed_at FROM @schema@.control c);
        ELSE
            state := 'wait';
            detail := @schema@.explain_reason(@schema@.reason('other_auditor'));
        END IF;
    END IF;
    RETURN NEXT;
END
$$;

-- failover_finish(p_pod, p_timeline, p_differences) → state, detail                                     interface; worker
--
-- Reports the audit of timeline p_timeline. States: opened (as by gate_open without flags); closed (there are differences, and
-- only an operator can open the gate now); wait (strict mode lacks its standby); stale (the audit no longer applies).
-- Errors: 22023, 25001. Locks and tables: those of gate_open.
CREATE OR REPLACE FUNCTION @iface@.failover_finish(p_pod text, p_timeline bigint, p_differences bigint)
RETURNS TABLE (state text, detail text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.read_committed('failover_finish');
    IF coalesce(length(p_pod), 0) NOT BETWEEN 1 AND 200 OR p_timeline IS NULL OR coalesce(p_differences, -1) < 0 THEN
        RAISE EXCEPTION 'failover_finish: a pod name, a timeline and the number of differences are required' USING ERRCODE = '22023';
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.gate_key());
    IF (SELECT s.state FROM @schema@.failover_state() s) <> 'audit' OR p_timeline <> @schema@.server_timeline() THEN
        state := 'stale';
    ELSIF p_differences > 0 THEN
        state := 'closed';
        detail := @schema@.explain_reason(@schema@.reason('audit_differs', p_differences::text));
        PERFORM @iface@.gate_close(p_pod, detail);
    ELSE
        SELECT CASE g.outcome WHEN 'ok' THEN 'opened' ELSE 'wait' END,
               CASE g.outcome WHEN 'ok' THEN format('%s operation(s) marked as possibly sent', g.operations_doubted) ELSE g.reason END
          INTO state, detail FROM @iface@.gate_open(p_pod, 'failover.auto_open: the database agrees with Kafka') g;
    END IF;
    RETURN NEXT;
END
$$;
