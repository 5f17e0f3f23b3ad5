-- Puts runs into lanes; see model/lanes.sql. Internal. The caller holds the locks of the runs.

-- set_lanes: stores the lanes of open runs. Such a run is not plain, so that its end calls unbind_runs().
CREATE OR REPLACE FUNCTION @schema@.set_lanes(p_run_ids uuid[], p_lanes text[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    WITH changed AS (
        UPDATE @schema@.agent_runs r SET lane = u.lane, plain = CASE WHEN u.lane = '' THEN r.plain END
        FROM unnest(p_run_ids, p_lanes) AS u(run_id, lane)
        WHERE r.run_id = ANY (ARRAY[u.run_id]) AND r.lane IS DISTINCT FROM u.lane
          AND r.status || '' IN ('pending', 'running')
        RETURNING r.run_id, r.handler, r.lane
    ), queued AS (
        UPDATE @schema@.ready y SET lane = c.lane FROM changed c
        WHERE y.run_id = ANY (ARRAY[c.run_id]) AND y.lane <> c.lane
    ), unbound AS (
        DELETE FROM @schema@.bound_runs b WHERE b.run_id = ANY (ARRAY(SELECT c.run_id FROM changed c WHERE c.lane = ''))
    )
    INSERT INTO @schema@.bound_runs (run_id, handler, lane) SELECT * FROM changed c WHERE c.lane <> ''
    ON CONFLICT (run_id) DO UPDATE SET lane = excluded.lane;
END $$;

-- set_refusals: stores which builds have released a run. The caller also holds the lock of its lease.
CREATE OR REPLACE FUNCTION @schema@.set_refusals(p_run_id uuid, p_lane text, p_builds text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.worker_leases l SET refused_by = p_builds WHERE l.run_id = p_run_id;
    PERFORM @schema@.set_lanes(ARRAY[p_run_id], ARRAY[@schema@.with_refusals(p_lane, p_builds)]);
END $$;

-- unbind_runs: these runs have ended. Their open calls, which the caller has locked, still prefer the pinned build.
-- They no longer wait for it, because a rollback waits for them.
CREATE OR REPLACE FUNCTION @schema@.unbind_runs(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    UPDATE @schema@.build_waits w SET pinned = false WHERE w.pinned AND w.run_id = ANY (p_run_ids);
    WITH ended AS (DELETE FROM @schema@.bound_runs b WHERE b.run_id = ANY (p_run_ids) RETURNING b.run_id, b.lane)
    UPDATE @schema@.tool_operations o SET lane = @schema@.lane_for('prefer', @schema@.pin_of(o.lane))
    WHERE o.run_id = ANY (ARRAY(SELECT e.run_id FROM ended e WHERE @schema@.pin_of(e.lane) IS NOT NULL))
      AND o.status || '' IN ('prepared', 'dispatching', 'unknown') AND @schema@.pin_of(o.lane) IS NOT NULL;
END $$;

-- inherit_sides: a new child in its parent's service takes the parent's side of a ramp, whatever its own task ID.
CREATE OR REPLACE FUNCTION @schema@.inherit_sides(p_children @schema@.new_run[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.set_lanes(array_agg(child.run_id), array_agg(
        CASE WHEN ramp.build IN (parent.fields ->> 'pin', parent.fields ->> 'side')
             THEN @schema@.lane_for('side', ramp.build) ELSE '' END))
    FROM unnest(p_children) child
    CROSS JOIN LATERAL @schema@.ramp_of('handler', child.handler) ramp
    CROSS JOIN LATERAL (SELECT r.handler, @schema@.lane_fields(r.lane) AS fields FROM @schema@.agent_runs r
                        WHERE r.run_id = (child.detail ->> 'parent_run_id')::uuid OFFSET 0) parent
    WHERE EXISTS (SELECT FROM @schema@.builds b
                  WHERE b.service = ramp.service AND parent.handler = ANY (b.handlers) OFFSET 0);
END $$;
