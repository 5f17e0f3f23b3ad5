"""What is too long, too many or endless is refused, in words, and harms nobody beside it."""
import datetime
import uuid

import psycopg
import pytest

from database import intent, item, lease, of_claim

ENDLESS = ["infinity", "-infinity"]


def refused(call, *words):
    longer = " is longer" in words[0]
    with pytest.raises(psycopg.errors.ProgramLimitExceeded if longer else psycopg.errors.InvalidParameterValue) as caught:
        call()
    for word in words:
        assert word in str(caught.value), caught.value


def held(db, owner="a", **members):
    db.submit(**{"task": "t"} | members)
    [got] = db.claim(owner)
    return got


@pytest.mark.parametrize("members", [{"by": "b" * 201}, {"reason": "r" * 1001}, {"source": "s" * 1001}])
def test_a_control_that_says_too_much(db, members):
    """It is invalid alone: what came with it is done, and nothing of it is kept."""
    db.submit({"task": "a"}, {"task": "b"})
    bad = {"task": "a"} | members
    assert [row.outcome for row in db.cancel(bad, {"task": "b", "by": "b" * 200, "reason": "r" * 1000})] == ["invalid", "cancelled"]
    assert [row.outcome for row in db.retry(bad, {"task": "b", "reason": "r" * 1000})] == ["invalid", "created"]
    assert db.one("SELECT count(*) FROM @schema@.requests WHERE task_id = 'a'") == 1


def test_a_record_that_is_too_large_to_be_kept(db):
    db.sql("UPDATE @schema@.control SET max_output_bytes = 1000")
    record = {"x": "y" * 2000}
    assert [row.outcome for row in db.cancel({"task": "a", "record": record}, {"task": "b", "record": {}})] == ["invalid", "waiting"]


def test_a_submission_that_says_too_much(db):
    rows = db.submit({"task": "a", "by": "b" * 201}, {"task": "b", "handler": "h" * 251}, {"task": "c", "source": "s" * 1001},
                     {"task": "d", "by": "b" * 200, "handler": "h" * 250})
    assert [row.outcome for row in rows] == ["invalid", "invalid", "invalid", "created"]
    assert rows[0].detail["detail"] == "by is longer than 200 characters" and "name" in rows[1].detail["detail"]
    assert db.one("SELECT max(length(requested_by)) FROM @schema@.requests") == 200


@pytest.mark.parametrize("when", ENDLESS)
def test_endless_times(db, when):
    """Neither a submission nor a wait is for ever."""
    rows = db.submit({"task": "a", "not_before": when}, {"task": "b", "deadline": when}, {"task": "c"})
    assert [row.outcome for row in rows] == ["invalid", "invalid", "created"]
    assert "infinite" in rows[0].detail["detail"]
    [got] = db.claim("a")
    [done] = db.commit(item(got, "a", wait_until=when))
    assert (done.outcome, done.detail) == ("invalid", f"the end of a wait must be finite, not {when}")
    [done] = db.commit(item(got, "a", wait_until=datetime.datetime(2100, 1, 1, tzinfo=datetime.timezone.utc)))
    assert done.outcome == "ok"


def test_a_wait_for_a_time_is_reckoned_by_the_database(db):
    """From the write on, by its one clock reading: a pod's clock has no part in it."""
    got = held(db)
    for wrong, why in (({"wait_ms": -1}, "between 0 and 100 years"), ({"wait_ms": 1 << 62}, "100 years"),
                       ({"wait_ms": 1, "wait_until": datetime.datetime(2100, 1, 1, tzinfo=datetime.timezone.utc)}, "and a duration"),
                       ({"wait_ms": 1, "finish": "succeeded"}, "be combined"), ({"wait_ms": 1, "retry_ms": 1}, "be combined")):
        [done] = db.commit(item(got, "a", **wrong))
        assert done.outcome == "invalid" and why in done.detail
    [done] = db.commit(item(got, "a", wait_mode="none", wait_ms=90000))
    assert done.outcome == "ok"
    assert db.one("SELECT extract(epoch FROM wait_until - updated_at)::float FROM @schema@.agent_runs") == 90.0
    assert db.one("SELECT t.at = r.wait_until FROM @schema@.timers t JOIN @schema@.agent_runs r USING (run_id)")


def test_what_people_say(db):
    """resolve stands for all acts of people: check_people is one."""
    got = held(db)
    db.commit(item(got, "a", intents=[intent(got, "s")]))
    [claimed] = db.dispatch("d", f"default/{got.run_id}/s/1")
    db.not_answered("record_unknown", of_claim(claimed, "d"))

    def resolve(who="w", why="y", remote="r", evidence='{"seen": "line 7"}'):
        return db.call("resolve", p_operation_ids=([claimed.operation_id], "text[]"), p_revisions=([2], "bigint[]"),
                       p_verdict=(["succeeded"], "text[]"), p_who=([who], "text[]"), p_why=([why], "text[]"),
                       p_remote_ids=([remote], "text[]"), p_results=([None], "jsonb[]"), p_evidence=([evidence], "jsonb[]"))
    refused(lambda: resolve(who="w" * 201), "resolve: who is longer than 200 characters")
    refused(lambda: resolve(why="y" * 1001), "why is longer than 1000 characters")
    refused(lambda: resolve(remote="r" * 1001), "remote_id is longer than 1000 characters")
    for nothing in (None, "{}", "null"):
        refused(lambda: resolve(evidence=nothing), "resolve: evidence must be given")
    refused(lambda: db.sql("SELECT * FROM @iface@.gate_close(%s, 'why')", "w" * 201), "gate_close: who is longer")
    refused(lambda: db.sql("SELECT * FROM @iface@.gate_open('who', %s)", "y" * 1001), "gate_open: why is longer")
    assert resolve("w" * 200, "y" * 1000, "r" * 1000)[0].outcome == "resolved"


def test_what_remotes_say(db):
    got = held(db)
    db.commit(item(got, "a", intents=[intent(got, "s")]))
    [claimed] = db.dispatch("d", f"default/{got.run_id}/s/1")
    refused(lambda: db.answer(of_claim(claimed, "d", remote_id="r" * 1001)), "record_result: remote_id is longer")
    assert db.operation(claimed.operation_id).status == "dispatching"
    assert db.answer(of_claim(claimed, "d", remote_id="r" * 1000))[0].outcome == "recorded"


def test_declarations(db):
    db.sql("UPDATE @schema@.control SET max_body_bytes = 1000")
    large = {"x": "y" * 2000}

    def register(name="n", declaration=None, pod="p"):
        return db.call("register", p_kind=(["tool"], "text[]"), p_names=([name], "text[]"), p_digests=(["d"], "text[]"),
                       p_declarations=([psycopg.types.json.Jsonb(declaration or {})], "jsonb[]"), p_pod=(pod, "text"))
    refused(lambda: register(declaration=large), "register: a declaration is larger than 1000 bytes")
    refused(lambda: register(name="n" * 251), "register: name is longer than 250 characters")
    refused(lambda: register(pod="p" * 251), "register: name is longer than 250 characters")
    assert register("n" * 250)[0].outcome == "registered"
    got = held(db)
    [done] = db.commit(item(got, "a", intents=[intent(got, "s", declaration=large)]))
    assert done.outcome == "invalid" and "the declaration is larger than 1000 bytes" in done.detail
    [done] = db.commit(item(got, "a", intents=[intent(got, "s", tool="t" * 251)]))
    assert done.outcome == "invalid" and "250 characters" in done.detail


def test_a_sweep_has_a_ceiling(db):
    refused(lambda: db.sweep(limit=1001), "sweep: a limit of 1001 is outside 1 … 1000")
    db.sql("UPDATE @schema@.service_leases SET owner = NULL")
    refused(lambda: db.sweep(limit=0), "outside")
    db.sql("UPDATE @schema@.service_leases SET owner = NULL")
    assert db.sweep(limit=1000).outcome == "ok"


def test_invented_epochs_do_not_fill_the_table(db):
    """The first hundred are kept each by its own, what comes after them under one; none is lost, none of another run's."""
    got, other = held(db), held(db, task="u")
    for epoch in range(1000, 1250):
        db.renew({"run_id": got.run_id, "owner": "x", "epoch": epoch})
    for epoch in (1000, 1099, 1100):
        db.renew({"run_id": got.run_id, "owner": "x", "epoch": epoch})
    db.renew({"run_id": other.run_id, "owner": "x", "epoch": 7})
    rows = db.sql("SELECT run_id, epoch, refused FROM @schema@.refusals ORDER BY run_id, epoch")
    mine = {row.epoch: row.refused for row in rows if row.run_id == got.run_id}
    assert mine == {-1: 151} | {epoch: 1 + (epoch in (1000, 1099)) for epoch in range(1000, 1100)}
    assert [(row.epoch, row.refused) for row in rows if row.run_id == other.run_id] == [(7, 1)]


def test_an_owner_is_shown_without_its_token(db):
    """Owner, epoch and revision are all that a write shows: a refusal and a story name the pod alone."""
    token = str(uuid.uuid4())
    got = held(db, f"pod/1/{token}")
    db.commit(item(got, f"pod/1/{token}", intents=[intent(got, "s")]))
    [claimed] = db.dispatch(f"pod/1/{token}", f"default/{got.run_id}/s/1")
    [done] = db.commit(item(got, "stranger"))
    assert (done.outcome, done.current_owner) == ("lease_lost", "pod/1")
    assert db.one("SELECT @schema@.pod_of(%s)", f"pod/1/{token}/{uuid.uuid4()}") == "pod/1" # a claim's
    db.renew(lease(got, f"pod/2/{token}"))
    told = [str(db.one("SELECT story FROM @iface@.story('default', 't', NULL)")),
            str(db.one("SELECT story FROM @iface@.operation_story(%s)", claimed.operation_id))]
    for story in told:
        assert "pod/1" in story and token not in story, story


def large(megabytes):
    """A body of that many bytes; what is stored of it is small."""
    return f"jsonb_build_object('x', repeat('y', ({megabytes} * 1000000)::integer))"


def results(db, got):
    operations = [intent(got, f"s{n}") for n in range(60)]
    assert db.commit(item(got, "a", intents=operations, release=True))[0].outcome == "ok"
    db.sql(f"UPDATE @schema@.tool_operations SET result = {large(1.7)} WHERE run_id = %s", got.run_id)


def earlier(db, got):
    assert db.commit(item(got, "a", finish="failed"))[0].outcome == "ok"
    db.sql(f"UPDATE @schema@.run_data SET output = {large(101)} WHERE run_id = %s", got.run_id)
    assert db.retry(task="t")[0].outcome == "created"


@pytest.mark.full_except("results")
@pytest.mark.parametrize("grow", [results, earlier])
def test_a_run_whose_context_is_too_large_fails_alone(db, grow):
    """PostgreSQL cannot make that answer: the run would be in the way of all others, for ever."""
    grow(db, held(db))
    db.submit(task="neighbour")
    rows = {row.task_id or "t": row.outcome for row in db.claim("b")}
    assert rows == {"t": "context_too_large", "neighbour": "acquired"}
    last = db.one("SELECT r.status, d.failure FROM @schema@.agent_runs r JOIN @schema@.run_data d USING (run_id) "
                  "WHERE task_id = 't' ORDER BY r.created_at DESC LIMIT 1")
    assert (last.status, last.failure["reason"]) == ("failed", "context_too_large")


@pytest.mark.full
def test_what_one_call_gives_out_is_bounded_by_bytes(db):
    """In the order of the queue, and what did not fit is for the next call."""
    made = [db.submit(task=f"t{n}")[0].run_id for n in range(7)]
    db.sql(f"UPDATE @schema@.run_data SET input = {large(20)}")
    assert [row.run_id for row in db.claim("a")] == made[:2]
    assert [(row.run_id, row.outcome) for row in db.acquire("b", *made[2:6])] == list(
        zip(made[2:6], ["acquired", "acquired", "busy", "busy"]))
    assert [row.run_id for row in db.claim("a", 1)] == made[4:5]
    assert [row.run_id for row in db.claim("a")] == made[5:]
    assert db.claim("a") == []
