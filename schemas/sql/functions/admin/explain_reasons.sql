-- The sentences for the reason codes of the rules; see reason(). Internal.

-- explain_reason: the sentence for a reason, followed by that for the reason in its field "also".
CREATE OR REPLACE FUNCTION @schema@.explain_reason(p_reason jsonb) RETURNS text
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    v_older  constant text := '; to apply the older input anyway, retry with --allow-superseded';
    v_hook   constant text := ' and may undo work that this retry would reuse; retry with --allow-after-hook if it '
                              'does not, or with --fresh to repeat everything';
    v_format text;
BEGIN
    v_format := CASE p_reason ->> 'code'
        -- A run that cannot be replaced while it waits.
        WHEN 'open_call' THEN 'its call %s is unsettled'
        WHEN 'open_child' THEN 'its child %s is open'
        WHEN 'awaits_failing_task' THEN 'the run waits for the result of task %s; repair that task'
        WHEN 'not_failing' THEN 'the run is not waiting after an error'
        WHEN 'attempt_executing' THEN 'an attempt of the run is executing; repeat the command when it has ended'
        WHEN 'has_undo' THEN 'it has registered an undo'
        WHEN 'has_effect' THEN 'its call %s has had an effect'
        WHEN 'consumed_signal' THEN 'it has consumed a signal'
        WHEN 'continued' THEN 'it has continued as new'
        -- A refused retry.
        WHEN 'batch_without_effects' THEN 'this batch had no effects; retry its tasks, which then join new batches'
        WHEN 'rolling_back' THEN 'a rollback is in progress; retry when it has ended'
        WHEN 'checkpoint_undone' THEN 'the checkpoint describes work that was undone; retry without resume'
        WHEN 'failure_recorded' THEN 'the sender has recorded that this event failed; retry task %s instead'
        WHEN 'event_is_undo' THEN 'this event is an undo; send it again with holdfast rollback %s --resend'
        WHEN 'event_applied' THEN 'the entity has already applied this event; to apply it twice, use a new task ID'
        WHEN 'older_state' THEN 'its recorded steps saw an older state of the entity; retry with --from its first step'
        WHEN 'member_skipped' THEN 'task %s was skipped, and a new batch without it would repeat the call %s; '
                                   'to accept that, retry with --fresh'
        WHEN 'hook_is_open' THEN 'the failure hook %s has not ended' || v_hook
        WHEN 'hook_sent_no_notice' THEN 'the failure hook %s has sent no notice' || v_hook
        WHEN 'hook_has_called' THEN 'the failure hook %s has called %s, which is not declared as a notice' || v_hook
        WHEN 'signal_after_cut' THEN 'the signal %1$s was consumed after the cut; retry with --reuse signal:%1$s to '
                                     'receive it again, or with --leave signal:%1$s to wait for a new one'
        WHEN 'signal_after_cut_of_record' THEN 'the signal %1$s was consumed after the cut; retry with '
            '"reuse_signals": ["%1$s"] to receive it again, or with "leave_signals": ["%1$s"] to wait for a new one. '
            'From an SDK, use `holdfast retry` instead, which decides about signal:%1$s'
        WHEN 'journal_unread' THEN 'the signal %s may have been consumed after the cut, but the journal could not be '
                                   'read; `holdfast retry --dry-run` shows why'
        WHEN 'batch_rekeyed' THEN 'key_by has changed, so later runs may have superseded this batch' || v_older
        WHEN 'run_rekeyed' THEN 'key_by has changed, so later runs may have superseded this one' || v_older
        WHEN 'superseded' THEN 'superseded by a later run of its key' || v_older
        WHEN 'superseded_by' THEN 'superseded by a later run of its key (task %s)' || v_older
        WHEN 'superseded_by_failure' THEN 'superseded by a later run of its key (task %s), which did not succeed but '
            'may have had an effect; select both, and the failed or cancelled runs between them, in one bulk retry'
            || v_older
        -- An undo that is left to an operator.
        WHEN 'may_have_cleaned_up' THEN 'its task began before or during the upgrade to 0.10.0, and may have cleaned '
                                        'up by itself; check whether the effect remains'
        WHEN 'untracked_attempt' THEN 'an attempt from before this undo was deployed may still be executing; restart '
                                      'its worker, then use holdfast op compensate'
        WHEN 'own_compensation' THEN 'the task called %s itself, as %s and with another request; check whether the '
                                     'effect remains'
        -- An operator's verdict that cannot change.
        WHEN 'recorded_with_undo' THEN 'its effect is recorded with its undo, %s'
        WHEN 'call_verdict_used' THEN 'run %s was started with the earlier verdict; to repeat the work, retry with '
                                      '--fresh'
        WHEN 'step_verdict_used' THEN 'run %s was started with the earlier verdict; to repeat the work, retry with '
                                      '--from'
        WHEN 'verdict_in_use' THEN 'run %s has continued with the earlier verdict; wait until it has ended'
    END;
    RETURN concat_ws('; ', format(v_format, VARIADIC ARRAY(SELECT jsonb_array_elements_text(p_reason -> 'facts'))),
                     @schema@.explain_reason(nullif(p_reason -> 'also', 'null')));
END $$;

-- explain_refusal: the response to a retry that is not allowed for this reason. Clients show the detail.
CREATE OR REPLACE FUNCTION @schema@.explain_refusal(p_reason jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    v_sentence text := @schema@.explain_reason(p_reason);
BEGIN
    RETURN jsonb_build_object('outcome', 'not_allowed', 'warning', v_sentence, 'detail', v_sentence);
END $$;
