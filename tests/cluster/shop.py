"""One installation's database and topics, with a stream of orders for app.py and the provider that counts their payments."""

import collections
import contextlib
import json
import re
import secrets
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg

from tests.cluster.guest import HOST, PATIENCE, wait
from tests.lib.deployment import write_sections
from tests.package.installation import run

Payment = collections.namedtuple("Payment", "order host release")
PAUSE_S, MOST_OPEN = 5, 5  # of orders; an emulated pod would fall ever further behind
# For emulation: fewer polls and longer timeouts.
SLOW = {
    "dispatch": {"interval_ms": "2s"},
    "sweep": {"interval_ms": "1s"},
    "relay": {"interval_ms": "500ms"},
    "postgres": {"connect_timeout_ms": "60s", "call_timeout_ms": "60s"},
    "lease": {"ttl_ms": "120s", "heartbeat_timeout_ms": "50s"},
}
SLOW_WORKER = {"start_timeout_ms": "10m", "heartbeat_timeout_ms": "5m"}


def dsn(login, database):
    return f"postgresql://{login}@{HOST}/{database}"


def sql(database, statement):
    with psycopg.connect(dsn("postgres", database), autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def is_healthy(report):
    """Whether `holdfast doctor` reached the servers, and objects only to the test's single broker."""
    return re.search(r"^ok +kafka.consumer", report, re.M) and not re.search(
        r"^fail +(?! |topic \S+ replication 1,)", report, re.M
    )


class Provider(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self):
        super().__init__((HOST, 0), None)
        self.payments, self.holds, self.held = [], {}, set()

    def finish_request(self, request, _address):
        with request.makefile() as lines:
            self.payments.append(payment := Payment(*lines.readline().split()))
        if released := self.holds.pop(payment.host, None):
            self.held.add(payment.host)
            released.wait(PATIENCE)
        request.sendall(f"receipt of {payment.order}\n".encode())

    @contextlib.contextmanager
    def holding(self, hosts):
        """Inside the block, each host has a payment that is made but not answered."""
        self.held, released = set(), threading.Event()
        self.holds = dict.fromkeys(hosts, released)
        try:
            wait(lambda: self.held == set(hosts), f"a payment from each of {hosts}")
            yield
        finally:
            released.set()

    def await_payment(self, **fields):
        """Waits for a new payment with these values."""
        seen = len(self.payments)
        wait(lambda: any(fields.items() <= new._asdict().items() for new in self.payments[seen:]), f"payment {fields}")


class Shop:
    def __init__(self, folder, command=None):
        """With a `command`, the pod starts the application."""
        self.folder, self.name = folder, f"shop{secrets.token_hex(4)}"
        sql("postgres", f"CREATE DATABASE {self.name}")
        sections = SLOW | {
            "topics": {"prefix": f"{self.name}.", "replication_factor": 1, "partitions": 3},
            "ingest": {"group": f"{self.name}-pods"},
            "dispatch": SLOW["dispatch"] | {"group": f"{self.name}-dispatchers"},
        }
        if command:
            sections["worker.app"] = SLOW_WORKER | {"command": command, "env": "RELEASE"}
        self.config = write_sections(folder / f"{self.name}.conf", sections)

    def cli(self, *words, login="holdfast_oncall", **options):
        servers = [f"--set=postgres.dsn={dsn(login, self.name)}", f"--set=kafka.bootstrap.servers={HOST}:9092"]
        return run(self.folder / "package/usr/bin/holdfast", *words, "-c", self.config, *servers, **options)

    def submit(self, task, handler, value, *flags):
        self.cli("submit", "--task", task, "--handler", handler, "--input", json.dumps(value), *flags)

    def tasks(self, status):
        return {task for (task,) in sql(self.name, f"SELECT task_id FROM holdfast.runs_view WHERE status = '{status}'")}

    @contextlib.contextmanager
    def selling(self, crashes=False):
        """Submits orders during the block, and yields their provider. Then each must be paid once and succeed.

        If a worker `crashes`, a payment may instead be unknown. It is then made once or not at all.
        """
        orders, stop = [], threading.Event()

        def unknown():
            rows = sql(self.name, "SELECT task_id FROM holdfast.unknown_operations") if crashes else ()
            return {task for (task,) in rows}

        def unfinished():
            return set(orders) - self.tasks("succeeded") - unknown()

        def submit():
            while not stop.wait(PAUSE_S if orders else 0):
                if len(unfinished()) < MOST_OPEN:
                    orders.append(f"order-{secrets.token_hex(6)}")
                    self.submit(orders[-1], "order", {"id": orders[-1], "provider": provider.server_address})

        with Provider() as provider, ThreadPoolExecutor() as customers:
            threading.Thread(target=provider.serve_forever, daemon=True).start()
            submitting = customers.submit(submit)
            try:
                try:
                    yield provider
                finally:
                    stop.set()
                    submitting.result()
                wait(lambda: not unfinished(), f"{len(orders)} orders finish")
            finally:
                provider.shutdown()
        paid = [payment.order for payment in provider.payments]
        assert len(paid) == len(set(paid)) and set(orders) - unknown() <= set(paid) <= set(orders)
        print(f"{len(orders)} orders, {len(paid)} paid, {len(unknown())} unknown")
