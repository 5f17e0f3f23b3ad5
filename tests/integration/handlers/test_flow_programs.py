"""Generated flow.h programs on real pods, through kills, deploys, cancellations and each kind of retry.

The tool's own log, the steps' log and the topic decide. FLOW_SEEDS=7:9 selects the programs of the full test.
"""

import collections
import json
import os
import random
import signal
import time
from pathlib import Path

import pytest

from tests.integration.handlers.flow_programs import all_actions, generate
from tests.integration.handlers.flow_site import Service, configuration, deploy, prepare, published, release_rollbacks

HANDLERS = "plugin", "plugin", "program", "program", "plugin"
# A pod runs each release in turn, and then gets the signal.
DEPLOYS = ("first", signal.SIGKILL), ("bad", signal.SIGTERM), ("first", signal.SIGTERM), ("patched", signal.SIGKILL)
STATES = """SELECT t.task_id, r.status,
                   @schema@.rolling_back(r.run_id) OR @schema@.in_doubt_before(r.run_id) IS NOT NULL AS busy
            FROM @schema@.agent_tasks t JOIN @schema@.agent_runs r ON r.run_id = t.active_run_id"""

HELD = """SELECT operation_id, request_digest FROM @schema@.tool_operations
          WHERE status = 'prepared' AND approval = 'pending' AND created_at < now() - interval '1 second'"""


class Task:
    """One program, with its sender of signals and its operator."""

    def __init__(self, site, service, seed):
        self.site, self.service, self.rng = site, service, random.Random(seed)
        self.id, self.handler = f"t{seed}", HANDLERS[seed % len(HANDLERS)]
        self.input = generate(seed, self.id)
        self.actions = list(all_actions(self.input))
        self.retries, self.fresh_since = collections.Counter(), 0
        self.cancel_in = self.rng.randint(1, 12) if self.rng.random() < 0.4 else None
        self.unsent = self.signals()
        site.db.submit({"task": self.id, "handler": self.handler, "input": self.input})

    def signals(self):
        return [name for _, name, node in self.actions if node["op"] == "signal" or node.get("signal")]

    def command(self, name, *words):
        return self.site.holdfast(name, self.id, *words, code=None)

    def proceed(self):
        """Sends each signal once, so a run that forgets one never ends."""
        if self.unsent and self.rng.random() < 0.5:
            name = self.unsent[0]
            if self.command("signal", name, "--payload", json.dumps(name)).returncode == 0:
                del self.unsent[0]
        if self.cancel_in is not None:
            self.cancel_in -= 1
            if self.cancel_in == 0:
                self.command("cancel")

    def retry(self):
        """Uses the options that the dry run accepts, which the retry must then accept too."""
        kinds = ["plain", "plain", "resume", "resume", "from"] + (["fresh"] if "next" not in self.input else [])
        kind = self.rng.choice(kinds)
        options = [] if kind in ("plain", "from") else [f"--{kind}"]
        preview = json.loads(self.command("retry", "--dry-run", "--json", *options).stdout)
        if kind == "from" and preview["reused"]:
            options = ["--from", self.rng.choice(preview["reused"])["name"]]
            preview = json.loads(self.command("retry", "--dry-run", "--json", *options).stdout)
        elif kind == "from":
            kind = "plain"
        for consumed in preview["signals"]:
            options += ["--reuse", f"signal:{consumed['signal']}"]
        self.service.repaired.add(self.id)
        serial = self.service.serial
        done = self.command("retry", *options)
        assert done.returncode == 0 or "in progress" in done.stderr or "unsettled" in done.stderr, (self.id, done)
        self.retries[kind] += done.returncode == 0
        if kind == "fresh" and done.returncode == 0:
            self.fresh_since, self.unsent = serial, self.signals()
            if self.cancel_in is not None:
                self.cancel_in = 0  # cancelling a fresh run would make the older effects count again

    def repeats(self, kind):
        """How many retries may have repeated a finished step or message."""
        rolled_back = self.id in self.service.undone
        if kind == "message":
            return self.retries["fresh"]
        return self.retries.total() if rolled_back else self.retries["fresh"] + self.retries["from"]

    def outputs(self):
        """The values that the last link and its children have seen, by task and name."""
        query = "SELECT output FROM @schema@.run_data WHERE run_id = %s"
        pending, seen = [(self.id, self.site.db.one(query, self.site.run_status(self.id).run_id))], {}
        for task, values in pending:
            for name, value in values.items():
                seen[task, name] = value
                if name.startswith("children"):
                    pending += [(f"{task}+{name}:{n}", output) for n, output in enumerate(value)]
                elif name.startswith("child"):
                    pending.append((f"{task}+{name}", value))
        return seen

    def violations(self, messages, steps, interruptions):
        seen = self.outputs()
        for task, name, node in self.actions:
            op, key = node["op"], f"{task}+{name}"
            calls = {"call": [name], "fallback": [name], "patched": [name, f"{name}-fee"], "race": [f"{name}-call"]}
            for call in calls.get(op, ()):
                effects = [serial for serial in self.service.standing[task, call] if serial > self.fresh_since]
                if len(effects) > 1 or (call == name and not effects):
                    yield f"{task} {call} has the effects {effects}"
                elif (task, call) in seen and effects != [seen[task, call]["effect"]]:
                    yield f"{task} {call} has the effects {effects}, but the run relies on {seen[task, call]}"
            fee = seen.get((task, f"{name}-fee"))
            if fee and fee["effect"] > seen[task, name]["effect"] and not self.repeats("step"):
                yield f"{key} got a fee after the run had passed it"
            if op == "message" and not 1 <= messages[key] <= 1 + self.repeats(op):
                yield f"{key} was published {messages[key]} times"
            if (op == "signal" or node.get("signal")) and seen.get((task, name), name) != name:
                yield f"{key} received {seen[task, name]}"
            for part in range(3 if node.get("outcome") == "yields" else 1) if op == "step" else ():
                restarts = self.retries.total() if node["outcome"] == "yields" else self.repeats(op)
                cancellations = self.retries.total() if "+" in task else self.cancel_in is not None
                if not 1 <= steps[f"{key} {part}"] <= 1 + restarts + interruptions + cancellations:
                    yield f"part {part} of {key} was executed {steps[f'{key} {part}']} times"


def operate(site, tasks):
    """One round of signals, cancellations and decisions. Returns the tasks that have not succeeded."""
    release_rollbacks(site)
    states = {row.task_id: (row.status, row.busy) for row in site.db.sql(STATES)}
    for task in tasks:
        status, busy = states[task.id]
        if status in ("pending", "running"):
            task.proceed()
        elif status != "succeeded" and not busy:
            task.retry()
    # A retry that tries a refused call again asks about the fallback that stands.
    for held in site.db.sql(HELD):
        options = "--digest", held.request_digest, "--leave-earlier", "--reason", "test"
        site.holdfast("approval", "approve", held.operation_id, *options, dsn=site.boss_dsn, code=None)
    time.sleep(0.2)
    return [task for task in tasks if states[task.id][0] != "succeeded"]


def run_programs(site, service, seeds, tools):
    text = configuration(site, service, functions=tools == "c")
    tasks, unfinished = [], []
    for number, (release, end) in enumerate(DEPLOYS):
        pod = deploy(site, text, release)
        added = [Task(site, service, seed) for seed in seeds[number :: len(DEPLOYS)]]
        tasks, unfinished = tasks + added, unfinished + added
        for _ in range(4):
            unfinished = operate(site, unfinished)
        pod.send_signal(end)
        assert pod.wait(90) == (0 if end == signal.SIGTERM else -end)
    pod = deploy(site, text, "patched")
    deadline = time.monotonic() + 240
    while unfinished := operate(site, unfinished):
        assert time.monotonic() < deadline, [site.cli("show", task.id)[:1000] for task in unfinished]
    messages = published(site)
    pod.terminate()
    assert pod.wait(90) == 0
    executed = collections.Counter(Path(site.folder, "steps").read_text().splitlines())
    kills = sum(end == signal.SIGKILL for _, end in DEPLOYS)
    return tasks, messages, [text for task in tasks for text in task.violations(messages, executed, kills)]


@pytest.mark.parametrize(
    ("seeds", "tools"),
    [
        ("0:19", "http"),
        pytest.param(os.environ.get("FLOW_SEEDS", "20:79"), "http", marks=pytest.mark.full),
        pytest.param(os.environ.get("FLOW_SEEDS", "80:139"), "c", marks=pytest.mark.full),
    ],
)
def test_nothing_is_doubled_or_lost(new_site, tmp_path, seeds, tools):
    first, last = map(int, seeds.split(":"))
    with new_site(tmp_path, log_level="info") as site, Service() as service:
        prepare(site, service)
        tasks, messages, violations = run_programs(site, service, range(first, last + 1), tools)
        print(sum((task.retries for task in tasks), collections.Counter()), f"{service.serial} effects")
        assert violations == []
        assert service.surplus_undos == []
        assert "bad" not in messages
        assert [key for key, effects in service.standing.items() if key[1].startswith("bad") and effects] == []
        assert any(task.retries for task in tasks)
        assert "Sanitizer" not in site.logs()
        assert "runtime error" not in site.logs()
