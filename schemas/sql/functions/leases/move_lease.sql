-- move_lease(p_owner, p_token, p_ttl_ms, p_handlers[], p_run_id, p_from, p_epoch, p_revision, p_saving, p_connection)   interface; worker
--
-- Gives an unexpired lease to p_owner under a new epoch, for a worker that is still executing the run. No attempt is counted.
--   p_from, p_epoch  the lease as the worker knows it. It may have moved since, if the worker never heard of that.
--   p_revision       must be unchanged. With p_saving it may be one higher, because the reply to that save may have been lost.
--   p_connection     numbers the worker's connections, so that a delayed request cannot take the lease from a later one.
-- Outcomes: acquired, with the step context; lost; gate_closed.
-- ended: the run has ended, and the lease only holds back its undos and its key until the code has stopped.
-- Errors: 22023, 25001, 55P03. Locks: token (advisory), gate (shared), lease, run.
CREATE OR REPLACE FUNCTION @iface@.move_lease(p_owner text, p_token uuid, p_ttl_ms bigint, p_handlers text[], p_run_id uuid,
    p_from text, p_epoch bigint, p_revision bigint, p_saving boolean, p_connection bigint)
RETURNS TABLE (item integer, outcome text, run_id uuid, epoch bigint, revision bigint, tenant_id text, task_id text,
    handler text, attempt integer, failures integer, takeover boolean, takeover_ms bigint, started boolean,
    checkpoint jsonb, input jsonb, woke_reason text, operations jsonb, signals jsonb, earlier jsonb,
    deadline timestamptz, first_run_id uuid, prev_run_id uuid, traceparent text, tracestate text,
    history_deferred boolean, as_of timestamptz, max_attempts integer, kafka_record jsonb, entity_state jsonb,
    priority integer, labels jsonb, ended boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_control @schema@.control := @schema@.lease_check('move_lease', p_owner, p_token, p_ttl_ms);
    v_ticket  constant jsonb := jsonb_build_object('from', p_from, 'epoch', p_epoch);
    v_outcome text := 'gate_closed';
    l         @schema@.worker_leases;
    r         @schema@.agent_runs;
    t         timestamptz;
BEGIN
    IF @schema@.why_closed(v_control) IS NULL THEN
        SELECT * INTO l FROM @schema@.worker_leases x WHERE x.run_id = p_run_id FOR NO KEY UPDATE;
        SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id FOR NO KEY UPDATE;
        t := clock_timestamp();
        v_outcome := CASE WHEN l.owner IS NOT NULL AND l.expires_at > t AND r.handler = ANY (p_handlers)
                           AND ((l.owner = p_from AND l.epoch = p_epoch)
                                OR (l.moved @> v_ticket AND (l.moved ->> 'to')::bigint = l.epoch
                                    AND (l.moved ->> 'connection')::bigint <= p_connection))
                           AND (r.status <> 'running' OR r.revision IN (p_revision, p_revision + p_saving::integer))
                          THEN 'acquired' ELSE 'lost' END;
    END IF;
    IF v_outcome = 'acquired' THEN
        UPDATE @schema@.worker_leases x
           SET owner = p_owner, epoch = l.epoch + 1, expires_at = t + p_ttl_ms * interval '1 ms', updated_at = t,
               moved = v_ticket || jsonb_build_object('to', l.epoch + 1, 'connection', p_connection)
         WHERE x.run_id = p_run_id;
        INSERT INTO @schema@.claims (token, owner, run_ids, epochs, made_at) VALUES (p_token, p_owner, ARRAY[p_run_id], ARRAY[l.epoch + 1], t);
    END IF;
    IF v_outcome = 'acquired' AND r.status = 'running' THEN
        INSERT INTO @schema@.run_epochs (run_id, slot, epoch, at, previous_ended_at, pod, build_process)
        VALUES (p_run_id, (l.epoch + 1) % 100, l.epoch + 1, t, t, @schema@.pod_of(p_owner),
                @schema@.connected_build_of(p_owner))
        ON CONFLICT ON CONSTRAINT run_epochs_pkey DO UPDATE
        SET epoch = excluded.epoch, at = t, previous_ended_at = t, ready_at = NULL, pod = excluded.pod,
            build_process = excluded.build_process, cause = NULL;
        -- As in take_runs(), the previous pod can still learn whether its last write was applied.
        UPDATE @schema@.agent_runs x
           SET prev_commit_id = x.commit_id, prev_commit_epoch = x.commit_epoch, prev_commit_revision = x.commit_revision,
               prev_commit_digest = x.commit_digest, commit_id = NULL, commit_epoch = l.epoch + 1, commit_revision = NULL,
               commit_digest = NULL, updated_at = t
         WHERE x.run_id = p_run_id;
    END IF;
    RETURN QUERY SELECT c.*, (r.status <> 'running') IS TRUE
                   FROM @schema@.step_contexts('{1}', ARRAY[p_run_id], ARRAY[v_outcome], NULL, NULL, NULL, true) c;
END $$;
