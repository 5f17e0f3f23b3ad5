"""Workers that connect to a pod's TCP address."""

import contextlib

from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.connecting import running_app

TOKEN = "a-token-for-the-tests"
# The pod may be silent for 4.75 s.
PRODUCTION = {"worker.app.on_stuck": "exit", "lease.ttl_ms": 15000, "lease.heartbeat_timeout_ms": 6900}


def listen(cluster, host="tcp://127.0.0.1", **options):
    """Starts a pod, to which later applications connect."""
    cluster.port = free_port()
    cluster.socket = f"{host}:{cluster.port}"
    options |= {"listen": cluster.socket, "token": f"the-previous-token, {TOKEN}"}
    pod = cluster.start({f"worker.app.{name}": value for name, value in options.items()})
    pod.await_events("worker.listening", PATIENCE)
    return pod


@contextlib.contextmanager
def serving(cluster, words, **environment):
    with running_app(cluster, words, None, HOLDFAST_WORKER_TOKEN=TOKEN, **environment) as app:
        wait_until(lambda: "is serving" in app.log.read_text() or not app.alive(), PATIENCE, "the connection")
        assert app.alive(), app.tail()
        yield app
