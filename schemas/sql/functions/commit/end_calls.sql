-- end_calls: ends the runs of call records with the successes that record_result() has just stored, as their handler
-- would in another transaction. Returns the runs that ended; the others are woken as usual. Internal.
-- p_run_ids and p_results are by item, and an item without a run is skipped. p_caller must hold the lease, which
-- commit_step() validates. An encrypted result is left to the pod, because an output is encrypted for its own place.
-- Locks: the caller holds the runs, so their leases are only tried.
CREATE OR REPLACE FUNCTION @schema@.end_calls(p_run_ids uuid[], p_results jsonb[], p_caller text) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    e record;
BEGIN
    SELECT array_agg(u.run_id) AS runs, array_agg(l.owner) AS owners, array_agg(l.epoch) AS epochs,
           array_agg(r.revision) AS revisions, array_agg(gen_random_uuid()) AS commits,
           array_agg(coalesce(u.result, 'null')) AS outputs, ARRAY[count(*)::integer] AS size
    INTO e
    FROM unnest(p_run_ids, p_results) AS u(run_id, result)
    CROSS JOIN LATERAL (SELECT x.revision, x.plain, x.handler, x.status FROM @schema@.agent_runs x
                        WHERE x.run_id = u.run_id OFFSET 0) r
    CROSS JOIN LATERAL (SELECT x.owner, x.epoch FROM @schema@.worker_leases x
                        WHERE x.run_id = u.run_id OFFSET 0 FOR NO KEY UPDATE SKIP LOCKED) l
    WHERE r.plain AND r.status = 'running' AND r.handler = @schema@.call_handler()
      AND @schema@.process_of(l.owner) = p_caller
      AND (u.result ? '$sealed' OR @schema@.is_omitted(u.result)) IS NOT TRUE;
    IF e.runs IS NULL THEN
        RETURN '{}';
    END IF;
    RETURN ARRAY(
        SELECT e.runs[c.item]
        FROM @iface@.commit_step(p_run_ids => e.runs, p_owners => e.owners, p_epochs => e.epochs,
            p_revisions => e.revisions, p_commit_ids => e.commits, p_digests => array_fill('call'::text, e.size),
            p_finish => array_fill('succeeded'::text, e.size), p_outputs => e.outputs,
            p_checkpoints => array_fill(NULL::jsonb, e.size), p_release => array_fill(false, e.size),
            p_wait_mode => array_fill(NULL::text, e.size), p_wait_signal => array_fill(NULL::text, e.size),
            p_wait_until => array_fill(NULL::timestamptz, e.size), p_retry_ms => array_fill(NULL::bigint, e.size),
            p_i_item => '{}', p_i_operation_id => '{}', p_i_step => '{}', p_i_version => '{}', p_i_tool => '{}',
            p_i_digest => '{}', p_i_body => '{}', p_i_capability => '{}', p_i_declaration => '{}',
            p_i_external_key => '{}', p_i_after_settled => '{}', p_i_compensates => '{}', p_w_item => '{}',
            p_w_operation_id => '{}', p_e_item => '{}', p_e_type => '{}', p_e_body => '{}', p_d_item => '{}',
            p_d_operation_id => '{}', p_s_item => '{}', p_s_signal_id => '{}') c
        WHERE c.outcome = 'ok');
END $$;
