-- Keeps polls cheap while an old snapshot holds back vacuum. Internal.
--
-- Polls find open work in hashed indexes, and mark the entries of finished work as dead so that new ones replace them.
-- An old snapshot prevents that, and a scan in hash order then reads one page for each finished run. A bitmap scan
-- reads each page only once, but marks nothing, so polls use it only then.

-- oldest_xid: the oldest snapshot, transaction or replication slot that keeps vacuum from removing this database's
-- dead rows, with its age in transactions. Reads only columns that every role may see. NULL if there is none, or
-- if a view is refused; see refused_statistics().
CREATE OR REPLACE FUNCTION @schema@.oldest_xid(OUT o_age integer, OUT o_holder text)
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    SELECT age(h.xid), h.holder INTO o_age, o_holder
      FROM (SELECT x.xid, x.rank, format('%s of pid %s (%s)', x.kind, a.pid,
                                         concat_ws(', ', 'login ' || a.usename, nullif(a.application_name, '')))
              FROM pg_stat_activity a,
                   -- Every snapshot is as old as the oldest transaction of any database, so that ranks first.
                   LATERAL (VALUES (a.backend_xid, 1, 'the transaction'),
                                   (CASE WHEN a.datid IS NULL THEN a.backend_xmin END, 3, 'the standby feedback'),
                                   (CASE WHEN a.datname = current_database() THEN a.backend_xmin END, 2, 'the snapshot')
                           ) x (xid, rank, kind)
             WHERE a.pid NOT IN (SELECT v.pid FROM pg_stat_progress_vacuum v)
            UNION ALL SELECT p.transaction, 1, format('the prepared transaction %L', p.gid) FROM pg_prepared_xacts p
            UNION ALL SELECT s.xmin, 3, 'the replication slot ' || s.slot_name FROM pg_replication_slots s
           ) h (xid, rank, holder)
     WHERE h.xid IS NOT NULL ORDER BY age(h.xid) DESC, h.rank LIMIT 1;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
    RETURN;
END $$;

-- next_xid: with its epoch, so that it does not wrap around.
CREATE OR REPLACE FUNCTION @schema@.next_xid() RETURNS bigint
LANGUAGE sql VOLATILE
RETURN pg_snapshot_xmax(pg_current_snapshot())::text::bigint;

-- dead_rows_made: how many row versions the busiest tables have left behind since the statistics were reset.
CREATE OR REPLACE FUNCTION @schema@.dead_rows_made() RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT sum(pg_stat_get_tuples_updated(u.id) + pg_stat_get_tuples_deleted(u.id))
            FROM unnest(ARRAY['@schema@.agent_runs', '@schema@.worker_leases', '@schema@.tool_operations',
                              '@schema@.ready', '@schema@.timers', '@schema@.outbox_events',
                              '@schema@.followups']::regclass[]) AS u(id));
EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
    RETURN 0;
END $$;

-- snapshot_is_old: whether a snapshot has lasted from one note to the next.
CREATE OR REPLACE FUNCTION @schema@.snapshot_is_old() RETURNS boolean
LANGUAGE plpgsql STABLE @plan_queue@ AS $$
BEGIN
    RETURN (SELECT true FROM @schema@.horizon_notes n ORDER BY n.xid DESC OFFSET 1 LIMIT 1) IS TRUE;
END $$;

-- leases_by_page: the leases that have an owner, of any handler or of p_handler. Those of old releases name no handler.
CREATE OR REPLACE FUNCTION @schema@.leases_by_page(p_handler text) RETURNS SETOF @schema@.worker_leases
LANGUAGE plpgsql STABLE @plan_by_page@ AS $$
BEGIN
    IF p_handler IS NULL THEN
        RETURN QUERY SELECT * FROM @schema@.worker_leases l WHERE l.owner IS NOT NULL;
    ELSE
        RETURN QUERY SELECT * FROM @schema@.worker_leases l WHERE l.handler = p_handler AND l.owner IS NOT NULL
           UNION ALL SELECT * FROM @schema@.worker_leases l WHERE l.handler IS NULL AND l.owner IS NOT NULL;
    END IF;
END $$;

-- owned_leases: the leases that have an owner. p_old is snapshot_is_old(). Conditions on the result reach the index.
CREATE OR REPLACE FUNCTION @schema@.owned_leases(p_old boolean) RETURNS SETOF @schema@.worker_leases
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.worker_leases l WHERE l.owner IS NOT NULL AND NOT p_old
    UNION ALL
    SELECT * FROM @schema@.leases_by_page(NULL) l WHERE p_old
$$;

CREATE OR REPLACE FUNCTION @schema@.claims_by_page(p_tool text) RETURNS SETOF text
LANGUAGE plpgsql STABLE @plan_by_page@ AS $$
BEGIN
    IF p_tool IS NULL THEN
        RETURN QUERY SELECT o.operation_id FROM @schema@.tool_operations o
                     WHERE @schema@.is_claimed(o.status, o.dispatch_until);
    ELSE
        RETURN QUERY SELECT o.operation_id FROM @schema@.tool_operations o
                     WHERE @schema@.is_claimed(o.status, o.dispatch_until) AND o.tool_name = p_tool;
    END IF;
END $$;

-- claimed_calls: the calls that a pod has claimed. With p_tool, the result may lack those of other tools.
CREATE OR REPLACE FUNCTION @schema@.claimed_calls(p_old boolean, p_tool text DEFAULT NULL)
RETURNS SETOF @schema@.tool_operations
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.tool_operations o
    WHERE o.status = 'dispatching' AND num_nulls(o.dispatch_until) = 0 AND NOT p_old
    UNION ALL
    SELECT o.* FROM @schema@.claims_by_page(p_tool) AS c(id)
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = c.id OFFSET 0) o WHERE p_old
$$;

-- dispatching_by_page: the claimed calls, and the operations of children in progress.
CREATE OR REPLACE FUNCTION @schema@.dispatching_by_page() RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE @plan_by_page@ AS $$
BEGIN
    RETURN QUERY SELECT * FROM @schema@.tool_operations o WHERE o.status = 'dispatching';
END $$;

CREATE OR REPLACE FUNCTION @schema@.parked_by_page() RETURNS bigint
LANGUAGE plpgsql STABLE @plan_by_page@ AS $$
BEGIN
    RETURN (SELECT count(*) FROM @schema@.agent_runs r WHERE num_nonnulls(r.wait_mode) = 1 AND r.woke_reason IS NULL);
END $$;
