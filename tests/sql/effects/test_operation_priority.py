"""A tool's waiting operations are claimed by run priority, then by age."""

from database import intent, item


def prepare(db, task, priority, tool="pay"):
    [got] = db.acquire("w/1", db.submit(task=task, priority=priority)[0].run_id)
    call = intent(got, "call", tool=tool)
    assert db.commit(item(got, "w/1", intents=[call]))[0].outcome == "ok"
    return call["operation_id"]


def test_claims_follow_priority_then_age(db):
    ids = [prepare(db, f"t{n}", priority) for n, priority in enumerate([-5, 0, 0, 1000, 3])]
    assert [db.dispatch("d/1", limit=1)[0].operation_id for _ in ids] == [ids[n] for n in (3, 4, 1, 2, 0)]


def test_a_hint_does_not_overtake_a_higher_priority_at_the_same_tool(db):
    low, high, mail = prepare(db, "low", 0), prepare(db, "high", 1), prepare(db, "mail", 0, tool="mail")
    outcomes = [db.dispatch("d/1", operation)[0].outcome for operation in (low, mail, high, low)]
    assert outcomes == ["not_ready", "claimed", "claimed", "claimed"]
