"""Dropped packets, and the development image's script. test_remote_workers.py runs this in an empty network namespace."""

import os
import subprocess
import urllib.request
from pathlib import Path

import psycopg
import pytest

import holdfast
from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.connecting import begin, unblock, with_socket
from tests.sdk.languages import command
from tests.sdk.local import await_output
from tests.sdk.remote import PRODUCTION, listen, serving

assert not run("ip", "-o", "address"), "this file changes the network; run it with unshare --net"
run("ip", "link", "set", "lo", "up")
HERE, THERE = "192.0.2.1", "192.0.2.2"
SECRET = "secret-for-the-image"
NEXT_ATTEMPT = "SELECT 1 FROM holdfast.worker_leases WHERE epoch > 1"
DROP = "table ip loss { chain input { type filter hook input priority 0; iifname wire drop; }; }"


@pytest.fixture
def there():
    """The words that run a command in a second namespace."""
    with subprocess.Popen(
        ["unshare", "--net", "sh", "-c", "echo; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        holder.stdout.readline()
        words = ["nsenter", "--net", f"--target={holder.pid}"]
        run("ip", "link", "add", "wire", "type", "veth", "peer", "name", "wire", "netns", str(holder.pid))
        for prefix, address in ([], HERE), (words, THERE):
            run(
                *prefix, "sh", "-c", f"ip address add {address}/30 dev wire && ip link set wire up && ip link set lo up"
            )
        yield words
        run("sh", "-c", "ip link delete wire && nft flush ruleset")


@pytest.mark.parametrize(
    ("language", "loss"),
    [(name, "both") for name in ("python", "typescript", "go", "java")]
    + [("python", loss) for loss in ("to-pod", "to-worker", "with-pod")],
)
def test_the_run_of_a_worker_that_is_cut_off_starts_elsewhere(request, new_site, tmp_path, there, language, loss):
    words = command(request, language, "attempts")
    sides = {"to-pod": [[]], "to-worker": [there]}.get(loss, [[], there])
    with new_site(tmp_path, with_socket) as cluster:
        cluster.settings |= PRODUCTION
        pod = listen(cluster, f"tcp://{HERE}", allow_plaintext="true")
        with serving(cluster, [*there, *words]) as first:
            work = begin(cluster, "long", "cut")
            with serving(cluster, [*there, *words]) as idle:
                if loss == "with-pod":
                    listen(cluster)
                with serving(cluster, words) as second:
                    for side in sides:
                        run(*side, "nft", DROP)
                    if loss == "with-pod":
                        pod.kill()
                    wait_until(lambda: cluster.db.sql(NEXT_ATTEMPT), PATIENCE, "the next attempt")
                    unblock(cluster, "cut")
                    assert work.result(PATIENCE) == second.pid
                for side in sides:
                    run(*side, "nft", "flush ruleset")
                if loss != "with-pod":
                    wait_until(lambda: idle.log.read_text().count("is serving") > 1, PATIENCE, "a new connection")
                assert first.alive() and idle.alive()


def test_the_script_of_the_image_offers_all_four_ports(request, build, project, there, monkeypatch):
    def start(name, words, **environment):
        process = Pod(name, project / f"{name}.log").launch(words, environment)
        request.addfinalizer(process.kill)
        return process

    for port in 7400, 7420, 7432, 7492:  # as Docker publishes them
        start(str(port), ["socat", f"TCP4-LISTEN:{port},bind=127.0.0.1,fork,reuseaddr", f"TCP4:{THERE}:{port}"])
    container = [*there, "unshare", "--pid", "--mount-proc", "--kill-child", ROOT / "deploy/dev/start"]
    path = f"{Path(ROOT, build)}/cli:{os.environ['PATH']}"
    await_output(start("image", container, PATH=path, STACK_SECRET=SECRET), "Ctrl-C")
    guide = (ROOT / "docs/guides/workers.md").read_text().partition("compose.yaml up")[2].partition("```")[0]
    for line in guide.splitlines()[1:]:
        monkeypatch.setenv(*line.replace("$STACK_SECRET", SECRET).removeprefix("export ").split("="))
    app = start("app", command(request, "python", "hosted"), D=str(project))
    await_output(app, "is serving")
    with psycopg.connect(holdfast.database_url()) as db:
        task_id = holdfast.enqueue(db, "pid").task_id
    with holdfast.Client() as client, urllib.request.urlopen("http://127.0.0.1:7420") as console:
        assert client.task(task_id).result(PATIENCE) == client.submit("pid").result(PATIENCE) == app.process.pid
        assert b"<html" in console.read()
