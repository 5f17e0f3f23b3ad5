"""Runs a suite's Python application as in production: over TCP, beside another service."""

import sys
import threading

import pytest

from tests.lib.pod import Pod
from tests.lib.stack import free_port
from tests.sdk.cluster import APPS, PATIENCE, ROOT
from tests.sdk.fleet import with_balancer
from tests.sdk.remote import TOKEN

CONNECTED = pytest.param("connected", marks=pytest.mark.full)


def supervise(site, service, app, environment):
    """Starts a worker, and restarts it like a process manager."""
    worker, over = Pod(service, f"{site.folder}/{service}.log"), threading.Event()
    environment |= {"D": site.folder, "PYTHONPATH": str(ROOT / "sdk/python/src")}
    environment |= {"HOLDFAST_WORKER_SOCKET": site.socket, "HOLDFAST_WORKER_TOKEN": TOKEN}
    environment |= {"HOLDFAST_WORKER_SERVICE": service}

    def keep_running():
        while not over.is_set():
            worker.launch([sys.executable, "-m", "holdfast", app], environment)
            while worker.alive() and not over.wait(0.2):
                pass
        worker.kill()

    thread = threading.Thread(target=keep_running)
    thread.start()
    site.cleanup.callback(thread.join)
    site.cleanup.callback(over.set)
    return worker


def with_services(site, app, environment=None):
    """A setup function for new_site, in place of with_worker. site.start() returns once both services have connected."""
    with_balancer(site)
    site.settings |= {"pool.grace_ms": 2000, "dispatch.grace_ms": 2000}
    site.settings |= {"lease.ttl_ms": 15000, "lease.heartbeat_timeout_ms": 6900}
    site.settings |= {"tool.other_send.kind": "worker", "tool.other_send.approval": "required"}
    site.settings |= {"handler.other_nap.kind": "worker", "worker.app.listen": site.socket}
    site.service = supervise(site, "main", app, environment or {})
    supervise(site, "other", APPS / "fleet.py", {"PREFIX": "other"})
    start = site.start

    def start_listening(settings=None):
        port = free_port()
        pod = start({"worker.app.listen": f"tcp://127.0.0.1:{port}"} | (settings or {}))
        pod.await_events("pod.running", PATIENCE)
        site.balancer.ports.append(port)
        site.until("count(DISTINCT pod) >= 2 FROM holdfast.pod_handlers WHERE pod ~ '/'")
        return pod

    site.start = start_listening
