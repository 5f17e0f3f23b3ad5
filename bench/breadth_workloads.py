"""The table of `bench/run breadth`."""

import functools
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import effects
import psycopg
from breadth_site import TIMEOUT_S, Trial

Action = Callable[[Trial], object]
ENDED = "status NOT IN ('pending', 'running')"


@dataclass(frozen=True)
class Workload:
    """`like` names the cheapest comparable workload, and `reason` says why this one must cost much more."""

    run: Action
    size: int
    unit: str = "runs"
    like: str = ""
    reason: str = ""
    prepare: Action | None = None  # not measured
    language: str = "features"
    scales: bool = True  # False if the application has only the two sizes


def records(trial: Trial, handler: str, keys: int = 0, **fields: object) -> list[dict[str, Any]]:
    """With `keys`, the inputs have that many different keys."""
    return [
        trial.record(task_id, handler, **fields)
        | {"input": {"customer": f"c{n % 97}"} | ({"key": f"{trial.name}{n % keys}"} if keys else {})}
        for n, task_id in enumerate(trial.task_ids())
    ]


def backlog(handler: str, keys: int = 0, until: str = "status = 'succeeded'", **fields: object) -> Action:
    def run(trial: Trial) -> None:
        trial.produce(records(trial, handler, keys, **fields))
        trial.await_runs(trial.size, until)

    return run


def long_run(handler: str, **given: object) -> Action:
    def run(trial: Trial) -> None:
        trial.produce([trial.record(f"{trial.name}0", handler, input={"count": trial.size} | given)])
        trial.await_runs(1, "status = 'succeeded' AND continued_as IS NULL")

    return run


def plain_runs(handler: str, trial: Trial, count: int = 0) -> None:
    """Runs of an application of `bench/run effects`, whose tasks take no input."""
    trial.produce(trial.record(task_id, handler) for task_id in trial.task_ids(count))
    trial.await_runs(count or trial.size)


def sequence(trial: Trial) -> None:
    plain_runs(f"steps{trial.size}", trial, 1)


def source(trial: Trial) -> None:
    trial.produce(({"task_id": task_id, "cents": 500} for task_id in trial.task_ids()), "orders")
    trial.await_runs(trial.size)


def signals(trial: Trial) -> None:
    task_id = f"{trial.name}0"
    items = ({"type": "signal", "task_id": task_id, "name": "item", "payload": n} for n in range(trial.size))
    trial.produce([trial.record(task_id, "listens", input={"count": trial.size}), *items])
    trial.await_runs(1)


def submit_file(trial: Trial) -> None:
    trial.command("submit", "-", stdin=json.dumps(records(trial, "empty")))
    trial.await_runs(trial.size)


def post_tasks(trial: Trial) -> None:
    for record in records(trial, "empty"):
        trial.request("tasks", record)
    trial.await_runs(trial.size)


def enqueue(trial: Trial) -> None:
    with psycopg.connect(trial.site.deployment.pod_dsn) as db:
        db.execute("SELECT holdfast_v1.enqueue('empty', '{}', id) FROM unnest(%s::text[]) id", [trial.task_ids()])
    trial.await_runs(trial.size)


def results_in_turn(trial: Trial) -> None:
    with trial.client() as client:
        for task in [client.submit("empty", {}, task_id=task_id) for task_id in trial.task_ids()]:
            task.result(TIMEOUT_S)


def stored_results(trial: Trial) -> None:
    with trial.client() as client:
        for task_id in trial.task_ids():
            client.task(task_id).result(TIMEOUT_S)


def retry_records(trial: Trial) -> None:
    trial.produce({"type": "retry", "task_id": task_id} for task_id in trial.task_ids())
    trial.await_runs(2 * trial.size, ENDED)


def cancel_records(trial: Trial) -> None:
    trial.produce({"type": "cancel", "task_id": task_id} for task_id in trial.task_ids())
    trial.await_runs(trial.size, ENDED)


def bulk(action: str, runs_each: int) -> Action:
    def run(trial: Trial) -> None:
        trial.command("bulk", action, "--label", trial.label, "--limit", str(trial.size), "--reason", "benchmark")
        trial.await_runs(runs_each * trial.size, ENDED)

    return run


def approve(trial: Trial) -> None:
    with trial.client() as client:
        while approvals := client.approvals():
            for approval in approvals:
                client.approve(approval.operation_id, approval.request_digest)
    trial.await_runs(trial.size)


def schedules(trial: Trial) -> None:
    with trial.client() as client:
        for name in trial.task_ids():
            client.set_schedule(name, "@yearly", "empty", {})
        client.schedules()
        for name in trial.task_ids():
            client.change_schedule(name, "delete")


def by_label(*words: str) -> Action:
    return lambda trial: trial.command(*words, "--label", trial.label, "--limit", str(trial.size), "--json")


def of_task(*words: str) -> Action:
    return lambda trial: trial.command(*words, f"{trial.name}0")


def api_pages(route: str) -> Action:
    def run(trial: Trial) -> None:
        path = f"{route}?label={trial.label}&limit=50"
        page = trial.request(path)
        while page["next_cursor"]:
            page = trial.request(f"{path}&cursor={page['next_cursor']}")

    return run


FAILED = backlog("fails", until=ENDED)
WAITING = backlog("empty", until="status = 'pending'", not_before="2999-01-01T00:00:00Z")
HELD = backlog("approved", until="wait_mode IS NOT NULL")
IN_TURN = "its runs cannot share transactions"
WORKLOADS = {
    # Submitting.
    "kafka": Workload(backlog("empty"), 300),
    "source": Workload(source, 300, like="kafka"),
    "submit": Workload(submit_file, 300, like="kafka"),
    "enqueue": Workload(enqueue, 300, like="kafka"),
    "api-submit": Workload(post_tasks, 10, like="kafka", reason="each request waits for Kafka and the pod"),
    "client-results": Workload(results_in_turn, 30, like="kafka", reason="each submission waits for Kafka"),
    # Flow control.
    "ordered-keys": Workload(backlog("ordered", keys=10**6), 100, like="kafka"),
    "ordered-key": Workload(backlog("ordered", keys=1), 30, like="kafka", reason=IN_TURN),
    "concurrency-key": Workload(backlog("empty", concurrency_key="k"), 30, like="ordered-key"),
    "entity": Workload(backlog("counter", keys=1), 30, like="ordered-key"),
    "debounce": Workload(backlog("debounced", keys=10, until=ENDED), 100, like="kafka"),
    "batch": Workload(backlog("batched"), 200, like="kafka"),
    # Effects.
    "call": Workload(backlog("pays"), 100),
    "budget": Workload(backlog("budgeted"), 100, like="call"),
    "rollback": Workload(backlog("rolls_back"), 30, like="call"),
    "approval": Workload(approve, 10, like="call", reason="each approval is a request", prepare=HELD),
    "sleep": Workload(backlog("sleeps"), 100, like="kafka"),
    # One long run.
    "steps": Workload(long_run("pages", length=10_000), 100, "steps"),
    "parallel-calls": Workload(long_run("parallel_calls"), 100, "calls", like="call"),
    "children": Workload(long_run("children"), 100, "children", like="kafka"),
    "signals": Workload(signals, 100, "signals", like="steps"),
    "continue-as-new": Workload(long_run("loops"), 30, like="ordered-key"),
    "large-value": Workload(long_run("large"), 10, "× 100 kB", scales=False),
    # Operating.
    "retry": Workload(retry_records, 100, prepare=FAILED),
    "bulk-retry": Workload(bulk("retry", 2), 100, like="retry", prepare=FAILED),
    "cancel": Workload(cancel_records, 100, prepare=WAITING),
    "bulk-cancel": Workload(bulk("cancel", 1), 100, like="cancel", prepare=WAITING),
    "schedules": Workload(schedules, 10, "schedules"),
    "list": Workload(by_label("list"), 100, prepare=backlog("empty")),
    "api-list": Workload(api_pages("runs"), 100, like="list", prepare=backlog("empty")),
    "op-search": Workload(by_label("op", "search"), 100, "calls", like="list", prepare=backlog("pays")),
    "api-ledger": Workload(api_pages("ledger"), 100, "calls", like="api-list", prepare=backlog("pays")),
    "api-results": Workload(stored_results, 20, prepare=backlog("empty")),
    "list-steps": Workload(of_task("steps"), 100, "steps", prepare=long_run("pages")),
    "show": Workload(of_task("show"), 100, "calls", prepare=long_run("parallel_calls")),
}
CALLS = Workload(functools.partial(plain_runs, "posts3"), 100, language="c")
STEPS = Workload(sequence, effects.SEQUENCE, "steps", language="c", scales=False)
WORKLOADS |= {"c-calls": CALLS, "c-steps": STEPS}
for sdk in "python", "typescript", "go", "java":
    WORKLOADS[f"{sdk}-calls"] = replace(CALLS, language=sdk, like="c-calls")
    WORKLOADS[f"{sdk}-steps"] = replace(STEPS, language=sdk, like="c-steps")
