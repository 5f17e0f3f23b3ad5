"""dbos_app.py DSN RUNS sync|async: enqueues the runs, prints "ready", and executes them until standard input ends."""

import importlib
import os
import sys

dbos = importlib.import_module("dbos")  # installed only for this benchmark
dsn, runs, mode = sys.argv[1:]
dbos.DBOS(config={"name": "bench", "system_database_url": dsn, "application_version": "1", "log_level": "ERROR"})


def work() -> str:
    return "x" * 100


async def async_work() -> str:
    return work()


def steps() -> None:
    for _ in range(3):
        step()


async def async_steps() -> None:
    for _ in range(3):
        await step()


step = dbos.DBOS.step()(work if mode == "sync" else async_work)
dbos.DBOS.workflow(name="steps")(steps if mode == "sync" else async_steps)
dbos.DBOS.launch()
client = dbos.DBOSClient(system_database_url=dsn)
for _ in range(int(runs)):
    client.enqueue({"workflow_name": "steps", "queue_name": "bench", "app_version": "1"})
dbos.DBOS.register_queue("bench", worker_concurrency=100, polling_interval_sec=0.01)
print("ready", flush=True)
sys.stdin.read()
os._exit(0)
