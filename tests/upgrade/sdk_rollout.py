"""Parks SDK runs that use the features of 0.2.0, migrates, and finishes one cohort on each supported mix of versions."""

import json
import os
import subprocess
import sys
from pathlib import Path

from applications import copy_application
from release import released_clients
from rollout import PATIENCE, Rollout
from stack import ROOT

APPS = Path(__file__).with_name("apps")
LANGUAGES = ("py", "ts")
# "rollback" continues on the new SDK and ends on the release, which must read what the new SDK recorded.
COHORTS = ("old_sdk", "new_sdk", "mixed", "rollback")
# Where a run waits during the migration, and the last element of its output.
PARKS = {
    "plain": "shipped",  # as "child", but stored before encryption was enabled
    "race": "timer",
    "in_race": "go",
    "patched": [False, True],
    "child": "shipped",
    "in_child": "shipped",
    "unknown": ["resolved"],
    "sleep": None,
    "key_holder": None,
    "key_waiter": None,
}
NOT_SIGNALLED = ("in_child", "unknown", "sleep", "key_waiter")
HOUR = 3600
BUSY = """
    SELECT 'ready', run_id FROM holdfast.ready
    UNION ALL SELECT 'leased', run_id FROM holdfast.worker_leases WHERE owner IS NOT NULL
    UNION ALL SELECT 'timer', run_id FROM holdfast.agent_runs WHERE wait_until < now() + interval '1 minute'
    UNION ALL SELECT operation_id, run_id FROM holdfast.tool_operations
               WHERE status IN ('prepared', 'dispatching') AND operation_id !~ '/child/'"""
CHILDREN = """SELECT p.task_id, c.task_id FROM holdfast.agent_runs p JOIN holdfast.agent_runs c
                  ON c.handler ~ '_child$' AND strpos(c.task_id, p.run_id::text) > 0"""


class Sdk:
    """A copy of the applications that imports the SDKs of one source tree."""

    def __init__(self, folder, tree, package):
        self.apps, self.python = copy_application(APPS, folder, package, None), tree / "sdk/python/src"

    def workers(self):
        return (
            f"worker.py.command=PYTHONPATH={self.python} exec {sys.executable} -m holdfast {self.apps}/app.py",
            f"worker.ts.command=exec node {self.apps}/app.mjs",
        )


class SdkRollout(Rollout):
    def __init__(self, world, version, typescript):
        super().__init__(world, version)
        self.release, self.cohorts = released_clients(version), COHORTS if self.rolling else ("new_sdk",)
        self.old_sdk = Sdk(self.folder / "old-sdk", self.release, self.release / "sdk/typescript")
        self.new_sdk = Sdk(self.folder / "new-sdk", Path(ROOT), typescript)
        self.effects, self.changed = self.folder / "effects", ""
        self.results = {}
        del world.sections["handler.agent"], world.sections["handler.decimals"]

    def start_with(self, name, binary, sdk):
        variables = f"=EFFECTS={self.effects} CHANGED={self.changed} "
        self.start(name, binary, *(worker.replace("=", variables, 1) for worker in sdk.workers()))

    def client(self, language, **requests):
        """Runs the released Kafka client."""
        program = (sys.executable, "client.py") if language == "py" else ("node", "client.mjs")
        address = {
            "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": self.world.bootstrap,
            "HOLDFAST_TOPICS_PREFIX": self.world.prefix,
        }
        done = subprocess.run(
            [*program, json.dumps(requests)],
            cwd=self.old_sdk.apps,
            env=os.environ | address | {"PYTHONPATH": str(self.old_sdk.python)},
            stdout=subprocess.PIPE,
            timeout=2 * PATIENCE,
            check=True,
        )
        return json.loads(done.stdout)

    def read_api(self):
        run, operation = self.sql("SELECT run_id::text, operation_id FROM holdfast.tool_operations ORDER BY 2")[0]
        names = {"/runs/{run_id}": run, "/operations/{operation_id}": operation, "/tasks/{task_id}": "new_sdk-py-child"}
        lists = ("/status", "/activity", "/runs", "/operations", "/failed-compensations", "/schedules", "/gate")
        return {route: self.api(route, names.get(route, "")) for route in (*lists, *names)}

    def await_parked(self):
        """Every run has made its last call before its wait, and no pod holds it."""
        stored = "SELECT count(*) FROM holdfast.agent_runs WHERE task_id = ANY(%s)"
        self.wait("the submissions", lambda: self.sql(stored, list(self.inputs)) == [(len(self.inputs),)])
        self.world.wait(lambda: f"runs are still busy: {self.sql(BUSY)}", lambda: not self.sql(BUSY), PATIENCE)

    def park(self, *parks):
        for language in LANGUAGES:
            submissions = []
            for number, cohort in enumerate(self.cohorts):
                for park in parks:
                    task, hours = f"{cohort}-{language}-{park}", 2 if cohort == "rollback" else number + 1
                    self.inputs[task] = {
                        "park": "nowhere" if park == "key_waiter" else park,
                        "note": "in the clear" if park == "plain" else "a secret",
                        "sleep": f"{hours * HOUR - HOUR // 2}s",
                        "hold": cohort == "rollback" and park != "key_waiter",
                    }
                    submissions.append((task, self.inputs[task], f"{cohort}-{language}" if "key" in park else None))
            self.client(language, submit=submissions)
        self.await_parked()

    def populate(self):
        self.start_with("first", self.old, self.old_sdk)
        self.park("plain")
        self.stop("first")
        self.world.set("encryption", "write_key", "k1")
        self.start_with("second", self.old, self.old_sdk)
        self.park(*list(PARKS)[1:])
        for language in LANGUAGES:
            order = json.dumps({"park": "nowhere", "note": "a secret"})
            flags = ("--cron", "@hourly", "--handler", f"{language}_order", "--input", order)
            self.cli(self.old, "schedule", "set", f"hourly-{language}", *flags)
        self.serve(self.old)
        self.old_api = self.read_api()
        self.await_published()

    def migrate(self):
        if not self.rolling:
            self.stop("second")
        self.migrate_schema()
        if self.rolling:
            self.read_api()  # the old server keeps working
        self.serve(self.new)
        self.new_api = self.read_api()
        if self.rolling:
            self.stop("second")
        self.changed = "1"

    def tasks(self, cohort, language=""):
        return [task for task in self.inputs if task.startswith(f"{cohort}-{language}")]

    def wake(self, cohort):
        for language in LANGUAGES:
            waiting = [task for task in self.tasks(cohort, language) if not task.endswith(NOT_SIGNALLED)]
            self.client(language, signal=[(task, "go") for task in waiting])
            parent = f"{cohort}-{language}-in_child"
            self.api("/tasks/{task_id}/signal", self.children()[parent], {"name": "go", "reason": "ready"})
            [(operation, revision)] = self.sql(
                """SELECT operation_id, o.revision FROM holdfast.tool_operations o JOIN holdfast.agent_runs r USING (run_id)
                    WHERE o.status = 'unknown' AND r.task_id = %s""",
                f"{cohort}-{language}-unknown",
            )
            verdict = {"verdict": "succeeded", "result": ["resolved"], "evidence": "statement", "reason": "checked"}
            self.api("/operations/{operation_id}/resolve", operation, verdict | {"revision": revision})

    def children(self):
        """Maps each parent task to its child."""
        return dict(self.sql(CHILDREN))

    def scheduled(self):
        return [task for (task,) in self.sql("SELECT task_id FROM holdfast.agent_runs WHERE task_id ~ 'hourly-'")]

    def phase(self, cohort, *pods):
        """An hour later, these pods run the cohort and the schedules' next firing."""
        earlier = len(self.scheduled())
        self.world.services.clock.set((self.cohorts.index(cohort) + 1) * HOUR)
        for name, binary, sdk in pods:
            self.start_with(name, binary, sdk)
        self.wake(cohort)
        self.wait("the schedules", lambda: len(self.scheduled()) >= earlier + len(LANGUAGES))
        for task in self.tasks(cohort) + self.scheduled():
            self.await_run(task)

    def finish(self):
        if self.rolling:
            self.roll_forward_and_back()
        else:
            self.phase("new_sdk", ("new_alone", self.new, self.new_sdk))
        for language in LANGUAGES:
            asked = [f"new_sdk-{language}-race"]
            self.results |= zip(asked, self.client(language, result=asked), strict=True)
        self.await_published()

    def roll_forward_and_back(self):
        self.phase("old_sdk", ("new_with_old_sdk", self.new, self.old_sdk))
        assert self.stop("new_with_old_sdk") == 0
        self.phase("new_sdk", ("new_alone", self.new, self.new_sdk))
        self.wake("rollback")
        for task in self.tasks("rollback"):
            if self.inputs[task]["hold"]:
                self.wait(f"{task} to close", lambda task=task: f"{task} close\n" in self.effects.read_text())
        self.await_parked()
        assert self.stop("new_alone") == 0
        self.phase("mixed", ("old", self.old, self.old_sdk), ("new", self.new, self.new_sdk))
        assert self.stop("new") == 0
        for language in LANGUAGES:
            held = [task for task in self.tasks("rollback", language) if self.inputs[task]["hold"]]
            self.client(language, signal=[(task, "end") for task in held])
        for task in self.tasks("rollback"):
            self.await_run(task)
