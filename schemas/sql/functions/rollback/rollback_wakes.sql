-- A rollback that waits for its own undo sleeps, and the end of that undo wakes it. Internal.
-- The decision to sleep needs the undo's lock. So if the wake finds the follow-up locked, it can skip it: whoever holds
-- it cannot put it to sleep without seeing the undo's end.

-- rollback_of_undo: returns the run whose rollback has asked for this operation, or NULL.
CREATE OR REPLACE FUNCTION @schema@.rollback_of_undo(p_compensates text) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.choosing_rollback(effect) FROM @schema@.tool_operations effect
            WHERE effect.operation_id = p_compensates);
END $$;

-- awaits_own_undo: whether an obstacle of rollback_obstacle() includes an unsettled undo of this rollback.
CREATE OR REPLACE FUNCTION @schema@.awaits_own_undo(p_run_id uuid, p_obstacle jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM jsonb_array_elements_text(p_obstacle -> 'operation_ids') AS waited(id),
             LATERAL (SELECT op.status, op.compensates FROM @schema@.tool_operations op
                      WHERE op.operation_id = waited.id OFFSET 0) undo
        WHERE CASE WHEN undo.status IN ('prepared', 'dispatching', 'unknown') AND undo.compensates IS NOT NULL
                   THEN @schema@.rollback_of_undo(undo.compensates) = p_run_id END);
END $$;

-- wake_rollback: the delay leaves the work to continue_rollbacks(), if the pod calls it for this undo.
CREATE OR REPLACE FUNCTION @schema@.wake_rollback() RETURNS trigger
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_run_id uuid := @schema@.rollback_of_undo(NEW.compensates);
    v_due    timestamptz := clock_timestamp() + interval '500 milliseconds';
BEGIN
    UPDATE @schema@.followups followup SET due_at = least(followup.due_at, v_due)
    WHERE followup.id = (SELECT sleeping.id FROM @schema@.followups sleeping
                         WHERE sleeping.id = (SELECT rollback_row.followup_id FROM @schema@.rollbacks rollback_row
                                              WHERE rollback_row.run_id = v_run_id) FOR UPDATE SKIP LOCKED);
    RETURN NULL;
END $$;

DO $$
BEGIN
    -- Replacing a trigger would lock its table at every migration.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger
                   WHERE tgrelid = '@schema@.tool_operations'::regclass AND tgname = 'wake_rollback') THEN
        CREATE TRIGGER wake_rollback AFTER UPDATE OF status ON @schema@.tool_operations FOR EACH ROW
        WHEN (NEW.compensates IS NOT NULL AND NEW.status IN ('succeeded', 'failed_final', 'cancelled'))
        EXECUTE FUNCTION @schema@.wake_rollback();
    END IF;
END $$;
