"""The guards of purging and erasure."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    kind = name.split("_")[0]
    return Mutant(name, "retention", harm, without(*edit), sql(f"retention/test_{kind}.py::test_{test}"))


WHOLE = "a_chain_is_kept_whole_until_its_last_run_is_old"
DETACHED = "a_parent_is_kept_until_its_detached_child_has_reported"
AUDIT = "an_audit_tells_purged_from_lost"
GATE = "nothing_is_purged_while_the_gate_is_closed"
IN_USE = "payloads_in_use_are_not_erased"
ERASED = "an_erased_run_is_not_retried_or_compensated"

RETENTION = (
    guard("purge_active", "a pending run is deleted", WHOLE,
          "purge_plan", "bool_or(r.status IN ('pending', 'running'))", "false"),
    guard("purge_age", "a recent retry is deleted with its old first run", WHOLE,
          "purge_plan", "max(greatest(r.updated_at", "min(greatest(r.updated_at"),
    guard("purge_recheck", "an outdated plan is applied", WHOLE,
          "purge_apply", " WHERE b.blocker IS NULL"),
    guard("purge_leased", "a held lease is deleted", "a_cancelled_run_is_kept_while_it_is_leased",
          "purge_plan", "l.owner IS NOT NULL", "false"),
    guard("purge_unknown", "an unknown outcome is forgotten", "an_unsettled_operation_keeps_its_run",
          "purge_plan", ", 'unknown'"),
    guard("purge_compensation", "a due compensation is forgotten", "an_open_compensation_keeps_its_run",
          "purge_plan", "@schema@.is_to_be_undone(x)", "false"),
    guard("purge_child", "a retried parent repeats its child's effects", "children_are_kept_with_their_parent",
          "purge_plan", "c.run_id = r.run_id", "false"),
    guard("purge_followup", "a follow-up stays queued forever", DETACHED,
          "purge_plan", "bool_or(o.child_active)", "false"),
    guard("purge_latest", "an earlier run loses its task row", "the_latest_submission_of_a_task_goes_last",
          "purge_plan", "y.first_run_id <> r.first_run_id", "false"),
    guard("purge_task_lock", "a chain is deleted during its retry", "a_purge_skips_a_task_in_use",
          "chain_locks", "r.task_id FOR UPDATE SKIP LOCKED", "r.task_id"),
    guard("purge_digest", "rows that are not archived are deleted", "a_chain_that_changed_after_its_export_is_kept",
          "purge_apply", "= @schema@.archive_digest(@schema@.chain_archive(c.id))", "IS NOT NULL"),
    guard("purge_gate", "an operator deletes runs before their audit", GATE,
          "purge_apply", "NOT @schema@.gate_open()", "false"),
    guard("purge_gate_policy", "the policy deletes runs before their audit", GATE,
          "purge_queue", "@schema@.gate_open()", "true"),
    guard("purge_dedup", "a resent task runs again", "a_purged_task_is_still_deduplicated",
          "tombstones", "p.run_id < v_below AND "),
    guard("purge_signal", "a resent signal reaches a later run", "a_purged_signal_does_not_reach_a_later_run",
          "tombstones", "x.purged_at < v_before", "x.purged_at IS NOT NULL"),
    guard("purge_audit", "a purged run is reported as lost", AUDIT,
          "purged", "p_run_id <= h.run_id", "false"),
    guard("purge_audit_lost", "a lost run is taken for a purged one", AUDIT,
          "purged", "p_run_id <= h.run_id", "true"),
    guard("purge_submit_race", "a run is created without a task row", "a_request_waits_for_a_purge",
          "submit_locks", "EXIT WHEN v_locked =", "EXIT WHEN v_locked <="),
    guard("purge_signal_race", "a signal is lost", "a_signal_that_waited_for_a_purge_reaches_the_next_submission",
          "controls", "EXIT WHEN v_locked @>", "EXIT WHEN true OR v_locked @>"),
    guard("erase_active", "a running task loses its input", IN_USE,
          "erase_task", "'active' = ANY (v_blockers)", "false"),
    guard("erase_unsettled", "an unsettled call loses its request", IN_USE,
          "erase_task", "'unsettled' = ANY (v_blockers)", "false"),
    guard("erase_task_lock", "a concurrent retry keeps a copy of the input", "an_erasure_waits_for_a_retry",
          "erase_task", "k.task_id FOR NO KEY UPDATE", "k.task_id"),
    guard("erase_retry", "a task runs without its input", ERASED,
          "retry", "@schema@.is_erased(r.run_id)", "false"),
    guard("erase_compensate", "a compensation is built from erased values", ERASED,
          "compensate", "@schema@.is_erased(o.run_id)", "false"),
)  # fmt: skip
