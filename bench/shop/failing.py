"""Incidents whose error does not pass by itself, on connected workers. Each returns its figures, or raises if work stays blocked."""

# mypy: allow-untyped-calls

import contextlib
import json
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import psycopg

from tests.agents.model_server import ModelServer, serving
from tests.lib.deployment import Deployment, execute
from tests.lib.stack import ROOT, free_port, wait_until

Row = dict[str, Any]
FAILING = "holdfast.failing_state(run_id) IS NOT NULL"
AGED = "wait_until > now() + interval '10 minutes' AND woke_reason IS NULL"
# Gives sleeping runs the backoff that they have after six hours: between half an hour and an hour.
AGE = f"""
WITH aged AS (
    UPDATE holdfast.agent_runs SET wait_until = now() + interval '30 minutes' * (1 + random())
    WHERE run_id IN (SELECT run_id FROM holdfast.agent_runs r JOIN holdfast.timers USING (run_id)
                     WHERE task_id ^@ %s AND woke_reason IS NULL AND {FAILING} FOR NO KEY UPDATE OF r SKIP LOCKED)
    RETURNING run_id, wait_until
), timed AS (UPDATE holdfast.timers m SET at = a.wait_until FROM aged a WHERE m.run_id = a.run_id)
UPDATE holdfast.run_journal j SET entries = jsonb_set(j.entries, '{{-1}}',
    j.entries -> -1 || jsonb_build_object('failures', 19, 'until', (extract(epoch FROM a.wait_until) * 1000)::bigint))
FROM aged a WHERE j.run_id = a.run_id AND j.entries -> -1 ->> 'type' = 'attempt'"""


class Scene:
    """A pod with one worker of four slots. `cleanup` ends all processes."""

    def __init__(self, site: Deployment, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.site, self.folder, self.cleanup = site, folder, cleanup
        self.db = cleanup.enter_context(psycopg.connect(site.pod_dsn, autocommit=True))
        self.address = self.pod("first")
        self.worker("first", self.address)

    def start(self, name: str, command: Sequence[Any], until: str, **environment: str) -> None:
        log = self.folder / f"{name}.log"
        environment["HOLDFAST_WORKER_TOKEN"] = "a-token-for-the-benchmark"
        with log.open("wb") as out:
            process = subprocess.Popen(command, env=os.environ | environment, stdout=out, stderr=out)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.terminate)
        wait_until(lambda: until in log.read_text() or process.poll(), 300, name)
        if process.poll():
            raise RuntimeError(f"{name} did not start: {log.read_text()[-2000:]}")

    def pod(self, name: str) -> str:
        address = f"tcp://127.0.0.1:{free_port()}"
        self.start(
            f"pod-{name}",
            self.site.argv(
                "run", settings={"worker.app.listen": address, "pod.name": name, "pod.development": "false"}
            ),
            "pod.running",
        )
        return address

    def worker(self, name: str, address: str, **more: str) -> None:
        command = [sys.executable, "-B", "-m", "holdfast", Path(__file__).with_name("failing_app.py")]
        more |= {"HOLDFAST_WORKER_SOCKET": address, "HOLDFAST_WORKER_SLOTS": "4"}
        self.start(
            name, command, "is serving", NAME=name, D=str(self.folder), PYTHONPATH=f"{ROOT}/sdk/python/src", **more
        )

    def cli(self, *arguments: str) -> str:
        return str(execute(self.site.argv(*arguments)).stdout)

    def submit(self, handler: str, prefix: str, inputs: Sequence[object]) -> None:
        with self.db.transaction():
            for n, value in enumerate(inputs):
                self.db.execute("SELECT holdfast_v1.enqueue(%s, %s, %s)", (handler, json.dumps(value), f"{prefix}{n}"))

    def count(self, prefix: str, condition: str) -> int:
        query = f"SELECT count(*) FROM holdfast.agent_runs WHERE task_id ^@ %s AND {condition}"
        return int(self.db.execute(query, (prefix,)).fetchall()[0][0])

    def finish(self, prefix: str, n: int, condition: str = "status = 'succeeded'") -> Row:
        began = time.monotonic()
        wait_until(lambda: self.count(prefix, condition) >= n, 300, f"{n} of {prefix} with {condition}", every=0.2)
        return {"finished_after_s": round(time.monotonic() - began, 1)}

    def age(self, prefix: str, n: int) -> None:
        wait_until(
            lambda: self.db.execute(AGE, (prefix,)) and self.count(prefix, AGED) == n, 300, "backoffs", every=0.2
        )

    def spoil(self, name: str) -> Callable[[], None]:
        """Breaks a dependency, and returns its repair."""
        (path := self.folder / f"{name}.broken").touch()
        return path.unlink

    def lines(self, log: str) -> Counter[str]:
        (path := self.folder / log).touch()
        return Counter(path.read_text().splitlines())

    def damage(self) -> Row:
        effects = self.lines("effects")
        refunds = self.count(
            "", "run_id IN (SELECT run_id FROM holdfast.rollbacks)"
        )  # also those that are not sent yet
        return {"refunds": refunds, "doubled": sum(n > 1 for n in effects.values())}


def wrong_value(scene: Scene, size: int = 200) -> Row:
    repair = scene.spoil("customer")
    scene.submit("purchase", "wrong-", [{}] * size)
    scene.age("wrong-", size)
    repair()
    scene.cli("bulk", "retry", "--failing", "--handler", "purchase", "--from", "customer", "--reason", "fixed")
    return scene.finish("wrong-", size) | {"commands": 1}


def bad_firing(scene: Scene) -> Row:
    repair = scene.spoil("feed")
    scene.cli("schedule", "set", "rates", "--cron", "*/2 * * * * *", "--handler", "rates", "--overlap", "skip")
    scene.finish("schedule:", 1, "failures > 0")
    repair()
    figures = scene.finish("schedule:", 1)
    scene.cli("schedule", "delete", "rates")
    return figures


def bad_debounced_input(scene: Scene) -> Row:
    scene.submit("index", "edit-a", [{"id": "7", "title": ""}])
    scene.age("edit-", 1)
    scene.submit("index", "edit-b", [{"id": "7", "title": "Minutes"}])
    return scene.finish("edit-", 2)


def bad_row(scene: Scene) -> Row:
    scene.submit("price", "row-", [{"units": n} for n in range(20)])
    scene.age("batch:", 1)
    scene.cli("bulk", "retry", "--failing", "--handler", "price", "--split", "--reason", "bad row")
    return scene.finish("row-", 19) | {"commands": 1}


def full_disk(scene: Scene, size: int = 200, healthy: int = 3, *, own_pod: bool = False) -> Row:
    name = "full-pod-" if own_pod else "full-worker-"
    repair = scene.spoil(name)
    for n in range(1, healthy):
        scene.worker(f"{name}{n}", scene.address)
    scene.worker(name, scene.pod("second") if own_pod else scene.address)
    scene.submit("export", name, [{}] * size)
    figures = scene.finish(name, size)
    repair()
    errors = [n for task, n in scene.lines("errors").items() if task.startswith(name)]
    return figures | {"runs_that_failed_there": len(errors), "most_attempts_there": max(errors, default=0)}


def long_outage(scene: Scene, size: int = 200, probe_in_s: int = 60) -> Row:
    """By default the repair comes just after a probe, which is the worst time."""
    repair = scene.spoil("password")
    scene.submit("purchase", "late-", [{}] * size)
    scene.age("late-", size)
    probed = "UPDATE holdfast.failing_handlers SET probed_at = now() - %s * interval '1 s' WHERE handler = 'purchase'"
    repair()
    wait_until(lambda: scene.db.execute(probed, (60 - probe_in_s,)).rowcount, 300, "the sweep", every=0.2)
    return scene.finish("late-", size)


def model_account(scene: Scene, size: int = 20) -> Row:
    model = scene.cleanup.enter_context(serving(ModelServer()))
    for n in range(size):
        model.script(f"thank-{n}", {"text": "Thank you", "faults": [401, 402]})
    scene.worker("agent", scene.address, MODEL=model.url)
    scene.submit("thank", "thank-", [{}] * size)
    return scene.finish("thank-", size)


ROWS: dict[str, Callable[[Scene], Row]] = {
    "wrong-value": wrong_value,
    "bad-firing": bad_firing,
    "bad-debounced-input": bad_debounced_input,
    "bad-row": bad_row,
    "full-disk": full_disk,
    "full-disk-of-pod": lambda scene: full_disk(scene, own_pod=True),
    "long-outage": long_outage,
    "model-account": model_account,
}
