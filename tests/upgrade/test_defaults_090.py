"""Open and failed runs that release 0.9.0 stored with and without `defaults` and `HF_VERSION`, in four SDKs and in C."""

import json
from pathlib import Path

import pytest
from applications import CCompiler
from rollout import installation
from rollout_030 import LANGUAGES as SDKS
from rollout_030 import Rollout030
from world import always

LANGUAGES = (*SDKS, "c")
# For each kind of order: the work that fails until it is repaired, and what its input enables.
ORDERS = {
    "open": (None, "undo waits"),
    "back": (None, "undo waits"),  # finishes after the pods have gone back to the release
    "refunded": ("ship", "undo"),  # has failed and was rolled back
    "kept": ("ship", ""),  # has failed, and its payment stands
    "erring": ("pack", ""),  # a step keeps raising an error
    "unshipped": ("ship", "undo waits"),  # fails after the upgrade
    "later": ("ship", "undo"),  # begins after the upgrade
    # These refund in a step of their own, which only a program without the setting may do. They fail:
    "before": ("ship", "undo cleans"),  # before the migration
    "during": ("ship", "undo cleans waits"),  # on the released pod, after the migration
    "begun": ("ship", "undo cleans"),  # the same, but it also begins then
    "after": ("ship", "undo cleans waits"),  # on the new pod
}
CLEANING = ("before", "during", "begun", "after")
FAILED = ("refunded", "kept", "erring")
WAITS = "(wait_signal = 'go' OR open_waits::text LIKE '%%go%%')"
SUCCEEDED = "status = 'succeeded'"
ROLLING_BACK = """SELECT FROM holdfast.rollbacks JOIN holdfast.agent_runs USING (run_id)
                   WHERE task_id = %s AND rollbacks.ended_at IS NULL"""


class Rollout090(Rollout030):
    apps = Path(__file__).with_name("apps_090")

    def __init__(self, world, typescript, has_setting):
        self.has_setting = has_setting
        super().__init__(world, "0.9.0", typescript)
        self.effects.touch()
        self.compiler, self.c_flags = CCompiler(self.folder, "0.9.0"), ["-DHF_VERSION=2"] * has_setting
        self.compiler.build_released(self.apps / "c/order.c", "order", *self.c_flags)
        for section in ("tool.pay", "tool.silent", "source.paid"):
            del world.sections[section]
        command = f"EFFECTS={self.effects} exec {self.folder}/order"
        sections = {"handler.c_order": {"kind": "exec", "command": command, "signals": "until_waited"}}
        for tool in ("pay", "ship", "refund"):
            command = f"sh {self.apps}/c/tool.sh {self.effects} {tool}"
            sections[f"tool.c_{tool}"] = {"kind": "exec", "command": command, "timeout_ms": 60000}
        for name, options in sections.items():
            world.sections[name] = options | ({"defaults": "0.7"} if has_setting else {})

    def setting(self):
        return "0.7" if self.has_setting else None

    def start(self, name, binary, *settings):
        """The handler that every pod has must not be listed for its defaults."""
        super().start(name, binary, *settings, f"handler.on_{name}.defaults=0.7")

    @staticmethod
    def orders(*kinds):
        # The release could not recognise the cleanup of a C handler, and sent its undo as well.
        return [f"{language}-{kind}" for kind in kinds for language in LANGUAGES if (language, kind) != ("c", "before")]

    def fault(self, task):
        return Path(f"{self.effects}.{task}.{ORDERS[task.split('-')[1]][0]}")

    def place(self, *kinds):
        for task in self.orders(*kinds):
            language, kind = task.split("-")
            if ORDERS[kind][0]:
                self.fault(task).touch()
            value = {"task": task} | {name: name in ORDERS[kind][1] for name in ("undo", "cleans", "waits")}
            if task == "py-open":
                value["quote_to"] = "py-back"
            self.sql("SELECT holdfast_v1.enqueue(%s, %s::jsonb, %s)", f"{language}_order", json.dumps(value), task)

    def await_orders(self, condition, *kinds):
        for task in self.orders(*kinds):
            self.await_run(task, condition)

    def go(self, *kinds):
        for task in self.orders(*kinds):
            self.world.produce(
                "tasks", task, json.dumps({"type": "signal", "task_id": task, "name": "go", "payload": "go"})
            )

    def await_rollbacks(self, *kinds):
        self.await_orders("status = 'failed'", *kinds)
        for task in self.orders(*kinds):
            self.wait(f"the rollback of {task}", lambda task=task: not self.sql(ROLLING_BACK, task))

    def effects_of(self, *kinds):
        lines = [line.split() for line in self.effects.read_text().splitlines()]
        return {task: " ".join(what for owner, what in lines if owner == task) for task in self.orders(*kinds)}

    def expect(self, effects, *kinds, in_c=None):
        expected = {task: in_c if in_c and task.startswith("c-") else effects for task in self.orders(*kinds)}
        assert self.effects_of(*kinds) == expected

    def store(self):
        self.start_with("old", self.old, self.old_sdk)
        self.place("back", "open", "unshipped", *FAILED)
        self.await_orders(WAITS, "open", "back", "unshipped")
        self.await_rollbacks("refunded", "kept")
        retrying = "run_id IN (SELECT run_id FROM holdfast.failing_work)"
        self.await_orders(retrying if self.has_setting else "status = 'failed'", "erring")

    def deploy(self, name, binary):
        """Starts a pod with the new SDKs, and with the C handler recompiled."""
        self.compiler.build_current(self.apps / "c/order.c", "order", *self.c_flags)
        self.start_with(name, binary, self.new_sdk)

    def retry_the_failed(self):
        for task in self.orders(*FAILED):
            self.fault(task).unlink()
            if self.has_setting and task.endswith("erring"):  # still open, so this only ends its backoff
                self.sql("SELECT holdfast_v1.admin_retry_now(%s)", json.dumps({"task": task}))
            elif not self.has_setting and task == "c-kept":  # version 1 of flow.h keeps its steps only in this way
                self.cli(self.new, "retry", task, "--resume")
            else:
                self.cli(self.new, "retry", task)

    def go_back(self):
        """A released pod gives the new SDKs today's behaviour."""
        assert self.stop("new") == 0
        self.start_with("back", self.old, self.new_sdk)
        self.go("back")
        self.await_orders(SUCCEEDED, "back")
        declared = (
            "SELECT DISTINCT declaration ->> 'defaults' FROM holdfast.registry WHERE name ~ '^(py|ts|go|java)_order'"
        )
        assert self.sql(declared) == [("0.7",)]
        self.await_published()
        assert self.stop("back") == 0
        self.expect("draw pay pack ship", "open", "back")
        always(self.world)


@pytest.mark.timeout(900)
def test_with_the_settings_nothing_changes(services, typescript, tmp_path):
    with installation(services, "settings", tmp_path, "0.9.0") as world:
        site = Rollout090(world, typescript, has_setting=True)
        site.store()
        listed = site.try_to_migrate()
        assert "c_order" in listed and "with the behaviour of" not in listed  # pods do not declare the option signals
        site.cli(site.new, "migrate", "--accept-changes", dsn=world.dsn)
        assert site.stop("old") == 0
        site.retry_the_failed()
        site.deploy("new", site.new)
        site.go("open", "unshipped")
        site.await_orders(SUCCEEDED, "open", *FAILED)
        site.await_rollbacks("unshipped")
        site.go_back()
        site.expect("draw pay pack refund", "unshipped")
        site.expect("draw pay pack refund pay pack ship", "refunded")
        site.expect("draw pay pack ship", "kept", "erring")


@pytest.mark.timeout(900)
def test_without_the_settings_the_operator_confirms_the_change_and_each_undo(services, typescript, tmp_path):
    with installation(services, "no settings", tmp_path, "0.9.0") as world:
        site = Rollout090(world, typescript, has_setting=False)
        site.store()
        site.place("before", "during", "after")
        site.await_orders(WAITS, "during", "after")
        for task in site.orders("before"):
            site.held_undo(task)

        listed = site.try_to_migrate()
        for name in (f"{language}_{kind}" for language in LANGUAGES for kind in ("order", "pay")):
            assert name in listed
        assert "--accept-changes" in listed and "on_old" not in listed.partition("exec handlers")[0]
        site.migrate_schema()
        site.place("begun")
        site.go("during")
        for task in site.orders("during", "begun"):
            site.held_undo(task)
        assert site.stop("old") == 0

        refuse_the_released_sdks(site)
        site.retry_the_failed()
        site.deploy("new", site.new)
        site.go("unshipped", "after")
        site.await_orders(SUCCEEDED, "open", *FAILED)
        held = {task: site.held_undo(task) for task in site.orders("unshipped", *CLEANING)}
        site.expect("draw pay pack", "unshipped")
        assert "unsent undos" in site.cli(site.new, "status").stdout
        for task in site.orders("unshipped"):
            site.send_held_undo(task)
        for task in site.orders(*CLEANING):
            operation, revision = held[task]
            verdict = ("--gone", "--revision", str(revision), "--evidence", "the log", "--reason", "refunded")
            site.cli(site.new, "op", "undone", operation, *verdict)
        site.await_rollbacks("unshipped", *CLEANING)

        assert site.stop("new") == 0
        world.services.clock.set(600)
        site.start_with("new", site.new, site.new_sdk)
        site.place("later")
        site.await_rollbacks("later")
        site.go_back()
        site.expect("draw pay pack cleanup", *CLEANING)
        site.expect("draw pay pack refund", "unshipped", "later")
        site.expect("draw pay pack refund pay pack ship", "refunded", in_c="draw pay pack refund draw pay pack ship")
        site.expect("draw pay pack ship", "kept")
        site.expect("draw pay pack ship", "erring", in_c="draw pay draw pack ship")


def refuse_the_released_sdks(site):
    """The pod names the fix and goes on with its other work. The runs of the refused workers wait."""
    site.world.set("pod", "development", "false")  # a developer's pod does not start with such a worker
    site.start_with("refusing", site.new, site.old_sdk)
    site.go("open")
    site.await_run("c-open")  # on the binary that the release has built
    log = site.world.pods["refusing"].lines()
    for language in SDKS:
        assert any(line.get("worker") == language and "Upgrading to 0.10.0" in json.dumps(line) for line in log), log
    site.wait("the signals", lambda: not site.world.services.lag(site.world, "tasks"))
    assert site.stop("refusing") == 0
    waiting = "SELECT status, failures FROM holdfast.agent_runs WHERE task_id = ANY(%s)"
    assert site.sql(waiting, [f"{language}-open" for language in SDKS]) == [("running", 0)] * len(SDKS)
