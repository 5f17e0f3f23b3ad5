-- Splits a batch that waits after an error, so that one bad input blocks no other.

-- named_run: the run that an operator means by {run}, or by {tenant, task}. Internal.
CREATE OR REPLACE FUNCTION @schema@.named_run(p_query jsonb) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT r.run_id FROM @schema@.agent_runs r WHERE r.run_id = (SELECT @schema@.current_run(@schema@.as_uuid(p_query ->> 'run')))
                        AND r.tenant_id = coalesce(p_query ->> 'tenant', 'default')),
                    (SELECT k.active_run_id FROM @schema@.agent_tasks k
                     WHERE k.tenant_id = coalesce(p_query ->> 'tenant', 'default') AND k.task_id = p_query ->> 'task'));
END $$;

-- admin_split(p_query) → document                                       interface; operator
--
-- Ends the batch {run} or {tenant, task}, or the batch of that member. Its open members return to their places in the queue, and
-- each gets a batch of its own. {dry_run} changes nothing. Returns {outcome, detail, run_id}.
-- Outcomes: ok; duplicate (it was split before); missing; not_allowed.
-- Errors: 25001, 55P03. Locks: the run, the queues.
CREATE OR REPLACE FUNCTION @iface@.admin_split(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_batch@
AS $$
DECLARE
    v_run     uuid := @schema@.named_run(p_query);
    v_members uuid[];
    v_why     text;
    r         @schema@.agent_runs;
BEGIN
    PERFORM @schema@.read_committed('admin_split');
    v_run := coalesce((@schema@.failing_source(v_run)).run_id, v_run);
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_run FOR NO KEY UPDATE;
    v_why := CASE WHEN r.run_id IS NULL THEN 'there is no such task or run'
                  WHEN r.ended_by = 'split' THEN 'the batch was already split'
                  WHEN NOT @schema@.is_batch(v_run) THEN 'only a batch that waits after an error can be split'
                  ELSE coalesce(@schema@.explain_reason(@schema@.repair_refusal(r)),
                                @schema@.explain_reason(@schema@.left_behind(r)) || ', which new batches would repeat')
             END;
    IF v_why IS NOT NULL THEN
        RETURN QUERY SELECT jsonb_build_object('detail', v_why, 'run_id', r.run_id, 'outcome',
            CASE WHEN r.run_id IS NULL THEN 'missing' WHEN r.ended_by = 'split' THEN 'duplicate' ELSE 'not_allowed' END);
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.queues_lock());
    v_members := ARRAY(SELECT m.run_id FROM @schema@.members_of(v_run) m
                       WHERE m.state = 'merged' AND (SELECT x.status = 'pending' FROM @schema@.agent_runs x WHERE x.run_id = m.run_id));
    IF NOT p_query @> '{"dry_run": true}' THEN
        -- requeues gives the new batch another ID even if its members are the same.
        UPDATE @schema@.flow_runs m
        SET state = 'waiting', split_from = m.split_from || v_run, merged_into = NULL, item = NULL, requeues = m.requeues + 1,
            bytes = coalesce(m.bytes, 0), key = (SELECT b.key FROM @schema@.flow_runs b WHERE b.run_id = v_run)
        WHERE m.run_id = ANY (v_members);
        PERFORM @schema@.end_waiting_run(clock_timestamp(), v_run, 'split');
        -- It is never retried, and retention may keep it longer than its members.
        UPDATE @schema@.run_data d SET input = '{"$dropped": true}' WHERE d.run_id = ANY (ARRAY(SELECT @schema@.chain_of(r.first_run_id)));
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', 'ok', 'run_id', v_run,
                                           'detail', format('the batch ends, and each open input (%s) gets a batch of its own', cardinality(v_members)));
END $$;
