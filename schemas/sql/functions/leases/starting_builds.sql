-- What a lease means for the side and the pin of a run. Internal, for take_runs(), which holds the locks.

-- run_views: build_views() for the handlers of these runs.
CREATE OR REPLACE FUNCTION @schema@.run_views(p_owner text, p_run_ids uuid[]) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.build_views(p_owner, 'handler',
                                ARRAY(SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_ids)));
END $$;

-- leased_lane: the lane of a run once the build of p_view has leased it. A run is pinned by the build under which it
-- commits first, and has the side on which it starts.
CREATE OR REPLACE FUNCTION @schema@.leased_lane(r @schema@.agent_runs, p_view jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_fields jsonb := @schema@.lane_fields(r.lane);
BEGIN
    IF v_fields ? 'pin' THEN
        RETURN r.lane;
    ELSIF r.revision <= 1 AND p_view -> 'pins' = 'true' THEN
        RETURN @schema@.lane_for('pin', p_view ->> 'own');
    ELSIF r.status = 'pending' AND p_view -> 'own' = p_view -> 'ramp' THEN
        RETURN @schema@.lane_for('side', p_view ->> 'own');
    ELSIF r.status = 'pending' OR v_fields -> 'side' IS DISTINCT FROM p_view -> 'ramp' THEN
        v_fields := v_fields - 'side';
    END IF;
    RETURN @schema@.lane_of(v_fields);
END $$;

-- bind_runs: stores the lanes of runs that are about to be leased. Returns those that it has pinned, but that must wait
-- for the pods that know no pins.
CREATE OR REPLACE FUNCTION @schema@.bind_runs(p_run_ids uuid[], p_views jsonb) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_changed record;
BEGIN
    SELECT array_agg(r.run_id) AS ids, array_agg(n.lane) AS lanes,
           array_agg(r.run_id) FILTER (WHERE @schema@.pin_of(n.lane) IS NOT NULL
                                         AND p_views -> r.handler -> 'held' = 'true') AS held
    INTO v_changed
    FROM @schema@.agent_runs r CROSS JOIN LATERAL @schema@.leased_lane(r, p_views -> r.handler) AS n(lane)
    WHERE r.run_id = ANY (p_run_ids) AND n.lane <> coalesce(r.lane, '');
    IF v_changed.ids IS NOT NULL THEN
        PERFORM @schema@.set_lanes(v_changed.ids, v_changed.lanes);
    END IF;
    RETURN v_changed.held;
END $$;

-- prefetch_without_pins: a run that only waits in a pod must not be pinned, because that build may never start it.
CREATE OR REPLACE FUNCTION @schema@.prefetch_without_pins(p_handlers text[], p_prefetch bigint[], p_views jsonb)
RETURNS bigint[] LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    FOR n IN 1 .. coalesce(cardinality(p_prefetch), 0) LOOP
        IF p_views -> p_handlers[n] -> 'pins' = 'true' THEN
            p_prefetch[n] := 0;
        END IF;
    END LOOP;
    RETURN p_prefetch;
END $$;
