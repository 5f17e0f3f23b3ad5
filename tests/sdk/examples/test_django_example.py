"""examples/django serves requests and tasks, and writes once through kill -9 of the application and of the pod."""

import json
import os
import signal
import sys
import urllib.request

import psycopg
import pytest

from tests.lib.pod import Pod
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, ROOT, run, with_worker
from tests.sdk.frameworks.commits import application_url, held_commit

pytestmark = pytest.mark.timeout(900)
MANAGE = [sys.executable, str(ROOT / "examples/django/manage.py")]


@pytest.mark.full
@pytest.mark.parametrize("when", ["DEFERRED", "IMMEDIATE"])
def test_orders_are_written_once(new_site, python_site, project, request, when):
    cluster, address = new_site(project, with_worker, ""), f"127.0.0.1:{free_port()}"
    request.addfinalizer(cluster.finish)
    url, socket = application_url(cluster), str(project / "worker.sock")
    del cluster.settings["worker.app.command"], cluster.settings["lease.heartbeat_timeout_ms"]
    cluster.settings |= {"worker.app.listen": socket, "lease.ttl_ms": 8000, "dispatch.claim_ttl_ms": 8000}
    cluster.settings |= {
        "lease.heartbeat_timeout_ms": 3000,
        "tool.reserve.kind": "worker",
        "tool.reserve.timeout_ms": 5000,
    }
    env = os.environ | {"DATABASE_URL": url, "HOLDFAST_WORKER_SOCKET": socket, "PYTHONPATH": str(python_site)}
    web = Pod("web", project / "web.log")
    request.addfinalizer(web.kill)

    def http(path, form=None):
        try:
            with urllib.request.urlopen(f"http://{address}/{path}", form, PATIENCE) as response:
                return json.load(response)
        except OSError:  # the server is starting, or no pod has declared the task yet
            assert web.alive(), web.tail()
            return None

    def order_and_kill(victim):
        with held_commit(url, "shop_stock", when) as reached:
            order = wait_until(lambda: http("orders", b"sku=tea&units=3"), PATIENCE, "an order", every=0.5)
            wait_until(reached, PATIENCE, "the tool writes")
            victim.kill()
        return order["id"]

    run(*MANAGE, "migrate", env=env)
    pod = cluster.start()
    web.launch([*MANAGE, "runserver", "--noreload", address], env)
    first = order_and_kill(pod)
    cluster.start()
    assert task_of(cluster, first).result(PATIENCE) == "reserved"
    assert http(f"orders/{first}") == {"status": "reserved"}

    second = order_and_kill(web)
    web.launch([*MANAGE, "holdfast_worker"], env)
    assert task_of(cluster, second).result(PATIENCE) == "reserved"
    with psycopg.connect(url) as db:
        assert db.execute("SELECT units, (SELECT count(*) FROM shop_order) FROM shop_stock").fetchone() == (994, 2)
    web.signal(signal.SIGTERM)
    assert web.wait(PATIENCE) == 0, web.tail()
    assert "Found 1 test" in run(*MANAGE, "test", "shop", env=env)


def task_of(cluster, order):
    runs = "@schema@.agent_runs JOIN @schema@.run_data USING (run_id) WHERE handler = 'fulfil' AND input ->> 'id' = %s"
    return cluster.client.task(cluster.db.one(f"SELECT task_id FROM {runs}", str(order)))
