-- An operator's verdict that a call was not executed.

-- not_sent_warning: why an attempt of the call may still be executing unseen, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.not_sent_warning(p_operation_id text) RETURNS text
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN (SELECT 'the process that had an attempt became unreachable; unless it has ended, it can still execute the call'
            FROM @schema@.operation_evidence e
            WHERE e.operation_id = p_operation_id
              AND (e.kind IN ('expired', 'abandoned') OR (e.kind = 'unknown' AND e.detail #>> '{evidence,fault}' = 'worker_lost')) LIMIT 1);
END $$;

-- resolve_not_sent(p_operation_ids[], p_revisions[], p_who[], p_why[], p_evidence[])                   interface; operator
--
-- No attempt of these unknown operations was executed. Each becomes unsent, and is sent again under the same ID and key.
-- If its run has ended and it is not detached, it is cancelled instead.
-- Outcomes: resolved, with a warning in detail; not_allowed (it is unsent, or an attempt is executing); stale and missing as in resolve().
-- Errors: 22023, 25001, 54000. Locks: runs, operations.
CREATE OR REPLACE FUNCTION @iface@.resolve_not_sent(p_operation_ids text[], p_revisions bigint[], p_who text[], p_why text[],
                                                    p_evidence jsonb[])
RETURNS TABLE (item integer, outcome text, run_id uuid, status text, revision bigint, detail text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    o @schema@.tool_operations;
    t timestamptz;
BEGIN
    PERFORM @schema@.check_people('resolve_not_sent', p_who, p_why), @schema@.check_evidence('resolve_not_sent', p_evidence);
    PERFORM @schema@.record_lock('resolve_not_sent', p_operation_ids, ARRAY[cardinality(p_operation_ids), cardinality(p_revisions),
        cardinality(p_who), cardinality(p_why), cardinality(p_evidence)], p_evidence);
    t := clock_timestamp();
    FOR n IN 1 .. cardinality(p_operation_ids) LOOP
        SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_operation_ids[n];
        item := n;
        outcome := CASE
            WHEN NOT FOUND THEN 'missing'
            WHEN @schema@.was_manual(o.operation_id, 'not_sent', p_revisions[n], p_who[n]) THEN 'resolved'
            WHEN o.revision IS DISTINCT FROM p_revisions[n] OR o.status IN ('succeeded', 'failed_final', 'cancelled') THEN 'stale'
            WHEN o.status = 'dispatching' OR @schema@.is_lingering(o.operation_id) THEN 'not_allowed'
            WHEN o.attempts = o.attempts_not_sent THEN 'not_allowed' END;
        IF outcome IS NULL THEN
            outcome := 'resolved';
            INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, kind, detail)
            VALUES (t, o.operation_id, NULL, 'manual', jsonb_build_object('verb', 'not_sent', 'who', p_who[n], 'why', p_why[n],
                        'login', session_user, 'expected_revision', o.revision, 'remote_id', o.remote_id, 'evidence', p_evidence[n])),
                   (t, o.operation_id, o.attempts, 'absent', '{"verb": "not_sent"}');
            UPDATE @schema@.tool_operations x SET taken = false, remote_id = NULL, escalated_at = NULL,
                   running_until = NULL, failed_polls = NULL, poll_url = NULL
             WHERE x.operation_id = o.operation_id;
            PERFORM @schema@.was_not_executed(t, ARRAY[o.operation_id]);
        END IF;
        detail := CASE WHEN outcome = 'resolved' THEN 'warning: ' || @schema@.not_sent_warning(o.operation_id)
                       WHEN outcome = 'not_allowed' AND o.attempts > o.attempts_not_sent
                           THEN 'an attempt is still executing; wait for it, or stop its worker' END;
        SELECT x.run_id, x.status, x.revision INTO run_id, status, revision FROM @schema@.tool_operations x WHERE x.operation_id = o.operation_id;
        RETURN NEXT;
    END LOOP;
END $$;
