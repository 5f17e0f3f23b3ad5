-- Whether a step of a run may still be executing after the run has lost its lease or ended.

-- outage_start: of an outage that follows the last report. It continues an earlier one whose wait was not over. Internal.
CREATE OR REPLACE FUNCTION @schema@.outage_start(a @schema@.availability) RETURNS timestamptz
LANGUAGE sql STABLE
RETURN CASE WHEN a.seen_at < a.up_at + a.wait THEN a.down_at ELSE a.seen_at END;

-- may_last: whether a worker's lease, claim or report has not expired at t, or an outage may have prevented its renewal. Internal.
CREATE OR REPLACE FUNCTION @schema@.may_last(p_expires_at timestamptz, t timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_expires_at > t OR EXISTS (
        SELECT FROM @schema@.availability a
         WHERE a.the_one AND a.wait > '0'
           AND p_expires_at > CASE WHEN t > a.seen_at + a.gap THEN @schema@.outage_start(a) WHEN t < a.up_at + a.wait THEN a.down_at END);
END $$;

-- lingers: whether a report in worker_leases.lingering still counts. Internal.
CREATE OR REPLACE FUNCTION @schema@.lingers(p_lingering jsonb, t timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN EXISTS (SELECT FROM jsonb_each_text(p_lingering) e WHERE @schema@.may_last(e.value::timestamptz, t));
END $$;

-- outlives_lease: the rare half of may_execute(). Internal.
CREATE OR REPLACE FUNCTION @schema@.outlives_lease(p_owner text, p_epoch bigint, p_expires_at timestamptz, p_lingering jsonb, t timestamptz)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.lingers(p_lingering, t) IS TRUE
        OR (@schema@.connected_build_of(p_owner) IS NOT NULL AND (p_lingering ? p_epoch::text) IS NOT TRUE AND @schema@.may_last(p_expires_at, t));
END $$;

-- may_execute: whether code of the lease's run may be executing at t. It is inlined unless t is volatile. Internal.
CREATE OR REPLACE FUNCTION @schema@.may_execute(l @schema@.worker_leases, t timestamptz) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN l.owner IS NULL AND l.lingering IS NULL THEN false
                WHEN l.owner IS NOT NULL AND l.expires_at > t THEN true
                ELSE @schema@.outlives_lease(l.owner, l.epoch, l.expires_at, l.lingering, t) END
$$;

-- may_execute_now: the same at this moment. Internal.
CREATE OR REPLACE FUNCTION @schema@.may_execute_now(l @schema@.worker_leases) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    RETURN @schema@.may_execute(l, t);
END $$;

-- follows_executing_run: whether an earlier run of the chain has a valid lease.
CREATE OR REPLACE FUNCTION @schema@.follows_executing_run(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_runs r, @schema@.chain_of(r.first_run_id) AS h(run_id)
                   WHERE r.run_id = p_run_id AND h.run_id <> p_run_id
                     AND (SELECT @schema@.may_execute_now(l) FROM @schema@.worker_leases l WHERE l.run_id = h.run_id));
END $$;

-- is_stopping: whether code of an ended run, or of a descendant that ends with it, may still be executing.
CREATE OR REPLACE FUNCTION @schema@.is_stopping(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT @schema@.may_execute_now(w) FROM @schema@.worker_leases w WHERE w.run_id = p_run_id) IS TRUE
        OR @schema@.has_stopping_child(p_run_id);
END $$;
