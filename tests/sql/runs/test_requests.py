"""How long a request's answer is kept, and that a dead letter which the sweep owes is not lost with the sweep's answer."""
import time

import pytest

DAY_MS = 86400000


def source(days_ago):
    return f"tasks/0/17/{int(time.time() * 1000) - days_ago * DAY_MS}"


def keys(db):
    return {row.task_id for row in db.sql("SELECT task_id FROM @schema@.requests")}


def aged(db, task, days):
    db.sql("UPDATE @schema@.requests SET created_at = clock_timestamp() - %s * interval '1 day' WHERE task_id = %s", days, task)


def missed(db, *tasks):
    """Controls whose task never came."""
    db.cancel(*[{"task": task, "record": {"task_id": task}} for task in tasks])
    db.sql("UPDATE @schema@.requests SET waiting_until = clock_timestamp() WHERE outcome = 'waiting'")


def told(row):
    return [letter["task_id"] for letter in row.missing or []]


def acknowledge(db, letters):
    return db.call("letters_sent", p_tenants=([x["tenant_id"] for x in letters], "text[]"),
                   p_keys=([x["request_key"] for x in letters], "text[]"))[0].acknowledged


def test_a_letter_is_told_until_it_is_acknowledged(db):
    missed(db, "a", "b")
    first = db.sweep()
    assert (first.requests_missing, sorted(told(first))) == (2, ["a", "b"])
    assert told(db.sweep()) == [], "not at every beat"
    db.sql("UPDATE @schema@.requests SET letter_due = clock_timestamp()")
    again = db.sweep()
    assert (again.requests_missing, again.missing) == (0, first.missing), "that answer was lost"
    [a] = [letter for letter in first.missing if letter["task_id"] == "a"]
    assert acknowledge(db, [a]) == 1
    assert acknowledge(db, [a]) == 0
    db.sql("UPDATE @schema@.requests SET letter_due = clock_timestamp() WHERE letter_due IS NOT NULL")
    assert told(db.sweep()) == ["b"]
    rows = {row.task_id: (row.outcome, row.record is None) for row in db.sql("SELECT * FROM @schema@.requests")}
    assert rows == {"a": ("missing", True), "b": ("missing", False)}


def test_it_is_told_ever_more_seldom(db):
    missed(db, "a")
    aged(db, "a", 2)
    db.sweep()
    assert db.one("SELECT letter_due - clock_timestamp() BETWEEN interval '47 hours' AND interval '49 hours' FROM @schema@.requests")


def test_a_bounded_number_of_letters(db):
    missed(db, "a", "b", "c")
    assert len(told(db.sweep(limit=2))) == 2
    assert len(told(db.sweep(limit=2))) == 1


def test_letters_of_large_records_are_told_a_few_at_a_time(db):
    """All in one answer would be more than a jsonb array holds, and no sweep would ever end. What is stored is small."""
    record = {"x": "y" * 2_000_000}
    names = [f"t{n}" for n in range(9)]
    db.cancel(*[{"task": name, "record": record | {"n": name}} for name in names])
    db.sql("UPDATE @schema@.requests SET waiting_until = clock_timestamp() WHERE outcome = 'waiting'")
    told_at = [told(db.sweep()) for _ in range(4)]
    assert [len(at) for at in told_at] == [4, 4, 1, 0]
    assert sorted(name for at in told_at for name in at) == names


@pytest.mark.full
def test_a_letter_larger_than_an_answer_is_told_alone(db):
    names = ["a", "b"]
    db.cancel(*[{"task": name, "record": {"x": "y" * 9_000_000}} for name in names])
    db.sql("UPDATE @schema@.requests SET waiting_until = clock_timestamp() WHERE outcome = 'waiting'")
    assert [told(db.sweep()) for _ in range(3)] == [["a"], ["b"], []]


def test_who_is_no_record_has_no_letter(db):
    db.cancel(task="a")
    db.sql("UPDATE @schema@.requests SET waiting_until = clock_timestamp()")
    row = db.sweep()
    assert (row.requests_missing, row.missing) == (1, None)


def test_answers_are_forgotten_after_their_time(db):
    """In batches; never what waits, what is owed a letter, or what a record may still ask for."""
    for task in "abcd":
        db.submit(task=task)
    missed(db, "owed")
    db.sweep()
    db.cancel(task="waits", record={})
    for task in ("a", "b", "c", "owed", "waits"):
        aged(db, task, 31.1)
    db.sql("UPDATE @schema@.requests SET waiting_until = clock_timestamp() + interval '1 hour' WHERE outcome = 'waiting'")
    aged(db, "d", 30.9)
    assert db.sweep(limit=2).requests_pruned == 2
    assert db.sweep(limit=2).requests_pruned == 1
    assert db.sweep(limit=2).requests_pruned == 0
    assert keys(db) == {"d", "owed", "waits"}
    db.sql("UPDATE @schema@.control SET request_keep_ms = request_keep_ms - 86400000")
    assert db.sweep().requests_pruned == 1


def test_no_more_answers_are_forgotten_than_the_limit(db):
    """Though many are due, somebody holds the oldest, and the planner believes that there is none: it was counted when it was empty."""
    def believe(pages, rows):
        db.sql("UPDATE pg_class SET relpages = %s, reltuples = %s WHERE oid = '@schema@.requests'::regclass", pages, rows)
    names = [f"t{n}" for n in range(9)]
    db.submit(*[{"task": name} for name in names])
    for n, name in enumerate(names):
        aged(db, name, 50 - n)
    other = db.another()
    other.begin()
    other.sql("SELECT FROM @schema@.requests WHERE task_id = 't0' FOR UPDATE")
    believe(8, 0)
    pruned = db.sweep(limit=1).requests_pruned
    believe(0, -1)
    other.end()
    other.close()
    assert (pruned, set(names) - keys(db)) == (1, {"t1"})


@pytest.mark.parametrize("verb, found", [("submit", "created"), ("cancel", "cancelled"), ("retry", "created"), ("signal", "delivered")])
def test_a_record_older_than_keys_are_kept(db, verb, found):
    """Its answer may have been forgotten, so it does nothing: nothing is written, no event is made."""
    task = "t"
    if verb != "submit":
        db.submit(task=task)
    if verb == "retry":
        db.cancel(task=task)
    members = {"task": task} | ({"signal_id": "s", "name": "n"} if verb == "signal" else {})

    def call(**more):
        if verb != "signal":
            return getattr(db, verb)(**members | more)[0]
        row = members | {"key": f"k {more['source']}"} | more
        return db.sql("SELECT * FROM @iface@.signal('{default}', ARRAY[%s], ARRAY[%s], '{f}', '{d}', ARRAY[%s], '{NULL}', '{NULL}', "
                      "'{s}', '{n}', '{NULL}', '{NULL}')", task, row["key"], row["source"])[0]
    before = (db.events(), keys(db), db.one("SELECT count(*) FROM @schema@.requests"), db.one("SELECT count(*) FROM @schema@.agent_tasks"))
    assert call(source=source(31)).outcome == "too_old"
    assert (db.events(), keys(db), db.one("SELECT count(*) FROM @schema@.requests"),
            db.one("SELECT count(*) FROM @schema@.agent_tasks")) == before
    assert call(source=source(29)).outcome == found


def test_an_old_record_whose_answer_is_known(db):
    """A late redelivery is answered what it was answered, while that is remembered."""
    record = {"task": "t", "key": "kafka:k", "source": source(29)}
    assert db.submit(record)[0].outcome == "created"
    db.sql("UPDATE @schema@.control SET request_keep_ms = %s", 20 * DAY_MS)
    assert db.submit(record)[0].outcome == "duplicate"


@pytest.mark.parametrize("where", [None, "cli:ann", "t/0/x/1", "t/0/5/-1", "t/0/5/1234567890123456"])
def test_what_has_no_time_has_no_age(db, where):
    assert db.submit(task="t", source=where)[0].outcome == "created"
