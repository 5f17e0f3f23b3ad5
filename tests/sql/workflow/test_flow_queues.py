"""The timing rules of flow control, with the stored times moved instead of waiting."""

import pytest
import retention_calls
from flow_calls import HOUR, apply, claim, declare, elapse, submit, tasks
from workflow_calls import commit, drain, miss_three

HOURLY = {"key_rate_limit": 1, "key_rate_period_ms": HOUR, "key_rate_burst": 2}


def test_a_steady_stream_is_executed_after_the_longest_wait(db):
    declare(db, flow={"debounce_ms": 2 * HOUR, "debounce_max_ms": 4 * HOUR})
    for n in range(4):
        submit(db, f"a{n}")
        assert claim(db) == []
        elapse(db, 1)
    assert tasks(claim(db)) == ["a3"]


def test_cancelling_the_latest_input_leaves_the_one_before(db):
    declare(db, flow={"debounce_ms": HOUR})
    submit(db, "a0", "a1", "a2")
    claim(db)
    db.cancel(task="a2")
    elapse(db, 1)
    assert tasks(claim(db)) == ["a1"]


def test_a_retried_older_input_receives_the_result_of_the_newer_one(db):
    def execute(finish):
        claim(db)
        elapse(db, 1)
        [run] = claim(db)
        commit(db, run, finish=finish, output={"by": run.task_id})
        assert claim(db) == []

    declare(db, flow={"debounce_ms": HOUR})
    submit(db, "a0", "a1", "a2")
    execute("failed")
    db.retry({"task": "a2"}, {"task": "a1"})
    submit(db, "a3")
    execute("succeeded")
    db.retry(task="a0")
    assert claim(db) == []
    assert db.one("SELECT count(*) FROM @schema@.run_data WHERE output ->> 'by' = 'a3'") == 4


def test_runs_do_not_collect_while_no_pod_takes_them(db):
    declare(db, flow=HOURLY)
    submit(db, *(f"a{n}" for n in range(6)))
    for _ in range(5):
        claim(db, 0)
        elapse(db, 1)
    assert tasks(claim(db)) == ["a0", "a1"]
    assert claim(db) == []
    elapse(db, 1)
    assert tasks(claim(db)) == ["a2"]


def test_an_idle_key_remembers_its_rate_until_it_has_recovered(db):
    declare(db, flow=HOURLY)
    submit(db, "a0", "a1")
    for run in claim(db):
        commit(db, run, finish="succeeded")
    claim(db)
    submit(db, "a2")
    submit(db, "a3", tenant="other")
    assert tasks(claim(db)) == ["a3"]
    db.cancel(task="a2")
    elapse(db, 2)
    claim(db)
    assert db.one("SELECT array_agg(tenant_id) FROM @schema@.flow_keys") == ["other"]


def test_removing_the_options_releases_a_rate_limit_and_keeps_order(db):
    declare(db, flow=HOURLY | {"key_rate_burst": 1, "ordered": True})
    submit(db, "a0", "a1", "a2")
    commit(db, *claim(db), finish="succeeded")
    assert claim(db) == []
    declare(db)
    assert tasks(claim(db)) == ["a1"]


def test_a_cancelled_run_keeps_its_key_until_its_handler_has_stopped(db):
    declare(db, flow={"ordered": True})
    submit(db, "a0", "a1")
    [run] = claim(db)
    db.cancel(task="a0")
    assert claim(db) == []
    db.expire(run.run_id)
    elapse(db, 1)
    assert tasks(claim(db)) == ["a1"]


def test_a_retry_waits_for_its_cancelled_run_without_order_too(db):
    declare(db, flow=HOURLY)
    submit(db, "a0")
    [run] = claim(db)
    db.cancel(task="a0")
    db.retry(task="a0", stop=False)
    apply(db, db.sql("SELECT * FROM @iface@.flow_due(500)"))
    assert db.claim("pod") == []
    db.expire(run.run_id)
    elapse(db, 1)
    assert tasks(claim(db)) == ["a0"]


def test_a_locked_run_is_neither_waited_for_nor_overtaken(db):
    declare(db, flow={"ordered": True})
    submit(db, "a0", "a1", "b0")
    other = db.another()
    other.begin()
    other.cancel(task="a0")
    apply(db, db.sql("SELECT * FROM @iface@.flow_due(500)"))
    assert tasks(db.claim("pod")) == ["b0"]
    other.end("ROLLBACK")
    elapse(db, 1)
    other.begin()
    assert apply(other, []) > 0 and apply(db, []) == 0
    other.end()
    other.close()
    assert tasks(claim(db)) == ["a0"]


def test_a_paused_handler_keeps_collecting(db):
    declare(db, flow={"debounce_ms": HOUR})
    db.sql("SELECT @iface@.handler_pause('plan', true, 'me', NULL)")
    for n in range(3):
        submit(db, f"a{n}")
        claim(db)
        elapse(db, 1)
        claim(db)
    db.sql("SELECT @iface@.handler_pause('plan', false, 'me', NULL)")
    assert tasks(claim(db)) == ["a2"]


def test_scheduled_runs_are_queued(db):
    miss_three(db, missed="all", overlap="allow")
    declare(db, flow={"ordered": True, "key_by": None})
    drain(db)
    assert len(claim(db)) == 1 and db.one("SELECT count(*) FROM @schema@.flow_runs") == 3


def test_a_result_is_shared_once_and_before_its_run_is_purged(db):
    declare(db, flow={"debounce_ms": HOUR})
    submit(db, "a0", "a1")
    claim(db)
    elapse(db, 1)
    commit(db, *claim(db), finish="succeeded", output={"n": 1})
    apply(db, [])
    retention_calls.purge(db)
    rows = db.sql("SELECT * FROM @iface@.flow_due(500)")
    assert (apply(db, rows), apply(db, rows)) == (1, 0)
    assert db.one("""SELECT count(*) FROM @schema@.run_data WHERE output = '{"n": 1}'""") == 2
    retention_calls.purge(db)
    assert db.one("SELECT count(*) FROM @schema@.flow_runs") == 0


def test_the_queues_show_waiting_runs_by_key(db):
    declare(db, flow={"ordered": True})
    submit(db, "a0", "a1", "a2", "b0", "b1")
    claim(db)
    queues = retention_calls.call(db, "admin_queues")["items"]
    assert [(queue["waits_for"], queue["task_id"][0], queue["waiting"]) for queue in queues] == [
        ("key", "a", 2),
        ("key", "b", 1),
    ]


@pytest.mark.parametrize("key_by", ["/k", None])
def test_a_member_has_its_whole_history_and_is_erased_with_its_batch(db, key_by):
    declare(db, {"batch_size": 2, "key_by": key_by})
    submit(db, "a0", "a1")
    db.sql("UPDATE @schema@.agent_runs SET created_at = created_at - interval '1 hour' WHERE task_id = 'a0'")
    [batch] = claim(db)
    commit(db, batch, finish="succeeded")
    claim(db)
    for task in ("a0", "a1"):
        history = db.sql("SELECT * FROM @schema@.run_history WHERE task_id = %s ORDER BY history_id", task)
        assert [(row.kind, row.epoch, row.revision, row.detail) for row in history] == [
            ("created", 0, 0, None),
            ("started", 0, 1, None),
            ("succeeded", 0, 2, {"merged_into": str(batch.run_id)}),
        ]
        assert db.one("SELECT @schema@.task_family('default', %s)", task) == [task, batch.task_id]
