-- commit_is_plain: true if every item is a first-time, valid checkpoint, release or finish by the current holder. Internal.
-- The caller holds the locks of leases and runs, read t after them, and has seen that the batch has no other parts.
-- Otherwise commit() evaluates its full decision, which is much slower to start.
CREATE OR REPLACE FUNCTION @schema@.commit_is_plain(t timestamptz, p_max_bytes integer, p_run_ids uuid[], p_owners text[],
    p_epochs bigint[], p_revisions bigint[], p_commit_ids uuid[], p_checkpoints jsonb[], p_journals jsonb[], p_finish text[],
    p_outputs jsonb[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM generate_series(1, cardinality(p_run_ids)) n
        WHERE (SELECT l.owner = p_owners[n] AND l.epoch = p_epochs[n] AND l.expires_at > t
               FROM @schema@.worker_leases l WHERE l.run_id = p_run_ids[n]) IS NOT TRUE
           OR (SELECT r.status = 'running' AND r.revision = p_revisions[n] AND r.commit_id IS DISTINCT FROM p_commit_ids[n]
               FROM @schema@.agent_runs r WHERE r.run_id = p_run_ids[n]) IS NOT TRUE
           OR p_commit_ids[n] IS NULL OR p_finish[n] NOT IN ('succeeded', 'failed')
           OR greatest(pg_column_size(p_checkpoints[n]), pg_column_size(p_journals[n]), pg_column_size(p_outputs[n])) > p_max_bytes);
END $$;
