"""The guards of flow control by key."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit, file="flow_queues"):
    return Mutant(f"flow_{name}", "flow", harm, without(*edit), sql(f"workflow/test_{file}.py::test_{test}"))


FLOW = (
    guard("serial", "two runs of a key execute at once", "scheduled_runs_are_queued",
          "admission", " AND NOT (v_serial AND v_active)", ""),
    guard("stopping", "a run overlaps a cancelled one", "a_cancelled_run_keeps_its_key_until_its_handler_has_stopped",
          "results", " AND NOT @schema@.may_execute(l, t)", ""),
    guard("reserved", "a backlog starts all at once", "runs_do_not_collect_while_no_pod_takes_them",
          "admission", "o_reserved := o_reserved + 1;", ""),
    guard("longest_wait", "a busy key never executes", "a_steady_stream_is_executed_after_the_longest_wait",
          "admission", ", p_first.at + p.debounce_max", ""),
    guard("repair_open_work", "a retry runs beside an open call", "every_repair_is_refused_while_work_is_open",
          "end_waiting", "RETURN @schema@.open_work(r.run_id);", "RETURN NULL;", file="waiting_repairs"),
    guard("repair_lock", "a retry replaces a run that has just been leased", "a_repair_sees_the_lease_that_it_waited_for",
          "retry", " ORDER BY r.run_id FOR NO KEY UPDATE);", ");", file="waiting_repairs"),
    guard("left_behind", "a run gives way after an effect", "a_debounced_run_stays",
          "give_way", "repair_refusal(r), @schema@.left_behind(r))", "repair_refusal(r))", file="give_way"),
)  # fmt: skip
