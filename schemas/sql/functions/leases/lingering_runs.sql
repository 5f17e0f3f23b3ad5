-- Code can outlive its lease, for example in a database outage. It can no longer commit, but it can still act, so the run's next
-- attempt, its undos and its key wait for it. Nothing here extends a lease.

-- note_availability: records from a pod's report that workers can report their code. A gap of {outage_ms} between such reports is
-- an outage, after which workers get {worker_wait_ms}. Only pods with connected workers send these two.
-- Returns {gate_closed: true} or {}. Internal. Locks: availability (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.note_availability(t timestamptz, p_report jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_gap  interval := (p_report ->> 'outage_ms')::bigint * interval '1 ms';
    v_wait interval := (p_report ->> 'worker_wait_ms')::bigint * interval '1 ms';
    a      @schema@.availability;
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.availability) THEN
        INSERT INTO @schema@.availability (seen_at, gap, wait, up_at) SELECT t, v_gap, v_wait, '-infinity' WHERE v_wait > '0' ON CONFLICT DO NOTHING;
        RETURN '{}';
    ELSIF @schema@.gate_reason() IS NOT NULL THEN
        RETURN '{"gate_closed": true}';
    END IF;
    FOR a IN SELECT * FROM @schema@.availability FOR NO KEY UPDATE SKIP LOCKED LOOP
        IF t > a.seen_at + a.gap THEN
            a.down_at := @schema@.outage_start(a);
            a.up_at := t;
        END IF;
        UPDATE @schema@.availability
           SET seen_at = t, down_at = a.down_at, up_at = least(a.up_at, t), gap = coalesce(v_gap, a.gap), wait = coalesce(v_wait, a.wait);
    END LOOP;
    RETURN '{}';
END $$;

-- report_lingering_runs(p_run_ids[], p_epochs[], p_executing[], p_ttl_ms) → busy                       interface; worker
--
-- In order: the code of each epoch counts as executing for p_ttl_ms, or has stopped. busy: a lease was locked and left out.
-- Errors: 22023, 25001. Locks: leases (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.report_lingering_runs(p_run_ids uuid[], p_epochs bigint[], p_executing boolean[], p_ttl_ms bigint)
RETURNS TABLE (busy boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_key@
AS $$
DECLARE
    l @schema@.worker_leases;
    t timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.batch_check('report_lingering_runs', ARRAY[cardinality(p_run_ids), cardinality(p_epochs), cardinality(p_executing)]);
    PERFORM @schema@.check_ttl('report_lingering_runs', p_ttl_ms, c.max_lease_ttl_ms) FROM @schema@.control c;
    busy := false;
    FOR n IN 1 .. cardinality(p_run_ids) LOOP
        IF num_nulls(p_epochs[n], p_executing[n]) > 0 THEN
            RAISE EXCEPTION 'report_lingering_runs: each run needs an epoch and a state' USING ERRCODE = '22023';
        END IF;
        SELECT * INTO l FROM @schema@.worker_leases x WHERE x.run_id = p_run_ids[n] FOR NO KEY UPDATE SKIP LOCKED;
        IF NOT FOUND THEN
            busy := busy OR EXISTS (SELECT FROM @schema@.worker_leases x WHERE x.run_id = p_run_ids[n]);
            CONTINUE;
        END IF;
        l.lingering := coalesce(l.lingering, '{}')
                       || jsonb_build_object(p_epochs[n], CASE WHEN p_executing[n] THEN t + p_ttl_ms * interval '1 ms' END);
        UPDATE @schema@.worker_leases x
           SET lingering = (SELECT jsonb_object_agg(e.key, e.value) FROM jsonb_each_text(l.lingering) e
                             WHERE @schema@.may_last(e.value::timestamptz, t) OR (e.key = l.epoch::text AND l.owner IS NOT NULL))
         WHERE x.run_id = l.run_id;
    END LOOP;
    RETURN NEXT;
END $$;
