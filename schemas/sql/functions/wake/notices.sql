-- Notices tell a pod that something was recorded for a run that it holds. wake_runs() and cancel_runs() write them.

-- take_notices: removes and returns the notices for the process of p_token, one row per run.          interface; worker
-- A caller that loses the response must read all of its runs with run_updates().
-- Errors: 25001. Locks: its notices (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.take_notices(p_token uuid)
RETURNS TABLE (run_id uuid, cancelled boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
BEGIN
    PERFORM @schema@.read_committed('take_notices');
    RETURN QUERY
    WITH taken AS (DELETE FROM @schema@.run_notices n
                   WHERE n.ctid = ANY (ARRAY(SELECT x.ctid FROM @schema@.run_notices x
                                             WHERE x.process_id = @schema@.process_of(p_token::text) FOR UPDATE SKIP LOCKED))
                   RETURNING n.run_id)
    SELECT k.run_id, (SELECT r.status = 'cancelled' FROM @schema@.agent_runs r WHERE r.run_id = k.run_id)
    FROM (SELECT DISTINCT taken.run_id FROM taken) k;
END $$;

-- prune_notices: removes notices that no pod will take, because it has ended or is of an older release. Internal.
CREATE OR REPLACE FUNCTION @schema@.prune_notices(t timestamptz, p_limit integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    DELETE FROM @schema@.run_notices n WHERE n.ctid = ANY (ARRAY(
        SELECT x.ctid FROM @schema@.run_notices x
        WHERE x.process_id > '' AND x.at < t - interval '10 seconds'
          AND (SELECT @schema@.process_of(l.owner) FROM @schema@.worker_leases l WHERE l.run_id = x.run_id) IS DISTINCT FROM x.process_id
        LIMIT p_limit FOR UPDATE SKIP LOCKED));
END $$;
