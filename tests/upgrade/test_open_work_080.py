"""Open runs of flow.h, a partly used budget and a queue behind key_concurrency of 0.8.0 and later survive an upgrade."""

import json
from collections import Counter
from pathlib import Path

import pytest
from applications import CCompiler
from rollout import NEW, Rollout, installation, releases_since
from world import always

SOURCE = Path(__file__).with_name("apps_080") / "order.c"
HANDLERS = ("kept", "plugin", "rebuilt")
QUEUED = [f"queued-{n}" for n in range(5)]


class Rollout080(Rollout):
    def __init__(self, world, version):
        super().__init__(world, version)
        self.steps = self.folder / "steps"
        self.compiler = CCompiler(self.folder, version)
        for name in ("kept", "rebuilt"):
            self.compiler.build_released(SOURCE, name)
        self.compiler.build_released(SOURCE, "plugin.so", "-shared")
        world.sections |= {
            "handler.kept": {"kind": "exec", "command": self.folder / "kept"},
            "handler.rebuilt": {"kind": "exec", "command": self.folder / "rebuilt"},
            "handler.plugin": {"kind": "plugin", "library": self.folder / "plugin.so"},
            "handler.limited": {
                "kind": "exec",
                "command": self.folder / "kept",
                "key_by": "/customer",
                "key_concurrency": 2,
            },
            "tool.refund": world.sections["tool.pay"] | {"budget": 1000, "budget_of": "/cents"},
        }

    def order(self, task, handler):
        self.submit(task, handler, id=task, steps=str(self.steps), customer="acme")

    def signal(self, binary, task, name):
        self.cli(binary, "signal", task, name, "--payload", f'{{"parcel": "{task}"}}')

    def await_signal(self, task, name):
        self.await_run(task, f"(wait_signal = '{name}' OR open_waits::text LIKE '%%{name}%%')")

    def refund(self, task, cents):
        """Returns whether the budget admitted the call."""
        steps = [{"id": "refund", "tool": "refund", "request": {"cents": cents}}]
        self.world.produce("tasks", task, json.dumps({"task_id": task, "handler": "plan", "input": {"steps": steps}}))
        decided = """SELECT o.status = 'succeeded' FROM holdfast.tool_operations o JOIN holdfast.agent_runs r USING (run_id)
                     WHERE r.task_id = %s AND (o.status = 'succeeded' OR o.approval = 'pending')"""
        self.wait(f"the call of {task}", lambda: self.sql(decided, task))
        return self.sql(decided, task)[0][0]

    def started(self):
        """The queued runs that are in progress."""
        query = "SELECT task_id FROM holdfast.agent_runs WHERE handler = 'limited' AND status = 'running'"
        return [task for (task,) in self.sql(query)]

    def finish_one_queued(self, binary):
        task = self.started()[0]
        for name in ("packed", "collected"):
            self.signal(binary, task, name)
        self.await_run(task)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("version", releases_since("0.8.0"))
def test_open_work_finishes_once_and_within_its_limits(services, tmp_path, version):
    with installation(services, "limits", tmp_path, version) as world:
        site = Rollout080(world, version)
        site.start("old", site.old)
        orders = [(f"{handler}-{stage}", handler) for handler in HANDLERS for stage in ("charged", "packed")]
        for task, handler in [*orders, *((task, "limited") for task in QUEUED)]:
            site.order(task, handler)
        for task, _ in orders:
            site.await_signal(task, "packed")
        for handler in HANDLERS:
            site.signal(site.old, f"{handler}-packed", "packed")
            site.await_signal(f"{handler}-packed", "collected")
        assert site.refund("before", 600)
        site.wait("two slots", lambda: len(site.started()) == 2)

        if site.rolling:
            site.migrate_schema()
        assert site.refund("old-pod", 100) and not site.refund("old-pod-beyond", 301)
        site.finish_one_queued(site.old)
        assert site.stop("old") == 0
        if not site.rolling:
            site.migrate_schema()
        site.compiler.build_current(SOURCE, "rebuilt")
        site.start("new", NEW)
        assert not site.refund("new-pod-beyond", 301) and site.refund("new-pod", 300)
        for left in (4, 3, 2, 1):
            site.wait("the next runs", lambda left=left: len(site.started()) >= min(left, 2))
            assert len(site.started()) == min(left, 2)
            site.finish_one_queued(NEW)
        for handler in HANDLERS:
            site.signal(NEW, f"{handler}-charged", "packed")
        for task, _ in orders:
            site.signal(NEW, task, "collected")
            site.await_run(task)
        site.await_published()

        tasks = [task for task, _ in orders] + QUEUED
        assert Counter(site.steps.read_text().split()) == Counter(tasks)
        outputs = """SELECT r.task_id, d.output ->> 'parcel' FROM holdfast.agent_runs r
                     JOIN holdfast.run_data d USING (run_id) WHERE r.handler <> 'plan'"""
        assert dict(site.sql(outputs)) == {task: task for task in tasks}
        assert list(site.bank.ledger()["by_key"].values()) == [1] * (2 * len(tasks) + 3)
        always(world)
