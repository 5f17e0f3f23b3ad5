"""The calls that a pod without encryption makes for follow-ups."""

from datetime import UTC, datetime

from database import intent, item
from psycopg.types.json import Jsonb


def call(db, function, **query):
    return db.one(f"SELECT document FROM @iface@.{function}(%s)", Jsonb(query))


def declare(db, handler="plan", pod="pod", **declaration):
    declaration = {"defaults": "0.7", "undo_delay_ms": 0} | declaration
    db.sql(
        "SELECT @iface@.register('{handler}', %s, %s, %s, %s)", [handler], [str(declaration)], [Jsonb(declaration)], pod
    )


def due(db):
    return db.sql("SELECT * FROM @iface@.followups_due(256)")


def apply(db, rows):
    return db.one(
        "SELECT applied FROM @iface@.followups_apply(%s, %s, %s, %s)",
        [row.id for row in rows],
        [row.run_id for row in rows],
        [row.to_place for row in rows],
        [Jsonb(row.value) for row in rows],
    )


def drain(db):
    db.sql("UPDATE @schema@.followups SET due_at = '-infinity'")
    while apply(db, due(db)):
        pass


def claim(db, **options):
    drain(db)
    return db.claim("pod", **options)


def commit(db, run, **fields):
    [done] = db.commit(item(run, "pod", **fields))
    assert done.outcome == "ok", done
    run.revision = done.revision
    return done


def spawn(db, run, *steps, **options):
    intents = [intent(run, step, tool="holdfast.task", declaration={"handler": "plan"} | options) for step in steps]
    ids = [one["operation_id"] for one in intents]
    commit(db, run, intents=intents, waits=ids, wait_mode="all")
    return ids


def utc(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


def define(db, **options):
    fields = {"tenant": "default", "name": "s", "cron": "@yearly", "handler": "plan"} | options
    return db.call("schedule_set", **{f"p_{name}": (value, "text") for name, value in fields.items()})[0]


def miss_three(db, **options):
    """Returns the three years whose firing is overdue."""
    declare(db)
    year = int(define(db, **options).schedule["next_at"][:4])
    db.sql("UPDATE @schema@.schedules SET next_at = %s", utc(f"{year - 3}-01-01"))
    return list(range(year - 3, year))
