"""Runs and calls that Kafka knows and the database has lost."""

import uuid

import flow_calls
import psycopg
import pytest
import workflow_calls
from database import item, of_claim
from failover_calls import KEYED, OWNER, ago, ask, call, ended, listed, recover, register, result, run_id, start
from psycopg.types.json import Jsonb
from retention_calls import purge
from rollback_calls import endings as rollback_endings


@pytest.mark.parametrize("ending", ["succeeded", "failed", "cancelled"])
@pytest.mark.parametrize("survived", [False, True])
def test_a_run_keeps_its_published_result(db, ending, survived):
    run = run_id(db)
    if survived:
        db.submit(task="t", run_id=run)
    recover(db, [ended(run, ending)])
    if not survived:
        assert db.submit_leased(OWNER, {"task": "t", "run_id": run})[0].attempt is None
    assert result(db, run) == (ending, {"n": 1})
    assert db.cancel(task="t")[0].outcome != "cancelled" and db.events(run) == []


def test_a_second_ending_under_a_surviving_lease_is_not_published(db):
    got = start(db, run_id(db))
    db.commit(item(got, OWNER, finish="succeeded", output={}))
    recover(db, [ended(got.run_id)])
    assert db.events(got.run_id) == []


@pytest.mark.parametrize(
    ("facts", "options", "status", "resent"),
    [
        ({}, {}, "succeeded", False),
        ({"status": "failed_final"}, {}, "failed_final", False),
        ({"status": None}, {}, "unknown", False),
        ({"status": None, "attempts": 0}, {}, "prepared", False),
        ({"status": None}, KEYED, "unknown", True),
        ({"status": None, "at_ms": ago(7200)}, KEYED, "unknown", False),
        ({"status": None, "key_options": {"key_length": None}}, KEYED, "unknown", True),
        ({"status": None, "key_options": {"key_length": 20}}, KEYED, "unknown", False),
        ({"key_options": {"key_length": 20}}, KEYED, "succeeded", False),
        ({"digest": "sha256:2"}, KEYED, "unknown", False),
        ({"digest": "sha256:2", "status": "failed_final"}, {}, "prepared", False),
    ],
)
def test_a_call_gets_what_kafka_knows(db, facts, options, status, resent):
    run = run_id(db)
    recover(db, calls=[call(run, **facts)])
    operation = register(db, start(db, run), **options)
    assert (operation.status, operation.not_before is not None) == (status, resent)
    assert (operation.result == {"paid": True}) == (status in ("succeeded", "failed_final"))
    assert "operation.succeeded" not in db.events(run)


@pytest.mark.parametrize(("all_claims", "status"), [(True, "prepared"), (False, "unknown")])
def test_a_call_without_a_claim_in_kafka_was_not_sent(db, all_claims, status):
    got = start(db, run_id(db))
    unclaimed, claimed = (register(db, got, step, claim_ms=0).operation_id for step in ("a", "b"))
    recover(db, calls=[call(got.run_id, "b", status=None)], all_claims=all_claims)
    assert (db.operation(unclaimed).status, db.operation(claimed).status) == (status, "unknown")


def test_a_new_call_waits_until_the_lost_call_is_reached(db):
    run = run_id(db)
    recover(db, calls=[call(run)])
    got = start(db, run)
    held = register(db, got, "other")
    assert held.approval == "pending" and db.dispatch("pod/2") == []
    assert [one["may_have_been_sent"] for one in ask(db, "admin_approvals")["items"]] == [True]
    assert register(db, got).status == "succeeded"
    assert [claim.operation_id for claim in db.dispatch("pod/2")] == [held.operation_id]


def test_another_run_of_the_task_does_not_repeat_a_lost_call(db):
    recover(db, calls=[call(run_id(db))])
    assert [left["verdict"] for left in ask(db, "failover_status", left=True)["left"]] == ["missing", "unreached"]
    assert register(db, start(db, run_id(db, -60))).approval == "pending"
    assert register(db, start(db, run_id(db, -60), "unrelated")).status == "dispatching"


@pytest.mark.parametrize("survived", [False, True])
def test_a_new_call_of_any_tool_waits_whenever_it_was_registered(db, survived):
    run = run_id(db)
    if survived:
        register(db, start(db, run), "voucher", claim_ms=0)
    recover(db, calls=[call(run, "refund", tool="refund")])
    if not survived:
        register(db, start(db, run), "voucher")
    db.sweep()
    assert db.dispatch("pod/2") == [] and listed(db) == ["unreached t"]
    assert ask(db, "failover_dismiss", task="other")["outcome"] == "missing"
    assert ask(db, "failover_dismiss", task="t")["dismissed"] == 1
    db.sweep()
    assert len(db.dispatch("pod/2")) == 1 and listed(db) == []


@pytest.mark.parametrize("parent_known", [False, True])
def test_the_lost_call_of_a_child_holds_its_parent_and_siblings(db, parent_known):
    parent = run_id(db)
    recover(db, [ended(parent, None)] * parent_known, [call(run_id(db), task_id=f"child:{parent}:a:1")])
    assert register(db, start(db, parent)).approval == "pending"
    assert register(db, start(db, run_id(db, -60), f"child:{parent}:b:1")).approval == "pending"


@pytest.mark.parametrize(("digest", "status"), [("sha256:1", "succeeded"), ("sha256:2", "prepared")])
def test_a_task_that_is_enqueued_again_reaches_only_the_same_call(db, digest, status):
    workflow_calls.declare(db)
    lost = call(run_id(db), digest=digest)
    recover(db, calls=[lost])
    operation = register(db, db.acquire(OWNER, db.one("SELECT @iface@.enqueue('plan', task_id => 't')"))[0])
    assert operation.status == status and db.dispatch("pod/2") == []


@pytest.mark.parametrize(("facts", "entries"), [({"rollback": True}, 1), ({"rollback": False}, 0), ({}, 1)])
def test_a_failed_run_is_not_executed_again_and_its_calls_hold_a_retry(db, facts, entries):
    run = run_id(db)
    recover(db, [ended(run, "failed") | {"facts": facts}], [call(run)])
    db.submit(task="t", run_id=run)
    assert result(db, run) == ("failed", {"n": 1}) and listed(db) == ["rollback_unfinished t"] * entries
    [retry] = db.retry(task="t", new_run_id=uuid.UUID(int=0))
    assert register(db, db.acquire(OWNER, retry.run_id)[0]).approval == "pending"


@pytest.mark.parametrize(("endings", "entries"), [(["succeeded"], 0), ([None], 1), ([], 1)])
def test_a_finished_parent_is_final_and_its_unfinished_child_is_listed(db, endings, entries):
    run = run_id(db)
    children = [ended(run_id(db), ending, "child") for ending in endings]
    recover(db, [ended(run), *children], [call(run, tool="holdfast.task", remote_id="child")])
    db.submit(task="t", run_id=run)
    assert db.run(run).status == "succeeded" and listed(db) == ["missing child"] * entries


def test_a_rollback_of_a_recovered_run_is_listed(db):
    run = run_id(db)
    recover(db, [ended(run)], [call(run)])
    db.submit(task="t", run_id=run)
    assert listed(db) == []
    db.sql("SELECT @schema@.start_rollback(now(), %s, 'ann', 'returned')", run)
    assert listed(db) == ["rollback_unfinished t"]


def test_a_wide_rollback_finds_the_lost_calls_in_its_plan(db):
    run = run_id(db)
    recover(db, [ended(run)], [call(run, f"c{n:02}", at_ms=ago(60 - n)) for n in range(34)])
    db.submit(task="t", run_id=run)
    db.sql("SELECT @schema@.start_rollback(now(), %s, 'ann', 'returned')", run)
    workflow_calls.drain(db)
    assert db.one("SELECT count(*) FROM @schema@.planned_cleanups WHERE kind = 'lost'") == 1
    assert listed(db) == ["rollback_unfinished t"]
    assert rollback_endings(db)[0]["lost_calls"] == ", ".join(f"c{n:02} (succeeded)" for n in range(20)) + " and more"


def test_a_transactional_call_is_sent_again_or_listed(db):
    declaration = {"retention_ms": 3600000, "fixed_retention": True}
    db.sql("INSERT INTO @schema@.registry VALUES ('tool', 'pay', 'd', %s, 'pod')", Jsonb(declaration))
    finished, open_run = run_id(db), run_id(db)
    recover(db, [ended(finished, task="done")], [call(finished, task_id="done"), call(open_run)])
    db.submit(task="done", run_id=finished)
    operation = register(db, start(db, open_run), **KEYED | {"declaration": declaration})
    assert operation.status == "unknown" and operation.not_before is not None
    assert listed(db) == ["writes_lost done"]
    assert ask(db, "failover_record", calls=[call(open_run)], dry_run=True)["found"][0]["known"]


def test_a_published_correction_is_the_outcome(db):
    got = start(db, run_id(db))
    [claim] = db.dispatch("pod/2", register(db, got, claim_ms=0).operation_id)
    db.answer(of_claim(claim, "pod/2"))
    db.cancel(task="t")
    recover(db, calls=[call(got.run_id, status="failed_final", corrected=9)])
    assert db.operation(claim.operation_id).undo_state == "gone" and listed(db) == []


def test_an_output_that_kafka_lacks_is_not_passed_to_the_parent(db):
    workflow_calls.declare(db)
    db.submit(task="t")
    workflow_calls.spawn(db, *workflow_calls.claim(db), "a")
    [child] = workflow_calls.claim(db)
    omitted = ended(child.run_id, task=child.task_id)
    del omitted["result"]
    recover(db, [omitted])
    workflow_calls.drain(db)
    assert listed(db) == [f"output_lost {child.task_id}"]
    assert db.one("SELECT status FROM @schema@.tool_operations") == "dispatching"
    ask(db, "failover_dismiss", all=True)
    workflow_calls.drain(db)
    assert db.one("SELECT status FROM @schema@.tool_operations") == "succeeded"


def test_a_run_that_has_ended_otherwise_is_listed(db):
    run = start(db, run_id(db)).run_id
    db.cancel(task="t")
    recover(db, [ended(run)])
    assert listed(db) == ["forked t"]


@pytest.mark.parametrize(("members", "status"), [(2, "dispatching"), (3, "prepared")])
def test_a_finished_batch_holds_others_only_if_a_member_lacks_its_result(db, members, status):
    batch = run_id(db)
    runs = [ended(run_id(db), task=task) | {"facts": {"batch": str(batch)}} for task in "ab"]
    runs.append(ended(batch, task=f"batch:{batch}") | {"facts": {"members": members}})
    recover(db, runs, [call(batch, task_id=f"batch:{batch}")])
    operation = register(db, start(db, run_id(db), "batch:next"))
    db.dispatch("pod/2")
    assert db.operation(operation.operation_id).status == status


def test_owners_from_before_the_loss_write_nothing(db):
    run = run_id(db)
    db.begin()
    stale = start(db, run)
    [claim] = db.dispatch("pod/old", register(db, stale, claim_ms=0, **KEYED).operation_id)
    db.end("ROLLBACK")
    recover(db)
    got = start(db, run)
    assert got.epoch > 1000000 and register(db, got, **KEYED).operation_id == claim.operation_id
    assert db.commit(item(stale, OWNER, finish="succeeded"))[0].outcome in ("lease_lost", "superseded")
    db.answer(of_claim(claim, "pod/old"))
    assert (db.run(run).status, db.operation(claim.operation_id).status) == ("running", "dispatching")


@pytest.mark.parametrize("together", [False, True])
def test_signals_of_a_finished_run_start_no_other_run(db, together):
    starts = [run_id(db, seconds) for seconds in (10, 9, 8, 7, 1)]
    recover(db, [ended(starts[0]), ended(starts[2])])
    if together:
        db.begin()
    for run in starts:
        db.sql(
            """SELECT @iface@.signal_or_start('{default}', '{t}', ARRAY[u.id::text], '{true}', '{d}', '{test}', '{test}', ARRAY[u.id::text],
                   '{message}', '{1}', '{plan}', ARRAY[u.id], ARRAY[jsonb '{}'], '{0}', '{NULL}', '{NULL}', '{3}', '{NULL}', '{NULL}',
                   '{NULL}', '{NULL}', '{NULL}') FROM CAST(%s AS uuid) AS u(id)""",
            run,
        )
    if together:
        db.end()
    runs = [(row.run_id, row.status) for row in db.sql("SELECT run_id, status FROM @schema@.agent_runs ORDER BY 1")]
    assert runs == [(starts[0], "succeeded"), (starts[2], "succeeded"), (starts[4], "pending")]
    assert db.one("SELECT count(*) FROM @schema@.signals WHERE consumed_by IS NULL") == 1


def test_firings_children_hooks_and_retries_come_back_under_their_ids(db):
    workflow_calls.miss_three(db, missed="all", overlap="allow")
    workflow_calls.declare(db, on_failure="plan")
    histories = []
    for ending in "ROLLBACK", "COMMIT":
        db.begin()
        first, second, third = sorted(workflow_calls.claim(db), key=lambda run: run.task_id)
        workflow_calls.spawn(db, first, "a", "b")
        workflow_calls.commit(db, second, finish="failed", output={})
        db.cancel(task=third.task_id)
        db.retry(task=third.task_id, new_run_id=uuid.UUID(int=0))
        histories.append({row.run_id for row in db.sql("TABLE @schema@.agent_runs") + workflow_calls.due(db)})
        db.end(ending)
    assert histories[0] == histories[1] and len(histories[0] - {uuid.UUID(int=0)}) == 7


@pytest.mark.parametrize(("order", "status", "approval"), [("123", "succeeded", None), ("132", "prepared", "pending")])
def test_a_lost_batch_forms_again_or_holds_its_successor(db, order, status, approval):
    flow_calls.declare(db, {"batch_size": 3, "batch_wait_ms": flow_calls.HOUR})
    members = {n: run_id(db) for n in "123"}
    batch = db.one("SELECT @schema@.batch_run_id(%s)", [members["1"], members["2"]])
    recover(db, calls=[call(batch, task_id=f"batch:{batch}")])
    for n in order:
        flow_calls.submit(db, f"a{n}", run_id=members[n])
    flow_calls.claim(db, 0)
    operation = register(db, db.claim(OWNER)[0])
    assert (operation.status, operation.approval) == (status, approval)


def test_a_purged_run_is_not_created_again(db):
    run, source = run_id(db), f"tasks/0/1/{ago(10)}"
    record = {"task": "t", "run_id": run, "key": f"kafka:c/{source}", "source": source}
    db.submit(**record)
    db.cancel(task="t")
    db.sql("DELETE FROM @schema@.outbox_events")
    purge(db)
    assert db.submit(**record)[0].outcome == "duplicate"
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0")
    db.sweep()
    assert db.submit(**record)[0].outcome == "too_old" and db.sql("TABLE @schema@.agent_runs") == []


def report(db, position, end, history=None, cluster="first"):
    history = ask(db, "intake_state")["history"] if history is None else history
    positions = [{"topic": "tasks", "partition": 0, "position": position, "end": end}]
    ask(db, "intake_report", history=history, cluster=cluster, positions=positions)
    return ask(db, "intake_state")


def test_intake_waits_for_the_recovery_and_resumes_at_the_stored_position(db):
    before = report(db, 5, 5)["history"]
    db.sql("SELECT @iface@.gate_close('test', 'restored', true)")
    assert report(db, 20, 20)["paused"]
    recover(db)
    assert report(db, 20, 20, before)["starts"] == {"tasks/0": 5}
    assert report(db, 12, 20)["starts"] == {"tasks/0": 12}
    assert report(db, 20, 30)["starts"] == {"tasks/0": -1}


def test_a_gate_that_is_opened_without_a_recovery_replays_nothing(db):
    report(db, 5, 5)
    db.sql("SELECT @iface@.gate_open('test', 'restored', p_restored => true, p_pods_ended => true)")
    state = ask(db, "intake_state")
    assert not state["paused"] and "starts" not in state


def test_a_longer_deduplication_window_changes_no_run_id(db):
    salt = ask(db, "intake_state")["salt"]
    record = {"task": "t", "run_id": run_id(db), "key": "kafka:1", "source": f"tasks/0/1/{ago(10)}"}
    db.submit(**record)
    db.cancel(task="t")
    db.sql("DELETE FROM @schema@.requests")
    db.sql("UPDATE @schema@.control SET request_keep_ms = 2 * request_keep_ms")
    assert ask(db, "intake_state")["salt"] == salt and db.submit(**record)[0].outcome == "duplicate"


@pytest.mark.parametrize(("older_pod", "status"), [(False, "prepared"), (True, "unknown")])
def test_a_keyed_call_is_doubted_only_if_a_pod_could_send_it_without_a_claim(db, older_pod, status):
    if older_pod:
        db.sql("INSERT INTO @schema@.pod_reports VALUES ('old', '0.5.0', '{}', now(), now(), 'infinity')")
    report(db, 0, 0)
    operation = register(db, start(db, run_id(db)), claim_ms=0, **KEYED)
    recover(db)
    assert db.operation(operation.operation_id).status == status


def test_only_an_operator_records_behind_a_closed_gate(db):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="gate is open"):
        ask(db, "failover_record", runs=[ended(run_id(db))])
    db.sql("SELECT @iface@.gate_close('test', 'restored', true)")
    db.begin()
    db.sql("SET LOCAL SESSION AUTHORIZATION holdfast_worker")
    with pytest.raises(psycopg.errors.InsufficientPrivilege, match="operator"):
        ask(db, "failover_apply")
    db.end("ROLLBACK")


def test_mirrored_records_are_recognised_under_other_offsets(db):
    at = ago(1)
    report(db, 8, 8)
    db.submit(task="t", key=f"kafka:first/tasks/0/7/{at}", source=f"tasks/0/7/{at}")
    assert report(db, 1, 1, cluster="second")["cluster"] == "first"
    assert ask(db, "accept_cluster", cluster="second")["records"] == 1
    records = [(f"tasks/1/2/{at}", "d"), (f"tasks/0/7/{at}", "other"), (f"tasks/0/7/{at + 1}", "d")]
    records = [{"tenant": "default", "source": source, "digest": digest} for source, digest in records]
    assert ask(db, "moved_records", records=records) == {"stored": [True, False, False]}


def test_lost_runs_are_forgotten_unless_they_are_open_or_listed(db):
    gone, open_run = run_id(db), run_id(db)
    recover(db, calls=[call(gone, task_id="gone"), call(open_run)])
    start(db, open_run)
    db.sql("SELECT @schema@.prune_lost_runs(now() + interval '6 months')")
    assert ask(db, "failover_dismiss", all=True)["dismissed"] == 3
    db.sql("SELECT @schema@.prune_lost_runs(now() + interval '1 year')")
    assert db.one("SELECT run_id FROM @schema@.lost_runs FULL JOIN @schema@.lost_calls USING (run_id)") == open_run


def test_a_lost_retry_is_missing_until_it_is_repeated(db):
    first = run_id(db)
    db.commit(item(start(db, first), OWNER, finish="failed"))
    derive = "SELECT @schema@.derived_run_id(%s, 'retry')"
    retry = db.one(derive, first)
    recover(db, [ended(retry)])
    assert [left["run_id"] for left in ask(db, "failover_status", left=True)["left"]] == [str(retry)]
    db.retry(task="t", new_run_id=uuid.UUID(int=0))
    assert result(db, retry) == ("succeeded", {"n": 1}) and ask(db, "failover_status", left=True)["left"] == []
    db.sql("UPDATE @schema@.recovery SET salt = gen_random_uuid()")
    assert db.one(derive, first) != retry


@pytest.mark.parametrize("ending", ["succeeded", "failed"])
def test_a_rollback_names_the_calls_that_it_cannot_undo(db, ending):
    run = run_id(db)
    calls = [call(run, at_ms=ago(7)), call(run, "pay.undo", status=None), call(run, "ship", status="failed_final")]
    recover(db, [ended(run, ending) | {"facts": {"rollback": True}}], calls)
    db.submit(task="t", run_id=run)
    names = "pay (succeeded), pay.undo (unknown)"
    details = " ".join(entry["detail"] for entry in ask(db, "failover_losses")["items"])
    assert (names in details) == (ending == "failed")
    ask(db, "failover_dismiss", task="t")
    assert db.one("SELECT @schema@.rollback_summary(%s)", run)["lost_calls"] == names


def test_one_dismissal_releases_the_retry_of_a_recovered_task(db):
    run = run_id(db)
    recover(db, [ended(run, "failed") | {"facts": {"rollback": False}}], [call(run)])
    db.submit(task="t", run_id=run)
    assert listed(db) == [] and "pay (succeeded)" in ask(db, "admin_retry_facts", task="t")["warning"]
    ask(db, "failover_dismiss", all=True)
    [retry] = db.retry(task="t", new_run_id=uuid.UUID(int=0))
    got = db.acquire(OWNER, retry.run_id)[0]
    held = register(db, got)
    assert "failover dismiss" in db.one("SELECT @schema@.explain_approval(o) FROM @schema@.tool_operations o")["advice"]
    assert ask(db, "failover_dismiss", task="t")["dismissed"] == 1
    db.sweep()
    assert [claim.operation_id for claim in db.dispatch("pod/2")] == [held.operation_id]
    assert register(db, got, "ship").approval is None


def test_a_dismissed_task_that_is_enqueued_again_repeats_no_effect(db):
    workflow_calls.declare(db)
    recover(db, calls=[call(run_id(db))])
    ask(db, "failover_dismiss", all=True)
    got = db.acquire(OWNER, db.one("SELECT @iface@.enqueue('plan', task_id => 't')"))[0]
    assert (register(db, got).status, register(db, got, "ship").approval) == ("succeeded", None)


@pytest.mark.parametrize("status", ["succeeded", None])
def test_an_expired_claim_is_not_published_after_the_outcome(db, status):
    got = start(db, run_id(db))
    [claim] = db.dispatch("pod/2", register(db, got, claim_ms=0).operation_id)
    db.not_answered("record_unknown", of_claim(claim, "pod/2"))
    recover(db, calls=[call(got.run_id, status=status)])
    assert ("operation.unknown" in db.events(got.run_id)) == (status is None)
