"""What every SDK must do, against a real pod."""

import contextlib
import itertools
import json
import os
import signal
import time
import uuid
from pathlib import Path

import pytest

import holdfast
from tests.lib.stack import freeze, wait_until
from tests.sdk.cluster import PATIENCE, replace_worker, run, with_worker, worker_pid
from tests.sdk.languages import LANGUAGES, worker

pytestmark = pytest.mark.timeout(600)


class Case:
    def __init__(self, cluster, handler, flags=(), max_attempts=3, **input):
        self.cluster, self.client, self.id = cluster, cluster.client, f"{handler}-{uuid.uuid4().hex[:8]}"
        for name in flags:
            self.file(name).touch()
        self.submission = self.client.submit(handler, input, task_id=self.id, max_attempts=max_attempts)

    def file(self, name):
        return Path(self.cluster.folder, f"{self.id}.{name}")

    def notes(self):
        return self.file("notes").read_text().splitlines() if self.file("notes").exists() else []

    def await_note(self, text):
        wait_until(lambda: text in self.notes(), PATIENCE, f"the note {text}")

    def events(self, type, count=1):
        with contextlib.closing(self.client.events(task_id=self.id)) as events:
            return list(itertools.islice((event for event in events if event.type == type), count))

    def signal(self, name="go", payload=None):
        self.client.signal(self.id, name, payload)
        return self

    def retry(self, **options):
        self.submission = self.client.retry(self.id, **options)
        return self

    def result(self):
        return self.submission.result(PATIENCE)

    def failure(self):
        with pytest.raises(holdfast.TaskFailed) as raised:
            self.result()
        return raised.value.failure


@pytest.fixture(scope="module", params=LANGUAGES)
def cluster(new_site, request, tmp_path_factory):
    command = "HOLDFAST_WORKER_SLOTS=1000 " + worker(request, request.param, "conformance")
    with new_site(tmp_path_factory.mktemp("cluster"), with_worker, command) as made:
        made.settings |= {"handler.flaky.kind": "worker", "handler.flaky.mask": "/secret", "pool.grace_ms": 60000}
        for name in ("changing", "poison"):
            made.settings |= {f"handler.{name}.kind": "worker", f"handler.{name}.on_diverged": "fail"}
        made.start().await_events("pod.running", PATIENCE)
        yield made


def fill(case, count):
    """Queues the items and the checkout of a basket, and then lets it begin."""
    for n in range(count):
        case.signal("item", n)
    return case.signal("checkout").signal("go")


def test_a_task_that_continues_as_new_keeps_its_signals_and_has_one_result(cluster):
    case = fill(Case(cluster, "basket", how="checkout", length=3), 7)
    assert case.result() == list(range(7))
    assert case.notes() == ["link"] * 2
    first, second = case.events("run.continued", 2)
    assert (first.continued_as, second.continued_as) == (second.run_id, case.events("run.succeeded")[0].run_id)


def test_a_run_finishes_its_unused_steps_but_not_raced_or_detached_ones(cluster):
    case = Case(cluster, "forgetful")
    wait_until(lambda: "first" in case.notes() and case.notes().count("second failed") > 3, PATIENCE, "retries")
    replace_worker(cluster.pods[-1])
    case.file("second").touch()
    assert case.result() == "returned"
    assert [note for note in case.notes() if note not in ("second failed", "raced failed")] == ["first", "second"]


def test_more_signals_than_the_pod_shows_at_once_keep_their_order(cluster):
    """Neither a later signal nor an expired sleep may overtake the items that the function has not been shown."""
    cases = [fill(Case(cluster, "basket", how=how, length=1000), 250) for how in ("checkout", "sleep")]
    assert [case.result() for case in cases] == [list(range(250))] * 2


def test_replay_restores_values_and_order_and_repeats_nothing(cluster):
    text = "é\u2028😀\n"
    case, concurrent = Case(cluster, "replay", text=text), Case(cluster, "interleaved")
    case.events("operation.succeeded")
    concurrent.events("operation.succeeded")
    replace_worker(cluster.pods[-1])
    output = case.signal().result()
    events = itertools.takewhile(lambda event: event.type != "run.succeeded", cluster.client.events(task_id=case.id))
    assert [event.data for event in events if event.type == "drawn"] == [{"value": output}]
    assert output[0] != output[1] and output[-2:] == [["zebra", "a"], text]
    assert case.notes() == ["draw", "draw", "pay"]
    assert [concurrent.signal().result()] == concurrent.notes()
    assert "stdout is mine" in [event["text"] for event in cluster.pods[-1].events("worker.output")]


def test_a_failed_step_shows_its_exception_and_a_retry_resumes_there(cluster):
    case = Case(cluster, "flaky", secret="hunter2-hunter2")
    failure = case.failure()
    assert (failure["reason"], failure["step"]) == ("step_failed", "shaky")
    assert "bad [masked]" in failure["detail"] and "conformance." in failure["traceback"]
    assert "hunter2" not in json.dumps(failure)
    assert case.retry().failure()["step"] == "shaky"
    case.file("fixed").touch()
    assert case.retry().result() == "done"
    assert case.notes() == ["pay"] + ["try"] * 5


def test_a_fresh_retry_repeats_everything(cluster):
    case = Case(cluster, "flaky", final=True)
    assert "no use" in case.failure()["detail"]
    case.retry(fresh=True).failure()
    assert case.notes() == ["pay", "try"] * 2


def test_a_retry_does_not_ship_an_order_that_was_refunded(cluster):
    case = Case(cluster, "saga")
    assert case.failure()["cause"] == {"reason": "rejected", "detail": "declined", "data": {"code": 7}}
    case.file("fixed").touch()
    assert case.retry().failure()["step"] == "ship"
    assert case.notes() == ["pay", "reject", "refund"]


def test_a_retry_repeats_only_the_failed_branch(cluster):
    case = Case(cluster, "branches")
    case.events("operation.failed")
    assert case.signal().failure()["step"] == "a"
    case.file("fixed").touch()
    assert case.retry().result() == 2
    assert case.notes() == ["reject", "b", "reject"]


@pytest.mark.parametrize(
    ("how", "reason", "detail"),
    [
        ("raise", "exception", "kaput"),
        ("final", "sold_out", "no stock"),
        ("nested", "step_failed", "inside a step"),
        ("twice", "invalid_use", '"pay" is used twice'),
        ("large", "step_failed", '"big": the result exceeds'),
        ("timeout", "step_failed", "TimeoutError"),
        ("tool", "decision_refused", 'did you mean "effect"'),
    ],
)
def test_errors_say_what_went_wrong(cluster, how, reason, detail):
    case = Case(cluster, "broken", how=how, max_attempts=1 if how == "tool" else 3)
    failure = case.failure()
    assert failure["reason"] == reason and detail in failure["detail"]
    assert case.notes() == ["before"]


def test_input_is_validated(cluster):
    failure = Case(cluster, "square", n="many").failure()
    assert failure["reason"] == "invalid_input" and "n: " in failure["detail"]


@pytest.mark.full_cases("java-keyed-exit")
@pytest.mark.parametrize(("tool", "what"), [("effect", "unsent"), ("keyed", "raise"), ("keyed", "exit")])
def test_a_call_is_resent_when_that_is_safe(cluster, tool, what):
    case = Case(cluster, "call", tool=tool, what=what)
    assert case.result()["key"] == f"default/{cluster.run_status(case.id).run_id}/it/1"
    assert case.notes() == [what, what]


@pytest.mark.full_cases("java-exit")
@pytest.mark.parametrize("what", ["raise", "exit"])
def test_an_unknown_outcome_waits_for_an_operator(cluster, what):
    case = Case(cluster, "call", tool="effect", what=what)
    operation = case.events("operation.unknown")[0].operation["operation_id"]
    operator = {"postgres.dsn": cluster.pod_dsn.replace("pod@", "postgres@")}
    flags = f"--succeeded --evidence statement --reason checked --by test --revision {cluster.db.operation(operation).revision}"
    run(*cluster.command("op", "resolve", operation, "--result", '{"value": 42}', *flags.split(), settings=operator))
    assert case.result() == {"value": 42}
    assert case.notes() == [what]
    if what == "raise":
        evidence = [(row.detail or {}).get("evidence") for row in cluster.evidence(operation)]
        assert any(isinstance(item, dict) and "connection reset" in item.get("detail", "") for item in evidence)
        request = json.dumps({"request": {"what": "raise"}, "result": {"value": 42}})
        run(*cluster.command("op", "compensate", operation, "--request", request, settings=operator))
        case.await_note("undo raise 42")


def test_a_result_after_the_timeout_settles_the_call(cluster):
    case = Case(cluster, "call", tool="hasty", what="slow")
    case.await_note("hold")
    case.events("operation.unknown")
    case.file("go").touch()
    assert case.result()["value"] == 5
    assert case.notes() == ["slow", "hold"]


def test_a_detached_unknown_call_does_not_block_the_run(cluster):
    case = Case(cluster, "escalate")
    case.events("operation.unknown")
    assert case.signal().result() == "gave_up"


def test_a_call_is_sent_while_a_step_runs(cluster):
    case = Case(cluster, "overlap")
    case.await_note("pay")
    case.file("go").touch()
    assert case.result() is None
    assert sorted(case.notes()) == ["hold", "pay"]


@pytest.mark.full_cases("child", "timer")
@pytest.mark.parametrize("what", ["call", "child", "signal", "timer"])
def test_a_result_beats_a_timer_while_a_step_runs(cluster, what):
    case = Case(cluster, "beside", what=what)
    case.await_note("hold")
    if what == "signal":
        case.signal()
    wait_until(lambda: {"first", "timer"} & set(case.notes()), PATIENCE, "the race ended")
    case.file("go").touch()
    assert case.result() == "first"
    assert case.notes().count("hold") == 1


def test_a_timer_counts_from_its_start_although_the_worker_was_delayed(cluster):
    pid = worker_pid(cluster.pods[-1])
    freeze(pid)
    try:
        case = Case(cluster, "beside", flags=["go"], what="signal")
        held = "SELECT count(*) FROM @schema@.runs_view WHERE task_id = %s AND condition = 'held'"
        wait_until(lambda: cluster.db.one(held, case.id), PATIENCE, "the lease")
        time.sleep(1.5)  # the delay under test
        continued_ms = time.time() * 1000
    finally:
        os.kill(pid, signal.SIGCONT)
    assert case.signal().result() == "first"
    due = """SELECT max((e ->> 'value')::bigint) FROM @schema@.agent_runs r JOIN @schema@.run_journal j USING (run_id),
             jsonb_array_elements(j.entries) e WHERE r.task_id = %s AND e ->> 'kind' = 'sleep' AND e ->> 'type' = 'start'"""
    assert cluster.db.one(due, case.id) > continued_ms + 59000


def test_a_signal_ends_a_race_against_a_long_step(cluster):
    case = Case(cluster, "interrupted")
    case.await_note("hold")
    assert case.signal(payload=7).result() == ["signal", 7]
    case.await_note("aborted")


def test_a_sequence_of_calls_keeps_its_lease(cluster):
    # A stall of the machine beyond pool.live_ms parks a run, so one of several must suffice.
    assert any(Case(cluster, "epochs").result() == [1] * 5 for _ in range(5))


def test_signals_are_queued_and_a_lost_wait_consumes_none(cluster):
    case = Case(cluster, "signals").signal("item", 1).signal("item", {"n": 2}).signal()
    case.await_note("raced")
    replace_worker(cluster.pods[-1])
    assert case.signal("item", 3).result() == [1, {"n": 2}, "timeout", "timer", ["item", 3]]


@pytest.mark.parametrize("count", [20, pytest.param(1100, marks=pytest.mark.full)])
def test_children_are_joined(cluster, count):
    assert Case(cluster, "parent", numbers=list(range(count))).result() == sum(n * n for n in range(count))
    failure = Case(cluster, "parent", numbers=[2, -3]).failure()
    assert (failure["reason"], failure["detail"]) == ("child_failed", '"c-3": negative')


def test_changed_code_fails_by_name_and_recovers_after_a_rollback(cluster):
    cases = {change: Case(cluster, "changing", max_attempts=2) for change in ("step", "name", "request", "patch")}
    for change, case in cases.items():
        case.events("operation.succeeded")
        case.file(change).touch()
    replace_worker(cluster.pods[-1])
    for case in cases.values():
        case.signal()
    assert cases.pop("patch").result() is False
    assert Case(cluster, "changing", ["patch"]).signal().result() is True
    for change, case in cases.items():
        failure = case.failure()
        assert (failure["reason"], failure["step"]) == ("replay_diverged", "first" if change == "step" else "pay")
        case.file(change).unlink()
        assert case.retry().signal().result() is False
        assert case.notes() == ["pay"]


@pytest.mark.full_cases("python", "java")
def test_a_long_run_stays_in_memory_and_is_reloaded_after_a_crash(cluster):
    case = Case(cluster, "chain", length=20)
    case.events("operation.succeeded", 20)
    replace_worker(cluster.pods[-1])
    assert case.signal().result() == 200_000 + sum(range(20))
    assert case.notes() == ["entered"] + ["call"] * 20 + ["entered"]


@pytest.mark.full_cases("typescript")
def test_work_beyond_the_limits_of_one_commit_is_split(cluster):
    case = Case(cluster, "bulk")
    assert case.result() == 2_000_000
    assert [event.data["n"] for event in case.events("tick", 150)] == list(range(150))


def test_cancellation_aborts_a_step_and_compensates_a_call_in_flight(cluster):
    step, call = Case(cluster, "held"), Case(cluster, "call", tool="effect", what="slow")
    for case in (step, call):
        case.await_note("hold")
        cluster.client.cancel(case.id, "not needed")
        with pytest.raises(holdfast.TaskFailed, match="cancelled"):
            case.result()
    call.file("go").touch()
    call.await_note("undo slow 5")
    step.await_note("aborted")
    assert step.notes() == ["hold", "aborted"]


@pytest.mark.full_cases("java")
def test_a_timeout_stops_only_its_own_run(cluster):
    neighbour = Case(cluster, "held")
    assert Case(cluster, "impatient", max_attempts=1).failure()["reason"] == "timeout"
    neighbour.file("go").touch()
    assert neighbour.result() == "after"
    assert neighbour.notes() == ["hold", "after"]


@pytest.mark.full_cases("python", "java")
def test_a_run_that_kills_the_process_does_not_use_up_the_attempts_of_others(cluster):
    neighbours = [Case(cluster, "held", max_attempts=1) for _ in range(2)]
    for case in neighbours:
        case.await_note("hold")
    pod = cluster.pods[-1]
    crashes = len(pod.events("worker.ended"))
    poison = Case(cluster, "poison", max_attempts=1)
    wait_until(lambda: len(pod.events("worker.ended")) >= crashes + 2, PATIENCE, "two crashes")
    for case in neighbours:
        case.file("go").touch()
    assert [case.result() for case in neighbours] == ["after"] * 2
    assert poison.failure() == {"reason": "process_ended", "detail": "worker app ended with exit code 3"}


@pytest.mark.full
def test_one_process_carries_a_thousand_steps_at_once(cluster):
    cluster.db.submit(*[{"task": f"crowd{n}", "handler": "crowd", "input": {}} for n in range(1000)])
    done = "SELECT count(*) FROM @schema@.agent_runs WHERE handler = 'crowd' AND status = 'succeeded'"
    wait_until(lambda: cluster.db.one(done) == 1000, PATIENCE, "all steps passed the barrier")


@pytest.mark.full_cases("java")
def test_shutdown_records_the_running_step_and_hands_the_run_over(cluster):
    case, pod = Case(cluster, "held"), cluster.pods[-1]
    case.await_note("hold")
    pod.signal(signal.SIGTERM)
    wait_until(lambda: not any("acquire" in name for name in pod.threads()), PATIENCE, "the pod is draining")
    case.file("go").touch()
    assert pod.wait(PATIENCE) == 0, pod.tail()
    assert case.notes() == ["hold"]
    cluster.start({"worker.app.processes": 2})
    assert case.result() == "after"
    assert case.notes() == ["hold", "after"]
