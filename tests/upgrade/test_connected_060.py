"""Failing runs, suspended tools and open fan-outs of release 0.6.0 finish on connected workers of all four SDKs."""

import json
import signal
from pathlib import Path

import pytest
from rollout import PATIENCE, installation
from rollout_030 import LANGUAGES, Rollout030
from stack import free_port
from world import always

from tests.lib.pod import Pod

TOKEN, PHOTOS, CALLS = "a-token-for-the-tests", 20, 6
TASKS = {
    f"{language}-{kind}-{n}": f"{language}_{kind}"
    for language in LANGUAGES
    for kind, count in {"failing": 1, "paying": CALLS, "album": 1}.items()
    for n in range(count)
}


class Rollout060(Rollout030):
    apps = Path(__file__).with_name("apps_060")

    def __init__(self, world, typescript):
        super().__init__(world, "0.6.0", typescript)
        for language in LANGUAGES:
            world.sections[f"worker.{language}"] = {"listen": f"tcp://127.0.0.1:{free_port()}", "token": TOKEN}

    def setting(self):
        return "0.6"

    def connect(self, name, sdk):
        for language, words in sdk.items():
            environment = {
                "HOLDFAST_WORKER_SOCKET": self.world.sections[f"worker.{language}"]["listen"],
                "HOLDFAST_WORKER_TOKEN": TOKEN,
                "EFFECTS": str(self.effects),
            }
            worker = Pod(f"{name}-{language}", self.folder / f"{name}-{language}.log")
            self.world.pods[worker.name] = worker.launch(words, environment)

    def disconnect(self, name):
        for worker in (self.world.pods[f"{name}-{language}"] for language in LANGUAGES):
            assert worker.alive(), worker.tail()
            worker.signal(signal.SIGTERM)
            assert worker.wait(PATIENCE) in (0, 143), worker.tail()
            del self.world.pods[worker.name]

    def await_each(self, count, rows):
        expected = [(count * len(LANGUAGES),)]
        self.wait(f"{expected} {rows}", lambda: self.sql(f"SELECT count(*) FROM holdfast.{rows}") == expected)

    def finish_photos(self, first, end):
        """Also waits until the albums have received them."""
        for (task,) in self.sql("SELECT task_id FROM holdfast.agent_runs WHERE handler ~ '_photo'"):
            if first <= int(task.split(":")[-2]) < end:
                record = {"type": "signal", "task_id": task, "name": "go", "payload": "go"}
                self.world.produce("tasks", task, json.dumps(record))
        self.await_each(end, "tool_operations WHERE tool_name = 'holdfast.task' AND status = 'succeeded'")
        self.await_each(1, "agent_runs WHERE handler ~ '_album' AND woke_reason IS NULL")


@pytest.mark.full
@pytest.mark.timeout(900)
def test_open_work_finishes_once(services, typescript, tmp_path):
    with installation(services, "connected", tmp_path, "0.6.0") as world:
        site, outage = Rollout060(world, typescript), Path(world.dir, "effects.outage")
        outage.touch()
        site.start("old", site.old)
        site.connect("released", site.old_sdk)
        site.await_each(1, "registry WHERE name ~ '_album'")
        for task, handler in TASKS.items():
            site.sql("""SELECT holdfast_v1.enqueue(%s, '{"n": 0}', %s)""", handler, task)
        site.await_each(1, "failing_work WHERE name ~ '_failing'")
        site.await_each(1, "tool_pauses WHERE probe_at IS NOT NULL")
        site.await_each(PHOTOS, "agent_runs WHERE wait_signal = 'go'")
        site.finish_photos(0, 1)

        site.disconnect("released")
        site.migrate()
        site.start("new", site.new)
        site.connect("current", site.new_sdk)
        site.finish_photos(1, 2)
        outage.unlink()
        site.finish_photos(2, PHOTOS)
        for task in TASKS:  # unlike `holdfast retry`, this leaves alone a run that has succeeded by now
            site.sql("SELECT holdfast_v1.admin_retry_now(%s)", json.dumps({"task": task}))
        for task in TASKS:
            site.await_run(task)
        site.await_published()
        site.disconnect("current")

        events = [json.loads(record["value"]) for record in world.whole("results")]
        outputs = [
            (e["task_id"], e["output"]) for e in events if e["type"] == "run.succeeded" and e["task_id"] in TASKS
        ]
        assert sorted(outputs) == [(task, list(range(PHOTOS)) if "album" in task else task) for task in sorted(TASKS)]
        assert sorted(site.effects.read_text().split()) == sorted(task for task in TASKS if "album" not in task)
        always(world)
