"""Seconds to recover 10,000 finished runs, each with one call, after a restore has lost them."""

# mypy: allow-untyped-calls

import json
import pathlib
import sys
import tempfile
import time

import psycopg
import stack as servers
from deployment import Deployment, execute

RUNS = 10_000
APP = """\
import pathlib, holdfast
app = holdfast.App()

@app.tool()
def pay(op, order: dict) -> None:
    with pathlib.Path(__file__).with_name("paid").open("a") as file:
        file.write("x")

@app.task
async def job(ctx, order: dict) -> None:
    await ctx.call("pay", pay, order)
"""
FINISHED = """SELECT FROM holdfast.agent_runs WHERE status = 'succeeded'
              HAVING count(*) = %s AND NOT EXISTS (SELECT FROM holdfast.outbox_events)"""


def finish_runs(site: Deployment, log: pathlib.Path) -> float:
    """Runs a pod until every run has succeeded. Returns the seconds from its start."""
    began = time.monotonic()
    with psycopg.connect(site.pod_dsn, autocommit=True) as db, site.running(log) as pod:
        servers.wait_until(lambda: db.execute(FINISHED, [RUNS]).rowcount, 1200, "all runs", every=0.5)
        seconds = time.monotonic() - began
        pod.terminate()
        pod.wait(60)
    return seconds


def measure(holdfast: str) -> int:
    """Prints the result as JSON. Returns 0 if nothing was paid twice, otherwise 1."""
    sdk = pathlib.Path(__file__).resolve().parents[1] / "sdk/python/src"
    with servers.Stack("pg", "kafka", pg={"durable": True}) as stack, tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "app.py").write_text(APP)
        settings = {"worker.app.command": f"PYTHONPATH={sdk} {sys.executable} -B -m holdfast {folder}/app.py"}
        site = Deployment(holdfast, stack.pg.create_database("original"), stack.kafka.bootstrap, settings)
        site.install()
        stack.pg.psql("CREATE DATABASE backup TEMPLATE original")
        records = "".join(json.dumps({"task_id": f"t{n}", "handler": "job"}) + "\n" for n in range(RUNS))
        execute(site.argv("submit", "-"), input=records)
        figures = {"first_execution": finish_runs(site, folder / "first.log")}

        site.pod_dsn = stack.pg.url("backup")
        began = time.monotonic()
        execute(site.argv("failover", "recover", "--restored", "--pods-ended", "--yes"))
        figures["command"] = time.monotonic() - began
        figures["replay"] = finish_runs(site, folder / "second.log")
        figures["paid_twice"] = (folder / "paid").stat().st_size - RUNS
    print(json.dumps({"name": "recovery", "unit": "s"} | {key: round(value, 1) for key, value in figures.items()}))
    return int(figures["paid_twice"] != 0)
