"""The time from write_chunk() in a Python step to a reader of server-sent events, with encryption.

Each run has one reader, which is connected before the first chunk. Everything runs on this machine, with one pod and
one `holdfast serve`. A round counts only if every chunk arrives and the steps keep their rate.
"""

import contextlib
import json
import re
import selectors
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import harness
import stack as servers
import systems

ROOT = Path(__file__).resolve().parents[1]
TOKEN = "token-of-the-benchmark"
WORKER = f"PYTHONPATH={ROOT}/sdk/python/src exec {sys.executable} -m holdfast {ROOT}/bench/sdk/streams_app.py"
BAR_MS = 50.0
RUNS, RATE, SECONDS = 200, 50, 10
_WRITTEN = re.compile(rb'"ns":(\d+)\}\}')


def read(connections: list[socket.socket]) -> list[tuple[int, int]]:
    """Returns when each chunk was written and received, in nanoseconds."""
    times: list[tuple[int, int]] = []
    deadline = time.monotonic() + SECONDS + 60
    with selectors.DefaultSelector() as selector:
        for connection in connections:
            selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        while selector.get_map():
            if time.monotonic() > deadline:
                raise RuntimeError(f"{len(selector.get_map())} streams did not end")
            for key, _ in selector.select(1):
                connection, pending = key.data
                received = connection.recv(1 << 16)
                now = time.monotonic_ns()
                pending += received
                times += [(int(written), now) for written in _WRITTEN.findall(pending, 0, pending.rfind(b"\n") + 1)]
                del pending[: pending.rfind(b"\n") + 1]
                if not received:
                    selector.unregister(connection)
    return times


def one_round(stack: Any, secrets: dict[str, str]) -> dict[str, float]:
    with systems.holdfast(stack, secrets | {"worker.app.command": WORKER}) as system, contextlib.ExitStack() as held:
        port = servers.free_port()
        settings = secrets | {
            "postgres.dsn": stack.pg.url(system.db.info.dbname),
            "redis.url": stack.redis.url,
            "kafka.bootstrap.servers": stack.kafka.bootstrap,
            "topics.prefix": system.prefix,
            "api.listen": f"{servers.HOST}:{port}",
            "api.operator_tokens": f"bench:{TOKEN}",
        }
        flags = [f"--set={name}={value}" for name, value in settings.items()]

        def submit(**fields: object) -> None:
            records = "".join(json.dumps({"task_id": f"t{n}", **fields}) + "\n" for n in range(RUNS))
            subprocess.run([harness.HOLDFAST, "submit", "-", *flags], input=records.encode(), stdout=2, check=True)

        server = held.enter_context(systems.process(harness.HOLDFAST, "serve", *flags))
        system.groups["API"] = [server.pid]
        submit(handler="tokens", input={"rate": RATE, "seconds": SECONDS})
        waiting = "SELECT count(*) FROM holdfast.agent_runs WHERE wait_signal = 'go'"
        servers.wait_until(lambda: system.number(waiting) == RUNS, 120, "the runs wait")
        connections = [held.enter_context(socket.create_connection((servers.HOST, port))) for _ in range(RUNS)]
        for n, connection in enumerate(connections):
            headers = f"Host: localhost\r\nAuthorization: Bearer {TOKEN}\r\n"
            connection.sendall(f"GET /api/v1/tasks/t{n}/stream HTTP/1.0\r\n{headers}\r\n".encode())
            if b" 200 " not in connection.recv(64):
                raise RuntimeError("the API refused a stream")
        with system.measured() as used:
            submit(type="signal", name="go")
            times = read(connections)
    if len(times) != RUNS * RATE * SECONDS:
        raise RuntimeError(f"{len(times)} of {RUNS * RATE * SECONDS} chunks arrived; is the machine busy?")
    if (seconds := (max(times)[0] - min(times)[0]) / 1e9) > SECONDS * 1.1:
        raise RuntimeError(f"the steps needed {seconds:.1f} s instead of {SECONDS} s to write their chunks")
    percentiles = statistics.quantiles(((received - written) / 1e6 for written, received in times), n=100)
    cores = {f"{name} cores": cpu / SECONDS for name, cpu in used.cpu.items() if name != "client"}
    return {"median": percentiles[49], "p99": percentiles[98], **cores}


def measure(repetitions: int) -> int:
    with systems.start_servers() as stack, tempfile.NamedTemporaryFile("w") as key:
        print("ab" * 32, file=key, flush=True)
        rounds = [one_round(stack, {"key.k1.file": key.name, "encryption.write_key": "k1"}) for _ in range(repetitions)]
    result = {name: round(statistics.median(one[name] for one in rounds), 2) for name in rounds[0]}
    result |= {f"median {pick.__name__}": round(pick(one["median"] for one in rounds), 2) for pick in (min, max)}
    ratio = round(BAR_MS / result["median"], 2)
    print(json.dumps({"name": "streams", **result, "other": BAR_MS, "ratio": ratio, "bar": 1.0, "unit": "ms"}))
    return 0 if result["median"] <= BAR_MS else 1
