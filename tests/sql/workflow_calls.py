"""The calls that a pod without encryption makes for follow-ups."""

from database import item
from psycopg.types.json import Jsonb


def declare(db, handler="plan", **declaration):
    db.sql(
        "SELECT @iface@.register('{handler}', %s, %s, %s, 'pod')", [handler], [str(declaration)], [Jsonb(declaration)]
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
