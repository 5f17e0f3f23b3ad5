-- Tells an operator about the calls of a recovered run that the ledger can neither undo nor reuse. Internal.

-- retry_warning: what an operator should know before the retry of this run, or NULL.
CREATE OR REPLACE FUNCTION @schema@.retry_warning(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN nullif(concat_ws('; ', @schema@.child_retry_warning(p_run_id),
        'the database lost these calls, so the retry cannot reuse them: ' || @schema@.forgotten_calls_of(p_run_id)
        || '. Its new calls wait for approval, unless holdfast failover dismiss has named the task. It also receives waiting signals '
        || 'that the lost run may have consumed; see holdfast mailbox list'), '');
END $$;
