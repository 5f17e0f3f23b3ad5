"""Declares budgets, makes calls against them, and finds out what is left."""

from psycopg.types.json import Jsonb
from retention_calls import call
from verbs import planned

BUDGET = {"budget": 100, "budget_of": "/cents", "budget_period_ms": 3600000}
BY_KEY = BUDGET | {"key_by": "/to"}
SEALED = {"$sealed": "k1:AAAA"}
KEYED = {"capability": "idempotency_key", "declaration": {"retention_ms": 86400000}}
EXCEEDED = "budget_exceeded"


def register(db, declaration=BUDGET, tool="pay", pod="pod"):
    db.sql("SELECT @iface@.register('{tool}', %s, %s, %s, %s)", [tool], [str(declaration)], [Jsonb(declaration)], pod)


def stop_pod(db, pod):
    db.sql("UPDATE @schema@.limit_declarations SET seen_at = seen_at - interval '91 s' WHERE pod = %s", pod)


def override(db, value, **target):
    return call(db, "admin_set_override", value=value, by="ann", reason="a plan", **target)


def pay(db, cents, to=None, **fields):
    """A call of a pod that knows nothing of the budget."""
    return planned(db, "pay", **{"body": {"cents": cents, "to": to}} | fields)[1][0]


def inbox(db):
    return {one["operation_id"]: one.get("budget_reason") for one in call(db, "admin_approvals")["items"]}


def fits(db, cents, **fields):
    """Whether a call would be charged now. Leaves nothing behind."""
    with db.connection.transaction(force_rollback=True):
        return pay(db, cents, **fields) not in inbox(db)


def left(db, cents, **fields):
    return fits(db, cents, **fields) and not fits(db, cents + 1, **fields)


def decide(db, operation, decision="approved"):
    query = {"operation": operation, "decision": decision, "digest": "sha256:1", "by": "ann", "reason": "checked"}
    assert call(db, "admin_decide_approval", **query)["outcome"] == "ok"


def elapse(db, minutes):
    ago = f"- interval '{minutes} minutes'"
    db.sql(f"UPDATE @schema@.tool_operations SET settled_at = settled_at {ago}")
    db.sql(f"UPDATE @schema@.budget_charges SET settled_at = settled_at {ago}")
    db.sql(f"UPDATE @schema@.budget_accounts SET check_at = check_at {ago}")


def shown(db):
    return call(db, "admin_status")["tools"][0]
