"""Whole pods that die, freeze or lose connections. Leases outlast every test, so any takeover is an early one."""

import json
import os
import pathlib
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request

import pytest

from tests.lib.installation import Installation
from tests.lib.pooler import Pooler
from tests.lib.stack import HOST, Postgres, free_port, freeze, wait_until
from tests.lib.tool_config import section

# Appends its epoch to input.log, then waits until the file input.until exists.
HANDLER = """\
import json, os, sys, time
for line in sys.stdin:
    step = json.loads(line).get("context")
    if not step:
        continue
    with open(step["input"]["log"], "a") as log:
        print(step["epoch"], file=log)
    while not os.path.exists(step["input"]["until"]):
        time.sleep(0.02)
    print('{"decision": "succeed"}', flush=True)
"""


def path(site, name):
    return pathlib.Path(site.folder, name)


def start(site, lease="heartbeat_timeout_ms = 30000", extra="", dsn=None):
    port = free_port()
    config = site.write_config(
        f"[admin]\nlisten = {HOST}:{port}\n[ingest]\nenabled = false\n[lease]\nttl_ms = 600000\n{lease}\n"
        f"[handler.wait]\nkind = exec\ncommand = {sys.executable} {path(site, 'handler.py')}\n{extra}",
        f"p{len(site.processes) + 1}",
        dsn,
    )
    pod = site.full_pod(config, HOLDFAST_STOP_DIR=site.stops)
    pod.port, pod.config = port, config
    wait_until(lambda: readiness(pod) == 200, 60, "the pod is ready")
    return pod


def begin_step(site):
    site.db.submit(task="t", handler="wait", input={"log": str(path(site, "starts")), "until": str(path(site, "go"))})
    wait_until(lambda: starts(site), 60, "the step starts")


def starts(site):
    return [int(epoch) for epoch in path(site, "starts").read_text().split()]


def finish(site):
    path(site, "go").touch()
    site.await_run("t", "succeeded")


def lease_of(site):
    return site.db.run(site.run_status("t").run_id)


def terminate(site, name):
    assert site.db.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
        " WHERE datname = current_database() AND application_name LIKE %s",
        name,
    )


def assert_no_takeover(site):
    """Kills a further pod: once that is detected, earlier disconnects have been judged too."""
    start(site)
    start(site).kill()
    wait_until(lambda: f'"dead_pod":"p{len(site.processes)}"' in site.logs(), 60, "the last pod is declared dead")
    assert '"dead_pod":"p1"' not in site.logs()
    assert (lease_of(site).epoch, lease_of(site).ran_out, starts(site)) == (1, False, [1])


def readiness(pod):
    try:
        with urllib.request.urlopen(f"http://{HOST}:{pod.port}/readyz", timeout=30) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


@pytest.fixture(scope="module")
def server():
    """Private to this module, which restarts it."""
    with Postgres() as made:
        yield made


@pytest.fixture
def cluster(build, server, kafka, tmp_path):
    with Installation(build, server, kafka, tmp_path, program="holdfast-test") as made:
        path(made, "handler.py").write_text(HANDLER)
        path(made, "starts").touch()
        yield made


@pytest.mark.full_cases("started later")
@pytest.mark.parametrize("successor", ["running", "started later"])
def test_a_killed_pod_is_taken_over(cluster, successor):
    first = start(cluster)
    begin_step(cluster)
    if successor == "running":
        start(cluster)
    first.kill()
    if successor == "started later":
        start(cluster)
    wait_until(lambda: starts(cluster) == [1, 2], 60, "the step restarts")
    finish(cluster)
    wait_until(lambda: not cluster.db.events(), 60, "the result is published")


@pytest.mark.full
def test_a_frozen_pod_keeps_its_lease(cluster):
    first = start(cluster)
    begin_step(cluster)
    freeze(first.pid)
    assert_no_takeover(cluster)


@pytest.mark.full
def test_early_takeover_can_be_disabled(cluster):
    first = start(cluster, "takeover_grace_ms = 0\nheartbeat_timeout_ms = 30000")
    begin_step(cluster)
    first.kill()
    assert_no_takeover(cluster)


@pytest.mark.full
@pytest.mark.parametrize("declared", [True, False])
def test_a_pod_behind_a_pooler_keeps_its_lease(cluster, server, monkeypatch, declared):
    class SessionPooler(Pooler):
        def prepare(self):
            super().prepare()
            ini = pathlib.Path(self.file)
            ini.write_text(ini.read_text().replace("= transaction", "= session").replace("size = 1", "size = 20"))

    monkeypatch.setattr(server, "database", cluster.db.one("SELECT current_database()"))
    with (Pooler if declared else SessionPooler)(server) as pooler:
        dsn = f"postgresql://postgres@{HOST}:{pooler.port}/{server.database}"
        first = start(cluster, extra=f"[postgres]\npooler = {json.dumps(declared)}\n", dsn=dsn)
        begin_step(cluster)
        first.kill()
    assert_no_takeover(cluster)


@pytest.mark.full
@pytest.mark.parametrize("how", ["restart", "backend crash"])
def test_a_database_restart_is_not_the_death_of_a_pod(cluster, server, how):
    first = start(cluster)
    begin_step(cluster)
    freeze(first.pid)  # stands for a pod that is slow to reconnect
    if how == "restart":
        server.restart()
    else:  # the postmaster survives, so its start time does not change
        os.kill(cluster.db.one("SELECT pg_backend_pid()"), signal.SIGKILL)
        wait_until(lambda: "reinitializing" in server.log_tail(200) and server.ready(), 60, "crash recovery")
    cluster.reconnect()
    assert_no_takeover(cluster)


@pytest.mark.full
@pytest.mark.parametrize("when", ["idle", "renewing"])
def test_terminated_connections_do_not_stop_a_step(cluster, when):
    heartbeat_ms = 200 if when == "renewing" else 200000
    start(cluster, f"heartbeat_ms = {heartbeat_ms}\nheartbeat_timeout_ms = 30000")
    begin_step(cluster)
    if when == "renewing":
        cluster.arm("heart.before_renew", "hold")
        cluster.await_reached("heart.before_renew")
    before = lease_of(cluster).expires_at
    terminate(cluster, "holdfast %")
    if when == "renewing":
        cluster.disarm("heart.before_renew", "hold")
    wait_until(lambda: lease_of(cluster).expires_at > before, 60, "the lease is renewed")
    assert_no_takeover(cluster)
    finish(cluster)
    assert starts(cluster) == [1]
    assert "heartbeat.unconfirmed" not in cluster.logs()


def limit_connections(cluster, limit):
    """Logins then fail with the same SQLSTATE as at max_connections."""
    name = cluster.db.one("SELECT current_database()")
    cluster.db.sql(f"ALTER DATABASE {name} CONNECTION LIMIT {limit}")


@pytest.mark.full
def test_a_step_is_stopped_when_reconnecting_fails(cluster):
    pod = start(cluster, "heartbeat_ms = 200\nheartbeat_timeout_ms = 500")
    begin_step(cluster)
    limit_connections(cluster, 0)
    terminate(cluster, "holdfast heart %")
    wait_until(lambda: "heartbeat.unconfirmed" in cluster.logs() and readiness(pod) == 503, 60, "the step is stopped")
    limit_connections(cluster, -1)
    finish(cluster)


@pytest.mark.full
def test_a_pod_takes_only_work_that_it_can_record(cluster):
    remote = cluster.remote()
    pod = start(cluster, extra=section("pay", remote.url + "/pay") + "[dispatch]\ninterval_ms = 50\n")

    def register(task):
        [run] = cluster.db.acquire("test/1", cluster.db.submit(task=task, handler="elsewhere")[0].run_id)
        return cluster.register(run, ["call"])[0]

    limit_connections(cluster, 0)
    cluster.await_status(register("connected"), "succeeded")

    terminate(cluster, "holdfast dispatch settle %")
    wait_until(lambda: readiness(pod) == 503, 60, "the pod is not ready")
    terminate(cluster, "holdfast heart %")
    wait_until(lambda: "heartbeat.disconnected" in cluster.logs(), 60, "the heartbeat connection is lost")
    waiting = register("disconnected")
    cluster.hint(waiting)
    cluster.db.submit(task="t", handler="plan", input={"steps": []})
    time.sleep(1)  # the length of the fault: several polling intervals
    assert (cluster.db.operation(waiting).status, lease_of(cluster).epoch) == ("prepared", 0)

    limit_connections(cluster, -1)
    cluster.await_status(waiting, "succeeded")
    cluster.await_run("t", "succeeded")
    assert remote.ledger()["requests"] == 2
    wait_until(lambda: readiness(pod) == 200, 60, "the pod is ready again")


@pytest.mark.full
def test_doctor_reports_the_connections_of_a_pod(cluster):
    pod = start(cluster, extra=section("pay", cluster.remote().url))
    done = subprocess.run(
        [pod.args[0], "doctor", "-c", pod.config], capture_output=True, text=True, timeout=120, check=False
    )
    assert "a pod uses up to 13 connections" in done.stdout
    used = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND right(application_name, 3) = ' p1'"
    wait_until(lambda: len(cluster.db.sql(used)) >= 9, 60, "the pod has opened its connections")
    assert len(cluster.db.sql(used)) <= 13
