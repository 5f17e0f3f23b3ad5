"""The guards of registered undos, requested rollbacks and hand-written sagas."""

from mutant import Mutant, sql, unit, without


def guard(name, harm, test, *edit):
    return Mutant(f"saga_{name}", "compensation", harm, without(*edit), sql(f"workflow/test_undos.py::test_{test}"))


def recovery(name, harm, test, *edit):
    tests = sql(f"workflow/test_undo_recovery.py::test_{test}")
    return Mutant(f"saga_{name}", "compensation", harm, without(*edit), tests)


def journal(name, harm, text, replacement):
    edits = (("schemas/messages/journal.c", text, replacement),)
    return Mutant(f"saga_{name}", "compensation", harm, edits, unit("schemas_repair_test"))


EARLIER = "a_requested_rollback_covers_only_earlier_work"
OUTLIVES = "a_requested_rollback_outlives_the_run"
ADOPTED = "a_retry_can_roll_back_what_it_has_adopted"
ONCE = "a_call_with_an_undo_is_refunded_once"
KEPT = "a_retry_that_keeps_a_rollback_replays_what_it_undid"
FRESH = "a_retry_continues_a_fresh_one_unless_that_was_cancelled"
OWN = "a_refund_by_the_task_counts_for_one_charge"
INTERRUPTED = "undos_wait_for_the_request_of_an_interrupted_step"

SAGAS = (
    guard("automatic", "a failed saga keeps its effects", "every_bad_ending_runs_the_undos_newest_first",
          "rollback", "CASE WHEN ended.undos OR", "CASE WHEN"),
    guard("executing", "an undo overtakes its step", "the_undo_of_a_step_waits_for_the_holder_of_a_cancelled_run",
          "undos", "@schema@.may_execute_now(lease)", "false"),
    guard("refused_call", "a charge that failed is refunded", "the_undo_of_a_call_waits_for_its_outcome",
          "rollbacks", " AND NOT @schema@.is_bookkeeping(o)"),
    guard("second_refund", "a call is compensated beside its undo", ONCE,
          "compensate", "m WHERE i.kind = 'compensate')", "m WHERE false)"),
    guard("by_operator", "an undo is sent and a retry builds on its work", ONCE,
          "compensate", "o.tool_name = 'holdfast.undo' AND o.undo_state IS NULL", "false"),
    guard("call_gone", "the ledger does not show that a charge was refunded", "a_retry_repeats_a_call_only_if_its_undo_took_effect",
          "rollback", " OR EXISTS (SELECT FROM @schema@.call_undo(op)));", ");"),
    guard("limit", "work after a requested rollback is undone", EARLIER,
          "rollbacks", "(covered.id <> p_chains[1] OR", "(true OR"),
    guard("rewind", "a retry keeps a step that the task had undone", EARLIER,
          "stale_children", " := @schema@.requested_rewind(p_run_id)"),
    guard("outlives", "a cancellation withdraws an undo", OUTLIVES,
          "cancel_operations", " AND NOT (o.detached AND o.compensates IS NOT NULL)"),
    guard("request_cancelled", "a run continues during its rollback", OUTLIVES,
          "cancel_operation", "o.tool_name = 'holdfast.rollback'", "false"),
    guard("request_adopted", "a retry's rollback undoes nothing", ADOPTED,
          "effects", "SELECT o.tool_name = 'holdfast.rollback' OR", "SELECT false OR"),
    guard("lost_cancel", "a run that has rolled back ignores cancel --rollback", "cancelling_with_a_rollback_ends_a_run_that_has_requested_one",
          "rollback_request", "WHEN NOT r.active AND @schema@.is_rolled_back(v_run)",
          "WHEN EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = v_run)"),
    guard("own_refund", "a task's refund is repeated", OWN,
          "own_compensations", "AND v_own.request_digest = coalesce(p_digest, v_own.request_digest)",
          "AND p_digest IS NULL"),
    guard("earlier_refund", "a refund counts for a later charge", OWN,
          "own_compensations", " AND v_own.created_at > v_began"),
    guard("other_refund", "a refund with another request is repeated", "another_refund_by_the_task_is_left_to_an_operator",
          "own_compensations", "WHEN o.tool_name <> v_own.tool_name", "WHEN false"),
    Mutant("saga_hook_refund", "compensation", "a failure hook repeats a refund",
           without("hook_rivals", "IF v_chain IS NULL", "IF true"),
           sql("workflow/test_attempts.py::test_a_hook_does_not_repeat_the_rollback")),
    journal("response", "a retry ships without the stock that a step released",
            "if (is_work && has(", "if (!is_work && is_work && has("),
    journal("interrupted", "a retry forgets a response that a cancellation interrupted",
            'if (is_type(entry, "response"))', 'if (is_type(entry, ""))'),
    journal("late_undo", "a retry keeps an undone step", "&& has(names, e->name)", "&& has(names, SPAN_NULL)"),
    journal("removed_undo", "a retry keeps a step that an earlier undo has undone", "e->earlier_undo = undo->name;", "(void)undo;"),
    journal("plan_b", "a retry repeats work whose replacement stands", "kept_end = request_end;", "kept_end = 0 * request_end;"),
    journal("new_undo", "a step executes again without another undo", "e->kept = false;", "(void)e;"),
    guard("replayed", "a retry that keeps a rollback sends the undone calls", KEPT,
          "commit_intents", "r.kept_rollback", "NULL"),
    guard("replayed_request", "a replayed rollback undoes the work that followed it", KEPT,
          "register_intents", "WHEN i.adopted IS NOT NULL;", "WHEN i.adopted IS NOT NULL AND i.tool <> 'holdfast.rollback';"),
    guard("replaced", "undone work is sent beside its replacement", "work_that_was_rolled_back_is_held_while_its_replacement_stands",
          "unreached_effects", "x.created_at > p_since", "p_since = '-infinity'"),
    guard("step_twice", "two executions of a step share one undo", "each_execution_of_a_step_is_reported_and_undone",
          "commit_intents", " AND i.tool <> 'holdfast.undo'", ""),
    guard("completed", "a failed fresh retry refunds a finished order", "only_an_operator_rolls_back_a_success_before_a_fresh_retry",
          "rollback", "CONTINUE WHEN v_effect.created_at < p_since;"),
    guard("fresh", "a retry adopts what a fresh one was to repeat", FRESH,
          "fresh_retries", "NOT @schema@.was_called_off(r.run_id)", "false"),
    guard("called_off", "a cancelled fresh retry still repeats effects", FRESH,
          "fresh_retries", "NOT @schema@.was_called_off(r.run_id)", "true"),
    recovery("delay", "an undo overtakes the request of a timed-out attempt", INTERRUPTED,
             "commit_notes", "= 'interrupted' THEN p_t", "= 'interrupted' THEN NULL"),
    recovery("delay_branch", "an undo overtakes the request of a step that another branch's failure stopped", INTERRUPTED,
             "interrupted_steps", "IF p_notes ? 'function_ended'", "IF false"),
    recovery("delay_name", "the undo of a repeated step has no delay", "undos_wait_for_a_step_with_any_name",
             "interrupted_steps", "@schema@.step_undo_name(step.name)", "step.name || '.undo'"),
    recovery("unconfirmed", "a later attempt hides an interrupted one", "a_later_attempt_does_not_confirm_an_interrupted_step",
             "interrupted_steps", "OR (@schema@.is_unconfirmed(undo_op) AND", "OR (false AND"),
    recovery("delay_takeover", "an undo overtakes the request of a dead pod", INTERRUPTED,
             "take_runs", "r.run_id = ANY (v_lapsed)", "false"),
    recovery("delay_release", "an undo overtakes the request of a stopping pod", INTERRUPTED,
             "release", "SET interrupted_at = t", "SET interrupted_at = NULL"),
    recovery("resend", "a resent undo is taken for the one that failed", "a_failed_undo_can_be_resent",
             "resend_compensations", "WHEN n > 1", "WHEN false"),
    recovery("after_success", "a failed retry refunds a finished order",
             "the_retry_of_a_success_is_rolled_back_only_by_an_operator",
             "rollback", " AND NOT @schema@.builds_on_success(ended.run_id)"),
    Mutant("saga_overlap", "compensation", "a retry executes beside the code of the failed run",
           without("executions", "@schema@.may_execute_now(l)", "false"),
           sql("runs/test_lingering_runs.py::test_a_retry_waits_for_the_code_of_a_failed_run")),
)  # fmt: skip
