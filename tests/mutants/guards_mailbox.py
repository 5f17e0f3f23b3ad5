"""The guards that keep every signal waiting, consumed or set aside."""

from mutant import Mutant, sql, unit, without


def guard(name, harm, test, *edit):
    return Mutant(name, "mailbox", harm, without(*edit), sql(f"workflow/test_mailbox.py::test_{test}"))


def pod_guard(name, harm, test, *edit):
    return Mutant(name, "mailbox", harm, (edit,), unit(test))


MAILBOX = (
    guard("mailbox_next_run", "signals that a run leaves get no run", "leftover_signals_start_the_next_run_in_the_same_transaction",
          "next_run", "        IF s.seq IS NULL THEN", "        IF true THEN"),
    guard("mailbox_uses_up", "an event that was a run's input counts as unconsumed",
          "a_task_that_reads_only_its_input_runs_once_for_each_signal", "close", "ELSIF s.is_input THEN", "ELSIF false THEN"),
    guard("mailbox_not_received", "a payload that no function saw counts as consumed",
          "a_payload_that_no_function_received_is_not_consumed", "close", "ELSIF s.is_input THEN", "ELSIF true THEN"),
    guard("mailbox_reader", "a run uses up a signal that it had not reached", "a_run_that_takes_an_older_signal_leaves_its_own",
          "close", "ELSIF @schema@.reads_signal(r.first_run_id, s.name) THEN", "ELSIF false THEN"),
    guard("mailbox_unstarted", "an event counts as consumed by a run that never started",
          "the_event_of_a_run_that_never_started_is_not_consumed", "close", "l.epoch = 0", "false"),
    guard("mailbox_early_failure", "each run that fails before its first wait uses up an event",
          "a_step_that_fails_before_the_first_wait_uses_up_no_event", "close", "@schema@.has_journal(r.first_run_id)", "false"),
    guard("mailbox_replay_effect", "a replay writes a batch twice", "a_replay_repeats_a_call_only_if_it_is_settled_and_the_signal_is_named",
          "move_signals", "o.status <> 'succeeded' OR NOT p_named", "false"),
    guard("mailbox_leftover", "a leftover approval approves the next run",
          "plain_signals_reach_only_a_run_that_was_asked_for_before_them", "next_run", "IF r.status = 'succeeded' THEN", "IF false THEN"),
    guard("mailbox_poison", "an input that fails is run again for every later signal",
          "an_input_that_always_fails_does_not_block_later_signals", "next_run", "s.started_run IS NULL OR", "true OR"),
    guard("mailbox_purge", "retention deletes signals that wait", "a_failure_keeps_the_mailbox",
          "purge_plan", "               WHEN bool_or(@schema@.holds_signals(r)) THEN 'signals'\n"),
    guard("mailbox_retry", "a retry lacks the signals that it has forgotten", "a_retry_gets_back_what_it_has_forgotten",
          "create_runs", "PERFORM @schema@.reopen_mailboxes(p_t, array_agg(n.run_id))", "PERFORM"),
    guard("mailbox_replay", "an operator replays an event that a healthy run has processed",
          "what_a_failed_run_consumed_can_be_replayed_after_a_newer_run_has_started",
          "move_signals", "v_last.status NOT IN ('failed', 'cancelled')", "false"),
    guard("mailbox_locked_task", "a run that ends while its task is locked leaves its signals without a run",
          "a_follow_up_starts_the_next_run_if_the_task_was_locked",
          "followups", "r := @schema@.start_next_runs(p_ids, p_run_ids, p_places, p_values);",
          "SELECT p_ids AS o_done, NULL::uuid[] AS o_runs INTO r;"),
    guard("mailbox_failed_events", "a batch that was never written is not listed",
          "the_events_of_a_failed_run_are_listed_until_they_are_processed", "close", "SET failed_once = true", "SET failed_once = false"),
    Mutant("mailbox_state", "mailbox", "a signal starts a run without the state of a failed link",
           without("next_run", "IF r.status IS DISTINCT FROM 'failed' THEN", "IF true THEN"),
           sql("runs/test_continue_as_new.py::test_no_signal_starts_a_run_without_the_state_of_a_failed_link")),
    pod_guard("mailbox_failure", "a failure discards the queue", "pool_answer_test",
              "pool/handlers/signals.c", "d->consume_n == 0 : !fails)", "d->consume_n == 0 : (fails || true))"),
    pod_guard("mailbox_batch_order", "a signal passes an earlier record of its task", "pool_batch_test",
              "pool/ingest/submit_batch.c", "*slot_of(set, task_mark('w', r)) == 0", "true"),
)  # fmt: skip
