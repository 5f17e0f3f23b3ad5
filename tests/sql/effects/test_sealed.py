"""Sealed values: when two are the same, and how they are sealed anew without changing anything else."""
import psycopg
import pytest
from psycopg.types.json import Jsonb

from verbs import answered, claim, converge, evidence, planned, sent


def sealed(place, value, key="k1", nonce="n1"):
    """The form only: SQL knows no more of it than the mark."""
    return {"$sealed": f"v1.{key}.mark-{value}.{nonce}", "place": place}


def page(db, part, after=None, limit=100, key="k2", plain=False):
    return db.sql("SELECT * FROM @iface@.sealed_values(%s, %s, %s, %s, %s)", part, after, limit, key, plain)


def replace(db, part, *rows):
    return [row.outcome for row in db.sql(
        "SELECT outcome FROM @iface@.sealed_replace(%s, %s::text[], %s::text[], %s::jsonb[]) ORDER BY item", part,
        [r[0] for r in rows], [r[1] for r in rows], [Jsonb(r[2]) for r in rows])]


def test_the_same_value_sealed_again_is_the_same(db):
    def same(a, b):
        return db.one("SELECT @schema@.same_value(%s, %s)", None if a is None else Jsonb(a), None if b is None else Jsonb(b))
    one = sealed("p", "x")
    assert same(one, sealed("p", "x", nonce="n2"))
    assert not same(one, sealed("p", "y")) and not same(one, sealed("q", "x")) and not same(one, sealed("p", "x", key="k2"))
    assert same(None, None) and same({"a": 1}, {"a": 1})
    for other in (None, {"a": 1}, "x", {"$sealed": "v2.k1.mark-x.n1", "place": "p"}):
        assert not same(one, other) and not same(other, one), other


def test_signals_whose_ids_contain_slashes_are_encrypted_again(db):
    for task, signal in (("a/b", "c"), ("a", "b/c"), ("a~1b", "c")):
        db.submit(tenant="t", task=task)
        db.sql("INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name, payload, created_at) "
               "VALUES ('t', %s, %s, 'go', %s, now())", task, signal, Jsonb(sealed("p", "x")))
    after = None
    for _ in range(3):
        [row] = page(db, "signal", after, limit=1)
        replace(db, "signal", (row.id, row.mark, sealed("p", "x", key="k2")))
        after = row.id
    assert [row.payload for row in db.sql("SELECT payload FROM @schema@.signals")] == [sealed("p", "x", key="k2")] * 3


def test_a_fact_that_is_told_again_is_one_fact(db):
    _, [one, two] = planned(db, "a", "b")
    sent(db, one)
    fact = {"operation_id": one, "remote_id": "r1"}
    assert converge(db, fact | {"result": sealed("p", "x")})[0].outcome == "settled"
    assert converge(db, fact | {"result": sealed("p", "x", nonce="n2")})[0].outcome == "settled"
    assert evidence(db, one) == ["claimed", "unknown", "converged"]
    assert converge(db, fact | {"result": sealed("p", "y")})[0].outcome == "evidence_only"
    [claimed] = claim(db, two)
    assert answered(db, claimed, result=sealed("q", "x")).outcome == "recorded"
    assert answered(db, claimed, result=sealed("q", "x", nonce="n2")).outcome == "recorded"
    assert evidence(db, two) == ["claimed", "response"]
    assert answered(db, claimed, result=sealed("q", "y")).outcome == "late"


def test_what_is_sealed_anew_changes_nothing_else(db):
    runs = [db.submit(task=f"t{n}", input=sealed(f"in{n}", n))[0].run_id for n in range(5)]
    before = db.sql("SELECT * FROM @schema@.agent_runs ORDER BY run_id")
    first = page(db, "input", limit=2)
    assert [row.keys for row in first] == [["k1"]] * 2 and first[0].place == f"run/{first[0].id}/input"
    rest = page(db, "input", after=first[-1].id)
    assert sorted(row.id for row in first + rest) == sorted(str(run) for run in runs)
    everything = [(row.id, row.mark, sealed("p", "z", key="k2")) for row in first + rest]
    assert replace(db, "input", *everything) == ["replaced"] * 5
    assert replace(db, "input", *everything) == ["stale"] * 5, "the value is another one now"
    assert [row.value for row in page(db, "input")] == [None] * 5, "sealed with the key in force: nothing to do"
    assert page(db, "input", key="k3")[0].value == sealed("p", "z", key="k2")
    assert db.sql("SELECT * FROM @schema@.agent_runs ORDER BY run_id") == before
    assert {(r.key, r.part, r.count) for r in db.sql("SELECT * FROM @iface@.sealed_keys()")} == {("k2", "input", 5)}


def test_a_checkpoint_that_was_written_meanwhile_is_left(db):
    got, _ = planned(db, "a", park=False)
    db.sql("UPDATE @schema@.agent_runs SET checkpoint = %s", Jsonb(sealed("c", 1)))
    [row] = page(db, "checkpoint")
    db.sql("UPDATE @schema@.agent_runs SET checkpoint = %s", Jsonb(sealed("c", 2)))
    assert replace(db, "checkpoint", (row.id, row.mark, sealed("c", 1, key="k2"))) == ["stale"]
    assert db.run(got.run_id).checkpoint == sealed("c", 2)


def test_plain_values_are_told_only_when_asked_for(db):
    db.submit(task="t", input={"a": 1})
    assert [row.value for row in page(db, "input")] == [None]
    [row] = page(db, "input", plain=True)
    assert (row.value, row.keys) == ({"a": 1}, None)
    _, [one] = planned(db, "s")
    [claimed] = claim(db, one)
    answered(db, claimed, result={"n": 1}, evidence={"status": 200, "body": "x"})
    assert [r.value is None for r in page(db, "evidence", plain=True)] == [True, False], "only one holds a remote's words"
    [result] = page(db, "result", plain=True)
    assert (result.place, result.value) == (f"operation/{one}/result", {"n": 1})


@pytest.mark.parametrize("call", [
    lambda db: replace(db, "input", ("0192f0c1-7a3b-7cde-8f01-23456789abcd", "m", {"a": 1})),   # not sealed
    lambda db: replace(db, "nonsense", ("x", "m", sealed("p", 1))),
    lambda db: replace(db, "result", ("x", "m", sealed("p", 1)), ("x", "m", sealed("p", 1))),   # twice
    lambda db: page(db, "nonsense"),
    lambda db: page(db, "input", limit=0),
    lambda db: page(db, "input", limit=1001),
])
def test_what_is_no_page_and_no_replacement_is_refused(db, call):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        call(db)
