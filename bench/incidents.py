"""A shop goes through ordinary incidents with 200 orders each, on real Kafka and at default settings. Then a fleet does."""

# mypy: allow-untyped-calls

import contextlib
import json
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import incidents_fleet
from shop import failing
from shop.incident import DAMAGE, INCIDENTS, UNKEYED_INCIDENTS, Shop

from tests.lib.deployment import Deployment
from tests.lib.stack import Stack

ORDERS = 200
STAGGER_S = 25  # the shops wait side by side, but take their orders one after another


def measure_shop(holdfast: str, stack: Stack, number: int, incident: str) -> bool:
    """Prints the figures as JSON. Returns whether they meet the targets."""
    time.sleep(number * STAGGER_S)
    unkeyed = incident in UNKEYED_INCIDENTS
    outage_s = 0 if incident == "killed" else 60 if unkeyed else 120
    site = Deployment(holdfast, stack.pg.create_database(f"shop{number}"), stack.kafka.bootstrap)
    site.install()
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        figures = Shop(site, Path(folder), cleanup).go_through(incident, ORDERS, lambda seconds: seconds < outage_s)
    print(json.dumps({"name": "incidents", "incident": incident, "outage_s": outage_s} | figures), flush=True)
    return bool(
        not any(figures[name] for name in DAMAGE)
        and figures["commands"] <= unkeyed
        and figures["unknown"] - figures["in_flight"] <= 10
        and figures["finished_after_s"] <= 180
    )


def measure_failing(holdfast: str, stack: Stack, number: int, incident: str) -> bool:
    """The same for an error that does not pass by itself."""
    site = Deployment(holdfast, stack.pg.create_database(f"failing{number}"), stack.kafka.bootstrap)
    site.install()
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        scene = failing.Scene(site, Path(folder), cleanup)
        figures = failing.ROWS[incident](scene) | scene.damage()
    print(json.dumps({"name": "incidents", "incident": incident} | figures), flush=True)
    return bool(figures["refunds"] == figures["doubled"] == 0 and figures["finished_after_s"] <= 180)


def measure(holdfast: str, only: str | None) -> int:
    """`only` lists incidents, separated by commas. Returns 0 if all meet their targets, otherwise 1."""
    known = [*INCIDENTS, *UNKEYED_INCIDENTS, *failing.ROWS, *incidents_fleet.ROWS]
    chosen = only.split(",") if only else known
    if not set(chosen) <= set(known):
        raise ValueError(f"the incidents are: {', '.join(known)}")
    of_fleet = [name for name in chosen if name in incidents_fleet.ROWS]
    of_shop = [name for name in chosen if name in (*INCIDENTS, *UNKEYED_INCIDENTS)]
    postgres = {"durable": True, "settings": {"max_connections": 400}}
    with Stack("pg", "kafka", pg=postgres) as stack, ThreadPoolExecutor(len(chosen)) as pool:
        met = list(pool.map(lambda each: measure_shop(holdfast, stack, *each), enumerate(of_shop)))
        met += [measure_failing(holdfast, stack, n, name) for n, name in enumerate(chosen) if name in failing.ROWS]
    if of_fleet:
        met += [bool(row["ok"]) for row in incidents_fleet.measure(holdfast, of_fleet).values()]
    return int(not all(met))
