"""The guards of rollbacks and corrections."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    file = "workflow/test_rollback.py" if name.startswith("rollback") else "effects/test_correct.py"
    return Mutant(name, "compensation", harm, without(*edit), sql(f"{file}::test_{test}"))


ORDER = "effects_are_undone_newest_first_with_those_of_children"
ALONE = "a_child_that_was_retried_alone_is_waited_for"
CHILD = "a_retried_parent_runs_an_undone_child_again"
ADOPTED = "an_effect_that_a_successful_retry_adopted_is_undone_once"
STALE = "a_retried_parent_notices_a_change_below_a_child"
HAPPENED = "a_call_that_did_happen_is_adopted_by_a_retry"

ROLLBACK = (
    guard("rollback_order", "the oldest effect is undone first", ORDER,
          "rollback", "rollback_time(op) DESC, op.settled_at", "rollback_time(op), op.settled_at"),
    guard("rollback_children", "the effects of children remain", ORDER,
          "families", "@schema@.child_links(parent.chain)", "@schema@.child_links(NULL)"),
    guard("rollback_unknown", "it ends although a call may have had an effect", "an_unknown_call_is_waited_for",
          "rollback", "IF v_delays.open IS NOT NULL THEN", "IF false THEN"),
    guard("rollback_failed", "it continues past a failed compensation",
          "a_failed_compensation_stops_it_until_an_operator_decides",
          "rollback", "ELSE o.undo IS NOT NULL AND @schema@.is_to_be_undone(o) END", "END"),
    guard("rollback_active", "an effect is undone under a running child", ALONE,
          "rollback", "    IF FOUND THEN\n", "    IF false THEN\n"),
    guard("rollback_ancestors", "a child is retried during its parent's rollback", ALONE,
          "rollback", "@schema@.parent_operations(child.chain) starter)", "@schema@.parent_operations(NULL) starter)"),
    guard("rollback_detached", "a detached child is waited for and undone", "a_detached_child_is_left_alone",
          "families", "'holdfast.task' AND NOT starter.detached AND NOT @schema@.is_spawn(starter.declaration)",
          "'holdfast.task'"),
    guard("rollback_retry", "a retry adopts an effect that is about to be undone",
          "a_retry_waits_for_the_end_and_adopts_only_what_remains",
          "retry", "@schema@.rolling_back(r.run_id)", "false"),
    guard("rollback_child_gone", "a retried parent adopts the result of an undone child", CHILD,
          "rollback", "SET undo = 'compensate', undo_state = 'gone'", "SET undo = NULL"),
    guard("rollback_child_attach", "a retried parent attaches to an undone child", CHILD,
          "children", "b WHERE b.run_id = p_last_run_id", "b WHERE false"),
    guard("rollback_child_alone", "a child is undone while its parent relies on it", CHILD,
          "rollback_request", "WHEN @schema@.parent_relies_on(v_run)", "WHEN false"),
    guard("rollback_child_waits", "a parent retries a child during the child's rollback",
          "a_retried_parent_waits_for_the_rollback_of_its_child",
          "children", "WHEN @schema@.rolling_back(p_last_run_id)", "WHEN false"),
    guard("rollback_adopted", "an effect that a successful retry adopted cannot be undone", ADOPTED,
          "rollback", "AND evidence.at > p_since", "AND false"),
    guard("rollback_succeeded", "a late cancellation undoes a finished task", ADOPTED,
          "rollback_request", "r.status = 'succeeded' AND v_cancel", "false"),
    guard("rollback_gate", "it ends on a history that may lack calls", "nothing_happens_while_the_gate_is_closed",
          "rollback", "ELSIF @schema@.gate_is_closed() THEN", "ELSIF false THEN"),
    guard("rollback_lock", "it decides while the task changes", "a_locked_family_is_left_for_later",
          "rollback_steps", " OR NOT @schema@.lock_chains(v_chains) @> v_chains"),
    guard("rollback_purge", "effects are purged before they are undone", "it_keeps_its_run_from_a_purge_and_an_erasure",
          "purge_plan", "SELECT b.ended_at IS NULL", "SELECT false"),
    guard("rollback_journal", "an SDK retry keeps steps that used an undone result",
          "the_journal_of_an_sdk_task_is_rewound",
          "rollback", "@schema@.rewind_undone(v_chain.first_run_id, v_chain.steps)", "1"),
    guard("rollback_stale_adopted", "a parent adopts a child whose payment was refunded", STALE,
          "effects", " AND NOT @schema@.is_stale_child(o)"),
    guard("rollback_stale_attached", "a parent attaches to a child whose payment was refunded", STALE,
          "children", "c.status = 'succeeded' AND @schema@.changed_below(p_last_run_id)", "false"),
    guard("correct_response", "a response of the service is overwritten", "a_response_of_the_service_is_not_corrected",
          "correct", "WHEN v_before IS NULL THEN", "WHEN false THEN"),
    guard("correct_active", "a result changes under a run", "an_active_run_keeps_the_result_that_it_may_have_read",
          "correct", "WHERE x.status IN ('pending', 'running')", "WHERE false"),
    guard("correct_twice", "one effect is recorded twice", HAPPENED, "correct", "WHEN v_later IS NOT NULL", "WHEN false"),
    guard("correct_changed", "a retry repeats a corrected effect with another request", HAPPENED,
          "effects", " OR o.external_key LIKE '%/' || p_version"),
)  # fmt: skip
