"""The guards of attempts, failure hooks, withdrawals and paused handlers."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit, file="attempts"):
    return Mutant(f"attempts_{name}", "attempts", harm, without(*edit), sql(f"workflow/test_{file}.py::test_{test}"))


KEY = "a_cancelled_run_keeps_its_key_until_its_lease_ends"
HOOK = "every_failure_starts_the_hook_once"
OLDER = "an_older_pod_leaves_the_hook_and_erasure_covers_it"
NAMED = "only_the_named_calls_that_wait_for_approval_are_withdrawn"
PAUSED = "the_calls_and_children_of_a_paused_handler_wait_for_the_resume"

ATTEMPTS = (
    Mutant(
        "attempts_own_options",
        "attempts",
        "an old build's own refund is repeated by the new build's rollback_on",
        without("pod_declarations", "p_owner IS NOT NULL", "false"),
        sql("workflow/test_mixed_options.py::test_a_failure_follows_the_pod_that_reports_it"),
    ),
    guard(
        "key",
        "the next run starts beside a cancelled one",
        KEY,
        "concurrency_keys",
        "('admitted', 'stopping')",
        "('admitted')",
    ),
    guard(
        "key_freed",
        "a cancelled run keeps its key for ever",
        KEY,
        "concurrency_keys",
        "cardinality(v_stopping) = 0 OR",
        "true OR",
    ),
    guard("revived", "an ended lease is extended", KEY, "renew", " AND d.valid"),
    guard(
        "hook_system",
        "a crash loop starts no hook",
        HOOK,
        "fail_runs",
        "PERFORM @schema@.queue_failure_hooks(p_run_ids);",
    ),
    guard(
        "hook_retry",
        "a retry adopts a charge that its hook has refunded",
        "a_retry_does_not_build_on_work_that_a_hook_may_undo",
        "retry",
        "@schema@.hook_refusal(r.run_id, v_resume)",
        "NULL",
    ),
    guard(
        "hook_loop",
        "hooks start each other for ever",
        "hooks_that_name_each_other_do_not_loop",
        "failure_hooks",
        " AND r.task_id !~ '^failure:[0-9a-f-]{36}$'",
    ),
    guard(
        "hook_older_pod",
        "a hook gets fields that it cannot decrypt",
        OLDER,
        "failure_hooks",
        "u.place = 'run/' || u.run_id || '/input'",
        "true",
    ),
    guard(
        "hook_erased",
        "a run is erased before its hook has started",
        OLDER,
        "purge_plan",
        "f.kind = 'failure_hook'",
        "false",
    ),
    guard(
        "child_key",
        "the next holder of a key overlaps a cancelled child",
        "a_parent_keeps_its_key_until_its_descendants_have_stopped",
        "concurrency_keys",
        " AND NOT @schema@.has_stopping_child(l.run_id)",
    ),
    guard(
        "spawn_key",
        "a spawned task keeps its parent's key",
        "a_detached_or_queued_child_does_not_keep_the_key",
        "families",
        " OR @schema@.is_spawn(x.declaration)",
    ),
    guard(
        "spawn_attached",
        "an ordered key waits for the call of an independent task",
        "the_call_of_a_spawned_task_does_not_hold_the_key",
        "ending_walk",
        " AND NOT @schema@.is_spawn(o.declaration)",
        file="ending_walk",
    ),
    guard(
        "child_undos",
        "a parent continues before its child's undos",
        "a_parent_learns_of_a_failure_after_the_undos_below_it",
        "children",
        "@schema@.may_send_undos(r.run_id)",
        "false",
        file="undo_order",
    ),
    guard(
        "next_undos",
        "a new submission overtakes its task's undos",
        "a_new_submission_waits_for_the_undos_of_its_task",
        "stopping",
        "AND @schema@.blocking_run(r.after_undos_of) IS NULL",
        file="undo_order",
    ),
    guard(
        "late_tool",
        "an undo overtakes a timed-out tool function",
        "a_rollback_waits_for_every_timed_out_attempt",
        "attempts",
        "@schema@.may_last(l.expires_at, statement_timestamp())",
        "false",
        file="undo_order",
    ),
    guard("withdraw_approved", "an approved call is withdrawn", NAMED, "withdraw_calls", " AND x.approval = 'pending'"),
    guard(
        "withdraw_wait",
        "a run waits for a call that it has withdrawn",
        "a_withdrawal_ends_the_wait_of_its_own_commit",
        "commit_actions",
        ", p_withdraw[n]) > 0",
        ") > 0",
    ),
    guard(
        "paused_commit",
        "a paused handler's commit claims its call",
        PAUSED,
        "register_intents",
        "ELSIF i.claim_ms",
        "END IF; IF i.claim_ms",
    ),
    guard("paused_sweep", "the sweep queues a paused handler's call", PAUSED, "paused_calls", "WHERE NOT m.paused"),
)
