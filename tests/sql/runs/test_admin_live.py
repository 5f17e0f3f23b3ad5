"""What a reader of a stream learns about the end of a run."""

import pytest
from psycopg.types.json import Jsonb
from retention_calls import call, finish, start


@pytest.mark.parametrize("kind", ["worker", "exec"])
def test_only_an_sdk_run_that_was_cancelled_on_a_pod_is_interrupted(db, kind):
    finish(db, start(db, "finished"))
    start(db, "leased")
    db.submit(task="queued")
    handler = call(db, "admin_live", task="leased")["handler"]
    db.sql(
        """INSERT INTO @schema@.registry (kind, name, digest, declaration, pod) VALUES ('handler', %s, '', %s, 'p')
           ON CONFLICT (kind, name) DO UPDATE SET declaration = excluded.declaration""",
        handler,
        Jsonb({"kind": kind}),
    )
    for task in ("leased", "queued"):
        db.cancel(task=task)
    runs = [call(db, "admin_live", task=task) for task in ("finished", "leased", "queued")]
    assert [(run["epoch"], run["interrupted"]) for run in runs] == [(1, False), (1, kind == "worker"), (0, False)]
