-- commit: commit_step() for callers that neither keep a waiting run's lease nor claim its calls.     interface; worker
CREATE OR REPLACE FUNCTION @iface@.commit(
    p_run_ids uuid[], p_owners text[], p_epochs bigint[], p_revisions bigint[], p_commit_ids uuid[], p_digests text[],
    p_checkpoints jsonb[], p_finish text[], p_outputs jsonb[], p_release boolean[],
    p_wait_mode text[], p_wait_signal text[], p_wait_until timestamptz[], p_retry_ms bigint[],
    p_i_item integer[], p_i_operation_id text[], p_i_step text[], p_i_version integer[], p_i_tool text[],
    p_i_digest text[], p_i_body jsonb[], p_i_capability text[], p_i_declaration jsonb[], p_i_external_key text[],
    p_i_after_settled boolean[], p_i_compensates text[],
    p_w_item integer[], p_w_operation_id text[],
    p_e_item integer[], p_e_type text[], p_e_body jsonb[],
    p_d_item integer[], p_d_operation_id text[],
    p_s_item integer[], p_s_signal_id text[],
    p_wait_ms bigint[] DEFAULT NULL, p_journals jsonb[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, revision bigint, current_epoch bigint, current_owner text, checkpoint jsonb,
    due boolean, woke_reason text, detail text, adopted text[], lock_wait_us bigint, followups boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN QUERY
    SELECT c.item, c.outcome, c.revision, c.current_epoch, c.current_owner, c.checkpoint, c.due, c.woke_reason, c.detail,
           c.adopted, c.lock_wait_us, c.followups
    FROM @iface@.commit_step(p_run_ids, p_owners, p_epochs, p_revisions, p_commit_ids, p_digests, p_checkpoints, p_finish,
        p_outputs, p_release, p_wait_mode, p_wait_signal, p_wait_until, p_retry_ms, p_i_item, p_i_operation_id, p_i_step,
        p_i_version, p_i_tool, p_i_digest, p_i_body, p_i_capability, p_i_declaration, p_i_external_key, p_i_after_settled,
        p_i_compensates, p_w_item, p_w_operation_id, p_e_item, p_e_type, p_e_body, p_d_item, p_d_operation_id, p_s_item,
        p_s_signal_id, p_wait_ms, p_journals) c;
END $$;
