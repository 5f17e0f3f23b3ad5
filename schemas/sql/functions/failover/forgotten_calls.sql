-- Tells an operator about the calls of a recovered run that the ledger can neither undo nor reuse. Internal.

-- retry_warning: what an operator should know before the retry of this run, as a reason, or NULL.
CREATE OR REPLACE FUNCTION @schema@.retry_warning(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_calls     text := @schema@.forgotten_calls_of(p_run_id);
    v_forgotten jsonb := CASE WHEN v_calls IS NOT NULL THEN @schema@.reason('calls_forgotten', v_calls) END;
BEGIN
    RETURN coalesce(@schema@.child_retry_warning(p_run_id) || jsonb_build_object('also', v_forgotten), v_forgotten);
END $$;
