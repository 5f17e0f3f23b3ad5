"""The guards of wide rollbacks: the plan's own, and those that it shares with the narrow engine."""

from dataclasses import replace

from guards_rollback import CHILD, ORDER, ROLLBACK
from guards_sagas import EARLIER, INTERRUPTED, ONCE, OWN, SAGAS
from mutant import Mutant, sql, without

# With this edit, every case of a test uses a plan, so none can kill a mutant through the narrow engine.
FORCED = without("rollbacks", "p_limit integer DEFAULT 32", "p_limit integer DEFAULT -1")
# The files whose tests also run with a plan when nothing is mutated.
BOTH_ENGINES = tuple(f"workflow/test_{name}.py::" for name in ("rollback", "undos", "undo_recovery"))
# A plan does not use these guards, or not only these. OWN_GUARDS has its counterparts.
NARROW = {
    "rollback_order", "rollback_children", "rollback_unknown", "rollback_failed", "rollback_active", "rollback_gate",
    "rollback_lock", "saga_limit", "saga_completed", "saga_earlier_refund",
}  # fmt: skip
MEANWHILE = "a_plan_waits_for_a_child_and_covers_what_that_does_meanwhile"


def guard(name, harm, file, test, *edit, also=()):
    edits = without(*edit) + also + FORCED
    return Mutant(f"plan_{name}", "compensation", harm, edits, sql(f"workflow/test_{file}.py::test_{test}"))


OWN_GUARDS = (
    guard("order", "the oldest effect is undone first", "rollback", ORDER,
          "rollback_survey", "@schema@.rollback_time(o)",
          "to_timestamp(-extract(epoch FROM @schema@.rollback_time(o)))"),
    guard("children", "the effects of children remain", "rollback", ORDER,
          "rollback_survey", "IF v_child IS NOT NULL AND", "IF false AND"),
    guard("active", "an effect is undone under a running child", "wide_rollback", MEANWHILE,
          "rollback_survey", "v_busy := (v_runs.active", "v_busy := (false"),
    guard("start_over", "what a child did while the plan waited remains", "wide_rollback", MEANWHILE,
          "rollback_plans", "v_plan := @schema@.new_plan(p_run_id, v_plan.has_undos);", "v_plan.stage := 'undo';"),
    guard("unknown", "an effect is undone while an older call may still act", "wide_rollback",
          "a_plan_waits_for_an_older_call_before_it_undoes_a_newer_one",
          "rollback_survey", "IF @schema@.delays_rollback(o) OR", "IF false OR"),
    guard("executing", "an undo overtakes its step", "undos",
          "the_undo_of_a_step_waits_for_the_holder_of_a_cancelled_run",
          "rollback_survey", "v_runs.stopped AND p.has_undos AND", "false AND"),
    guard("interrupted", "an undo overtakes the request of an interrupted step", "undo_recovery", INTERRUPTED,
          "rollback_survey", "v_runs.interrupted AND", "false AND"),
    guard("failed", "it continues past a failed compensation", "wide_rollback",
          "it_keeps_its_order_and_stops_at_a_failure",
          "rollback_plans", "p.waiting := v_effect.state NOT IN (", "p.waiting := v_effect.state NOT IN ('failed', "),
    guard("basis", "work after a request remains although the run has failed", "wide_rollback",
          "work_after_a_request_goes_first_once_the_run_has_failed",
          "rollback_plans", "format('%s %s %s %s %s %s',", "format('',"),
    guard("limit", "work after a requested rollback is undone", "undos", EARLIER,
          "rollback_survey", "v_op.created_at > v_limit", "false"),
    guard("completed", "a failed fresh retry refunds a finished order", "undos",
          "only_an_operator_rolls_back_a_success_before_a_fresh_retry",
          "rollback_survey", "OR v_call.created_at <", "OR false AND v_call.created_at <"),
    guard("gate", "it ends on a history that may lack calls", "rollback", "nothing_happens_while_the_gate_is_closed",
          "rollback_plans", "IF @schema@.gate_is_closed() THEN", "IF false THEN"),
    guard("survey_lock", "a child is read while a retry may be changing it", "wide_rollback",
          "the_survey_waits_for_a_locked_child",
          "rollback_survey", "@schema@.lock_chain_runs(ARRAY[c.chain]) = '{}'", "false"),
    guard("effect_lock", "an effect is chosen while its run changes", "wide_rollback",
          "a_locked_effect_is_left_for_later[agent_runs]",
          "rollback_plans", "IF NOT @schema@.lock_chain_runs(p_chains) @> p_chains THEN", "IF false THEN"),
    guard("call_undo", "a call is compensated in place of its undo", "undos", ONCE,
          "rollback_survey", "CASE WHEN p.has_undos THEN", "CASE WHEN false THEN"),
    guard("close", "a retried parent adopts the result of an undone child", "rollback", CHILD,
          "rollback_plans", "@schema@.mark_undone(clock_timestamp(), v_undone)", "1"),
    guard("own_refund", "a task's refund is repeated", "wide_rollback", "the_tasks_own_refund_counts_as_the_undo",
          "rollback_survey", "IF v_tool = ANY (p.tools) THEN", "IF false THEN"),
    guard("earlier_refund", "a refund counts for a later charge", "undos", OWN,
          "rollback_findings", " AND cleanup.at > p_after",
          also=without("own_compensations", " AND v_own.created_at > v_began")),
    guard("late_refund", "a refund after the request is repeated", "wide_rollback",
          "a_run_that_goes_on_keeps_its_plan_and_its_later_refund_is_seen",
          "rollback_findings", "IF NOT @schema@.plan_is_whole(v_plan) THEN", "IF false THEN"),
    guard("late_undo", "an undo that was added after the request repeats the task's own call", "wide_rollback",
          "an_undo_that_is_added_after_the_request_is_guarded_too",
          "rollback_findings", "p_tool = ANY (v_plan.tools)", "true"),
    guard("sending", "the next holder of a key starts before the undos", "undos",
          "a_run_keeps_its_concurrency_key_until_its_undos_have_been_sent",
          "rollbacks", "RETURN true;", "RETURN false;"),
)  # fmt: skip

SHARED_GUARDS = tuple(
    replace(mutant, name=f"{mutant.name}_planned", edits=mutant.edits + FORCED)
    for mutant in ROLLBACK + SAGAS
    if mutant.name not in NARROW and all(test.startswith(BOTH_ENGINES) for _, test in mutant.tests)
)

PLANS = OWN_GUARDS + SHARED_GUARDS
