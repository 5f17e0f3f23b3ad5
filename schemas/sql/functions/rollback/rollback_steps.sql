-- Advances a rollback by one effect at a time. Internal.
-- A follow-up marks the next effect as due; undo_due() and compensate() then treat it like any other. The ledger holds
-- all progress, so any pod continues after a crash.
--
-- In a narrow family, each step reads everything. A wide one follows a plan instead (rollback_plans.sql).

-- start_undo: marks a locked operation as due for the rollback of p_run_id.
CREATE OR REPLACE FUNCTION @schema@.start_undo(p_run_id uuid, p_operation_id text) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    UPDATE @schema@.tool_operations x
    SET undo = 'compensate', undo_state = 'due', settled_at = coalesce(x.settled_at, x.updated_at), updated_at = t
    WHERE x.operation_id = p_operation_id;
    WITH b AS (UPDATE @schema@.rollbacks x SET advanced_at = t WHERE x.run_id = p_run_id RETURNING x.requested_by)
    INSERT INTO @schema@.operation_evidence (at, operation_id, kind, detail)
    SELECT t, p_operation_id, 'rollback',
           jsonb_strip_nulls(jsonb_build_object('by', b.requested_by, 'rollback_of', p_run_id)) FROM b;
    PERFORM @schema@.send_undo_event(p_operation_id);
END $$;

-- advance_rollback: marks the next effect as due, or ends the rollback. Returns ended, waiting, or more if it can go on
-- at once. The caller holds the lock of its follow-up.
-- Locks: tasks, leases, runs and operations of the family (SKIP LOCKED), and only when nothing has to be waited for.
CREATE OR REPLACE FUNCTION @schema@.advance_rollback(p_run_id uuid) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_chains uuid[];
    v_since  timestamptz;
    t        timestamptz;
    o        @schema@.tool_operations;
BEGIN
    IF @schema@.follows_plan(p_run_id) THEN
        RETURN @schema@.follow_rollback_plan(p_run_id);
    END IF;
    v_chains := @schema@.rollback_chains(p_run_id);
    IF @schema@.rollback_obstacle(v_chains) IS NOT NULL OR NOT @schema@.lock_chains(v_chains) @> v_chains THEN
        RETURN 'waiting';
    END IF;
    IF NOT v_chains @> @schema@.rollback_chains(p_run_id) OR @schema@.rollback_obstacle(v_chains) IS NOT NULL THEN
        RETURN 'waiting'; -- changed before the locks were taken
    END IF;
    v_since := (SELECT b.since FROM @schema@.rollbacks b WHERE b.run_id = p_run_id);
    FOR o IN SELECT * FROM @schema@.rollback_order(v_chains, v_since) LOOP
        o := @schema@.rollback_call(o);
        CONTINUE WHEN @schema@.rollback_state(o) <> 'pending';
        PERFORM @schema@.start_undo(p_run_id, o.operation_id);
        RETURN 'waiting';
    END LOOP;
    t := clock_timestamp();
    PERFORM @schema@.mark_undone(t, @schema@.undone_operations(v_chains, true));
    PERFORM @schema@.end_rollback(t, p_run_id, @schema@.rollback_summary(p_run_id, v_since));
    RETURN 'ended';
END $$;

-- advance_rollbacks: applies follow-ups that the caller has locked. o_done: those that the caller must delete.
-- o_runs: the runs that it has woken.
CREATE OR REPLACE FUNCTION @schema@.advance_rollbacks(p_ids bigint[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_until timestamptz := clock_timestamp() + interval '200 milliseconds'; -- the pod's thread also acquires runs
    f       record;
BEGIN
    FOR f IN SELECT x.id, x.subject::uuid AS run_id, x.tenant_id FROM @schema@.followups x
             WHERE x.id = ANY (p_ids) ORDER BY x.due_at, x.id
    LOOP
        CASE @schema@.advance_rollback(f.run_id)
        WHEN 'ended' THEN
            o_done := o_done || f.id;
            o_runs := o_runs || ARRAY(SELECT y.run_id FROM @schema@.ready y WHERE y.run_id = f.run_id);
        WHEN 'more' THEN -- a pod goes on at once only after a follow-up that is done
            o_done := o_done || f.id;
            WITH next AS (INSERT INTO @schema@.followups (kind, subject, tenant_id, due_at)
                          VALUES ('rollback', f.run_id, f.tenant_id, clock_timestamp()) RETURNING id)
            UPDATE @schema@.rollbacks b SET followup_id = (TABLE next), advanced_at = clock_timestamp()
            WHERE b.run_id = f.run_id;
        WHEN 'waiting' THEN
            UPDATE @schema@.rollbacks b SET followup_id = f.id
            WHERE b.run_id = f.run_id AND b.followup_id IS DISTINCT FROM f.id;
            UPDATE @schema@.followups x
            SET due_at = clock_timestamp() + least((clock_timestamp() - b.advanced_at) / 4, interval '5 seconds')
            FROM @schema@.rollbacks b WHERE x.id = f.id AND b.run_id = f.run_id;
        END CASE;
        EXIT WHEN clock_timestamp() > v_until;
    END LOOP;
END $$;

-- continue_rollbacks: advances the rollbacks whose compensations have just settled.                   interface; worker
-- It only saves the wait for the next poll of their follow-ups. Returns the runs that it has woken, with their last
-- epoch.
-- Errors: 22023, 25001. Locks: gate (shared); follow-ups (SKIP LOCKED); then as advance_rollback().
CREATE OR REPLACE FUNCTION @iface@.continue_rollbacks(p_operation_ids text[])
RETURNS TABLE (run_id uuid, epoch bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_ids bigint[];
    r     record;
BEGIN
    PERFORM @schema@.batch_check('continue_rollbacks', ARRAY[cardinality(p_operation_ids)]);
    IF NOT @schema@.gate_open() THEN
        RETURN;
    END IF;
    v_ids := ARRAY(SELECT (SELECT b.followup_id FROM @schema@.rollbacks b WHERE b.run_id = c.run_id)
                   FROM (SELECT (SELECT @schema@.choosing_rollback(e) FROM @schema@.tool_operations e
                                 WHERE e.operation_id = u.compensates)
                         FROM @schema@.tool_operations u
                         WHERE u.operation_id = ANY (p_operation_ids) OFFSET 0) AS c(run_id));
    v_ids := ARRAY(SELECT f.id FROM @schema@.followups f
                   WHERE f.id = ANY (v_ids) AND f.kind = 'rollback' FOR UPDATE SKIP LOCKED);
    r := @schema@.apply_isolated('rollback', v_ids, NULL, NULL, NULL);
    DELETE FROM @schema@.followups f WHERE f.id = ANY (r.o_done);
    RETURN QUERY SELECT l.run_id, l.epoch FROM @schema@.worker_leases l WHERE l.run_id = ANY (r.o_runs);
END $$;
