"""Tickets come back from a worker, so a pod must survive any change to them."""

import contextlib
import json
import socket

import pytest

from tests.sdk.cluster import PATIENCE
from tests.sdk.connecting import with_socket

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]
VALUES = [None, -1, 0, 2**31, 2**53 - 1, 1.5, "", "x", "\0", "é" * 3000, "[]", "{", '{"timeout_ms":-1}', [], {}]
HELLO = {
    "protocol": 3,
    "build": "b",
    "tasks": {"task": {"defaults": "0.7"}},
    "tools": {"tool": {"defaults": "0.7", "timeout_ms": 100_000}},
}


@contextlib.contextmanager
def connection(site, number, last_id):
    """Yields functions that send a message, and that return the ID and body of the next one with a verb."""

    def send(id, verb, **body):
        peer.sendall(f"{id} {verb} {json.dumps(body)}\n".encode())

    def expect(wanted):
        for id, verb, body in (line.split(" ", 2) for line in lines):
            if verb == wanted:
                return int(id), json.loads(body)
            if verb == "ping":
                send(0, "pong")
        raise AssertionError(f"the connection ended before {wanted}: {site.pods[0].tail()}")

    with socket.socket(socket.AF_UNIX) as peer, peer.makefile() as lines:
        peer.connect(str(site.socket))
        send(0, "hello", **HELLO, connection=number, last_id=last_id)
        expect("resume")
        yield send, expect


def test_every_invalid_ticket_is_acknowledged_and_the_valid_one_still_moves(new_site, tmp_path):
    with new_site(tmp_path, with_socket) as site:
        pod = site.start({"pool.grace_ms": 100})
        pod.await_events("pod.running", PATIENCE)
        with connection(site, 1, 0) as (send, expect):
            send(0, "resumed")
            site.client.submit("task")
            run = expect("start")[1]["ticket"]
            site.client.submit("plan", {"steps": [{"tool": "tool", "id": "a", "request": {}}]})
            call = expect("offer")[1]["ticket"]
            del run["task"]  # only a label for reports, which tickets of 0.6.0 lack
            tickets = VALUES + [t | {key: v} for t in (run, call) for key in t for v in VALUES if t[key] != v]
            tickets += [run | {"epoch": 2**31, "task": v} for v in VALUES]
            with connection(site, 2, len(tickets) + 1) as (send, expect):
                for id, ticket in enumerate(tickets, 2):
                    send(id, "resume", ticket=ticket)
                    send(id, "succeeded")
                assert len({expect("ack")[0] for _ in tickets}) == len(tickets)
                assert not pod.events("lease.moved")
                send(1, "resume", ticket=run)
                pod.await_events("lease.moved", PATIENCE)
