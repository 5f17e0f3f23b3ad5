"""The index of labels, and responses that the evidence does not repeat."""

import json
import random

import pytest
from retention_calls import SECRET, answered, buffers, call, dispatch, dump, export, finish, publish, purge, start


def listed(db, *labels):
    tasks, query = [], {}
    while query.get("cursor", True):
        page = call(db, "admin_runs", label=list(labels), limit=3, **query)
        tasks += [item["task_id"] for item in page["items"]]
        query = {"cursor": page["next_cursor"]}
    return tasks


def test_labels_find_the_runs_from_before_and_after_an_upgrade(db):
    rng, labels = random.Random(1), {}
    for batch in range(12):
        new = {f"t{batch}-{n}": {key: rng.choice("12") for key in "abc" if rng.random() < 0.6} for n in range(5)}
        db.submit(*({"task": task, "labels": own} for task, own in new.items()))
        labels |= {task: {*own, *map("=".join, own.items())} for task, own in new.items()}
        if batch == 3:
            db.sql("DELETE FROM @schema@.run_labels; INSERT INTO @schema@.history_marks (labels_from) VALUES (now())")
    everything = listed(db)
    assert len(everything) == 60
    for wanted in {"a"}, {"a=1"}, {"a=1", "b"}, {"a", "b=2", "c=1"}, {"a", "d"}:
        assert listed(db, *wanted) == [task for task in everything if wanted <= labels[task]]


@pytest.mark.cost
def test_a_label_reads_only_its_runs(db):
    db.submit(task="wanted", labels={"env": "prod", "customer": "42"})
    costs = []
    for count in 100, 1000:
        db.submit(*({"task": f"{count}-{n}", "labels": {"env": "prod"}} for n in range(count)))
        costs.append(buffers(db, """SELECT @iface@.admin_runs('{"label": ["customer=42"]}')"""))
    assert costs[1] <= costs[0] + 20, costs  # the indexes gain a level
    assert listed(db, "env=prod", "customer=42") == ["wanted"]


def test_a_response_is_stored_once_and_still_shown_as_evidence(db):
    run = start(db)
    claimed = dispatch(db, run)
    result = {"charge": "ch_unique"}
    evidence = {"status": 200, "body": json.dumps(result)}
    answered(db, claimed, result=result, evidence=evidence | {"body_is_result": "yes"})
    publish(db)
    assert str(dump(db)).count("ch_unique") == 1
    [archive] = export(db, [str(run.run_id)])
    for operation in (
        json.loads(archive.lines)["operations"][0],
        db.one("SELECT * FROM @iface@.operation_story(%s)", claimed.operation_id),
        db.one("SELECT * FROM @iface@.story('default', 't', NULL)")["runs"][0]["operations"][0],
    ):
        assert operation["evidence"][-1]["detail"]["evidence"] == evidence
    answered(db, claimed, result=SECRET, evidence={"body": "another", "body_is_result": "yes"})
    assert "another" in str(dump(db)["operation_evidence"])


def test_the_table_with_the_most_large_values_is_reported(db):
    with db.connection.transaction(force_rollback=True):
        db.sql("""UPDATE pg_class x SET reltuples = 2 ^ 31 FROM pg_class c
                  WHERE c.oid = '@schema@.tool_operations'::regclass AND x.oid IN (c.oid, c.reltoastrelid)""")
        assert call(db, "admin_health", keys=True)["toast"] == {"table": "tool_operations", "values": 2**31}


@pytest.mark.parametrize("body", ['{"b":1,"a":2}', '{"a": 2, "b": 1}\n', '{"a": 2, "b": 1e0}'])
def test_a_body_that_postgres_formats_otherwise_is_shown_as_its_result(db, body):
    claimed = dispatch(db, start(db))
    answered(db, claimed, result={"a": 2, "b": 1}, evidence={"body": body, "body_is_result": "yes"})
    operation = db.one("SELECT * FROM @iface@.operation_story(%s)", claimed.operation_id)
    assert operation["evidence"][-1]["detail"]["evidence"] == {"body": '{"a": 2, "b": 1}'}


def published(db):
    """The bodies of the operation events, as the relay reads them."""
    bodies = []
    for shard in db.one("SELECT ARRAY(SELECT DISTINCT shard FROM @schema@.outbox_events)"):
        [lease] = db.sql("SELECT * FROM @iface@.service_acquire(%s, 'relay', 2000)", f"shard:{shard}")
        db.sql("UPDATE @schema@.service_leases SET expires_at = now() + interval '1 h' WHERE owner = 'relay'")
        query = "SELECT * FROM @iface@.events_read(%s::integer[], 'relay', %s::bigint[], '{NULL}', '{100}')"
        bodies += [row.body for row in db.sql(query, [shard], [lease.epoch]) if row.type == "operation.succeeded"]
    db.sql("UPDATE @schema@.service_leases SET expires_at = now() WHERE owner = 'relay'")
    return bodies


@pytest.mark.parametrize("result", ["unique " + "x" * 1000, {"unique": list(range(300))}])
def test_an_event_is_published_from_the_ledger_even_after_a_purge(db, result):
    run = start(db)
    answered(db, dispatch(db, run), result=result)
    assert str(dump(db)).count("unique") == 1
    [body] = published(db)
    assert (list(body), body["operation"]["result"]) == (["operation"], result)
    finish(db, run)
    assert purge(db) == 1
    assert published(db) == [body]
