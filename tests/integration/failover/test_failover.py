"""Promotion, restore and the old primary, on real servers: a primary, a standby, a wire between them that can be cut, the
outbox of a pod that knows both servers, Kafka, and a remote whose ledger is the judge (experiment H)."""
import json

import psycopg
import pytest

from tests.lib.replica import Copy, dump
from tests.lib.stack import HOST, Postgres, wait_until

from tests.sql.database import Database, intent, item
from tests.integration.failover.standby_pair import (DISPATCH, RELAY, as_operator, be_strict, counts, dsn_of, fail_over,
                                                     gate_state, gated, kinds, look_at, lose_writes, open_gate, pay_tools,
                                                     published, started, strands, unpublished, visits, waiting_for_standby)

pytestmark = pytest.mark.timeout(300)
KEY = {"capability": "idempotency_key", "declaration": {"capability": "idempotency_key", "retention_ms": 3600000}}
JUMP = 1_000_000


@pytest.mark.full
def test_an_acknowledged_commit_is_lost_and_what_it_did_is_not_forgotten(pair):
    """async. The remote acted for operations that the promoted server calls prepared. Not one acts twice, not one is called
    cancelled, and the marks that remotes keep per run stay valid."""
    remote = pair.remote()
    old = {name: pair.run_of(name) for name in ("cancelled", "none", "key", "untouched")}
    ids = {name: pair.register(got, ["a"], **(KEY | {"tool": "idem"} if name == "key" else {})) [0]
           for name, got in old.items() if name != "untouched"}
    lose_writes(pair)
    gone = pair.run_of("gone")  # acknowledged, and nowhere
    pod = pair.pod(DISPATCH, pay_tools(remote))
    for name in ids:
        pair.await_status(ids[name], "succeeded")
    assert pair.db.run(old["none"].run_id).woke_reason == "operations"
    sent = {e["key"]: int(e["headers"]["holdfast-epoch"]) for e in remote.ledger()["executions"]}
    # One run goes on, under its next epoch, and the remote hears of that.
    [later] = pair.register(pair.db.acquire("next/1", old["key"].run_id)[0], ["b"], owner="next/1", **(KEY | {"tool": "idem"}))
    pair.await_status(later, "succeeded")
    executed = {one: 1 for one in (*ids.values(), later)}
    known = remote.ledger()
    assert known["by_key"] == executed and known["epochs"][str(old["key"].run_id)] > sent[ids["key"]]

    db = fail_over(pair)
    assert gate_state(pair) == "other_timeline"
    assert db.sql("SELECT * FROM holdfast.agent_runs WHERE run_id = %s", gone.run_id) == []
    assert {counts(pair, one) for one in ids.values()} == {("prepared", 0, 0)}, "what was acknowledged is lost"
    wait_until(lambda: pod.events("dispatch.gate_closed"), 60, "the pod has found the promoted server, and its gate closed")

    # Closed: what is refused and what goes on.
    assert gated(db, old["untouched"].run_id) == {"gate_closed"}
    held = old["untouched"]
    lease = {"run_id": held.run_id, "owner": "test/1", "epoch": held.epoch}
    assert db.renew(lease)[0].outcome == "renewed"
    assert db.commit(item(held, "test/1", checkpoint={"n": 1}))[0].outcome == "ok"
    assert db.submit(task="new")[0].outcome == "created"
    assert db.cancel(task="cancelled")[0].outcome == "cancelled"
    # The remote has executed it. Not sent, says this ledger, and would have said cancelled.
    assert counts(pair, ids["cancelled"]) == ("unknown", 1, 0)
    assert kinds(pair, ids["cancelled"]) == ["lost_history"]

    answer = open_gate(pair)
    assert answer.outcome == "ok" and answer.epochs_raised == 4 and answer.operations_doubted == 3, answer
    # Of the tool that can be sent again under its key the answer is had once more; of the other nobody knows.
    pair.await_status(ids["key"], "succeeded")
    assert counts(pair, ids["none"]) == ("unknown", 1, 0)
    assert counts(pair, ids["cancelled"]) == ("unknown", 2, 0)
    asked = remote.ledger()
    assert asked["by_key"] == executed, "no effect twice"
    # Epochs: whoever held a lease has lost it, and a remote that refuses a lower epoch than it has seen refuses nothing.
    assert asked["requests"] == known["requests"] + 1
    assert asked["behind"] == 0 and asked["epochs"][str(old["key"].run_id)] > JUMP
    assert db.commit(item(held, "test/1", revision=held.revision + 1))[0].outcome == "lease_lost"
    assert db.run(held.run_id).epoch == held.epoch + JUMP
    [taken] = db.acquire("next/1", old["key"].run_id)
    assert taken.outcome == "acquired" and taken.epoch > JUMP + sent[ids["key"]]
    log = db.one("SELECT detail FROM holdfast.gate_log ORDER BY log_id DESC LIMIT 1")
    assert (log["known_timeline"], log["timeline"], log["epochs_raised"], log["operations_doubted"]) == (1, 2, 4, 3)
    # A person who knows settles what is left: with evidence, and not by guessing.
    for name in ("none", "cancelled"):
        [done] = db.call("converge", p_operation_ids=([ids[name]], "text[]"), p_attempts=([None], "integer[]"),
                         p_owners=([None], "text[]"), p_digests=([db.operation(ids[name]).request_digest], "text[]"),
                         p_verdicts=(["succeeded"], "text[]"), p_remote_ids=(["remote-1"], "text[]"),
                         p_results=([psycopg.types.json.Jsonb({})], "jsonb[]"),
                         p_evidence=([psycopg.types.json.Jsonb({})], "jsonb[]"), p_by=(["ann"], "text[]"))
        assert (done.outcome, done.status) == ("settled", "succeeded")
    assert strands(pair) == []
    pod.stop()


@pytest.mark.full
def test_a_claim_of_the_lost_history_says_nothing_about_this_one(pair):
    """Its record comes to the promoted server: the claim is not known there, and the operation is what it was."""
    remote = pair.remote()
    [one] = pair.register(pair.run_of("t"), ["a"])
    remote.script("/pay", "hang")
    lose_writes(pair)
    pod = pair.pod(DISPATCH, pay_tools(remote))
    wait_until(lambda: remote.ledger()["executions"], 60, "the remote has executed")
    db = fail_over(pair)
    remote.release()
    refused = wait_until(lambda: pod.events("dispatch.record_refused"), 60, "the answer was recorded nowhere")
    assert refused[0]["outcome"] == "missing"
    assert counts(pair, one) == ("prepared", 0, 0)
    [kept] = [e for e in pair.evidence(one) if e.kind == "unmatched"]
    assert kept.detail["verdict"] == "succeeded", "the answer is evidence all the same"
    assert open_gate(pair).operations_doubted == 1
    assert counts(pair, one) == ("unknown", 1, 0)
    assert remote.executions(one) == 1 and gate_state(pair) == "open"
    assert db.run(pair.db.operation(one).run_id).epoch >= JUMP
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("section", ("[failover]\nmode = strict\n", ""), ids=("declared", "undeclared"))
def test_nothing_is_published_that_the_standby_has_not_got(pair, section):
    """strict, whether the pod's configuration says so or only the installation. The relay can read what was committed without
    waiting for the standby. It publishes it after the standby has it, and once."""
    be_strict(pair)
    pair.run_of("before")
    relay = pair.pod(section + RELAY)
    first = published(pair, 1)
    ends = pair.written("results")
    pair.db.sql("SET synchronous_commit = 'local'")
    pair.db.begin()
    assert pair.db.cancel(task="before")[0].outcome == "cancelled"
    # Without the standby the relay cannot renew its shards, and reads nothing once they have run out.
    pair.db.sql("UPDATE holdfast.service_leases SET expires_at = clock_timestamp() + interval '1 hour'")
    pair.standby.pause()
    pair.db.end()
    ahead = unpublished(pair)
    wait_until(lambda: waiting_for_standby(pair, "barrier") or pair.written("results") != ends, 60, "the relay has read it")
    assert pair.written("results") == ends, "published before the standby has it"
    assert unpublished(pair) == ahead != set()
    pair.standby.resume()
    assert sorted(published(pair, len(first) + len(ahead))) == sorted([*first, *ahead])
    relay.stop()


@pytest.mark.full
def test_what_was_published_before_a_promotion_is_not_published_again(pair):
    """async. That events were deleted is lost, and the promoted server has them still. Kafka remembers them, beyond its last
    batch."""
    for number in range(5):  # on two shards: one has several batches
        pair.run_of(f"t{number}")
    waiting = unpublished(pair)
    lose_writes(pair)
    relay = pair.pod(RELAY + "batch = 1\n", name="relay")
    assert set(published(pair, len(waiting))) == waiting
    relay.kill()
    fail_over(pair)
    assert unpublished(pair) == waiting, "to be published, says this server"
    assert open_gate(pair).outcome == "ok"
    pair.run_of("after")
    everything = unpublished(pair)
    assert everything > waiting
    relay = pair.pod(RELAY, name="relay-again")
    assert sorted(published(pair, len(everything))) == sorted(everything), "each once"
    relay.stop()


@pytest.mark.full
def test_who_opens_the_gate_says_what_was_lost(pair):
    """async. --nothing-lost: what is prepared was not sent. --restored: it may have been, though the server looks as ever."""
    got = pair.run_of("t")
    [one] = pair.register(got, ["a"])
    pair.standby.caught_up()
    fail_over(pair)

    def gate_open(*flags):
        code, [answer] = as_operator(pair, "gate", "open", "--reason", "looked at it", *flags)
        return code, answer["outcome"], answer["epochs_raised"], answer["operations_doubted"]
    assert gate_open() == (1, "not_allowed", 0, 0), "claims may have been lost"
    assert gate_open("--nothing-lost") == (0, "ok", 0, 0)
    assert counts(pair, one) == ("prepared", 0, 0)
    assert gate_open() == (0, "ok", 0, 0), "and now it is open"
    assert gate_open("--restored") == (1, "not_allowed", 0, 0) and gate_state(pair) != "open"
    assert gate_open("--restored", "--pods-ended") == (0, "ok", 1, 1)
    assert counts(pair, one) == ("unknown", 1, 0) and gate_state(pair) == "open"


@pytest.mark.full
def test_the_old_primary_comes_back_and_is_refused(pair):
    """Nobody fenced it. A pod that has seen the promoted server does not talk to it; one that knows only the old one hears
    from Kafka that there is a later timeline: nothing is published, and the gate is closed."""
    remote = pair.remote()
    pair.run_of("before")
    pair.standby.caught_up()
    fail_over(pair)
    assert open_gate(pair).outcome == "ok"
    relay = pair.pod(RELAY, name="relay")
    pair.run_of("after")
    wait_until(lambda: pair.db.one("SELECT count(*) FROM holdfast.outbox_events") == 0, 60, "all events are published")
    before = len(pair.read("results", 2, settle=True))
    pod = pair.pod(DISPATCH, pay_tools(remote), name="dispatch")
    wait_until(lambda: pod.health()["ledger_connected"], 60, "the pod has seen the promoted server")

    pair.standby.pause()
    met = visits(pair.primary)
    pair.primary.start()  # the old one, as it was
    old = Database(pair.primary.url(pair.database))
    [lost] = old.submit(task="to the old one")
    [got] = old.acquire("test/1", lost.run_id)
    one = pair_intent(old, got)
    # Seen timeline 2: the only server that answers is a lost connection to it, however often it is tried.
    wait_until(lambda: visits(pair.primary) >= met + 5, 60, "the pod has tried the old primary")
    wait_until(lambda: not pod.health()["ledger_connected"], 60, "and talks to it no further")
    assert old.operation(one).status == "prepared"

    # Seen nothing: Kafka remembers.
    pair.pod_dsn = dsn_of(pair, pair.primary)
    relay.kill()
    fresh = pair.pod(RELAY, name="fresh")
    wait_until(lambda: "later timeline" in (old.one("SELECT reason FROM holdfast_v1.gate_status()") or ""), 60,
               "a relay of the old primary closes its gate")
    assert fresh.await_events("relay.gate_closed") and not old.one("SELECT open FROM holdfast_v1.gate_status()")
    assert gated(old, lost.run_id) == {"gate_closed"}
    assert old.one("SELECT holdfast.history_in_doubt()"), "what is not sent here may have been sent there"
    assert old.one("SELECT count(*) FROM holdfast.outbox_events") > 0
    assert old.operation(one).status == "prepared" and remote.ledger()["executions"] == []
    assert old.cancel(task="to the old one")[0].outcome == "cancelled"
    assert old.operation(one).status == "unknown"
    old.close()
    fresh.kill()
    pod.kill()
    pair.primary.kill()
    pair.standby.resume()
    assert len(pair.read("results", before, settle=True)) == before, "the old primary has published nothing"


def pair_intent(db, got):
    one = intent(got, "a", tool="pay", body={"step": "a"})
    [done] = db.commit(item(got, "test/1", intents=[one], wait_mode="all", waits=[one["operation_id"]], release=True))
    assert done.outcome == "ok", done
    return one["operation_id"]


@pytest.mark.full
def test_a_restore_from_an_older_base_backup(pair):
    """The same system, the same timeline, and a past: only Kafka knows. The gate is closed for it, what the backup calls not
    sent is in doubt, and what was published is not published again."""
    remote = pair.remote()
    got = pair.run_of("t")
    [one] = pair.register(got, ["a"])
    first = pair.run_of("first")
    relay = pair.pod(RELAY, name="relay")
    wait_until(lambda: pair.db.one("SELECT count(*) FROM holdfast.outbox_events") == 0, 60, "all events are published")
    relay.stop()
    pair.run_of("second")  # its event is in the backup, and is published afterwards
    backup = Copy(pair.primary)
    backup.prepare()

    pod = pair.pod(RELAY.replace("enabled = false", "enabled = true\ninterval_ms = 50"), pay_tools(remote), name="pod")
    pair.await_status(one, "succeeded")
    wait_until(lambda: pair.db.one("SELECT count(*) FROM holdfast.outbox_events") == 0, 60, "all events are published")
    events = {json.loads(r.value())["event_id"] for r in pair.read("results", 3, settle=True)}
    pod.stop()
    pair.primary.kill()
    pair.standby.kill()

    started(pair, backup)
    db = look_at(pair, backup)
    assert counts(pair, one) == ("prepared", 0, 0), "the past"
    assert db.one("SELECT count(*) FROM holdfast.outbox_events") > 0
    pair.pod_dsn = dsn_of(pair, backup)
    relay = pair.pod(RELAY, name="relay-again")
    wait_until(lambda: relay.events("relay.gate_closed"), 60, "the relay has found that Kafka remembers more")
    wait_until(lambda: "later position" in gate_state(pair), 60, "the gate is closed for it")
    assert gated(db, first.run_id) == {"gate_closed"}
    assert db.one("SELECT holdfast.history_in_doubt()")

    answer = open_gate(pair)
    assert answer.outcome == "ok" and answer.operations_doubted == 1 and answer.epochs_raised == 3, answer
    assert counts(pair, one) == ("unknown", 1, 0) and remote.executions(one) == 1

    def recovered():  # each shard closes the gate once, for what it finds
        if gate_state(pair) != "open":
            assert "later position" in gate_state(pair)
            assert open_gate(pair).outcome == "ok"
        return db.one("SELECT count(*) FROM holdfast.outbox_events") == 0
    wait_until(recovered, 90, "the recovery start is over")
    records = [json.loads(r.value())["event_id"] for r in pair.read("results", len(events), settle=True)]
    assert len(records) == len(set(records)) and set(records) >= events, "no event twice"
    pod = pair.pod(DISPATCH, pay_tools(remote), name="pod-again")
    [late] = pair.register(pair.run_of("later"), ["b"])
    pair.await_status(late, "succeeded")
    assert counts(pair, one)[0] == "unknown" and remote.executions(one) == 1, "not sent again"
    assert strands(pair) == []
    pod.stop()
    relay.stop()


@pytest.mark.full
def test_another_system_is_refused_until_a_person_has_confirmed_it(pair):
    """A dump was restored on a new server, and the pods' address leads there. It calls prepared what was sent since. A pod that
    knows the old system does not work with this one, whatever there is to do, until it is started again; one that knows none
    meets a closed gate."""
    remote = pair.remote()
    [one] = pair.register(pair.run_of("t"), ["a"])
    backup = dump(pair.primary, pair.database)
    pair.pod_dsn = f"postgresql://pod@{HOST}:{pair.link.port}/{pair.database}"
    pod = pair.pod(DISPATCH, pay_tools(remote), name="old")
    pair.await_status(one, "succeeded")

    other = started(pair, Postgres(settings={"log_connections": "on"}))
    other.psql(backup)
    pair.standby.kill()
    pair.primary.kill()
    pair.link.target = other.port
    db = look_at(pair, other)
    assert (counts(pair, one), gate_state(pair)) == (("prepared", 0, 0), "other_system")
    fresh = pair.pod(DISPATCH, pay_tools(remote), name="fresh")
    fresh.await_events("dispatch.gate_closed")
    fresh.stop()
    assert counts(pair, one) == ("prepared", 0, 0)

    answer = open_gate(pair)
    assert (answer.outcome, answer.operations_doubted, gate_state(pair)) == ("ok", 1, "open")
    [late] = pair.register(pair.run_of("later"), ["b"])
    met = visits(other)
    wait_until(lambda: visits(other) >= met + 3 or remote.executions(late), 60, "the pod has tried this server")
    assert (counts(pair, late), remote.executions(late)) == (("prepared", 0, 0), 0), "whose gate is open"
    assert not pod.health()["ledger_connected"]
    assert [e for e in pod.events() if e.get("outcome") == "other_system"], "it says why"
    pod.stop()
    pod = pair.pod(DISPATCH, pay_tools(remote), name="old")
    pair.await_status(late, "succeeded")
    assert counts(pair, one) == ("unknown", 1, 0) and remote.executions(one) == 1, "not sent again"
    pod.stop()


@pytest.mark.full
def test_the_audit_puts_an_orphan_effect_into_the_ledger(pair):
    """async. The very registration is lost; Kafka holds the claim. The run waits until somebody has settled the effect, and
    meets it when it plans the same again: one effect."""
    remote = pair.remote()
    got = pair.run_of("t")
    other = pair.run_of("other")
    lose_writes(pair)
    [one] = pair.register(got, ["a"])
    pod = pair.pod(DISPATCH, pay_tools(remote))
    pair.hint(one)
    pair.await_status(one, "succeeded")
    db = fail_over(pair)
    assert db.sql("SELECT * FROM holdfast.tool_operations") == []
    code, [gate] = as_operator(pair, "gate", "status")
    assert code == 1 and gate["reason"] == "other_timeline" and gate["sendable_until"] is not None
    code, [closed] = as_operator(pair, "gate", "close", "--reason", "failover")
    assert code == 0 and closed["sendable_until"] is not None, "lost claims can send for a while, and nobody knows them"

    code, [*found, end] = as_operator(pair, "failover", "audit", "--dry-run")
    assert code == 1 and [(f["operation_id"], f["verdict"], f["attempt_in_kafka"]) for f in found if "operation_id" in f] == [
        (one, "orphan", 1)]
    assert (end["orphans"], end["adopted"], end["gate"]) == (1, 0, "closed")
    assert db.sql("SELECT * FROM holdfast.tool_operations") == []
    lease = {"run_id": other.run_id, "owner": "gone/1", "epoch": other.epoch + 1}
    assert db.commit(item(other, "gone/1", checkpoint={}) | {"epoch": lease["epoch"]})[0].outcome == "lease_lost"
    code, [*found, end] = as_operator(pair, "failover", "audit")
    assert code == 1 and (end["orphans"], end["adopted"], end["pods"]) == (1, 1, 2)
    pods = [(f["pod"], f["leases"], f["refused"]) for f in found if "pod" in f]
    assert pods == [("gone", 0, 1), ("test", 1, 0)], "its lease on the run that waits was taken"
    assert counts(pair, one) == ("unknown", 1, 0) and kinds(pair, one) == ["lost_history"]
    code, [*_, end] = as_operator(pair, "failover", "audit")
    assert (end["orphans"], end["adopted"]) == (0, 0), "asked again: it is there"

    code, [refused] = as_operator(pair, "gate", "open", "--reason", "audited")
    assert code == 1 and refused["outcome"] == "not_allowed", "its pod lives, and may send"
    pod.stop()
    code, [opened] = as_operator(pair, "gate", "open", "--reason", "audited", "--pods-ended")
    assert code == 0 and opened["operations_doubted"] == 1
    db.sql("UPDATE holdfast.worker_leases SET expires_at = clock_timestamp() WHERE run_id = %s", other.run_id)
    assert db.acquire("next/1", other.run_id)[0].outcome == "acquired", "other runs go on"
    assert db.acquire("next/1", got.run_id)[0].outcome == "not_ready", "this one waits for its effect"
    [done] = db.call("converge", p_operation_ids=([one], "text[]"), p_attempts=([None], "integer[]"),
                     p_owners=([None], "text[]"), p_digests=([db.operation(one).request_digest], "text[]"),
                     p_verdicts=(["succeeded"], "text[]"), p_remote_ids=(["remote-1"], "text[]"),
                     p_results=([psycopg.types.json.Jsonb({})], "jsonb[]"),
                     p_evidence=([psycopg.types.json.Jsonb({})], "jsonb[]"), p_by=(["ann"], "text[]"))
    assert (done.outcome, done.woke) == ("settled", True)
    [again] = db.acquire("next/1", got.run_id)
    assert again.outcome == "acquired" and again.epoch > JUMP
    assert pair.register(again, ["a"], owner="next/1") == [one], "the same effect, met in the ledger"
    assert db.operation(one).status == "succeeded" and remote.executions(one) == 1
    assert strands(pair) == []
