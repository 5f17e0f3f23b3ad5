"""Database failovers under load.

    failovers.py --binary HOLDFAST [--failovers N] [--losses N] [--seed S]

A lossless failover must need no operator and leave no difference. After a loss, no effect may be doubled and no balance changed,
and every other difference that Kafka has evidence of must be listed.
The last line is JSON. Exit status: 0 if everything held, 1 if not.
"""

import argparse
import collections
import contextlib
import json
import random
import shutil
import sys
import tempfile
import time
import traceback
import urllib.error
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.chaos.failover_checks import check
from tests.integration.failover.lossy import KINDS, OPEN, Shop
from tests.lib.pod import Pod
from tests.lib.proxy import Wire
from tests.lib.replica import Standby
from tests.lib.stack import Stack, StackError, free_port, wait_until

TOKEN = "t" * 32
CLAIM_MS = 8000
LOADS = (*KINDS, "book", "enqueue", "cancel", "support", "support", "transfer", "transfer", "transfer")
DECISIONS = """SELECT operation_id, revision, request_digest, status FROM holdfast.tool_operations
               WHERE (status = 'unknown' AND attempts > attempts_not_sent AND not_before IS NULL)
                  OR (status = 'prepared' AND approval = 'pending' AND updated_at < now() - interval '3 s')"""


class Bank(Shop):
    """An installation in one failover mode, with a pod and an API server that survive every failover."""

    def __init__(self, binary, kafka, folder, mode, seed, options=None, shards=None):
        settings = {"failover.mode": mode, "failover.auto_open": str(mode != "storage").lower()}
        settings |= {"dispatch.claim_ttl_ms": CLAIM_MS, "lease.ttl_ms": 15000, "pool.undo_delay_ms": 0}
        super().__init__(
            binary, kafka, folder, settings | (options or {}), Path(__file__).with_name("failover_app.py"), shards
        )
        self.mode, self.random = mode, random.Random(seed)
        self.enqueued, self.cancellable, self.decided = [], [], set()
        self.counts, self.pauses, self.standby = collections.Counter(), [], None

    def open(self):
        self.sql(f"CREATE TABLE paid (id text); UPDATE holdfast.control SET max_claim_ttl_ms = {CLAIM_MS}")
        if self.mode == "strict":
            self.add_standby()
        self.start_pod()
        self.api = f"127.0.0.1:{free_port()}"
        server = Pod("api", str(self.folder / "api.log"))
        self.callback(server.kill)
        config = self.site.config_file(self.folder / "api.conf", settings={"api.listen": self.api})
        environment = {"HOLDFAST_API_OPERATOR_TOKENS": f"ops:{TOKEN}"}
        environment["HOLDFAST_POSTGRES_DSN_FILE"] = str(self.folder / "application-dsn")
        server.launch([self.site.binary, "serve", "-c", config], environment)
        self.submit("book")
        self.settle(operator=False)

    def use(self, server):
        super().use(server)
        (self.folder / "application-dsn").write_text(server.dsn)

    def request(self, path, body=None):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(
            f"http://{self.api}/api/v1/{path}", body and json.dumps(body).encode(), headers
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)

    def enqueue(self, task):
        self.sql(f"""SELECT holdfast_v1.enqueue('book', '{{"id": "{task}", "seconds": 0}}', '{task}')""")

    def submit(self, kind):
        if kind in KINDS:
            self.order(kind, self.random.randrange(100))
            return
        task = f"{kind}-{len(self.orders)}"
        self.orders.append(task)
        if kind == "enqueue":
            self.enqueued.append(task)
            self.enqueue(task)
            return
        payer, payee = self.random.sample("abcd", 2)
        order = {"id": task, "payer": payer, "payee": payee, "cents": self.random.choice([30, 100])}
        order["seconds"] = 3 if kind == "cancel" else self.random.choice([0, 3])
        self.send({"task_id": task, "handler": "book" if kind == "cancel" else kind, "input": order})
        if kind == "cancel":
            self.cancellable.append(task)

    def load(self, rounds):
        for _ in range(rounds):
            cancellable, self.cancellable = self.cancellable, []
            for task in cancellable:
                with contextlib.suppress(urllib.error.HTTPError):  # it has ended, or not begun
                    self.request(f"tasks/{task}/cancel", {"reason": "the customer left"})
                    self.counts["cancellations"] += 1
            for kind in self.random.sample(LOADS, len(LOADS)):
                self.submit(kind)
                time.sleep(0.05)

    def add_standby(self):
        self.link = self.enter_context(Wire(self.pg.port))
        self.standby = self.enter_context(Standby(self.pg, self.link.port))
        if self.mode == "strict":
            self.pg.psql("ALTER SYSTEM SET synchronous_standby_names = '*'")
            self.pg.psql("SELECT pg_reload_conf()")
            wait_until(
                lambda: self.sql("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"), 60, "the standby"
            )

    def replace_primary(self, new_timeline):
        self.pg.kill()
        self.pg.close()
        if new_timeline:
            self.standby.promote()
        else:
            self.standby.stop()
            Path(self.standby.data, "standby.signal").unlink()
            self.standby.start()
        self.pg = self.standby
        if self.mode == "strict":
            self.add_standby()
        self.use(self.pg)

    def await_gate(self, condition):
        wait_until(
            lambda: self.sql(f"SELECT 1 FROM holdfast_v1.gate_status() WHERE {condition}"), 120, condition, every=0.2
        )

    def fail_over(self):
        """Replicated storage fails over as a crash and a start."""
        self.load(2)
        if self.mode == "strict":
            self.replace_primary(new_timeline=True)
        else:
            self.pg.kill()
            self.pg.start()
        began = time.monotonic()
        self.await_gate("open")
        self.pauses.append(round(time.monotonic() - began, 1))
        self.settle(operator=False)
        assert self.sql("SELECT lost_before FROM holdfast.control") == [(None,)]
        assert self.sql("SELECT operation_id FROM holdfast.operation_evidence WHERE kind = 'lost_history'") == []
        check(self, [])

    def lose(self, new_timeline):
        """Pods recover a promotion in async mode. Otherwise they only find the loss."""
        self.add_standby()
        self.load(1)
        self.link.cut()
        finished = "SELECT count(*) FROM holdfast.agent_runs WHERE status = 'succeeded'"
        before = self.sql(finished)
        self.load(1)
        wait_until(lambda: self.sql(finished) > before, 120, "writes to lose")
        self.load(self.random.randint(1, 2))
        self.replace_primary(new_timeline)
        again = [task for task in self.enqueued[-3:] if self.random.random() < 0.6]
        for task in again[:1]:
            self.enqueue(task)
        if self.mode != "async" or not new_timeline:
            self.await_gate("reason LIKE '%Kafka%'")
            self.command("failover", "recover", "--yes")
        self.await_gate("open")
        for task in again[1:]:
            self.enqueue(task)
        self.settle(operator=True)
        listed = self.request("losses")["items"]
        assert f"nothing to recover; {len(listed)} lost" in self.command("failover", "recover")
        check(self, listed)
        return listed

    def decide(self):
        """Denies held calls, and resolves unknown ones by the provider's records."""
        for operation, revision, digest, status in self.sql(DECISIONS):
            if status == "prepared":
                self.command("approval", "deny", operation, "--digest", digest, "-r", "already served", code=None)
            else:
                sent = any(request["key"] == operation for request in self.requests())
                verdict = ["--succeeded", "--result", "{}"] if sent else ["--failed"]
                self.command(
                    "op",
                    "resolve",
                    operation,
                    *verdict,
                    "--revision",
                    str(revision),
                    "--evidence",
                    "log",
                    "-r",
                    "checked",
                    code=None,
                )
            self.decided.add(operation)
            self.counts["denied" if status == "prepared" else "resolved"] += 1

    def settle(self, operator):
        assert self.producer.flush(60) == 0
        expected = set(self.orders) - set(self.enqueued)

        def idle():
            if operator:
                self.decide()
            return expected <= {task for (task,) in self.sql("SELECT task_id FROM holdfast.agent_tasks")} and self.sql(
                f"""SELECT 1 WHERE NOT EXISTS ({OPEN}) AND NOT EXISTS (TABLE holdfast.outbox_events)
                       AND NOT EXISTS (TABLE holdfast.followups)
                       AND NOT EXISTS (SELECT FROM holdfast.tool_operations WHERE status IN ('prepared', 'dispatching'))
                       AND (SELECT count(*) = 2 FROM holdfast.intake_positions WHERE replay_until IS NULL)"""
            )

        try:
            wait_until(idle, 150, "every task has ended", every=0.5)
        except StackError as error:
            raise AssertionError((self.sql(OPEN), self.sql("SELECT holdfast_v1.gate_status()::text"))) from error


def play(options, kafka, folder, report):
    """Half of the failovers are promotions in strict mode. Half of the losses have a new timeline."""
    failovers, losses = options.failovers, options.losses
    plan = [
        ("strict", failovers - failovers // 2, 0, 1),
        ("storage", failovers // 2, losses // 4, 1),
        ("async", 0, losses - losses // 4, 3),
    ]
    for mode, lossless, lossy, shards in plan:
        if lossless + lossy == 0:
            continue
        (folder / mode).mkdir()
        with Bank(options.binary, kafka, folder / mode, mode, options.seed, shards=shards) as bank:
            bank.open()
            listed = []
            for n in range(lossless + lossy):
                if n < lossless:
                    bank.fail_over()
                else:
                    listed = bank.lose(new_timeline=mode == "async" and n % 3 != 2)
                report["failovers" if n < lossless else "losses"] += 1
                print(
                    f"{mode}: {n + 1} of {lossless + lossy}, {len(bank.orders)} tasks, {len(listed)} listed", flush=True
                )
            verdicts = collections.Counter(entry["verdict"] for entry in listed)
            report[mode] = {"tasks": len(bank.orders), "seconds_closed": bank.pauses, **bank.counts, **verdicts}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", required=True)
    parser.add_argument("--failovers", type=int, default=0)
    parser.add_argument("--losses", type=int, default=0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 24))
    options = parser.parse_args()
    report = {"failovers": 0, "losses": 0, "violations": 0, "seed": options.seed}
    folder = Path(tempfile.mkdtemp(prefix="holdfast-failovers-"))
    try:
        with Stack("kafka") as stack:
            play(options, stack.kafka, folder, report)
        shutil.rmtree(folder)
    except AssertionError, StackError:
        traceback.print_exc()
        report |= {"violations": 1, "logs": str(folder)}
    print(json.dumps(report))
    return report["violations"]


if __name__ == "__main__":
    sys.exit(main())
