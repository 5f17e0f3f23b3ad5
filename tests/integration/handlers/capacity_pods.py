"""Pods whose exec handlers log each step that they receive."""

import pathlib
import sys

from tests.lib.stack import wait_until

HANDLER = pathlib.Path(__file__).with_name("capacity_handler.py")


def start(site, options="", before="", argument=""):
    command = f"{before} exec {sys.executable} -S {HANDLER} $D {argument}"
    return site.start_pod(
        "[lease]\nttl_ms = 2m\nheartbeat_timeout_ms = 30s\n"
        f"[handler.other]\nkind = exec\nenv = D\ncommand = {command}\n[handler.work]\nkind = exec\nenv = D\ncommand = {command}\n{options}\n",
        D=site.folder,
    )


def enqueue(site, name, count, **fields):
    site.db.submit(*[{"task": f"{name}{n}", "handler": "work", "input": {}} | fields for n in range(count)])


def touch(site, name):
    pathlib.Path(site.folder, name).touch()


def received(site):
    touch(site, "received")
    return [line.split() for line in pathlib.Path(site.folder, "received").read_text().splitlines()]


def await_received(site, count):
    wait_until(lambda: len(received(site)) >= count, 60, f"{count} steps reached a handler")


def count_runs(site, condition):
    return site.db.one(
        f"SELECT count(*) FROM @schema@.agent_runs JOIN @schema@.worker_leases USING (run_id) WHERE {condition}"
    )


def await_count(site, condition, count):
    wait_until(lambda: count_runs(site, condition) == count, 60, f"{count} runs with {condition}")
