"""Retry and cancel, single and in bulk, against every relation that a run can have."""

import uuid

import pytest
from database import intent
from psycopg.types.json import Jsonb
from retention_calls import call
from workflow_calls import claim, commit, declare, drain, miss_three

LABEL = {"label": ["batch=1"]}


def start_children(db, parent, *handlers, **more):
    """Each run is named after its handler. The parent waits for all children but `spawned`."""
    intents = []
    for handler in handlers:
        declare(db, handler)
        options = {"handler": handler, "detached": handler == "spawned"} | more
        intents.append(intent(parent, handler, tool="holdfast.task", declaration=options))
    commit(db, parent, intents=intents, waits=[one["operation_id"] for one in intents], wait_mode="all")
    return {run.handler: run for run in claim(db)}


def family(db):
    db.submit(task="parent", handler="parent", labels={"batch": "1"})
    runs = start_children(db, claim(db)[0], "child", "sibling", "spawned")
    return runs | start_children(db, runs["child"], "grandchild")


def failed_children(db):
    runs = family(db)
    commit(db, runs["grandchild"], finish="failed")
    commit(db, claim(db)[0], finish="failed")
    commit(db, runs["spawned"], finish="failed")
    return runs


def ended_parent(db):
    commit(db, failed_children(db)["sibling"], finish="failed")
    commit(db, claim(db)[0], finish="failed")


def cancelled_parent(db):
    family(db)
    db.cancel(task="parent")


def key(db):
    for task in "abc":
        db.submit(task=task, handler=task, concurrency_key="k", labels={"batch": "1"})
    return claim(db)[0]


def key_in_one_batch(db):
    """The runs have one creation time, and the holder of the key has the highest ID."""
    runs = [{"task": task, "handler": task, "run_id": uuid.UUID(int=9 - n)} for n, task in enumerate("abc")]
    db.submit(*[run | {"concurrency_key": "k", "labels": {"batch": "1"}} for run in runs])
    claim(db)


def key_of_children(db):
    """The child of the newer parent holds the key."""
    for task in "older", "newer":
        db.submit(task=task, handler=task, labels={"batch": "1"})
    parents = {run.handler: run for run in claim(db)}
    for parent, child in ("newer", "a"), ("older", "b"):
        start_children(db, parents[parent], child, concurrency_key="k")


def failed_key(db):
    commit(db, key(db), finish="failed")
    for _ in "bc":
        commit(db, claim(db)[0], finish="failed")


def half_failed_key(db):
    commit(db, key(db), finish="failed")


def schedule(db):
    """Three firings in a queue, the first one running."""
    miss_three(db, missed="all", overlap="queue")
    return claim(db)[0]


def failed_schedule(db):
    commit(db, schedule(db), finish="failed")
    for _ in range(2):
        commit(db, claim(db)[0], finish="failed")


def name(db, run_id):
    run = db.run(run_id)
    firings = [row.task_id for row in db.sql("SELECT task_id FROM @schema@.agent_tasks ORDER BY 1")]
    return f"firing{firings.index(run.task_id) + 1}" if run.task_id.startswith("schedule:") else run.handler


def runs_in(db, status):
    return {name(db, r.run_id): r.run_id for r in db.sql("SELECT * FROM @schema@.agent_runs") if r.status in status}


def targets(db, verb, target):
    """A run's name, or the filter of a bulk action, which is read one run at a time."""
    if isinstance(target, str):
        yield runs_in(db, "pending running failed cancelled")[target]
        return
    query = {"status": "failed" if verb == "retry" else "unfinished", "bulk": verb, "last_only": True, "limit": 1}
    while True:
        page = call(db, "admin_runs", **query | target)
        yield from (run["run_id"] for run in page["items"])
        if not page["next_cursor"]:
            return
        query["cursor"] = page["next_cursor"]


def act(db, world, verb, target):
    """Returns the runs that start as a result, in order, and the warnings. A pod looks for work after every request."""
    world(db)
    drain(db)
    started, warnings = [], []
    for run_id in targets(db, verb, target):
        [answer] = getattr(db, verb)(run_id=run_id)
        assert answer.outcome == {"retry": "created", "cancel": "cancelled"}[verb]
        warnings += [name(db, run_id)] if getattr(answer, "warning", None) else []
        held = "SELECT l.* FROM @schema@.worker_leases l JOIN @schema@.agent_runs r USING (run_id)"
        for stopped in db.sql(held + " WHERE r.status = 'cancelled' AND l.owner IS NOT NULL"):
            db.release({"run_id": stopped.run_id, "owner": stopped.owner, "epoch": stopped.epoch})
        started += claim(db)
    for run in started:
        if db.run(run.run_id).status == "running" and run.handler != "parent":
            commit(db, run, finish="succeeded")
            started += claim(db)  # noqa: B909
    return " ".join(name(db, run.run_id) for run in started), " ".join(warnings)


@pytest.mark.parametrize(
    ("world", "target", "cancelled", "started"),
    [
        (family, "parent", "child grandchild parent sibling", ""),
        (family, "child", "child grandchild", ""),
        (family, "grandchild", "grandchild", "child"),
        (family, "spawned", "spawned", ""),
        (family, LABEL, "child grandchild parent sibling spawned", ""),
        (family, {"handler": "parent"}, "child grandchild parent sibling", ""),
        (family, {"handler": "grandchild"}, "grandchild", "child"),
        (failed_children, "sibling", "sibling", "parent"),
        (failed_children, LABEL, "parent sibling", ""),
        (cancelled_parent, "spawned", "child grandchild parent sibling spawned", ""),
        (cancelled_parent, LABEL, "child grandchild parent sibling spawned", ""),
        (key, "a", "a", "b c"),
        (key, "b", "b", ""),
        (key, LABEL, "a b c", ""),
        (key_in_one_batch, LABEL, "a b c", ""),
        (key_of_children, LABEL, "a b newer older", ""),
        (schedule, "firing1", "firing1", "firing2 firing3"),
        (schedule, {"handler": "plan"}, "firing1 firing2 firing3", ""),
    ],
)
def test_cancel(db, world, target, cancelled, started):
    assert act(db, world, "cancel", target) == (started, "")
    assert " ".join(sorted(runs_in(db, "cancelled"))) == cancelled
    assert not any(row.schedule["paused"] for row in db.call("schedule_list"))


@pytest.mark.parametrize(
    ("world", "target", "started", "warned"),
    [
        (failed_children, "child", "child", "child"),
        (failed_children, "spawned", "spawned", ""),
        (failed_children, LABEL, "spawned", ""),
        (ended_parent, "parent", "parent", ""),
        (ended_parent, "grandchild", "grandchild", "grandchild"),
        (ended_parent, LABEL, "parent spawned", ""),
        (ended_parent, {"handler": "child"}, "", ""),
        (cancelled_parent, "child", "child", "child"),
        (cancelled_parent, LABEL | {"status": "cancelled"}, "parent", ""),
        (failed_key, "b", "b", ""),
        (failed_key, LABEL, "a b c", ""),
        (half_failed_key, "a", "b c a", ""),
        (half_failed_key, LABEL, "b c a", ""),
        (failed_schedule, "firing2", "firing2", ""),
        (failed_schedule, {"handler": "plan"}, "firing1 firing2 firing3", ""),
    ],
)
def test_retry(db, world, target, started, warned):
    assert act(db, world, "retry", target) == (started, warned)


def test_a_bulk_retry_does_not_page_through_other_handlers_and_tenants(db):
    runs = {"wanted": ("a", "red"), "other handler": ("b", "red"), "other tenant": ("a", "blue")}
    for task, (handler, tenant) in runs.items():
        db.submit(task=task, handler=handler, tenant=tenant)
    for run in claim(db):
        commit(db, run, finish="failed")

    def candidates(**query):
        found = db.sql(
            "SELECT r.task_id FROM @schema@.retry_candidates(%s, 'infinity', gen_random_uuid(), 10) WITH ORDINALITY c"
            " JOIN @schema@.agent_runs r USING (run_id) ORDER BY c.ordinality",
            Jsonb({"status": "failed"} | query),
        )
        return [run.task_id for run in found]

    assert candidates() == list(runs)
    assert candidates(handler="a") == ["wanted", "other tenant"]
    assert candidates(handler="a", tenant="red") == ["wanted"]
