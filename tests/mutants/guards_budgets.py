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
        "VALUES (v_account, x.tool_name, x.tenant_id, 0, t + interval '5 seconds')",
        "SELECT v_account, x.tool_name, x.tenant_id, 0, t "
        "WHERE NOT EXISTS (SELECT FROM @schema@.budget_accounts e WHERE e.account = v_account)",
    ),
    budget(
        "claim",
        "a call that was queued before the budget is sent uncharged",
        "calls_that_were_queued_before_the_budget_are_charged",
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
        "budgets",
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
        "deadlock",
        "runs that wait for their own key wait for ever",
        "children_deadlock_only_if_every_slot_waits_for_one",
        "arrivals",
        " OR p.key_concurrency IS NOT NULL",
    ),
)
