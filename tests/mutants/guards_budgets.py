"""The guards of budgets and of key_concurrency."""

from mutant import Mutant, sql, without


def budget(name, harm, test, *edit):
    return Mutant(f"budget_{name}", "budget", harm, without(*edit), sql(f"effects/test_budgets.py::test_{test}"))


def slots(name, harm, test, *edit):
    tests = sql(f"workflow/test_key_concurrency.py::test_{test}")
    return Mutant(f"key_concurrency_{name}", "key_concurrency", harm, without(*edit), tests)


BUDGETS = (
    budget(
        "lock",
        "two commits spend the same amount",
        "two_commits_cannot_spend_the_same_amount",
        "budgets",
        "VALUES (x.account, x.tool_name, x.tenant_id, x.per_key, 0, t + interval '5 seconds')",
        "SELECT x.account, x.tool_name, x.tenant_id, x.per_key, 0, t "
        "WHERE NOT EXISTS (SELECT FROM @schema@.budget_accounts e WHERE e.account = x.account)",
    ),
    budget(
        "claim",
        "a call that was queued before the budget is sent uncharged",
        "a_queued_call_whose_run_is_locked_is_not_claimed_uncharged",
        "claim_dispatches",
        " OR NOT @schema@.is_charged(o.operation_id, o.external_key)",
    ),
    budget(
        "approved",
        "an approved call does not count",
        "a_call_beyond_the_budget_waits_and_counts_once_approved",
        "decide_approval",
        "WHERE v_decision = 'approved';",
        "WHERE false;",
    ),
    budget(
        "given_up",
        "a call that may have acted frees its amount",
        "only_a_call_that_has_not_acted_frees_its_amount",
        "budget_reviews",
        "o.capability <> 'safe_to_repeat'",
        "true",
    ),
    slots(
        "count",
        "a key executes more runs than its limit",
        "each_tenant_and_key_has_its_slots",
        "admission",
        "v_free := v_free - 1;",
    ),
    slots(
        "backlog",
        "a run that was queued before the limit starts beyond it",
        "a_new_limit_applies_to_every_run_that_has_not_started",
        "take_runs",
        "AND @schema@.escapes_key_concurrency(r.run_id, r.handler)",
        "AND false",
    ),
    slots(
        "deadlock",
        "runs that wait for their own key wait for ever",
        "children_deadlock_only_if_every_slot_waits_for_one",
        "arrivals",
        " OR p.key_concurrency IS NOT NULL",
    ),
)
