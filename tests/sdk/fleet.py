"""Production pods behind one address, and the services of apps/fleet.py that connect to it."""

import json
from pathlib import Path

from tests.lib.balancer import Balancer
from tests.lib.deployment import execute
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.connecting import with_socket
from tests.sdk.remote import TOKEN


def with_balancer(site):
    """A setup function for new_site. New connections go to the oldest pod that listens."""
    with_socket(site)
    site.balancer = site.cleanup.enter_context(Balancer())
    site.socket = f"tcp://127.0.0.1:{site.balancer.port}"
    site.settings |= {"pod.development": "false", "worker.app.token": TOKEN, "admin.listen": "127.0.0.1:0"}
    site.settings |= {"dispatch.claim_ttl_ms": 120000, "pod.newest_build_only": "false"}


def add_pod(site, settings=None):
    port = free_port()
    pod = site.start({"worker.app.listen": f"tcp://127.0.0.1:{port}"} | (settings or {}))
    pod.await_events("pod.running", PATIENCE)
    site.balancer.ports.append(port)
    return pod


def all_notes(site, task_id):
    path = Path(site.folder, f"{task_id}.notes")
    return path.read_text().split() if path.exists() else []


def await_notes(site, task_id, expected):
    wait_until(lambda: all_notes(site, task_id) == expected, PATIENCE, f"{expected} of {task_id}")


def status(site, *flags):
    return execute(site.command("status", *flags), None).stdout


def workers(site):
    return json.loads(status(site, "--json"))["workers"]


def unknown_attempts(site):
    return site.db.sql("SELECT operation_id FROM holdfast.operation_evidence WHERE kind IN ('unknown', 'expired')")
