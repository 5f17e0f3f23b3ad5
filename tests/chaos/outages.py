"""Database outages that are longer than a lease, while workers can reach their pods.

    outages.py --binary HOLDFAST [--outages N] [--seed S]

No two holders of a key may overlap, and an ordered key must keep its order.
The last line is JSON. Exit status: 0 if everything held, 1 if not.
"""

import argparse
import json
import random
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "sdk/python/src")]

from tests.lib.installation import Database, Installation  # noqa: E402
from tests.lib.stack import Stack, StackError, wait_until  # noqa: E402
from tests.sdk.services import supervise, with_services  # noqa: E402

APP = Path(__file__).with_name("outage_app.py")
KEYS, HOLDERS, LEASE_SECONDS = 12, 3, 15


def submit(site, rng, keys):
    """The first holder of a key ends during the outage, soon after it, or after the workers' time to report."""
    for key in keys:
        for n in range(HOLDERS):
            job = {"key": key, "n": n, "seconds": rng.uniform(5, 5 * LEASE_SECONDS) if n == 0 else rng.random()}
            options = {"concurrency_key": str(key)} if key % 2 else {"ordered": True}
            site.client.submit("keyed" if key % 2 else "ordered", job, task_id=f"{key}-{n}", **options)
            site.until(f"EXISTS (SELECT FROM holdfast.agent_tasks WHERE task_id = '{key}-{n}')")
    wait_until(lambda: all(Path(site.folder, f"{key}.key").exists() for key in keys), 120, "the first holders")


def interrupt(site, rng, number):
    down, up = [("stop", "start"), ("pause", "resume"), ("kill", "start")][number % 3]
    site.db.close()
    getattr(site.postgres, down)()
    site.balancer.ports = rng.sample(site.balancer.ports, len(site.balancer.ports))
    time.sleep(rng.uniform(1.1, 2.5) * LEASE_SECONDS)
    getattr(site.postgres, up)()
    site.db = Database(site.postgres.url(site.database))


def check(site, key):
    """Returns how many steps were executed."""
    lines = Path(site.folder, f"{key}.key").read_text().splitlines()
    holders = [line.split()[1] for line in lines[::2]]
    assert lines == [f"{word} {n}" for n in holders for word in ("began", "ended")], f"overlap on key {key}: {lines}"
    assert holders == sorted(holders) and len(set(holders)) == HOLDERS, f"order of key {key}: {holders}"
    return len(holders)


def play(site, rng, outages, report):
    supervise(site, "main", APP, {})
    site.start()
    site.start()
    for number in range(outages):
        keys = range(number * KEYS, (number + 1) * KEYS)
        submit(site, rng, keys)
        for key in rng.sample(keys, KEYS // 3):
            site.client.cancel(f"{key}-0")
        interrupt(site, rng, number)
        open_runs = "SELECT 1 FROM holdfast.agent_runs WHERE status NOT IN ('succeeded', 'cancelled')"
        wait_until(lambda query=open_runs: not site.db.sql(query), 300, "the end of every run", every=1)
        report["steps"] += sum(check(site, key) for key in keys)
        report["outages"] += 1
    report["refused_moves"] = sum(len(pod.events("lease.not_moved")) for pod in site.pods)
    assert report["refused_moves"], "no step outlived its lease"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", required=True, type=Path)
    parser.add_argument("--outages", type=int, default=3)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 24))
    options = parser.parse_args()
    report = {"outages": 0, "steps": 0, "violations": 0, "seed": options.seed}
    folder = tempfile.mkdtemp(prefix="holdfast-outages-")
    try:
        with Stack("pg", "kafka") as stack, Installation("", stack.pg, stack.kafka, folder, with_services, APP) as site:
            site.binary = str(options.binary.resolve())
            site.settings |= {"postgres.call_timeout_ms": 10000, "postgres.connect_timeout_ms": 5000}
            play(site, random.Random(options.seed), options.outages, report)
        shutil.rmtree(folder)
    except AssertionError, StackError:
        traceback.print_exc()
        report |= {"violations": 1, "logs": folder}
    print(json.dumps(report))
    return report["violations"]


if __name__ == "__main__":
    sys.exit(main())
