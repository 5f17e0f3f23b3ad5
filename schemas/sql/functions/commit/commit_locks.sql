-- The checks of the arguments of commit_step(), and its locks. Internal.

-- check_commit: raises an exception if the arrays of a batch do not fit together, or else returns true.
-- p_rare_lengths has the lengths of the three arrays of events, the two of detached calls and the two of signals.
CREATE OR REPLACE FUNCTION @schema@.check_commit(p_max_batch integer, p_item_lengths integer[],
    p_intent_lengths integer[], p_wait_lengths integer[], p_rare_lengths integer[], p_i_item integer[],
    p_w_item integer[], p_e_item integer[], p_d_item integer[], p_s_item integer[], p_claims boolean, p_dispatcher text)
RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_items integer := @schema@.batch_size('commit', p_item_lengths, p_max_batch);
    v_rows  integer; -- unused: an assignment is cheaper than PERFORM
BEGIN
    v_rows := @schema@.check_group('commit', 'intents', p_intent_lengths, p_i_item, v_items);
    v_rows := @schema@.check_group('commit', 'waits', p_wait_lengths, p_w_item, v_items);
    IF (0 = ALL (p_rare_lengths)) IS NOT TRUE THEN
        v_rows := @schema@.check_group('commit', 'events', p_rare_lengths[1:3], p_e_item, v_items);
        v_rows := @schema@.check_group('commit', 'detached', p_rare_lengths[4:5], p_d_item, v_items);
        v_rows := @schema@.check_group('commit', 'signals', p_rare_lengths[6:7], p_s_item, v_items);
    END IF;
    IF p_claims AND coalesce(length(p_dispatcher), 0) NOT BETWEEN 1 AND 160 THEN
        RAISE EXCEPTION 'commit: a claim needs a dispatcher of 1 to 160 characters' USING ERRCODE = '22023';
    END IF;
    RETURN true;
END $$;

-- lock_commit: takes the row locks of a batch, in their order. It raises an exception if a run is named twice.
-- p_holds_runs: commit_plain() has locked the lease and the run, which took p_lock_wait_us.
-- o_has_open: an operation that the batch must judge is unsettled.
CREATE OR REPLACE FUNCTION @schema@.lock_commit(p_holds_runs boolean, INOUT p_lock_wait_us bigint, p_run_ids uuid[],
    p_finish text[], p_retry_ms bigint[], p_next jsonb[], p_i_item integer[], p_i_version integer[],
    p_d_item integer[], p_s_item integer[], p_s_signal_id text[], OUT o_has_open boolean)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_began  timestamptz;
    v_locked integer;
BEGIN
    IF num_nonnulls(VARIADIC p_next) > 0 THEN
        PERFORM @schema@.lock_continuing_tasks(p_run_ids, p_next);
    END IF;
    IF p_holds_runs IS NOT TRUE THEN
        v_began := clock_timestamp();
        PERFORM 1 FROM @schema@.worker_leases l WHERE l.run_id = ANY (p_run_ids) ORDER BY l.run_id FOR NO KEY UPDATE;
        p_lock_wait_us := @schema@.lock_wait(v_began);
        PERFORM 1 FROM @schema@.agent_runs r WHERE r.run_id = ANY (p_run_ids) ORDER BY r.run_id FOR NO KEY UPDATE;
        GET DIAGNOSTICS v_locked = ROW_COUNT;
    END IF;
    IF v_locked < cardinality(p_run_ids) THEN
        IF (SELECT count(DISTINCT x.run_id) <> count(x.run_id) FROM unnest(p_run_ids) AS x(run_id)) THEN
            RAISE EXCEPTION 'commit: a run is named twice' USING ERRCODE = '22023';
        END IF;
    END IF;
    IF num_nonnulls(VARIADIC p_finish) + num_nonnulls(VARIADIC p_retry_ms) + cardinality(p_d_item) > 0
       OR 1 < ANY (p_i_version) THEN
        o_has_open := @schema@.lock_open_operations(p_run_ids, p_finish, p_retry_ms, p_i_item, p_i_version, p_d_item);
    END IF;
    IF cardinality(p_s_item) > 0 THEN
        PERFORM @schema@.lock_signals(p_run_ids, p_s_item, p_s_signal_id);
    END IF;
END $$;

-- lock_open_operations: locks the unsettled operations of the runs that may end, replace a call or detach one. Returns whether
-- there are any.
CREATE OR REPLACE FUNCTION @schema@.lock_open_operations(p_run_ids uuid[], p_finish text[], p_retry_ms bigint[],
    p_i_item integer[], p_i_version integer[], p_d_item integer[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs uuid[];
BEGIN
    FOR n IN 1 .. cardinality(p_run_ids) LOOP
        IF p_finish[n] IS NOT NULL OR p_retry_ms[n] IS NOT NULL OR n = ANY (p_d_item) THEN
            v_runs := v_runs || p_run_ids[n];
        END IF;
    END LOOP;
    IF 1 < ANY (p_i_version) THEN
        v_runs := v_runs || ARRAY(SELECT p_run_ids[u.item] FROM unnest(p_i_item, p_i_version) AS u(item, version) WHERE u.version > 1);
    END IF;
    PERFORM 1 FROM @schema@.tool_operations o
    WHERE o.run_id = ANY (v_runs) AND o.status IN ('prepared', 'dispatching', 'unknown')
    ORDER BY o.operation_id || '' FOR NO KEY UPDATE; -- an expression, so that no plan reads the whole index for its order
    RETURN FOUND;
END $$;
