-- Changes the failover mode.

-- failover_set_mode(p_query) → document                                                                interface; operator
--
-- Sets {mode}. Returns {outcome, mode, previous, detail}; the outcome is ok or not_allowed.
-- Errors: 22023, 25001. Locks: gate (exclusive).
CREATE OR REPLACE FUNCTION @iface@.failover_set_mode(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v_mode    text := p_query ->> 'mode';
    v_refusal jsonb;
    c         @schema@.control;
BEGIN
    PERFORM @schema@.read_committed('failover_set_mode');
    IF (v_mode IN ('strict', 'storage', 'async')) IS NOT TRUE THEN
        RAISE EXCEPTION 'failover_set_mode: the mode must be strict, storage or async' USING ERRCODE = '22023';
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.gate_key());
    c := @schema@.read_control(false);
    v_refusal := CASE
        WHEN v_mode = c.failover_mode THEN NULL
        WHEN @schema@.history_in_doubt() THEN @schema@.reason('history_in_doubt')
        WHEN v_mode = 'strict' AND btrim(current_setting('synchronous_standby_names')) = ''
            THEN @schema@.reason('no_synchronous_standby')
        WHEN v_mode <> 'strict' AND @schema@.pods_without_claims() IS NOT NULL
            THEN @schema@.reason('strict_pods', @schema@.pods_without_claims(), v_mode)
        WHEN @schema@.timeline_of(v_mode, c.timeline) < c.timeline THEN @schema@.reason('earlier_timeline') END;
    IF v_refusal IS NULL AND v_mode <> c.failover_mode THEN
        -- A promotion in a lossless mode stays lossless, and still has its comparison with Kafka.
        UPDATE @schema@.control SET failover_mode = v_mode, timeline = @schema@.timeline_of(v_mode, c.timeline), foreign_since = NULL;
        UPDATE @schema@.recovery SET keyed_claims = false;
    END IF;
    document := jsonb_build_object('outcome', CASE WHEN v_refusal IS NULL THEN 'ok' ELSE 'not_allowed' END, 'mode', v_mode,
                                   'previous', c.failover_mode, 'detail', @schema@.explain_reason(v_refusal));
    RETURN NEXT;
END $$;
