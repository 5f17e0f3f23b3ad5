"""The buffers that frequent statements, commands and console pages read must not grow with the installation's age."""

import contextlib
import functools
import itertools
import subprocess
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.lib.aged import age, make_run
from tests.lib.api_stack import OPERATIONS, OPERATOR, send
from tests.lib.installation import FullPods
from tests.lib.stack import Kafka, Postgres, wait_until

SMALL, AGED = 150, 6000  # runs of each kind; the small database already fills every page
# Meant to scan, and so left out: op find, op export, rekey, purge, replay, bulk actions and failover audit. Searches, and the
# grouping of failures, stop after a fixed number of runs.
COMMANDS = """status, doctor, disk, queues, list, list --status pending, list --status running, list --status failed,
    list --status succeeded, failures --ended-since 1h, show {task_id}, steps {task_id}, wait {task_id}, audit, op list,
    op show {operation_id}, approval list, mailbox list, event list, schedule list, retention show, gate status"""
NOT_PAGES = {"streamTask", "streamRun", "getDeadLetter", "listFailures"}
FILTERS = ("status=cancelled", "ended_since=1h", "since=1h", "task={task_id}")
POD = """
    [api]
    listen = 127.0.0.1:0
    operator_tokens = ops:{token}
    [tool.echo]
    kind = exec
    command = echo {{}}
    [handler.sleeper]
    command = sh {folder}/sleeper
""".replace("    ", "")
SLEEPER = """
    while read -r line; do case $line in
        *'"go"'*) echo '{"decision": "succeed"}' ;;
        *'"context"'*) echo '{"decision": "wait_signal", "name": "go"}' ;;
    esac; done"""
# Blocks of holdfast's tables and indexes. Those of the catalog depend on the age of the session instead.
BLOCKS = """SELECT sum(pg_stat_get_blocks_fetched(oid))::bigint FROM pg_class
            WHERE relnamespace = '@schema@'::regnamespace"""
# A sequential scan reads too few buffers to stand out from planning. The gauges count the timers.
SCANNED = f"""SELECT coalesce(sum(pg_stat_get_tuples_returned(oid)), 0)::bigint FROM pg_class
              WHERE relnamespace = '@schema@'::regnamespace AND relkind = 'r' AND reltuples >= {AGED} AND relname <> 'timers'"""
PLANNING = 2000  # buffers of the catalog
STATEMENTS = r"""
    SELECT substring(query FROM 'holdfast_v1"?\."?(\w+)') AS name,
           (sum(shared_blks_hit + shared_blks_read) / sum(calls))::bigint AS buffers
    FROM pg_stat_statements WHERE query ~ 'holdfast_v1"?\.' GROUP BY 1"""


@pytest.fixture(scope="module")
def postgres() -> Iterator[Postgres]:
    with Postgres(settings={"shared_preload_libraries": "pg_stat_statements", "autovacuum": "off"}) as server:
        yield server


def buffers_of(site: FullPods, action: Callable[[], object]) -> int:
    """A session reports its counters when it ends."""
    before = site.db.one(BLOCKS)
    action()
    site.until("count(*) = 0 FROM pg_stat_activity WHERE usename = 'boss'")
    return site.db.one(BLOCKS) - before


def statements_of(site: FullPods, action: Callable[[], object]) -> dict[str, int]:
    """The mean buffers of each function that is called during the action."""
    site.db.sql("SELECT pg_stat_statements_reset()")
    action()
    return {row.name: row.buffers for row in site.db.sql(STATEMENTS)}


def measure_commands(site: FullPods, ids: dict[str, str]) -> dict[str, int]:
    def run(command: str) -> None:
        done = site.holdfast(*command.format(**ids).split(), dsn=site.boss_dsn, code=None)
        assert done.returncode == 0 or (command, done.returncode) == ("doctor", 1), done

    site.until("count(*) = 0 FROM pg_stat_activity WHERE usename IN ('pod', 'boss')")
    site.db.sql("SELECT pg_stat_force_next_flush()")
    return {
        command: buffers_of(site, functools.partial(run, command)) for command in map(str.strip, COMMANDS.split(","))
    }


def measure_pages(site: FullPods, ids: dict[str, str]) -> dict[str, int]:
    def get(path: str) -> None:
        target = path.format(**{name: quote(value, safe="") for name, value in ids.items()})
        response = send(url, "GET", target, headers={"Authorization": f"Bearer {OPERATOR}"})
        assert response.status in (200, 404), response.text

    paths = [path for name, (method, path, _) in OPERATIONS.items() if method == "GET" and name not in NOT_PAGES]
    paths += [f"/api/v1/runs?{query}" for query in FILTERS]
    command = [site.binary, "serve", "-c", site.config, "--set", f"postgres.dsn={site.boss_dsn}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server, contextlib.ExitStack() as cleanup:
        cleanup.callback(server.terminate)
        url = server.stdout.readline().split()[-1]
        return {path: sum(statements_of(site, functools.partial(get, path)).values()) for path in paths}


def measure_pod(site: FullPods) -> dict[str, int]:
    def work() -> None:
        site.full_pod(site.config)
        task, sleeper = uuid.uuid4().hex, uuid.uuid4().hex
        site.submit(task, "plan", steps=[{"id": "a", "tool": "echo", "request": {}}])
        site.await_run(task, "succeeded")
        site.submit(sleeper, "sleeper")
        site.await_run(sleeper, "running")
        site.produce("tasks", sleeper, {"task_id": sleeper, "type": "cancel"})
        site.await_run(sleeper, "cancelled")
        site.produce("tasks", sleeper, {"task_id": sleeper, "type": "retry"})
        site.await_run(sleeper, "running")
        site.produce("tasks", sleeper, {"task_id": sleeper, "type": "signal", "name": "go"})
        site.await_run(sleeper, "succeeded")
        wait_until(lambda: "\nholdfast_runs_parked" in site.get("/metrics"), 60, "the gauges", every=0.3)
        site.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
        site.end_pods()

    site.db.sql("DELETE FROM @schema@.gauges")
    before = site.db.one(SCANNED)
    costs = statements_of(site, work)
    site.until("count(*) = 0 FROM pg_stat_activity WHERE usename = 'pod'")
    costs["rows scanned"] = site.db.one(SCANNED) - before
    # The number of calls varies, and with it the share of the first call's planning in the mean.
    return {name: max(cost, PLANNING) for name, cost in costs.items()}


def test_costs_do_not_grow(build: str, postgres: Postgres, kafka: Kafka, tmp_path: Path) -> None:
    with FullPods(build, postgres, kafka, tmp_path) as site:
        site.config = site.write_config(site.admin_section() + POD.format(token=OPERATOR, folder=tmp_path))
        (tmp_path / "sleeper").write_text(SLEEPER)
        site.db.sql("CREATE EXTENSION pg_stat_statements")
        site.db.sql("SET enable_seqscan = off; SET jit = off")  # the test's own polling must not count as a scan
        run = make_run(site.db, "shown", "finished")
        ids = {"task_id": "shown", "run_id": str(run), "operation_id": f"default/{run}/pay/1"}

        def measure(maintenance: str) -> dict[str, int]:
            site.db.sql(maintenance)
            return measure_commands(site, ids) | measure_pages(site, ids) | measure_pod(site)

        site.db.sql("ANALYZE")  # of nearly empty tables
        age(site.db, finished=SMALL, failed=SMALL, sleeping=SMALL)
        small = measure("VACUUM")
        age(site.db, finished=AGED, failed=AGED, sleeping=AGED)
        aged = {"stale": measure("VACUUM"), "fresh": measure("VACUUM ANALYZE")}
    assert {"submit", "commit_step", "record_result", "sweep", "stats", "events_read"} <= small.keys()
    # Indexes get one level deeper, and the gauges count the sleeping runs in about one page for each hundred.
    grown = {
        f"{name}, {statistics}": (small[name], costs[name])
        for (statistics, costs), name in itertools.product(aged.items(), small)
        if costs.get(name, 0) > 2 * small[name] + AGED / 20
    }
    assert not grown
