"""An operator cancels, retries and rolls back nested sagas while they execute on two pods, one of which keeps dying."""

import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.programs.histories import FIRST_SEED, TASKS, History, describe
from tests.sdk.programs.operators import BUSY, STATE, on_pod
from tests.sdk.programs.recovery import deploy, log_of, nodes, step

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

RETRY = "retry --allow-succeeded"
COMMANDS = ["cancel", "cancel --rollback", "rollback", RETRY, RETRY]
UNFINISHED = """
    SELECT (@schema@.rollback_report(run_id) -> 'waiting')::text FROM @schema@.rollbacks WHERE ended_at IS NULL
    UNION ALL
    SELECT 'lease of ' || owner FROM @schema@.worker_leases WHERE owner IS NOT NULL AND expires_at > now()"""


def operate(pod, history, first):
    rng = history.rng
    if first:
        pod.ask(history.case, "start", rng.choice(TASKS))
    for command in [RETRY] * (not first) + rng.choices(COMMANDS, k=rng.randint(0, 3)):
        time.sleep(rng.random() / 4)
        pod.cli(*command.split(), history.case, "--reason", "test")


def decide(pod, case):
    """Answers truthfully whatever waits for an operator. Returns whether there was anything."""
    decisions = pod.decisions(case)
    for kind, path in decisions:
        verb = "approve"
        if kind == "unknown":
            executed = {line["key"] for line in log_of(pod.folder, case) if line["fault"] != "rejected"}
            unknown = {o.operation_id for p, o in pod.family(case) if (p + o.step_id, o.status) == (path, "unknown")}
            verb = "resolve" if unknown & executed else "resolve_failed"
        if kind == "failed undo":  # it was never sent, and the rollback may be that of any task above it
            for above in {"", *(path[: at + 1] for at, letter in enumerate(path) if letter == "/")}:
                pod.ask(case, "resend", above)
        else:
            pod.ask(case, verb, path)
    return bool(decisions)


def settle(pod, histories):
    def is_settled():
        time.sleep(0.5)
        if not all(pod.db.sql(STATE, one.case) for one in histories) or not pod.is_idle():
            return False
        return not sum(decide(pod, one.case) for one in histories) and not pod.db.sql(UNFINISHED)

    try:
        wait_until(is_settled, 2 * PATIENCE, "all work has ended")
    except Exception as error:
        raise AssertionError(f"{error}: {pod.db.sql(BUSY)} {pod.db.sql(UNFINISHED)}") from None


def standing(log):
    """Returns the keys of the effects that stand, by name. A crash may repeat a step, and one undo covers that."""
    effects = {}
    for line in log:
        name, is_undo, _ = line["name"].partition(".")
        if name.startswith("reserve") and is_undo:
            effects.pop(name, None)
        elif name.startswith("reserve"):
            effects[name] = line["key"]
        elif is_undo:
            assert effects.pop(name, None), f"{line['name']} undoes nothing"
        elif line["fault"] != "rejected" and not name.startswith("step"):
            assert name not in effects, f"{name} stands twice"
            effects[name] = line["key"]
    return effects


def check(pod, history, rolled_back):
    log, state = log_of(pod.folder, history.case), pod.state(history.case)
    try:
        effects, names = standing(log), {line["key"]: line["name"] for line in log}
        assert state["status"] != "running"
        if rolled_back:
            assert state["rolled_back"] and all(name.startswith("mail") for name in effects)
        elif state["status"] == "succeeded" and not state["rolled_back"]:
            assert {names[key] for key in state["output"] if not names[key].startswith("step")} <= set(effects)
    except AssertionError as error:
        error.add_note(f"{history.case}: {describe(history.code)}\n{[(line['name'], line['fault']) for line in log]}")
        raise


def test_no_effect_is_doubled_or_orphaned(request, tmp_path):
    # A lease that a pod forgets to release outlasts the test's patience.
    rng, settings = random.Random(FIRST_SEED), {"pool.live_ms": 300, "lease.ttl_ms": 600_000}
    with on_pod(request, "python", tmp_path, settings) as pod, ThreadPoolExecutor(4) as threads:
        pod.cluster.start().await_events("pod.running", PATIENCE)
        histories = [History(FIRST_SEED + n, pod, portable=False) for n in range(24)]
        for history in histories:
            for node in (node for node in nodes(history.code) if node["op"] == "signal"):
                node |= step(f"step{next(history.numbers)}")
        for turn in range(4):
            for history in histories:
                faults = {name: fault for name, fault in history.faults().items() if "." not in name}
                deploy(tmp_path, history.case, history.code, faults)
            operators = [threads.submit(operate, pod, history, turn == 0) for history in histories]
            time.sleep(1 + 2 * rng.random())
            victim = rng.choice([one for one in pod.cluster.pods if one.alive() and not one.events("pod.signal")])
            victim.signal(rng.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGTERM]))
            pod.cluster.start().await_events("pod.running", PATIENCE)
            for operator in operators:
                operator.result()
            settle(pod, histories)
            for history in histories:
                check(pod, history, rolled_back=False)
        for history in histories:
            pod.ask(history.case, "rollback", "")
        settle(pod, histories)
        for history in histories:
            check(pod, history, rolled_back=True)
