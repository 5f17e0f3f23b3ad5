"""Several pods on one ledger: what they share they share, what one remote does is no other tool's business."""
import json
from collections import Counter

import pytest

from tests.lib.stack import wait_until
from tests.lib.tool_config import ONLY_DISPATCH, section

BY_SWEEP = "[dispatch]\ninterval_ms = 50\nretry_ms = 50\nretry_max_ms = 200"
QUERY = {"capability": "query", "state_succeeded": "found", "absent_is_final_after_ms": 300}


@pytest.fixture
def remote(house):
    return house.remote()


def doubtful(house, remote, count, tool, path, query_url, **members):
    """Operations in doubt that can be asked about, and the section of their tool."""
    remote.script(path, *["close_after"] * count)
    ids = house.register(house.run_of(tool), [f"s{n}" for n in range(count)], tool=tool, capability="query", declaration=QUERY)
    return ids, section(tool, remote.url + path, query_url=query_url, hold_on_failure="false", **QUERY | members)


def declare(house, name, **limits):
    """As a pod registers its tools."""
    house.db.call("register", p_kind=(["tool"], "text[]"), p_names=([name], "text[]"), p_digests=(["d"], "text[]"),
                  p_declarations=([json.dumps(limits)], "jsonb[]"), p_pod=("test", "text"))


@pytest.mark.full
def test_reconcilers_do_not_step_on_each_other(house, remote):
    ids, tool = doubtful(house, remote, 200, "pay", "/pay", remote.url + "/effects/{operation_id}")
    house.db.call("gate_close", p_by=("test", "text"), p_reason=("all begin at once", "text"))
    pods = [house.pod(ONLY_DISPATCH, BY_SWEEP, tool) for _ in range(3)]
    for pod in pods:
        wait_until(lambda pod=pod: pod.health()["gate_closed"], 60, "it waits")
    house.db.sql("UPDATE @schema@.control SET gate_closed = false")
    for operation in ids:
        house.await_status(operation, "succeeded", timeout=60)
    assert remote.ledger()["questions"] == 200, "each was asked about once"
    assert remote.ledger()["by_key"] == {operation: 1 for operation in ids}
    asked = house.db.sql("SELECT operation_id, kind, dispatch_owner FROM @schema@.operation_evidence "
                         "WHERE kind IN ('converged', 'fact', 'late', 'query')")
    assert len(asked) == 200 and {row.kind for row in asked} == {"converged"}
    assert len({row.dispatch_owner for row in asked}) > 1, "more than one pod asked"
    for pod in pods:
        pod.stop()


@pytest.mark.full
def test_a_slow_remote_starves_nobody(house, remote):
    """Neither its requests nor the questions to it take the places of another tool. What hangs does so to the end of the
    test: the remote would count a call that replaces one given up beside it."""
    patient = {"timeout_ms": 120000, "connect_timeout_ms": 60000}
    slow_ids, slow = doubtful(house, remote, 60, "slow", "/slow", remote.url + "/asked?fault=hang&of={operation_id}", **patient)
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, "[dispatch]\nmax_in_flight = 40\nbatch = 20\nclaim_ttl_ms = 240000", slow,
                    section("stuck", remote.url + "/stuck?fault=hang", max_in_flight=10, **patient),
                    section("quick", remote.url + "/quick"),
                    section("known", remote.url + "/known", query_url=remote.url + "/effects/{operation_id}",
                            hold_on_failure="false", **QUERY))
    wait_until(lambda: remote.ledger()["most_at_once"].get("/asked", 0) == 32, 60, "the questions hang, as many as one tool may have")
    stuck = house.register(house.run_of("t-stuck"), [f"s{n}" for n in range(50)], tool="stuck")
    wait_until(lambda: remote.ledger()["most_at_once"].get("/stuck", 0) == 10, 60, "the requests hang, as many as declared")
    quick = house.register(house.run_of("t-quick"), [f"s{n}" for n in range(100)], tool="quick")
    known, _ = doubtful(house, remote, 20, "known", "/known", "")
    for operation in quick + known:
        house.await_status(operation, "succeeded")
    assert {house.db.operation(one).status for one in slow_ids} == {"unknown"}
    assert {house.db.operation(one).status for one in stuck} <= {"dispatching", "prepared", "unknown"}
    pod.kill()


def test_a_limit_holds_over_all_pods(house, remote):
    declare(house, "pay", max_in_flight_total=4)
    ids = house.register(house.run_of("t1"), [f"s{n}" for n in range(40)])
    tool = section("pay", remote.url + "/pay?fault=hang", timeout_ms=120000, max_in_flight=3)  # four calls need two pods
    pods = [house.pod(ONLY_DISPATCH, BY_SWEEP, "[dispatch]\nclaim_ttl_ms = 240000", tool) for _ in range(3)]
    wait_until(lambda: remote.ledger()["requests"] >= 4, 60, "the limit is reached")

    def all_done():
        remote.release()
        return remote.ledger()["requests"] == 40
    wait_until(all_done, 60, "all were carried")
    remote.release()
    for operation in ids:
        house.await_status(operation, "succeeded")
    assert remote.ledger()["most_at_once"]["/pay"] == 4, "no more than that over three pods"
    owners = house.db.sql("SELECT DISTINCT split_part(dispatch_owner, '/', 1) AS pod FROM @schema@.operation_evidence WHERE kind = 'claimed'")
    assert len(owners) > 1, "more than one pod carried them"
    for pod in pods:
        pod.stop()


@pytest.mark.full
def test_a_rate_holds_over_all_pods(house, remote):
    rate, burst = 20, 5
    declare(house, "pay", rate_per_s=rate, rate_burst=burst)
    ids = house.register(house.run_of("t1"), [f"s{n}" for n in range(60)])
    pods = [house.pod(ONLY_DISPATCH, BY_SWEEP, section("pay", remote.url + "/pay")) for _ in range(3)]
    for operation in ids:
        house.await_status(operation, "succeeded")
    at = [float(row.at) for row in house.db.sql("SELECT extract(epoch FROM at) AS at FROM @schema@.operation_evidence "
                                                "WHERE kind = 'claimed' ORDER BY at")]
    assert len(at) == 60
    for first in range(60): # by the database's clock, which fills the bucket: in no stretch of time more than it held
        for last in range(first, 60):
            assert last - first + 1 <= burst + rate * (at[last] - at[first]) + 1e-3, (first, last)
    for pod in pods:
        pod.stop()


# ---- intents carry no authority ----

def letters(house, count):
    """How many records were dead-lettered for which reason. A record that is delivered again, since a pod joined the group
    before its letter was acknowledged, has a second letter of the same place."""
    reasons = {}

    def all_there():
        for letter in house.read("dead-letters", count, settle=True):
            headers = dict(letter.headers())
            reasons[headers["original_partition"], headers["original_offset"]] = headers["reason"].decode()
        return len(reasons) >= count
    wait_until(all_there, 60, f"letters of {count} records")
    return Counter(reasons.values())


@pytest.mark.full
def test_replayed_forged_reordered_and_old_intents_are_harmless(house, remote):
    pods = [house.pod(ONLY_DISPATCH, "[dispatch]\ninterval_ms = 100\nretry_ms = 50", section("pay", remote.url + "/pay"),
                      section("other", remote.url + "/other")) for _ in range(2)]
    got = house.run_of("t1")
    [done] = house.register(got, ["a"])
    house.await_status(done, "succeeded")
    gone = house.run_of("t2")
    [old] = house.register(gone, ["a"])
    house.await_status(old, "succeeded")
    house.db.cancel(run_id=gone.run_id)
    good = house.db.operation(done)
    intent = {"operation_id": done, "run_id": str(good.run_id), "tool_name": "pay", "request_digest": good.request_digest}
    old_one = intent | {"operation_id": old, "run_id": str(gone.run_id)}
    for _ in range(50):
        house.produce("intents", intent["run_id"], intent)              # replayed
    for _ in range(10):
        house.produce("intents", old_one["run_id"], old_one)            # of an ended run
    forged = [intent | {"request_digest": "sha256:" + "0" * 64},        # another request, of what is settled, too
              intent | {"tool_name": "other"}, intent | {"run_id": str(gone.run_id)},
              intent | {"operation_id": done[:-1] + "2"}, intent | {"surprise": 1}]
    for one in forged:
        house.produce("intents", one["run_id"], one)
    # Before its operation is there: the hint is lost, not the operation.
    early = house.run_of("t3")
    name = f"default/{early.run_id}/a/1"
    house.produce("intents", str(early.run_id), intent | {"operation_id": name, "run_id": str(early.run_id)})
    assert letters(house, 6) == {"digest_mismatch": 1, "intent_conflict": 2, "missing": 2, "unknown_field": 1}
    assert house.register(early, ["a"]) == [name]
    house.await_status(name, "succeeded")
    assert remote.ledger()["by_key"] == {done: 1, old: 1, name: 1}, "one effect each, none of another tool"
    assert {house.db.operation(one).attempts for one in (done, old, name)} == {1}
    for pod in pods:
        pod.stop()
