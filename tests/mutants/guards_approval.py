"""The guards of approval."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    return Mutant(f"approval_{name}", "approval", harm, without(*edit), sql(f"effects/test_approval.py::test_{test}"))


DIGEST = "only_the_approved_digest_is_sent"
COMMIT = "a_commit_claims_its_other_calls_only"
QUEUED = "such_a_call_waits_while_its_run_is_locked_and_reaches_the_inbox_without_a_claim"
FAILOVER = "a_failover_neither_sends_the_call_nor_reports_it_as_failed"
POLLING = "waiting_calls_are_not_queued_and_cost_no_polling"

APPROVAL = (
    guard("digest", "an approval of another request counts", DIGEST,
          "decide_approval", "o.request_digest IS DISTINCT FROM p_query ->> 'digest'", "o.request_digest <> p_query ->> 'digest'"),
    guard("claim", "a Kafka intent claims a pending call", DIGEST,
          "claim_dispatches", "WHEN o.approval <> 'approved' THEN 'not_ready'"),
    guard("commit_claim", "a commit claims the call that it registers", COMMIT,
          "register_intents", " AND i.needs_approval IS NOT TRUE", ""),
    guard("commit_rule", "a pod without the setting registers a call past the requirement", COMMIT,
          "commit_intents", "WHERE a.tool_name = i.tool", "WHERE false"),
    guard("commit_declared", "a call is sent if its tool's requirement is not stored", COMMIT,
          "commit_intents", "@schema@.declares_approval(i.declaration)", "false"),
    guard("queued", "a call that was queued before the requirement is sent", QUEUED,
          "claim_dispatches", "WHEN o.approval IS NULL AND o.attempts = o.attempts_not_sent", "WHEN false"),
    guard("sweep_request", "such a call never reaches the inbox", QUEUED,
          "sweep_approvals", "PERFORM @schema@.request_approvals(t, v_ids);"),
    guard("compensation", "a compensation does not reach the inbox", "a_rollback_waits_for_the_approval_of_its_compensation",
          "compensate", "request_approvals(t, array_agg(i.name))", "request_approvals(t, NULL)"),
    guard("late", "a call is approved after its timeout", "a_timeout_fails_the_call_even_before_the_sweep",
          "decide_approval", " OR v_expires <= t"),
    guard("lock", "two decisions are applied", "the_first_of_two_concurrent_decisions_counts",
          "decide_approval", "PERFORM @schema@.record_lock('admin_decide_approval', ARRAY[v_id], '{1}', ARRAY[p_query -> 'result']);"),
    guard("withdrawn", "a cancelled call is approved", "a_withdrawn_call_leaves_the_inbox",
          "decide_approval", "WHEN o.status NOT IN ('prepared', 'unknown') OR (r.status NOT IN ('pending', 'running') AND NOT o.detached)",
          "WHEN false"),
    guard("deny_sent", "a call that may have been sent is reported as denied", FAILOVER,
          "decide_approval", "(o.attempts <> o.attempts_not_sent OR @schema@.history_in_doubt())", "@schema@.history_in_doubt()"),
    guard("expire_lost", "a call times out although a lost history may have sent it", FAILOVER,
          "sweep_approvals", "IF NOT @schema@.history_in_doubt() AND", "IF true AND"),
    guard("expire_doubted", "the same, once the gate is open", FAILOVER,
          "history_in_doubt", "SET expires_at = NULL", "SET expires_at = expires_at"),
    guard("resend", "a failover lets a queued call be resent without approval", FAILOVER,
          "history_in_doubt", "PERFORM @schema@.request_approvals(p_t, p_operation_ids);"),
    guard("polling", "every poll reads the calls that wait", POLLING,
          "call_turns", "o.priority <= v_priority::bigint", "o.priority + 0 <= v_priority::bigint"),
    guard("alert", "the wait for approval counts as time in the queue", POLLING,
          "stats", "coalesce(x.approved_at, x.created_at)", "x.created_at"),
)  # fmt: skip
