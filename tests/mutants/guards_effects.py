"""The guards that account for the effects of earlier runs."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    tests = sql(f"workflow/test_earlier_effects.py::test_{test}")
    return Mutant(f"effects_{name}", "earlier effects", harm, without(*edit), tests)


RENAMED = "a_renamed_call_is_not_claimed_by_its_commit_or_later"
ADOPTED = "an_adopted_effect_keeps_its_new_name_and_is_undone_once"
CHILD = "a_renamed_child_is_held_and_keeps_its_effects"
MOVED = "a_call_that_moves_to_another_task_is_held_adopted_and_undone_once"
ENDING = "every_ending_reports_what_is_left_over"
DIVERGENCE = "a_divergence_starts_no_rollback_in_its_family"

EFFECTS = (
    guard("hold", "a renamed call is sent again", RENAMED,
          "register_intents", "IF cardinality(v_held) > 0 THEN", "IF false THEN"),
    guard("commit_claim", "a commit claims a call that it holds", RENAMED,
          "register_intents", "i.needs_approval := true;", "NULL;"),
    guard("anyway", "an ordinary approval repeats an effect", "a_call_is_sent_only_if_the_operator_asks_for_that",
          "decide_approval", "WHEN v_decision = 'approved' AND v_held AND NOT", "WHEN false AND NOT"),
    guard("rival", "a call adopts an effect that it is not held for", ADOPTED,
          "decide_approval", "WHEN x.operation_id = p_query ->> 'from'", "WHEN true"),
    guard("new_name", "an effect is compensated under both of its names", ADOPTED,
          "left_over_effects", "e.kind = 'renamed'", "false"),
    guard("release", "a call stays held although the run has adopted the effect",
          "a_new_call_that_overtakes_an_adoption_is_released_by_it",
          "held_calls", "CONTINUE WHEN o.status <> 'prepared';", "CONTINUE;"),
    guard("announce", "a held call never reaches the inbox", "a_held_call_of_a_busy_run_is_listed_after_a_minute",
          "sweep_approvals", "PERFORM @schema@.announce_held_calls(p_limit);"),
    guard("moved", "a call that moves into a child is sent again", MOVED, "commit_intents", " OR f.below_retry"),
    guard("moved_name", "an effect that another task has adopted is left over", MOVED, "effects", "e.kind = 'moved'", "false"),
    guard("ended_child", "a parent repeats a call that its child has dropped", "a_child_answers_for_its_effects_until_it_ends",
          "children", "SET reached_all = NULL", "SET reached_all = p.reached_all"),
    Mutant("effects_own_cleanup", "earlier effects", "an upgrade refunds again what a program's own cleanup has refunded",
           without("own_compensations", "@schema@.may_have_own_cleanup(o.run_id)", "false"),
           sql("workflow/test_earlier_cleanup.py::test_an_undo_of_an_earlier_chain_waits")),
    guard("changed", "a changed request is sent beside an effect that was left", "a_changed_request_waits_for_reuse_or_send",
          "unreached_effects", "e.operation_id = v_changed", "false"),
    guard("review", "a child's call stays held without a rival", "the_hold_of_a_child_ends_when_its_parent_adopts_the_effect",
          "sweep_approvals", "PERFORM @schema@.review_held_calls();"),
    guard("child_start", "a held child starts", CHILD,
          "register_intents", "ELSIF i.tool = 'holdfast.task'", "END IF; IF i.tool = 'holdfast.task'"),
    guard("failed_child", "a renamed child repeats the effects of one that failed", CHILD,
          "left_over_effects", " OR (v_child AND @schema@.child_has_effects(o.operation_id))"),
    guard("report", "a run succeeds without reporting an effect", ENDING,
          "commit_endings", "IF r.is_retry THEN", "IF false THEN"),
    guard("bulk", "a bulk retry repeats what was rolled back", "rollbacks_are_listed_and_left_out_of_a_bulk_retry",
          "list_runs", "= 'retry' THEN false END", "= 'retry' THEN NULL::boolean END"),
    guard("divergence", "an incompatible deploy refunds healthy orders", DIVERGENCE,
          "failures", "WHERE f.diverged", "WHERE false"),
    guard("replayed", "a run that once diverged is never rolled back", DIVERGENCE,
          "commit_writes", "THEN r.diverged END", "THEN r.diverged ELSE r.diverged END"),
)  # fmt: skip
