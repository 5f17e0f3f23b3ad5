"""continue_as_new: what the next run keeps, and who follows the task from link to link."""

import concurrent.futures
import uuid

import pytest
from database import arrays, intent, item
from mailbox_calls import move, send, stalled
from retention_calls import call, dump, publish, purge, race, sweep, transaction
from run_calls import later, settle
from stack import wait_until
from verbs import signal
from workflow_calls import apply, claim, commit, declare, define, drain, due, spawn

PAID = "paid@p1"


def start(db, task="t", **fields):
    db.submit(task=task, run_id=db.one("SELECT @schema@.new_run_id()"), **fields)
    [run] = claim(db)
    return run


def step(db, run, **fields):
    [done] = db.commit(item(run, "pod", **fields), dispatcher="d")
    run.revision = done.revision
    return done


def successor(db, **input):
    return {"finish": "succeeded", "next": {"run_id": str(db.one("SELECT @schema@.new_run_id()")), "input": input}}


def go_on(db, run, signals=(), **input):
    """Continues the run, and returns the next one in the hands of the pod."""
    fields = successor(db, **input)
    assert step(db, run, signals=list(signals), **fields).outcome == "ok"
    [got] = db.acquire("pod", fields["next"]["run_id"])
    assert got.outcome == "acquired"
    return got


def row(db, run):
    return db.sql(
        "SELECT * FROM @schema@.agent_runs JOIN @schema@.run_data USING (run_id) WHERE run_id = %s", run.run_id
    )[0]


def operation(db, operation_id):
    return db.sql("SELECT * FROM @schema@.tool_operations WHERE operation_id = %s", operation_id)[0]


def shown(run):
    return [found["signal_id"] for found in run.signals or ()]


def test_the_next_run_starts_in_the_same_transaction(db):
    kept = {"priority": 7, "max_attempts": 5, "deadline": later(3600), "labels": {"a": "b"}, "traceparent": "trace"}
    first = start(db, input={"n": 1}, **kept)
    commit(db, first, checkpoint={"old": 1}, journal=["entry"])
    fields = successor(db, n=2) | {"commit_id": uuid.uuid4()}
    fields["next"]["checkpoint"] = {"$state": 1}
    for _ in range(2):  # the answer to the first was lost
        assert db.commit(item(first, "pod", **fields), dispatcher="d")[0].outcome == "ok"
    [second] = claim(db)
    assert (second.input, second.checkpoint, second.earlier) == ({"n": 2}, {"$state": 1}, None)
    assert (second.first_run_id, second.prev_run_id, second.history_deferred) == (second.run_id, None, False)
    assert {name: getattr(row(db, second), name) for name in kept} == kept
    assert (row(db, first).status, row(db, first).continued_as) == ("succeeded", second.run_id)
    events = db.sql("SELECT type, body FROM @schema@.outbox_events ORDER BY seq")
    assert [event.type for event in events] == ["run.started", "run.continued", "run.started"]
    assert events[1].body == {"continued_as": str(second.run_id)}
    assert db.submit(task="t")[0].outcome == "task_active"


def test_a_refused_write_starts_nothing(db):
    run = start(db)
    commit(db, run, intents=[intent(run, "pay")])
    assert step(db, run, **successor(db)).outcome == "open_operations"
    settle(db, intent(run, "pay")["operation_id"], "succeeded")
    assert step(db, run, **successor(db) | {"finish": None}).outcome == "invalid"
    assert step(db, run, finish="succeeded", next={"run_id": str(uuid.uuid4()), "input": 1}).outcome == "invalid"
    db.sql("UPDATE @schema@.control SET max_output_bytes = 100")
    assert step(db, run, **successor(db, text="x" * 200)).detail == "the input is larger than 100 bytes"
    db.cancel(task="t")
    assert step(db, run, **successor(db)).outcome == "not_running"
    assert db.one("SELECT count(*) FROM @schema@.agent_runs") == 1


def test_a_failed_link_is_listed_and_its_task_goes_on(db):
    declare(db, on_failure="alert", rollback_on="failure")
    run = start(db)
    commit(db, run, intents=[intent(run, "pay", declaration={"compensate_tool": "refund"})])
    settle(db, intent(run, "pay")["operation_id"], "succeeded")
    signal(db, task="t", signal_id="next")
    assert step(db, run, **successor(db) | {"finish": "failed", "output": {"reason": "refused"}}).outcome == "ok"
    [listed] = call(db, "admin_runs", status="failed", failures=True)["items"]
    assert listed["failure"] == '{"reason": "refused"}' and listed["rollback"] is None
    assert not due(db) and not stalled(db)
    assert db.one("SELECT count(*) FROM @schema@.outbox_events WHERE type = 'run.failed'") == 0
    audit = "SELECT verdict FROM @iface@.audit_runs(%s, '{1}', %s::bigint[], '{succeeded}')"
    assert db.one(audit, [run.run_id], [run.revision]) == "same"
    [second] = claim(db)
    assert shown(second) == ["next"]
    go_on(db, second)
    assert [found["status"] for found in call(db, "admin_runs", continued=False)["items"]] == ["running", "failed"]


@pytest.mark.parametrize(("option", "kept"), [({}, [0, 1, 2, 3, 4]), ({"drop_earlier": True}, [0, None, None, 3, 4])])
def test_a_repeated_input_stays_in_the_first_link_and_the_last_two(db, option, kept):
    runs = [start(db, input={"n": 0})]
    for n in range(1, 5):
        fields = successor(db, n=n)
        fields["next"] |= option
        step(db, runs[-1], **fields)
        runs += claim(db)
    assert [row(db, run).input.get("n") for run in runs] == kept


def test_a_cancellation_that_meets_the_continuation_ends_the_next_run(db):
    run = start(db)
    _, [cancelled] = race(db, lambda other: step(other, run, **successor(other)), lambda db: db.cancel(task="t"))
    assert (cancelled.outcome, cancelled.run_id) == ("cancelled", row(db, run).continued_as)


def test_the_task_is_locked_before_its_run(db):
    run, pid = start(db), db.connection.info.backend_pid
    with concurrent.futures.ThreadPoolExecutor(1) as threads, transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_tasks FOR NO KEY UPDATE")
        assert step(db, run, checkpoint={}).outcome == "ok"  # an ordinary write does not need it
        waiting = threads.submit(step, db, run, **successor(db))
        wait_until(lambda: other.one("SELECT pg_blocking_pids(%s)", pid), 60, "a lock wait")
        other.sql("SELECT FROM @schema@.agent_runs FOR NO KEY UPDATE NOWAIT")
    assert waiting.result().outcome == "ok"


def test_waiting_signals_and_controls_follow_the_task(db):
    first = start(db)
    signal(db, task="t", signal_id="read")
    signal(db, task="t", signal_id="by task")
    signal(db, run_id=first.run_id, signal_id="by run")
    second = go_on(db, first, signals=["read"])
    assert shown(second) == ["by task", "by run"]
    [late] = signal(db, run_id=first.run_id, signal_id="late")
    assert (late.outcome, late.run_id) == ("delivered", second.run_id)
    third = go_on(db, second)
    assert shown(third) == ["by task", "by run", "late"]
    assert not call(db, "admin_reply_rows", task="t", signal="by run")["ended"]
    assert call(db, "admin_lookup", run=str(first.run_id), follow=1)["run"]["run_id"] == str(third.run_id)
    assert call(db, "admin_lookup", run=str(first.run_id))["run"]["run_id"] == str(first.run_id)
    [cancelled] = db.cancel(run_id=second.run_id)
    assert (cancelled.outcome, cancelled.run_id) == ("cancelled", third.run_id)
    db.expire(third.run_id)

    newer = start(db)  # another submission, which the old IDs must not reach
    assert db.cancel(run_id=first.run_id)[0].outcome == "already_terminal"
    assert row(db, newer).status == "running"


@pytest.mark.parametrize("source", ["t/0/1/{now}", "api"])
def test_no_signal_starts_a_run_without_the_state_of_a_failed_link(db, source):
    source = source.format(now=db.one("SELECT (extract(epoch FROM now()) * 1000)::bigint"))
    send(db, "a", "b", "c")
    second = go_on(db, claim(db)[0], signals=["a"], total=1)
    step(db, second, signals=["b"], finish="failed")
    [late] = send(db, "d", source=source)
    assert (late.outcome, late.run_id, late.woke) == ("delivered", second.run_id, False)
    assert move(db, "waiting", "b")["outcome"] == "not_allowed"
    assert move(db, "waiting")["run_id"] is None
    assert (claim(db), stalled(db)) == ([], 1)

    assert db.retry(task="t")[0].outcome == "created"
    [again] = claim(db)
    assert (again.input, shown(again)[-2:], stalled(db)) == ({"total": 1}, ["c", "d"], 0)
    step(db, again, finish="failed")
    assert send(db, "e", source=source)[0].outcome == "delivered"
    assert shown(start(db, input={"total": 2}))[-3:] == ["c", "d", "e"]


def test_a_retry_repeats_only_the_last_link(db):
    first = start(db, input={"n": 1})
    second = go_on(db, first, n=2)
    commit(db, second, finish="failed", output={})
    assert db.retry(run_id=first.run_id)[0].outcome == "run_mismatch"
    assert call(db, "admin_rollback", run=str(first.run_id))["outcome"] == "not_allowed"
    db.retry(task="t")
    [again] = claim(db)
    assert (again.input, again.first_run_id) == ({"n": 2}, second.run_id)
    third = go_on(db, again, n=3)
    live = call(db, "admin_live", task="t")
    assert (live["run"], live["link"], live["continued_from"]) == (str(third.run_id), 3, str(again.run_id))
    assert live["origin_run_id"] == str(first.run_id)


def test_a_duplicate_submission_is_compared_with_the_first_link(db):
    second = go_on(db, start(db, input_digest="sha256:0a"))
    same, other = (db.submit(task="t", input_digest=f"sha256:0{digest}", dedup=True)[0] for digest in "ab")
    assert (same.outcome, same.run_id, same.detail) == ("duplicate", second.run_id, None)
    assert (other.outcome, other.run_id) == ("request_conflict", second.run_id)


def test_the_concurrency_slot_passes_to_the_next_run(db):
    first = start(db, concurrency_key="k")
    db.submit(task="other", concurrency_key="k")
    second = go_on(db, first)
    assert claim(db) == []
    commit(db, second, finish="succeeded", output={})
    assert [run.task_id for run in claim(db)] == ["other"]


def test_a_schedule_sees_the_overlap_after_the_first_link_is_purged(db):
    declare(db)
    define(db, overlap="skip")

    def fire(year):
        db.sql("UPDATE @schema@.schedules SET next_at = %s::timestamptz, missed = 'all'", f"{year}-01-01")
        apply(db, due(db))
        db.sql("UPDATE @schema@.schedules SET next_at = 'infinity'")
        return db.claim("pod")

    [first] = fire(2001)
    second = go_on(db, first)
    assert purge(db) == 1
    assert fire(2002) == []
    assert call(db, "admin_run_schedule", tenant="default", name="s", run=str(uuid.uuid4()))["outcome"] == "task_active"
    commit(db, second, finish="succeeded", output={})
    assert len(fire(2003)) == 1


def send_event(db, id):
    fields = {"tenant": "default", "key": id, "digest": "d", "source": "t/0/1/x", "by": None, "signal_id": id}
    fields |= {"name": "paid", "event_key": "p1", "verdict": None}
    others = {
        "own_key": ("p_own_key", "boolean"),
        "payload": ("p_payload", "jsonb"),
        "keep_ms": ("p_keep_ms", "bigint"),
    }
    members = {name: ("p_" + name, "text") for name in fields} | others
    db.call("store_events", **arrays(members, [fields | {"own_key": True, "payload": {}, "keep_ms": 600_000}]))


def await_event(db, run):
    step(db, run, wait_mode="none", wait_signal=PAID, listen=PAID)
    [woken] = db.acquire("pod", run.run_id)
    return woken


def test_a_later_link_does_not_receive_a_consumed_event_again(db):
    for id in ("e1", "e2", "e3"):
        send_event(db, id)
    first = await_event(db, start(db))
    second = await_event(db, go_on(db, first, signals=shown(first)))
    assert (shown(first), shown(second)) == (["e1"], ["e2"])
    third = go_on(db, second, signals=["e2"])
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0")
    assert purge(db) == 2
    sweep(db)
    third = await_event(db, third)
    assert shown(third) == ["e3"]
    assert shown(go_on(db, third)) == ["e3"]  # it was not consumed


def test_retention_removes_old_links_of_a_task_that_goes_on(db):
    first = start(db)
    last = go_on(db, go_on(db, first))
    signal(db, task="t", signal_id="waits", payload={"n": 1})
    publish(db)
    assert purge(db) == 2
    assert [len(dump(db)[table]) for table in ("agent_runs", "run_links", "agent_tasks")] == [1, 1, 1]
    last = go_on(db, last)
    assert last.signals[0]["payload"] == {"n": 1}
    assert db.cancel(run_id=first.run_id)[0].run_id == last.run_id


def test_the_last_link_outlives_the_earlier_ones(db):
    first = start(db)
    commit(db, first, intents=[intent(first, "pay")])
    pay = intent(first, "pay")["operation_id"]
    settle(db, pay, "dispatching")
    assert step(db, first, detached=[pay], **successor(db)).outcome == "ok"
    commit(db, claim(db)[0], finish="succeeded", output={})
    start(db)
    assert purge(db) == 0


def test_the_history_warning_is_given_once(db):
    run = start(db)
    assert [step(db, run, large=large).code for large in (False, True, True)] == [None, "history_large", None]
    [story] = db.one("SELECT story -> 'runs' FROM @iface@.story(NULL, 't', NULL)")
    assert story["history_warned_at"]


def family(db):
    """Returns a parent, its operation, and the second link of its child."""
    declare(db)
    parent = start(db)
    [operation_id] = spawn(db, parent, "child")
    [child] = claim(db)
    return parent, operation_id, go_on(db, child, n=2)


def fail_family(db):
    parent, _, child = family(db)
    commit(db, child, finish="failed", output={"reason": "broken"})
    [parent] = claim(db)
    commit(db, parent, finish="failed", output={})
    return child


def retry_parent(db, request=None, **options):
    db.retry(task="t", **options)
    [parent] = claim(db)
    child = intent(parent, "child", tool="holdfast.task", declaration={"handler": "plan"}) | (request or {})
    commit(db, parent, intents=[child], waits=[child["operation_id"]], wait_mode="all")
    return child, claim(db)


def test_a_parent_receives_the_result_of_the_last_link(db):
    parent, operation_id, child = family(db)
    assert claim(db) == []
    commit(db, go_on(db, child), finish="succeeded", output={"n": 3})
    assert [run.run_id for run in claim(db)] == [parent.run_id]
    assert operation(db, operation_id).result == {"n": 3}


def test_a_parent_cancels_the_last_link(db):
    _, _, child = family(db)
    db.cancel(task="t")
    rows = due(db)
    last = go_on(db, child)
    apply(db, rows)
    assert row(db, last).status == "cancelled"


def test_a_cancellation_is_not_finished_by_a_run_that_has_continued(db):
    """The follow-up reads the child's run before it locks it, and the child may continue in between."""
    _, _, child = family(db)
    db.cancel(task="t")
    go_on(db, child)
    db.sql("UPDATE @schema@.child_runs SET run_id = %s", child.run_id)
    assert apply(db, due(db)) == 0


def test_a_retried_parent_retries_the_last_link_with_its_own_input(db):
    child = fail_family(db)
    _, [again] = retry_parent(db)
    assert (again.input, again.first_run_id, again.prev_run_id) == ({"n": 2}, child.run_id, child.run_id)


def test_a_fresh_parent_starts_the_child_from_its_request(db):
    child = fail_family(db)
    request, [again] = retry_parent(db, fresh=True)
    assert (again.task_id, again.input, again.first_run_id) == (child.task_id, request["body"], again.run_id)
    commit(db, again, finish="succeeded", output={"n": 1})
    drain(db)
    assert operation(db, request["operation_id"]).result == {"n": 1}


def test_a_changed_request_for_a_child_that_has_continued_is_refused(db):
    fail_family(db)
    request, [parent] = retry_parent(db, {"digest": "sha256:other"})
    assert parent.task_id == "t"
    assert operation(db, request["operation_id"]).result["reason"] == "child_continued"
    commit(db, parent, finish="failed", output={})
    _, [again] = retry_parent(db)
    assert again.input == {"n": 2}


def test_a_rollback_undoes_the_last_link_and_reports_the_others(db):
    def pay(run, name):
        call = intent(run, name, declaration={"compensate_tool": "refund"})
        commit(db, run, intents=[call])
        settle(db, call["operation_id"], "succeeded")

    _, _, child = family(db)
    pay(child, "final")
    commit(db, child, finish="failed", output={})
    [parent] = claim(db)
    db.retry(task=child.task_id)
    commit(db, parent, finish="failed", output={})
    last = go_on(db, claim(db)[0])
    pay(last, "undone")
    commit(db, last, finish="failed", output={})
    rollback = call(db, "admin_rollback", task="t", dry_run=True)["rollback"]
    assert ([found["step_id"] for found in rollback["calls"]], rollback["earlier_links"]) == (["undone"], 2)
    call(db, "admin_rollback", task="t")
    assert db.retry(task=child.task_id)[0].outcome == "unsettled_operations"
