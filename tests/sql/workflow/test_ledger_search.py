"""The search of the ledger. test_call_reports.py covers what it says about undone and corrected calls."""

import datetime

import psycopg
import pytest
from ledger_history import NOW, add_history
from neighbour_work import buffers
from retention_calls import call, start
from rollback_calls import child, effect, end
from verbs import due, said, sent
from workflow_calls import declare


def pages(db, **query):
    cursor = None
    while True:
        page = call(db, "admin_ledger", **query, cursor=cursor)
        yield page["items"]
        if (cursor := page["next_cursor"]) is None:
            return


def found(db, field="operation_id", **query):
    return [item[field] for items in pages(db, **query) for item in items]


def minutes_ago(minutes):
    return (NOW - datetime.timedelta(minutes=minutes)).isoformat()


@pytest.mark.parametrize("limit", [1, 2, 50])
def test_each_filter_finds_every_attempted_call_once(db, limit):
    declare(db)
    order = start(db, "order", labels={"customer": "c-17", "region": "eu"})
    paid = effect(db, order, "charge")
    declined = effect(db, order, "tip", verdict="failed_final")
    effect(db, order, "never-sent", verdict=None)
    repeated = effect(db, order, "repeated", verdict=None)
    said(db, "record_not_sent", db.dispatch("d1", repeated)[0])
    due(db, repeated)
    sent(db, repeated)
    part = child(db, order)
    below = effect(db, part, "fee")
    end(db, part, "succeeded")
    start(db, "idle", labels={"customer": "c-17"})
    other = effect(db, start(db, "order", tenant="acme", labels={"customer": "c-18"}), "charge")

    own = [below, repeated, declined, paid]
    assert found(db, limit=limit) == found(db, limit=limit, task="order", tool="pay") == [other, *own]
    for query in ({"label": ["customer=c-17"]}, {"label": ["region", "customer"]}, {"tenant": "default"}):
        assert found(db, limit=limit, **query) == found(db, limit=limit, since="2020-01-01", **query) == own
    assert (
        found(db, limit=limit, tenant="acme", task="order") == found(db, tenant="acme", label=["customer"]) == [other]
    )
    assert found(db, limit=limit, status="failed") == found(db, task="order", status="failed_final") == [declined]
    assert found(db, limit=limit, status="unknown") == [repeated]
    assert found(db, tool="other") == found(db, task="order", label=["customer=c-1"]) == found(db, tenant="ac") == []


def test_the_period_applies_to_the_call_and_not_to_its_run(db):
    declare(db)
    subscription = start(db, labels={"customer": "c-17"})
    months = [effect(db, subscription, f"month-{n}") for n in range(3)]
    times = found(db, "attempted_at")[::-1]
    for query in ({}, {"task": "t"}, {"label": ["customer"]}, {"tenant": "default"}):
        assert found(db, since=times[1], until=times[2], **query) == [months[1]]


@pytest.mark.parametrize("query", [{"status": "paid"}, {"cursor": "x"}, {"limit": 0}, {"label": ["a"] * 33}])
def test_a_bad_search_is_refused(db, query):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        call(db, "admin_ledger", **query)


@pytest.mark.cost
def test_a_search_costs_the_same_after_ten_times_the_history(db):
    searches = {
        "the last minutes": ({"since": minutes_ago(20)}, 20),
        "a customer": ({"label": ["customer=c-7"]}, 10),
        "a customer's last hours": ({"label": ["customer=c-7"], "since": minutes_ago(750)}, 8),
        "a task": ({"task": "order-7"}, 1),
        "a small tenant": ({"tenant": "small"}, 10),
        "an hour": ({"since": minutes_ago(560), "until": minutes_ago(500)}, 60),
        "a rare tool in an hour": ({"tool": "rare", "since": minutes_ago(560), "until": minutes_ago(500)}, 0),
    }

    def cost(query, expected):
        assert len(found(db, **query)) == expected, query
        return buffers(db, lambda: found(db, **query))

    def costs():
        db.sql("ANALYZE")
        return {name: cost(*search) for name, search in searches.items()}

    add_history(db, 1, 1000)
    before = costs()
    add_history(db, 1001, 10000)
    for name, after in costs().items():
        assert after < 1.6 * before[name], (name, before[name], after)


def add_later_evidence(db, count):
    """Adds evidence that starts no attempt, as a burst of responses does."""
    db.sql(
        """INSERT INTO @schema@.operation_evidence (evidence_id, at, operation_id, attempt, kind, detail)
           OVERRIDING SYSTEM VALUE
           SELECT e.evidence_id + n, e.at, e.operation_id, e.attempt, e.kind, e.detail
           FROM (SELECT * FROM @schema@.operation_evidence ORDER BY evidence_id DESC LIMIT 1) e,
                generate_series(1, %s) n""",
        count,
    )


@pytest.mark.cost
@pytest.mark.parametrize("query", [{}, {"tool": "pay"}])
def test_calls_beyond_a_full_page_are_not_read(db, query):
    def cost():
        db.sql("ANALYZE")
        assert len(call(db, "admin_ledger", **query)["items"]) == 50
        return buffers(db, lambda: call(db, "admin_ledger", **query))

    add_history(db, 1, 100)
    add_later_evidence(db, 1500)
    before = cost()
    add_history(db, 101, 3000)
    assert cost() < 1.6 * before


@pytest.mark.cost
@pytest.mark.parametrize("query", [{}, {"tool": "pay"}, {"status": "succeeded"}])
def test_a_page_ends_after_a_bounded_slice(db, query):
    add_history(db, 1, 3)
    add_later_evidence(db, 15000)
    assert [len(items) for items in pages(db, **query)] == [0, 3]
