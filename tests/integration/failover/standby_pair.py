"""An installation whose primary can lose writes and fail over."""

import contextlib
import json
import threading
import uuid

import psycopg

from tests.lib.proxy import Wire
from tests.lib.replica import Standby
from tests.lib.stack import HOST, wait_until
from tests.sql.database import Database

DISPATCH = "[relay]\nenabled = false\n[dispatch]\ninterval_ms = 50\nretry_ms = 50\nretry_max_ms = 200\n"
RELAY = "[dispatch]\nenabled = false\n[relay]\nlanes = 1\n"


def with_standby(pair):
    """A setup function. Pods know the primary and the standby, and connect to the one that is writable."""
    pair.primary = pair.looked_at = pair.postgres
    pair.link = Wire(pair.primary.port)
    pair.cleanup.callback(pair.link.close)
    pair.primary.psql("CREATE ROLE op LOGIN IN ROLE holdfast_operator", pair.database)
    pair.standby = started(pair, Standby(pair.primary, pair.link.port))
    pair.pod_dsn = dsn_of(pair, pair.primary, pair.standby)


def started(pair, server):
    return pair.cleanup.enter_context(server)


def dsn_of(pair, *servers):
    hosts = ",".join(f"{HOST}:{server.port}" for server in servers)
    return f"postgresql://pod@{hosts}/{pair.database}?target_session_attrs=read-write&connect_timeout=2"


def look_at(pair, server):
    """From here on the test looks at this server."""
    pair.db.close()
    pair.db = Database(server.url(pair.database))
    pair.looked_at = server
    return pair.db


def be_strict(pair):
    pair.db.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
    pair.db.sql("SELECT pg_reload_conf()")
    pair.db.sql("UPDATE holdfast.control SET failover_mode = 'strict'")
    wait_until(lambda: gate_state(pair) == "open", 60, "strict, with a synchronous standby")
    pair.primary.psql("CHECKPOINT")  # commits wait only once the checkpointer has read the setting


def waiting_for_standby(pair, what=""):
    """How many commits do, of queries that say this."""
    return int(
        pair.primary.psql(
            f"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ILIKE '%{what}%'"
        )
    )


@contextlib.contextmanager
def unacknowledged(pair, write):
    """In the block this commit waits for the standby. At its end the primary dies, and who asked for it knows nothing."""
    answers = []

    def commit():
        try:
            answers.extend(Database(pair.primary.url(pair.database)).commit(write))
        except psycopg.Error as error:
            answers.append(error)

    waits = threading.Thread(target=commit)
    waits.start()
    wait_until(lambda: waiting_for_standby(pair, "commit"), 60, "the commit waits for the standby")
    yield
    assert answers == [], "not acknowledged"
    pair.primary.kill()
    waits.join(60)
    assert isinstance(answers[0], psycopg.Error), "the connection broke: it may have happened"


def visits(server):
    """How often pods have connected to it."""
    with open(server.log, encoding="utf-8", errors="replace") as log:
        return log.read().count("connection authorized: user=pod")


def unpublished(pair):
    return {str(row.event_id) for row in pair.db.sql("SELECT event_id FROM holdfast.outbox_events")}


def published(pair, least):
    """The ids in the result topic, once the relay has nothing left."""
    wait_until(lambda: not unpublished(pair), 60, "all events are published")
    return [json.loads(record.value())["event_id"] for record in pair.read("results", least, settle=True)]


def lose_writes(pair):
    """From here on whatever the primary acknowledges is lost."""
    pair.standby.caught_up()
    pair.link.cut()


def fail_over(pair):
    pair.primary.kill()
    pair.standby.promote()
    return look_at(pair, pair.standby)


def gate_state(pair):
    row = pair.db.one("SELECT open, reason FROM holdfast_v1.gate_status()")
    return "open" if row.open else row.reason


def open_gate(pair, **how):
    """Where claims that were lost may still send it is refused at first; then their time is over."""
    flags = "".join(f", p_{name} => true" for name in how)
    ask = f"SELECT * FROM holdfast_v1.gate_open('test', 'looked at it'{flags})"
    answer = pair.db.one(ask)
    if answer.reason and answer.reason.startswith("claims that were lost"):
        assert answer.outcome == "not_allowed" and gate_state(pair) != "open"
        pair.db.sql("UPDATE holdfast.control SET lost_claims_until = clock_timestamp()")
        answer = pair.db.one(ask)
    return answer


def pay_tools(remote, path="/pay"):
    return (
        f"[tool.pay]\nkind = http\nurl = {remote.url}{path}\nallow_private = true\ntimeout_ms = 20000\n"
        "[tool.idem]\nkind = http\nallow_private = true\ntimeout_ms = 20000\n"
        f"url = {remote.url}/idem\ncapability = idempotency_key\nretention_ms = 3600000\n"
    )


def as_operator(pair, *words):
    """Runs a command as an operator of the current server. Returns the exit status and the lines of JSON."""
    config = pair.write_config(name="operator", dsn=pair.looked_at.url(pair.database, "op"))
    done = pair.holdfast(*words, "--json", config=config, code=None)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]


def counts(pair, operation_id):
    row = pair.db.operation(operation_id)
    return row.status, row.attempts, row.attempts_not_sent


def kinds(pair, operation_id):
    return [e.kind for e in pair.evidence(operation_id)]


def strands(pair):
    return pair.db.sql("SELECT * FROM holdfast.stranded") + pair.db.sql("SELECT * FROM holdfast.orphans")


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
