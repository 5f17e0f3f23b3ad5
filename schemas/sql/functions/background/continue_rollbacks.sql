-- continue_rollbacks: advances the rollbacks whose compensations have just settled.                   interface; worker
-- It only saves the wait until their follow-ups are due. Returns the runs that it has woken, with their last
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
    v_followup_ids bigint[];
    v_applied      record;
BEGIN
    PERFORM @schema@.batch_check('continue_rollbacks', ARRAY[cardinality(p_operation_ids)]);
    IF NOT @schema@.gate_open() THEN
        RETURN;
    END IF;
    v_followup_ids := ARRAY(
        SELECT (SELECT rollback_row.followup_id FROM @schema@.rollbacks rollback_row
                WHERE rollback_row.run_id = chooser.run_id)
        FROM (SELECT @schema@.rollback_of_undo(compensation.compensates) FROM @schema@.tool_operations compensation
              WHERE compensation.operation_id = ANY (p_operation_ids) OFFSET 0) AS chooser(run_id));
    v_followup_ids := ARRAY(
        SELECT followup.id FROM @schema@.followups followup
        WHERE followup.id = ANY (v_followup_ids) AND followup.kind = 'rollback' FOR UPDATE SKIP LOCKED);
    v_applied := @schema@.apply_isolated('rollback', v_followup_ids, NULL, NULL, NULL);
    DELETE FROM @schema@.followups followup WHERE followup.id = ANY (v_applied.o_done);
    RETURN QUERY SELECT lease.run_id, lease.epoch FROM @schema@.worker_leases lease
                 WHERE lease.run_id = ANY (v_applied.o_runs);
END $$;
