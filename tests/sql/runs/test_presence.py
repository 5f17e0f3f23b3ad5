"""Early takeover: which leases presence_check() expires, and when."""

import uuid

import psycopg
import pytest
from database import item, lease
from stack import wait_until
from verbs import answered, claim, due, planned

GRACE_MS = 600000


class Pod:
    """A registered connection that holds one run."""

    def __init__(self, db, task, pid=None):
        self.db, self.token = db, uuid.uuid4()
        self.owner = f"same-name/{str(self.token)[:18]}{str(uuid.uuid4())[18:]}"
        self.registered = self.connect(pid)
        [self.held] = db.acquire(self.owner, db.submit(task=task)[0].run_id, ttl_ms=300000)

    def connect(self, pid=None):
        self.session = self.db.another()
        self.pid = self.session.one("SELECT pg_backend_pid()")
        join = "SELECT * FROM holdfast_v1.presence_join(%s, 'same-name', %s, %s)"
        return self.session.one(join, self.token, pid or self.pid, GRACE_MS)

    def disconnect(self):
        self.session.close()
        wait_until(
            lambda: not self.db.sql("SELECT pid FROM pg_locks WHERE pid = %s", self.pid), 60, "the backend exits"
        )

    def renew(self):
        return self.db.renew(lease(self.held, self.owner))[0].outcome


def check(db, token=None):
    row = db.one("SELECT * FROM holdfast_v1.presence_check(%s)", token or uuid.uuid4())
    return row.dead, row.wait_ms


def check_after_grace(db, token=None):
    check(db)
    db.sql("UPDATE @schema@.pod_presence SET missing_since = missing_since - interval '1 hour'")
    return check(db, token)


def test_only_the_dead_process_loses_its_leases(db):
    dead, alive = Pod(db, "dead"), Pod(db, "alive")
    old_owner = f"same-name/{uuid.uuid4()}"  # 0.1.0 does not register
    [old] = db.acquire(old_owner, db.submit(task="old")[0].run_id)
    assert check(db) == ([], None)
    dead.disconnect()
    assert check(db) == ([], GRACE_MS)
    assert dead.renew() == "renewed"
    assert check_after_grace(db) == (["same-name"], None)
    assert db.commit(item(dead.held, dead.owner, checkpoint={}))[0].outcome == "lease_lost"
    assert db.sweep().leases_expired == 1
    [taken] = db.claim("successor/1")
    assert (taken.run_id, taken.epoch, taken.takeover) == (dead.held.run_id, 2, True)
    assert alive.renew() == db.renew(lease(old, old_owner))[0].outcome == "renewed"


def test_service_leases_and_the_relay_share_are_freed(db):
    pod = Pod(db, "t")
    db.sql("INSERT INTO @schema@.service_leases VALUES ('sweep', %s, 1, 'infinity')", pod.owner)
    db.sql("INSERT INTO @schema@.relay_pods (owner, expires_at) VALUES (%s, 'infinity')", pod.owner)
    pod.disconnect()
    check_after_grace(db)
    for table in ("service_leases", "relay_pods"):
        assert db.one(f"SELECT expires_at <= now() AS over FROM @schema@.{table} WHERE owner = %s", pod.owner)


def test_reconnecting_ends_the_grace_period(db):
    pod = Pod(db, "t")
    pod.disconnect()
    assert check(db) == ([], GRACE_MS)
    pod.connect()
    assert check_after_grace(db) == ([], None)
    assert pod.renew() == "renewed"


@pytest.mark.parametrize("case", ["pooler", "left", "restart", "self"])
def test_a_closed_connection_is_not_always_a_death(db, case):
    pod = Pod(db, "t", pid=-7 if case == "pooler" else None)
    assert pod.registered == (case != "pooler")
    if case == "left":
        pod.session.sql("SELECT * FROM holdfast_v1.presence_leave(%s)", pod.token)
    if case == "restart":
        db.sql("UPDATE @schema@.pod_presence SET server_start = server_start - interval '1 day'")
    pod.disconnect()
    assert check_after_grace(db, pod.token if case == "self" else None) == ([], None)
    assert pod.renew() == "renewed"


def test_a_locked_lease_is_left_for_the_next_check(db):
    pod, other = Pod(db, "t"), db.another()
    pod.disconnect()
    with other.connection, other.connection.transaction():
        other.sql("SELECT run_id FROM @schema@.worker_leases FOR NO KEY UPDATE")
        assert check_after_grace(db) == ([], 0)
    assert check(db) == (["same-name"], None)
    assert pod.renew() == "lost"


@pytest.mark.parametrize("grace_ms", [None, 0, GRACE_MS + 1])
def test_an_invalid_grace_period_is_rejected(db, grace_ms):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        db.sql("SELECT * FROM holdfast_v1.presence_join(gen_random_uuid(), 'p', pg_backend_pid(), %s)", grace_ms)


KEYED = {"capability": "idempotency_key", "retention_ms": 86400000}


@pytest.mark.parametrize(
    ("declaration", "resent"),
    [
        (KEYED, True),
        (KEYED | {"compensate_tool": "refund"}, True),
        ({"capability": "safe_to_repeat"}, True),
        ({"capability": "safe_to_repeat", "compensate_tool": "refund"}, False),
        (KEYED | {"on_cancel": "remote_cancel", "remote_cancel_tool": "stop"}, False),
        (KEYED | {"retention_ms": 60000}, False),
        ({"capability": "query"}, False),
        ({"capability": "none"}, False),
    ],
)
def test_a_dead_pods_call_is_resent_early_only_if_that_is_safe(db, declaration, resent):
    dead, alive = Pod(db, "dead"), Pod(db, "alive")
    _, (lost, other) = planned(db, "a", "b", capability=declaration["capability"], declaration=declaration)
    owner = f"{dead.owner}/{uuid.uuid4()}"
    [first] = claim(db, lost, owner=owner, ttl_ms=300000)
    claim(db, other, owner=f"{alive.owner}/{uuid.uuid4()}", ttl_ms=300000)
    dead.disconnect()
    check_after_grace(db)
    db.sweep()
    assert [db.operation(o).status for o in (lost, other)] == ["unknown" if resent else "dispatching", "dispatching"]
    if resent:
        due(db, lost)
        [second] = claim(db, lost, owner="d2", verb="claim_unknown")
        assert (second.attempt, second.external_key) == (2, first.external_key)
        answered(db, second, owner="d2")
    answered(db, first, owner=owner)  # the pod was alive after all
    assert db.operation(lost).status == "succeeded"
