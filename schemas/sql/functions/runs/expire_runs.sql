-- expire_runs: fails up to p_limit runs whose deadline has passed, and returns them. Internal, for sweep.
-- A leased run is left to its holder, which learns of the deadline from renew.
-- Locks (all SKIP LOCKED): leases, runs, operations, deadlines.
CREATE OR REPLACE FUNCTION @schema@.expire_runs(p_limit integer, p_careful boolean) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t     timestamptz := clock_timestamp();
    v_ids uuid[];
BEGIN
    PERFORM FROM @schema@.deadlines d WHERE d.at <= t ORDER BY d.at LIMIT 1;
    IF NOT FOUND OR @schema@.history_in_doubt() OR @schema@.awaits_comparison() THEN -- the run may have succeeded in the lost writes
        RETURN '{}';
    END IF;
    v_ids := ARRAY(SELECT d.run_id FROM (SELECT x.run_id FROM @schema@.deadlines x WHERE x.at <= t ORDER BY x.at OFFSET 0) d
                   CROSS JOIN LATERAL (SELECT FROM @schema@.agent_runs r
                                       WHERE r.run_id = d.run_id AND r.status IN ('pending', 'running') AND r.deadline IS NOT NULL OFFSET 0) r
                   WHERE (SELECT l.owner IS NULL FROM @schema@.worker_leases l WHERE l.run_id = d.run_id)
                   LIMIT @schema@.spare(p_limit, p_careful));
    v_ids := ARRAY(SELECT l.run_id FROM @schema@.worker_leases l WHERE l.run_id = ANY (v_ids) AND l.owner IS NULL
                   FOR NO KEY UPDATE SKIP LOCKED);
    v_ids := @schema@.endable_runs(ARRAY(
        SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = ANY (v_ids) AND r.deadline IS NOT NULL AND r.status IN ('pending', 'running')
        FOR NO KEY UPDATE SKIP LOCKED));
    t := clock_timestamp();
    IF p_careful THEN
        v_ids := @schema@.possible(format('SELECT @schema@.fail_runs(%L, $1::uuid[], ''{deadline_exceeded}'')', t),
                                   v_ids::text[], p_limit)::uuid[];
    END IF;
    PERFORM @schema@.fail_runs(t, v_ids, array_fill('deadline_exceeded'::text, ARRAY[cardinality(v_ids)]));
    -- Most rows belong to runs that ended in time, and deleting them is cheap.
    DELETE FROM @schema@.deadlines d WHERE d.run_id = ANY (ARRAY(
        SELECT x.run_id FROM @schema@.deadlines x
        WHERE x.at <= t AND (SELECT r.status IN ('pending', 'running') AND r.deadline IS NOT NULL
                             FROM @schema@.agent_runs r WHERE r.run_id = x.run_id) IS NOT TRUE
        ORDER BY x.at LIMIT 10 * p_limit FOR UPDATE SKIP LOCKED));
    RETURN v_ids;
END $$;
