-- record_lock(p_verb, p_operation_ids[], p_lengths[], p_bodies[])  internal, @schema@
--
-- The locking half of record_result, record_not_sent and record_unknown: refuses a malformed batch (22023, 54000), then locks
-- the runs of the operations and after them the operations, each in key order. An operation's run never changes, so it
-- may be read before the lock. Waits for both: an answer that arrived must not be dropped because somebody is writing.
-- Locks: runs, operations. Tables: control, tool_operations, agent_runs.
CREATE OR REPLACE FUNCTION @schema@.record_lock(p_verb text, p_operation_ids text[], p_lengths integer[],
                                                p_bodies jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.record_check(p_verb, p_operation_ids, p_lengths, p_bodies);
    PERFORM @schema@.lock_operations(p_operation_ids);
END $$;

-- lock_operations: record_lock() without the checks.
CREATE OR REPLACE FUNCTION @schema@.lock_operations(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM FROM @schema@.agent_runs r
      WHERE r.run_id = ANY (ARRAY(SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids)))
      ORDER BY r.run_id FOR NO KEY UPDATE;
    PERFORM FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids)
      ORDER BY o.operation_id FOR NO KEY UPDATE;
END $$;

-- record_check(…): refuses what no batch about operations may be (22023), and a body that is too large (54000: an item's fault).
CREATE OR REPLACE FUNCTION @schema@.record_check(p_verb text, p_operation_ids text[], p_lengths integer[], p_bodies jsonb[])
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.checked_operations(@schema@.read_control(false), p_verb, p_operation_ids, p_lengths, p_bodies);
END $$;

-- checked_operations: record_check() for a caller that has read control. Returns the number of items.
CREATE OR REPLACE FUNCTION @schema@.checked_operations(c @schema@.control, p_verb text, p_operation_ids text[], p_lengths integer[],
    p_bodies jsonb[]) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_n    integer := @schema@.batch_size(p_verb, p_lengths, c.max_batch);
    v_body jsonb;
BEGIN
    IF v_n > 1 THEN
        IF (SELECT count(u.id) <> count(DISTINCT u.id) FROM unnest(p_operation_ids) u (id)) THEN
            RAISE EXCEPTION '%: an operation is named twice', p_verb USING ERRCODE = '22023';
        END IF;
    END IF;
    FOREACH v_body IN ARRAY coalesce(p_bodies, '{}') LOOP
        CONTINUE WHEN (pg_column_size(v_body) > c.max_body_bytes) IS NOT TRUE;
        IF @schema@.payload_bytes(v_body, c.max_body_bytes) > c.max_body_bytes THEN
            RAISE EXCEPTION '%: a result or its evidence is larger than % bytes', p_verb, c.max_body_bytes USING ERRCODE = '54000';
        END IF;
    END LOOP;
    RETURN v_n;
END $$;

-- claim_existed(…) → boolean: whether this ledger ever gave out that claim, by the evidence every claim leaves.
CREATE OR REPLACE FUNCTION @schema@.claim_existed(p_operation_id text, p_owner text, p_revision bigint,
                                                  p_attempt integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.operation_evidence e
                    WHERE e.operation_id = p_operation_id AND e.kind = 'claimed' AND e.dispatch_owner = p_owner
                      AND e.dispatch_revision = p_revision AND e.attempt = p_attempt);
END $$;
