"""strict mode on real servers: what a commit that nobody acknowledged is worth, and what an answer is."""
import concurrent.futures
import contextlib
import uuid

import pytest

from tests.integration.failover.standby_pair import (DISPATCH, RELAY, as_operator, be_strict, counts, gate_state, gated,
                                                     look_at, open_gate, pay_tools, published, started, strands, unacknowledged,
                                                     waiting_for_standby)
from tests.lib.replica import Standby
from tests.lib.stack import wait_until

from tests.sql.database import item

pytestmark = pytest.mark.timeout(300)


@pytest.mark.full
@pytest.mark.parametrize("there", (True, False))
def test_after_an_unacknowledged_commit_both_outcomes_are_real(pair, there):  # noqa: F811
    """The promoted server has the write if only its acknowledgement was lost, and has it not if the wire was cut. The same
    commit_id asked again hears the same in both cases, and it has happened once."""
    be_strict(pair)
    held = pair.run_of("held")
    if there:
        pair.link.deafen()
    else:
        pair.link.cut()
    write = item(held, "test/1", checkpoint={"n": 2}, events=[("note", {})], commit_id=uuid.uuid4())
    with unacknowledged(pair, write):
        if there:
            wait_until(lambda: pair.standby.psql("SELECT revision FROM holdfast.agent_runs", pair.database)
                       == str(held.revision + 1), 60, "the standby has it")
    pair.standby.promote()
    db = look_at(pair, pair.standby)
    assert db.run(held.run_id).revision == held.revision + there
    [again] = db.commit(write)
    assert (again.outcome, again.revision) == ("ok", held.revision + 1)
    assert db.run(held.run_id).revision == held.revision + 1
    assert db.events(held.run_id).count("note") == 1


@pytest.mark.full
def test_an_answer_given_again_is_as_durable_as_the_first(pair):  # noqa: F811
    """What was committed while nobody waited for the standby can be read, and may still be lost. Whoever asks for it again has
    no answer before the standby has it."""
    be_strict(pair)
    db = pair.db
    held = pair.run_of("held")
    [one] = pair.register(pair.run_of("parked"), ["a"])
    [free], _ = db.submit(task="free"), db.submit(task="free too")
    write = item(held, "test/1", checkpoint={"n": 2}, commit_id=uuid.uuid4())
    tokens, run, nobody = [uuid.uuid4() for _ in range(3)], uuid.uuid4(), uuid.uuid4()

    def record(name):
        return {"task": name, "key": f"kafka:c/t/0/{name}/1", "source": f"t/0/{name}/1"}
    calls = {
        "commit": lambda to: to.commit(write),
        "acquire": lambda to: to.acquire("test/2", free.run_id, token=tokens[0]),
        "claim": lambda to: to.claim("test/2", token=tokens[1]),
        "claim_operations": lambda to: to.dispatch("test/2", one, token=tokens[2]),
        "submit": lambda to: to.submit(run_id=run, **record("new")),
        "submit, refused": lambda to: to.submit(reject={"detail": "not a task"}, **record("bad")),
        "cancel of a task that nobody knows": lambda to: to.cancel(**record("no task")),
        "cancel of a run that nobody knows": lambda to: to.cancel(run_id=nobody, **record("no run")),
        "retry of a task that nobody knows": lambda to: to.retry(**record("no task to retry")),
    }
    pair.standby.pause()
    db.begin()
    first = {name: ask(db)[0] for name, ask in calls.items()}
    db.sql("SET LOCAL synchronous_commit = 'local'")
    db.end()

    def ask_again(ask):
        with contextlib.closing(db.another()) as fresh:
            return ask(fresh)[0]

    with concurrent.futures.ThreadPoolExecutor(len(calls)) as threads:
        again = {name: threads.submit(ask_again, ask) for name, ask in calls.items()}
        try:
            wait_until(lambda: waiting_for_standby(pair) == len(calls) or any(one.done() for one in again.values()), 60,
                       "each waits for the standby, or has its answer")
            early = [name for name, one in again.items() if one.done()]
        finally:
            pair.standby.resume()
    assert early == [], "answered, and the standby has not got it"
    again = {name: one.result() for name, one in again.items()}
    for name, answer in again.items():
        if name in ("commit", "acquire", "claim", "claim_operations"):
            assert (answer.outcome, answer.revision) == (first[name].outcome, first[name].revision)
        else:
            assert (answer.outcome, answer.first_outcome) == ("duplicate", first[name].outcome)


def test_a_synchronous_promotion_loses_nothing(pair):  # noqa: F811
    """strict. What was acknowledged is there; what was not acknowledged is there or not, and the same commit_id tells."""
    remote = pair.remote()
    db = pair.db
    be_strict(pair)
    got = pair.run_of("t")
    [one] = pair.register(got, ["a"])
    held = pair.run_of("held")
    pod = pair.pod("[failover]\nmode = strict\n" + DISPATCH, pay_tools(remote))
    pair.await_status(one, "succeeded")
    epochs = {run.run_id: run.epoch for run in db.sql("SELECT run_id, epoch FROM holdfast.worker_leases")}
    relay = pair.pod("[failover]\nmode = strict\n" + RELAY, name="relay")
    published(pair, 3)
    relay.stop()

    pair.link.cut()
    write = item(held, "test/1", checkpoint={"n": 2}) | {"commit_id": uuid.uuid4(), "digest": "d2"}
    with unacknowledged(pair, write):
        pass
    pair.standby.promote()
    db = look_at(pair, pair.standby)
    db.sql("SET synchronous_commit = 'local'")  # there is no standby yet to wait for

    assert counts(pair, one) == ("succeeded", 1, 0), "acknowledged, and there"
    assert gate_state(pair) == "other_timeline"
    assert gated(db, held.run_id) == {"gate_closed"}
    assert db.run(held.run_id).revision == held.revision, "not acknowledged, and not there"
    [again] = db.commit(write)
    assert (again.outcome, again.revision) == ("ok", held.revision + 1), "asked again: it happened once"
    # Not opened while the declared mode does not hold here; then by a new standby of this server.
    db.sql("ALTER SYSTEM SET synchronous_standby_names = ''")
    db.sql("SELECT pg_reload_conf()")
    wait_until(lambda: db.one("SHOW synchronous_standby_names") == "", 60, "the configuration is read")
    assert (open_gate(pair).outcome, gate_state(pair)) == ("not_allowed", "other_timeline")
    third = started(pair, Standby(pair.standby))
    db.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
    db.sql("SELECT pg_reload_conf()")
    db = look_at(pair, pair.standby)
    third.caught_up()
    wait_until(lambda: db.one("SHOW synchronous_standby_names") == "*", 60, "the configuration is read")
    # Nothing can have been lost, and Kafka knows of nothing that is: the audit opens the gate by itself.
    for flags, gate in ((["--keep-closed"], "closed"), ([], "open")):
        code, [*found, end] = as_operator(pair, "failover", "audit", *flags)
        assert (code, end["runs"], end["forks"], end["orphans"], end["gate"]) == (0, 2, 0, 0, gate), found
    assert gate_state(pair) == "open"
    assert {r.run_id: r.epoch for r in db.sql("SELECT run_id, epoch FROM holdfast.worker_leases")} == epochs
    assert db.renew({"run_id": held.run_id, "owner": "test/1", "epoch": held.epoch})[0].outcome == "renewed"
    assert remote.ledger()["by_key"] == {one: 1} and strands(pair) == []
    pod.stop()

    # Where Kafka has heard more of a run than this server it leaves that to a person.
    run = db.run(held.run_id)
    db.sql("SELECT FROM holdfast_v1.gate_close('test', 'once more')")
    pair.produce("results", "held", {
        "event_id": str(uuid.uuid4()), "type": "note", "tenant_id": "default", "task_id": "held", "run_id": str(held.run_id),
        "epoch": run.epoch, "revision": run.revision + 1, "timeline": 2, "time": "2026-01-01T00:00:00Z"})
    code, [*found, end] = as_operator(pair, "failover", "audit")
    assert [(f["run_id"], f["verdict"]) for f in found if "run_id" in f] == [(str(held.run_id), "behind")]
    assert (code, end["forks"], end["gate"], gate_state(pair)) == (1, 1, "closed", "once more")
    answer = open_gate(pair)
    assert (answer.outcome, answer.epochs_raised, answer.operations_doubted) == ("ok", 0, 0), "a person may"
