"""The guards of timeouts that wait for intake, and of duplicates for another handler."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    return Mutant(name, "intake", harm, without(*edit), sql(f"workflow/test_intake.py::test_{test}"))


INTAKE = (
    guard("intake_hold", "a timeout beats an unread signal", "a_timeout_waits_until_the_topic_is_read",
          "wake_runs", "IF @schema@.is_overdue(", "IF false AND @schema@.is_overdue("),
    guard("intake_loop", "a sleep ends a loop before the signals that were in time",
          "a_loop_that_races_one_sleep_gets_every_signal_that_was_in_time", "open_waits", "WHERE c.done AND c.signal", "WHERE false AND c.signal"),
    guard("intake_position", "a partition counts as read before its records are stored",
          "a_timeout_waits_until_the_topic_is_read",
          "progress", "        CONTINUE WHEN v_ends[i] > coalesce(p_position, 0);\n"),
    guard("intake_partitions", "a partition without a reader is overlooked", "every_partition_must_have_been_read",
          "progress", ") = coalesce(v_count, k.partitions)", ") > 0"),
    guard("intake_as_of", "an SDK fires a held timer while a step executes",
          "a_sleep_that_races_a_signal_waits_while_a_step_executes",
          "timeouts", "greatest(b.as_of, 'epoch')", "t"),
    guard("intake_cutoff", "a late signal wins because the timeout was held", "a_late_signal_does_not_win_a_held_wait",
          "timeouts", " WHERE d.at <= coalesce(b.cutoff, 'infinity')"),
    guard("intake_order", "signals of one partition overtake each other", "signals_of_one_partition_keep_their_order",
          "timeouts", "min(s.sent_at) OVER (PARTITION BY s.sent_via ORDER BY u.n DESC)", "s.sent_at"),
    guard("intake_event", "a timeout beats an event that is being delivered",
          "as_of_waits_for_a_stored_event_to_reach_an_executing_run",
          "open_waits", "IF v_event < as_of THEN", "IF false THEN"),
    guard("intake_timestamp", "an old timestamp lets a late record win", "a_timestamp_is_confined_to_what_the_pods_saw",
          "progress", "greatest(k.read_until, m.absent)", "k.read_until"),
    guard("intake_outage", "a long outage uses up the bound", "an_outage_of_all_pods_does_not_count_towards_the_bound",
          "progress", "v_delay BETWEEN '0' AND '90 s'", "true"),
    guard("intake_sweep", "held timeouts delay sleeps", "held_timeouts_do_not_fill_the_sweep",
          "timeouts", "least(r.deadline, t + interval '1 hour')", "m.at"),
    Mutant("handler_mismatch", "deduplication", "a caller gets the output of another handler's task",
           without("duplicates", "v_handler <> p_handler", "false"),
           sql("runs/test_dedup.py::test_a_duplicate_for_another_handler_is_refused_by_name")),
    Mutant("input_conflict", "deduplication", "a caller gets the output of another input",
           without("duplicates", "v_first.input_digest <> s.input_digest", "false"),
           sql("runs/test_dedup.py::test_another_input_is_a_conflict_that_names_the_run")),
    Mutant("must_be_new", "deduplication", "a record with a new request ID runs a used task ID again",
           without("submit_decision", "WHEN s.dedup OR p_must_be_new", "WHEN s.dedup"),
           sql("runs/test_used_task_ids.py::test_a_resent_request_id_stays_a_duplicate")),
    Mutant("default_dedup", "deduplication", "a record that is sent twice runs twice",
           without("submit", "IF p_default_dedup[n] AND", "IF false AND"),
           sql("runs/test_dedup.py::test_only_records_from_before_the_migration_run_an_id_again")),
)  # fmt: skip
