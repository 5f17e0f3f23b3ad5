-- Pins runs to another build. The command has replayed them with its code first.

-- move_refusal: why a locked run cannot be pinned to the build p_to, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.move_refusal(r @schema@.agent_runs, l @schema@.worker_leases,
    p_to @schema@.builds, p_revision bigint) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN CASE
        WHEN r.run_id IS NULL OR r.status NOT IN ('pending', 'running') THEN 'ended'
        WHEN @schema@.pin_of(r.lane) IS NULL THEN 'not_pinned'
        WHEN @schema@.pin_of(r.lane) = p_to.build THEN 'unchanged'
        WHEN r.handler <> ALL (p_to.handlers) THEN 'no_handler'
        WHEN @schema@.may_execute_now(l) OR r.revision IS DISTINCT FROM p_revision THEN 'busy'
        WHEN EXISTS (SELECT FROM @schema@.tool_operations o
                     WHERE o.run_id = r.run_id AND o.status || '' IN ('prepared', 'dispatching', 'unknown')
                       AND @schema@.pin_of(o.lane) IS NOT NULL AND o.tool_name || '' <> ALL (p_to.tools))
            THEN 'no_tool' END;
END $$;

-- admin_move_runs(p_query) → document                                   interface; operator
--
-- Pins {runs: [{run, revision}]}, at most control.max_batch, and their open calls to {build} of {service}. With
-- {dry_run: true} it changes nothing. Returns {outcome, detail, items: [{run_id, outcome}]}.
-- Outcomes: ok; missing (the build has never started). Of a run: moved; unchanged (it has that pin); ended; not_pinned;
-- no_handler or no_tool (the build lacks its handler, or the tool of an open call); busy (it is leased, or is no longer
-- at the revision that was replayed).
-- Errors: 22023, 25001, 54000, 55P03. Locks: leases, runs, operations, then ready, failing_work and build_waits.
CREATE OR REPLACE FUNCTION @iface@.admin_move_runs(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_ids   constant uuid[] := ARRAY(SELECT u.run FROM jsonb_to_recordset(p_query -> 'runs') AS u(run uuid));
    v_to    @schema@.builds;
    v_items jsonb;
    v_moved uuid[];
    v_lane  text;
    t       timestamptz;
BEGIN
    PERFORM @schema@.check_rollout('admin_move_runs', p_query);
    PERFORM @schema@.batch_check('admin_move_runs', ARRAY[cardinality(v_ids)]);
    SELECT * INTO v_to FROM @schema@.builds b
    WHERE b.service = p_query ->> 'service' AND b.build = p_query ->> 'build' AND b.started_at IS NOT NULL;
    IF NOT FOUND THEN
        RETURN QUERY SELECT jsonb_build_object('outcome', 'missing', 'detail', format(
            'build %s of service %s has never started; holdfast build list shows the builds',
            p_query ->> 'build', p_query ->> 'service'));
        RETURN;
    END IF;
    PERFORM FROM @schema@.worker_leases l WHERE l.run_id = ANY (v_ids) ORDER BY l.run_id FOR NO KEY UPDATE;
    PERFORM FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_ids) ORDER BY r.run_id FOR NO KEY UPDATE;
    PERFORM FROM @schema@.tool_operations o
    WHERE o.run_id = ANY (v_ids) AND o.status || '' IN ('prepared', 'dispatching', 'unknown') AND o.lane || '' <> ''
    ORDER BY o.operation_id || '' FOR NO KEY UPDATE;
    t := clock_timestamp();

    SELECT coalesce(jsonb_agg(jsonb_build_object('run_id', d.run, 'outcome', coalesce(d.refusal, 'moved'))), '[]'),
           array_agg(DISTINCT d.run) FILTER (WHERE d.refusal IS NULL)
    INTO v_items, v_moved
    FROM (SELECT u.run, @schema@.move_refusal(r, l, v_to, u.revision) AS refusal
          FROM jsonb_to_recordset(p_query -> 'runs') AS u(run uuid, revision bigint)
          LEFT JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[u.run])
          LEFT JOIN @schema@.worker_leases l ON l.run_id = ANY (ARRAY[u.run]) OFFSET 0) d;

    IF v_moved IS NOT NULL AND NOT p_query @> '{"dry_run": true}' THEN
        v_lane := @schema@.lane_for('pin', v_to.build);
        PERFORM @schema@.set_lanes(v_moved, array_fill(v_lane, ARRAY[cardinality(v_moved)]));
        UPDATE @schema@.tool_operations o SET lane = v_lane, refused_by = NULL
        WHERE o.run_id = ANY (v_moved) AND o.status || '' IN ('prepared', 'dispatching', 'unknown')
          AND @schema@.pin_of(o.lane) IS NOT NULL;
        -- The next report of a build then resumes them, and retries those that wait after an error.
        UPDATE @schema@.build_waits w
        SET pinned = false, builds = '{}', recheck_at = CASE WHEN w.recheck_at IS NOT NULL THEN t END
        WHERE w.run_id = ANY (v_moved);
        UPDATE @schema@.failing_work f SET builds = '' WHERE f.subject = ANY (ARRAY(
            SELECT x.subject FROM @schema@.failing_work x
            WHERE x.subject = ANY (v_moved::text[] || ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                                                            WHERE o.run_id = ANY (v_moved) AND o.lane || '' = v_lane))
              AND x.builds || '' <> '' FOR UPDATE SKIP LOCKED));
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', 'ok', 'items', v_items);
END $$;
