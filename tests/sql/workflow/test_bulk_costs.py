"""What the statements of `bulk retry` and `bulk cancel` read and plan."""

import pytest
from neighbour_work import buffers
from workflow_calls import call, claim, commit, declare

FAR = "2099-01-01T00:00:00Z"
STATUS = {"retry": "failed", "cancel": "unfinished"}


def add(db, action, name, count, labels):
    """Adds runs that the bulk action could take."""
    more = {"not_before": FAR, "concurrency_key": "k"} if action == "cancel" else {}
    db.submit(*({"task": f"{name}{n}", "labels": labels} | more for n in range(count)))
    while action == "retry" and (runs := claim(db)):
        for run in runs:
            commit(db, run, finish="failed")


def page(db, action, **query):
    return call(db, "admin_runs", bulk=action, status=STATUS[action], last_only=True, failures=True, **query)


def selected(db, action, **query):
    tasks = []
    while query.get("cursor", True):
        found = page(db, action, limit=100, dry_run=True, **query)
        tasks += [item["task_id"] for item in found["items"]]
        query["cursor"] = found["next_cursor"]
    return tasks


@pytest.mark.cost
@pytest.mark.parametrize("action", STATUS)
def test_a_label_reads_only_its_runs(db, action):
    declare(db)
    add(db, action, "wanted", 5, {"customer": "acme"})
    costs = []
    for count in 10, 400:
        add(db, action, f"other{count}-", count, {"customer": "other"})
        costs.append(buffers(db, lambda: page(db, action, label=["customer=acme"])))
    assert costs[1] < 1.6 * costs[0], costs  # the indexes gain a level

    everything = selected(db, action)
    assert selected(db, action, label=["customer"]) == everything
    assert selected(db, action, label=["customer=acme"]) == [task for task in everything if task.startswith("wanted")]
    assert selected(db, action, label=["customer=none"]) == []


@pytest.mark.cost
def test_a_page_of_a_cancellation_costs_the_same_for_each_run(db):
    declare(db)
    costs = []
    for count in 50, 500:
        add(db, "cancel", f"{count}-", count, {"size": str(count)})
        costs.append(buffers(db, lambda count=count: page(db, "cancel", label=[f"size={count}"], limit=count)) / count)
    assert costs[1] < 1.6 * costs[0], costs


@pytest.mark.cost
def test_a_common_label_reads_only_the_failed_runs(db):
    declare(db)
    add(db, "retry", "failed", 5, {"env": "prod"})
    costs = []
    for count in 300, 1000:
        db.submit(*({"task": f"{count}-{n}", "labels": {"env": "prod"}, "not_before": FAR} for n in range(count)))
        costs.append(buffers(db, lambda: page(db, "retry", label=["env=prod"])))
    assert costs[1] < 1.3 * costs[0], costs
    assert len(selected(db, "retry", label=["env=prod"])) == 5


@pytest.mark.cost
def test_no_statement_is_planned_again_for_each_run(db):
    declare(db)
    add(db, "retry", "t", 20, {})
    plans = []
    db.connection.add_notice_handler(lambda notice: plans.append(notice.message_primary))

    def count_plans(count):
        runs = page(db, "retry", limit=count)["items"]
        for run in runs:
            call(db, "admin_retry_facts", run=run["run_id"], options={})
            call(db, "admin_journal", run=run["run_id"], inherited=True)
        db.retry(*({"task": run["task_id"]} for run in runs))
        return plans.count("plan:")

    count_plans(8)
    db.sql("SET debug_print_plan = on; SET client_min_messages = log; SET log_min_messages = fatal")
    few = count_plans(2)
    many = count_plans(10) - few
    assert few > 0
    assert many <= few + 4, "fewer than one more plan for each further run"


def selected_among_candidates(db, action):
    """As the command selects them."""
    tasks, query = [], {"candidates": 250}
    while query.get("cursor", True):
        found = page(db, action, dry_run=True, **query)
        for first in range(0, len(found["candidates"]), 50):
            among = found["candidates"][first : first + 50]
            tasks += [item["task_id"] for item in page(db, action, dry_run=True, limit=50, among=among)["items"]]
        query["cursor"] = found["next_cursor"]
    return tasks


@pytest.mark.cost
@pytest.mark.parametrize("action", STATUS)
def test_a_page_among_candidates_does_not_read_the_other_matches(db, action):
    declare(db)
    costs = []
    for count in 20, 380:
        add(db, action, f"{count}-", count, {})
        among = page(db, action, candidates=10)["candidates"]
        costs.append(buffers(db, lambda among=among: page(db, action, among=among)))
    assert costs[1] < 1.6 * costs[0], costs  # the indexes gain a level
    assert selected_among_candidates(db, action) == selected(db, action)
