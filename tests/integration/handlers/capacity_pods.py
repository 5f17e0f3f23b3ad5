"""Pods whose exec handlers log each step that they receive."""

import pathlib
import sys

from tests.lib.installation import FullPods
from tests.lib.stack import wait_until

HANDLER = pathlib.Path(__file__).with_name("capacity_handler.py")


class Cluster(FullPods):
    program = "holdfast-test"
    log_level = "info"

    def start(self, options="", before="", argument=""):
        command = f"{before} exec {sys.executable} -S {HANDLER} $D {argument}"
        return self.start_pod(
            "[lease]\nttl_ms = 2m\nheartbeat_timeout_ms = 30s\n"
            f"[handler.other]\nenv = D\ncommand = {command}\n[handler.work]\nenv = D\ncommand = {command}\n{options}\n",
            D=self.folder,
        )

    def enqueue(self, name, count, **fields):
        self.db.submit(*[{"task": f"{name}{n}", "handler": "work", "input": {}} | fields for n in range(count)])

    def touch(self, name):
        pathlib.Path(self.folder, name).touch()

    def received(self):
        self.touch("received")
        return [line.split() for line in pathlib.Path(self.folder, "received").read_text().splitlines()]

    def await_received(self, count):
        wait_until(lambda: len(self.received()) >= count, 60, f"{count} steps reached a handler")

    def count(self, condition):
        return self.db.one(
            f"SELECT count(*) FROM @schema@.agent_runs JOIN @schema@.worker_leases USING (run_id) WHERE {condition}"
        )

    def await_count(self, condition, count):
        wait_until(lambda: self.count(condition) == count, 60, f"{count} runs with {condition}")
