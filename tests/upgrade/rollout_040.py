"""Leaves runs held, failed, half rolled back, continued and queued with release 0.4.0, and finishes them after migrating."""

import json
from pathlib import Path

from rollout_030 import Rollout030, call

HELD = ("adopted", "approved")
FAILING = (*HELD, "failed", "undoing")
QUEUED = ("waiting", "second", "third")
PARKS = (*FAILING, "continued", *QUEUED)
LISTED = "SELECT task_id FROM holdfast.pending_approvals WHERE NOT quiet"  # a held call is hidden at first
ACTIVE = """
    SELECT k.task_id FROM holdfast.agent_tasks k JOIN holdfast.agent_runs r ON r.run_id = k.active_run_id
      LEFT JOIN holdfast.rollbacks b ON b.run_id = r.run_id WHERE """


def chats(cohorts):
    return [f"{language}_chat:{cohort}" for cohort in cohorts for language in ("py", "ts")]


def message(chat, text):
    return call("signal_or_start", chat, "message", text, task=chat.split(":")[0])


def batch_item(cohort, n):
    return call("submit", "batch", {"key": cohort, "n": n}, task_id=f"{cohort}-batch{n}")


class Rollout040(Rollout030):
    apps = Path(__file__).with_name("apps_040")

    def file(self, *words):
        return Path(".".join([str(self.effects), *words]))

    def effects_of(self, *tasks):
        lines = [line.split(" ", 1) for line in self.effects.read_text().splitlines()]
        return [(task, effect) for task, effect in lines if task in tasks]

    def await_all(self, tasks, condition):
        self.await_none(lambda: set(tasks) - {task for (task,) in self.sql(ACTIVE + condition)})

    def waiting(self, cohorts):
        return [*self.tasks(cohorts, ["continued", "waiting"]), *chats(cohorts), *(f"{c}-large" for c in cohorts)]

    def store_tool_result(self):
        """Leaves a call whose result is only in the application's database."""
        self.client([call("submit", "booking", task_id="booking")])
        self.wait("the transactional tool", self.effects.exists)
        self.cli(self.old, "tool", "pause", "book", "--reason", "upgrade")
        self.file("commit").touch()
        self.wait("the worker's exit", self.unknown_operations)

    def populate(self):
        url = self.world.server.create_database(f"{self.world.database}_app")
        self.file("database").write_text(url.replace("postgresql:", "postgresql+psycopg:"))
        self.start_with("old", self.old, self.old_sdk)
        self.serve(self.old)
        self.store_tool_result()
        calls = [message(chat, text) for chat in chats(self.cohorts) for text in "ab"]
        for cohort in self.cohorts:
            calls += [batch_item(cohort, 1), call("submit", "large", task_id=f"{cohort}-large")]
        for task in self.tasks(parks=PARKS):
            cohort, language, park = task.split("-")
            if park in FAILING:
                self.file(task, "ship").touch()
                self.file(task, "release").touch()
            if park in QUEUED:
                value = json.dumps({"park": park, "key": cohort})
                self.sql("SELECT holdfast_v1.enqueue(%s, %s, %s)", f"{language}_queue", value, task)
            else:
                calls.append(call("submit", f"{language}_order", {"park": park, "key": cohort}, task_id=task))
        self.client(calls)
        self.await_all(self.tasks(parks=FAILING), "r.status = 'failed'")
        for task in self.tasks(parks=HELD):
            self.cli(self.old, "retry", task, "--from", "name")
        self.await_all(self.tasks(parks=HELD), f"k.task_id IN ({LISTED})")
        refused = (
            "(SELECT count(*) FROM holdfast.tool_operations o WHERE o.run_id = r.run_id AND o.status = 'failed_final')"
        )
        self.await_all(self.tasks(parks=["undoing"]), f"b.ended_at IS NULL AND {refused} = 2")
        self.await_all(self.waiting(self.cohorts), "to_jsonb(r)::text LIKE '%\"go\"%'")
        self.wait("ingest", lambda: not self.world.services.lag(self.world, "tasks"))
        listed = self.cli(self.old, "approval", "list", "--json").stdout.splitlines()
        self.held = {held["task_id"]: held for held in map(json.loads, listed)}

    def send(self, cohort):
        for fault in self.folder.glob(f"effects.{cohort}-*"):
            fault.unlink()
        calls = [call("signal", task, "go", "go") for task in self.waiting([cohort])]
        calls += [call("retry", task) for task in self.tasks([cohort], ["failed"])]
        self.client([*calls, batch_item(cohort, 2), *(message(chat, "c") for chat in chats([cohort]))])

    def complete(self, cohort):
        binary = self.old if cohort == "old_pod" else self.new
        for task in self.tasks([cohort], HELD):
            held = self.held[task]
            adopt = ("adopt", "--from", held["earlier_effects"][0]["operation_id"])
            words = adopt if task.endswith("adopted") else ("approve", "--anyway")
            self.cli(binary, "approval", *words, held["operation_id"], "--digest", held["request_digest"], "-r", "seen")
        undoing = self.tasks([cohort], ["undoing"])
        for task in undoing:
            self.cli(binary, "rollback", task, "--resend", "--reason", "open again")
        self.await_all(undoing, "b.ended_at IS NOT NULL")
        self.client([call("retry", task) for task in undoing])
        tasks = [*self.tasks([cohort], PARKS), *(f"{cohort}-{name}" for name in ("large", "batch1", "batch2"))]
        if cohort == "new_sdk":
            self.cli(binary, "tool", "resume", "book", "--reason", "upgraded")
            tasks.append("booking")
        self.await_all(tasks, "r.status = 'succeeded'")
        self.await_none(lambda: [chat for chat in chats([cohort]) if len(self.effects_of(chat)) < len("abc")])
