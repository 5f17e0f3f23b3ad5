"""An installation whose primary can lose writes and fail over."""

import contextlib
import json
import threading
import uuid

import psycopg

from tests.lib.installation import Installation
from tests.lib.proxy import Wire
from tests.lib.replica import Standby
from tests.lib.stack import HOST, Postgres, wait_until
from tests.sql.database import Database

DISPATCH = "[relay]\nenabled = false\n[dispatch]\ninterval_ms = 50\nretry_ms = 50\nretry_max_ms = 200\n"
RELAY = "[dispatch]\nenabled = false\n[relay]\nlanes = 1\n"


class Pair(Installation):
    """An installation on a primary and a standby; pods know both and go to the one that is writable."""

    def __init__(self, build, kafka, folder):
        self.primary = Postgres(settings={"log_connections": "on"})
        self.primary.start()
        self.link = Wire(self.primary.port)
        super().__init__(build, self.primary, kafka, folder)
        self.servers, self.looked_at = [self.primary], 0
        self.primary.psql("CREATE ROLE op LOGIN IN ROLE holdfast_operator", self.database)
        self.standby = self.started(Standby(self.primary, self.link.port))
        self.pod_dsn = self.dsn_of(self.primary, self.standby)

    def started(self, server):
        self.servers.append(server)
        server.start()
        return server

    def dsn_of(self, *servers):
        hosts = ",".join(f"{HOST}:{server.port}" for server in servers)
        return f"postgresql://pod@{hosts}/{self.database}?target_session_attrs=read-write&connect_timeout=2"

    def at(self, server):
        """From here on the test looks at this server."""
        self.db.close()
        self.db = Database(server.url(self.database))
        self.looked_at = self.servers.index(server)
        return self.db

    def be_strict(self):
        self.db.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        self.db.sql("SELECT pg_reload_conf()")
        self.db.sql("UPDATE holdfast.control SET failover_mode = 'strict'")
        wait_until(lambda: self.gate() == "open", 60, "strict, with a synchronous standby")
        self.primary.psql("CHECKPOINT")  # commits wait only once the checkpointer has read the setting

    def waiting_for_standby(self, what=""):
        """How many commits do, of queries that say this."""
        return int(
            self.primary.psql(
                f"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ILIKE '%{what}%'"
            )
        )

    @contextlib.contextmanager
    def unacknowledged(self, write):
        """In the block this commit waits for the standby. At its end the primary dies, and who asked for it knows nothing."""
        answers = []

        def commit():
            try:
                answers.extend(Database(self.primary.url(self.database)).commit(write))
            except psycopg.Error as error:
                answers.append(error)

        waits = threading.Thread(target=commit)
        waits.start()
        wait_until(lambda: self.waiting_for_standby("commit"), 60, "the commit waits for the standby")
        yield
        assert answers == [], "not acknowledged"
        self.primary.kill()
        waits.join(60)
        assert isinstance(answers[0], psycopg.Error), "the connection broke: it may have happened"

    @staticmethod
    def visits(server):
        """How often pods have connected to it."""
        with open(server.log, encoding="utf-8", errors="replace") as log:
            return log.read().count("connection authorized: user=pod")

    def unpublished(self):
        return {str(row.event_id) for row in self.db.sql("SELECT event_id FROM holdfast.outbox_events")}

    def published(self, least):
        """The ids in the result topic, once the relay has nothing left."""
        wait_until(lambda: not self.unpublished(), 60, "all events are published")
        return [json.loads(record.value())["event_id"] for record in self.read("results", least, settle=True)]

    def lose(self):
        """From here on whatever the primary acknowledges is lost."""
        self.standby.caught_up()
        self.link.cut()

    def fail_over(self):
        self.primary.kill()
        self.standby.promote()
        return self.at(self.standby)

    def gate(self):
        row = self.db.one("SELECT open, reason FROM holdfast_v1.gate_status()")
        return "open" if row.open else row.reason

    def open_gate(self, **how):
        """Where claims that were lost may still send it is refused at first; then their time is over."""
        flags = "".join(f", p_{name} => true" for name in how)
        ask = f"SELECT * FROM holdfast_v1.gate_open('test', 'looked at it'{flags})"
        answer = self.db.one(ask)
        if answer.reason and answer.reason.startswith("claims that were lost"):
            assert answer.outcome == "not_allowed" and self.gate() != "open"
            self.db.sql("UPDATE holdfast.control SET lost_claims_until = clock_timestamp()")
            answer = self.db.one(ask)
        return answer

    def tool(self, remote, path="/pay"):
        return (
            f"[tool.pay]\nkind = http\nurl = {remote.url}{path}\nallow_private = true\ntimeout_ms = 20000\n"
            "[tool.idem]\nkind = http\nallow_private = true\ntimeout_ms = 20000\n"
            f"url = {remote.url}/idem\ncapability = idempotency_key\nretention_ms = 3600000\n"
        )

    def command(self, *words):
        """Runs a command as an operator of the current server. Returns the exit status and the lines of JSON."""
        config = self.write_config(name="operator", dsn=self.servers[self.looked_at].url(self.database, "op"))
        done = self.holdfast(*words, "--json", config=config, code=None)
        assert done.returncode in (0, 1), done.stdout + done.stderr
        return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]

    def counts(self, operation_id):
        row = self.db.operation(operation_id)
        return row.status, row.attempts, row.attempts_not_sent

    def kinds(self, operation_id):
        return [e.kind for e in self.evidence(operation_id)]

    def strands(self):
        return self.db.sql("SELECT * FROM holdfast.stranded") + self.db.sql("SELECT * FROM holdfast.orphans")

    def close(self):
        super().close()
        self.link.close()
        for server in reversed(self.servers):
            server.close()


def gated(db, run_id, owner="other/1"):
    """What every gated function answers."""
    none = (None, "text[]")
    claim = {
        "p_owner": (owner, "text"),
        "p_limit": (1, "integer"),
        "p_ttl_ms": (1000, "bigint"),
        "p_tools": none,
        "p_operation_ids": none,
    }
    answers = [db.acquire(owner, run_id), db.claim(owner)]
    answers += [
        db.call(verb, p_token=(uuid.uuid4(), "uuid"), **claim) for verb in ("claim_operations", "claim_unknown")
    ]
    return {row.outcome for rows in answers for row in rows}
