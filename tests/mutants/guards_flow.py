"""The guards of flow control by key."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    return Mutant(f"flow_{name}", "flow", harm, without(*edit), sql(f"workflow/test_flow_queues.py::test_{test}"))


FLOW = (
    guard("serial", "two runs of a key execute at once", "scheduled_runs_are_queued",
          "admission", " AND NOT (v_serial AND v_active)", ""),
    guard("stopping", "a run overlaps a cancelled one", "a_cancelled_run_keeps_its_key_until_its_handler_has_stopped",
          "results", " AND NOT @schema@.may_execute(l, t)", ""),
    guard("reserved", "a backlog starts all at once", "runs_do_not_collect_while_no_pod_takes_them",
          "admission", "o_reserved := o_reserved + 1;", ""),
    guard("longest_wait", "a busy key never executes", "a_steady_stream_is_executed_after_the_longest_wait",
          "admission", ", p_first.at + p.debounce_max", ""),
)  # fmt: skip
