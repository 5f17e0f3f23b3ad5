"""What a purge deletes and what it must keep."""

import uuid

import psycopg
import pytest
from retention_calls import call, dispatch, export, finish, plan, purge, race, spawn, start, sweep, transaction
from verbs import answered, close_undo, converge, said, signal, undo_refused
from workflow_calls import claim, commit, drain


def assert_kept(db, older_than="0s", **reasons):
    assert (plan(db, older_than)["kept"], purge(db, older_than)) == (reasons, 0)


def backdate(db, days=40):
    for table in ("agent_runs", "tool_operations"):
        shift = f"interval '{days} days'"
        db.sql(f"UPDATE @schema@.{table} SET created_at = created_at - {shift}, updated_at = updated_at - {shift}")


def expire_tombstones(db):
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0")
    sweep(db)


def test_a_chain_is_kept_whole_until_its_last_run_is_old(db):
    finish(db, start(db), "failed")
    db.retry(task="t")
    backdate(db)
    assert_kept(db, "30d", active=2)
    finish(db, claim(db)[0])
    assert_kept(db, "30d", recent=2)
    assert purge(db) == 2


def test_a_cancelled_run_is_kept_while_it_is_leased(db):
    run = start(db)
    db.cancel(task="t")
    assert_kept(db, active=1)
    db.expire(run.run_id)
    db.sweep()
    assert purge(db) == 1


def test_an_unsettled_operation_keeps_its_run(db):
    run = start(db)
    claimed = dispatch(db, run)
    finish(db, run, detached=[claimed.operation_id])
    assert_kept(db, unsettled=1)
    said(db, "record_unknown", claimed)
    assert_kept(db, unsettled=1)
    converge(db, {"operation_id": claimed.operation_id})
    backdate(db)
    assert_kept(db, "30d", recent=1)  # its evidence is new
    assert purge(db) == 1


def test_an_open_compensation_keeps_its_run(db):
    run = start(db)
    claimed = dispatch(db, run, declaration={"on_cancel": "compensate", "compensate_tool": "refund"})
    db.cancel(task="t")
    db.expire(run.run_id)
    db.sweep()
    answered(db, claimed)
    assert_kept(db, unsettled=1)
    undo_refused(db, {"operation_id": claimed.operation_id})
    assert_kept(db, unsettled=1)
    close_undo(db, claimed.operation_id, "stands")
    assert purge(db) == 1


def test_children_are_kept_with_their_parent(db):
    parent = start(db)
    child = spawn(db, parent)
    finish(db, spawn(db, child))
    finish(db, child)
    assert_kept(db, active=1, related=2)
    finish(db, parent)
    assert (plan(db)["runs"], purge(db)) == (3, 3)


def test_a_parent_is_kept_until_its_detached_child_has_reported(db):
    parent = start(db)
    child = spawn(db, parent, detached=True)
    finish(db, parent)
    assert_kept(db, active=2)
    commit(db, child, finish="succeeded", output=1)
    assert_kept(db, active=1, related=1)
    drain(db)
    assert purge(db) == 2


def test_the_latest_submission_of_a_task_goes_last(db):
    run = start(db)
    claimed = dispatch(db, run)
    finish(db, run, detached=[claimed.operation_id])
    finish(db, start(db))
    assert_kept(db, unsettled=1, related=1)
    answered(db, claimed)
    live = start(db)
    assert purge(db) == 2
    assert db.one("SELECT run_id FROM @schema@.runs_view") == live.run_id


def test_a_purged_task_is_still_deduplicated(db):
    run = finish(db, start(db, key="k", own_key=True))
    assert purge(db) == 1
    sweep(db)
    for resent in ({"key": "k", "own_key": True}, {"dedup": True}):
        [again] = db.submit(task="t", **resent)
        assert (again.outcome, again.run_id) == ("duplicate", run.run_id)
    assert db.submit(task="t", tenant="acme", dedup=True)[0].outcome == "created"
    expire_tombstones(db)
    assert db.submit(task="t", dedup=True)[0].outcome == "created"


def test_a_purged_signal_does_not_reach_a_later_run(db):
    run = start(db)
    signal(db, task="t", signal_id="s")
    finish(db, run)
    assert purge(db) == 1
    sweep(db)
    assert not start(db).signals
    assert signal(db, task="t", signal_id="s", key="another")[0].outcome == "duplicate"


def test_an_audit_tells_purged_from_lost(db):
    def verdicts(run_id):
        return (
            db.one("SELECT verdict FROM @iface@.audit_runs(%s, '{1}', '{2}', '{succeeded}')", [run_id]),
            db.one(
                "SELECT verdict FROM @iface@.audit_operations(%s, '{1}', '{succeeded}')", [f"default/{run_id}/pay/1"]
            ),
        )

    live, purged = start(db, "live"), finish(db, start(db))
    assert purge(db) == 1
    lost = db.one("SELECT @schema@.new_run_id()")
    for tombstones in (1, 0):
        assert db.one("SELECT count(*) FROM @schema@.purged_runs") == tombstones
        assert verdicts(purged.run_id) == ("ahead", "same")
        assert verdicts(live.run_id) == ("reopened", "orphan")
        assert verdicts(lost) == verdicts(uuid.UUID(int=1, version=4)) == ("lost", "orphan")
        expire_tombstones(db)


def test_nothing_is_purged_while_the_gate_is_closed(db):
    finish(db, start(db))
    backdate(db)
    db.sql("SELECT @iface@.gate_close('ann', 'failover')")
    assert call(db, "purge_apply", **plan(db)) == {"gate_closed": "failover"}
    assert sweep(db).runs == 0


def test_a_chain_that_changed_after_its_export_is_kept(db):
    changed = finish(db, start(db))
    same = finish(db, start(db, "same"))
    planned = plan(db)
    digests = {row.chain: row.digest for row in export(db, planned["chains"])}
    db.commit({"run_id": changed.run_id, "owner": "stale", "epoch": 1, "revision": 1})  # records a refusal
    assert call(db, "purge_apply", **planned, digests={}) == {"runs": 0, "run_ids": []}
    assert call(db, "purge_apply", **planned, digests=digests) == {"runs": 1, "run_ids": [str(same.run_id)]}
    assert db.one("SELECT run_id FROM @schema@.agent_runs") == changed.run_id


def test_the_policy_works_in_batches_past_runs_that_stay(db):
    db.submit(*({"task": f"live{i}"} for i in range(250)))
    tasks = [{"task": f"t{i}"} for i in range(300)]
    db.submit(*tasks)
    db.cancel(*tasks)
    backdate(db, 10)
    assert call(db, "retention_policy")["keep"] == "30d"
    assert not sweep(db).more
    assert call(db, "retention_set", keep="off")["keep_ms"] is None
    assert not sweep(db).more
    assert call(db, "retention_set", keep="168h")["keep"] == "7d"
    batches = [sweep(db)]
    while batches[-1].more:
        batches.append(sweep(db))
    assert [batch.runs for batch in batches] == [200, 100]


@pytest.mark.cost
def test_a_batch_reads_no_other_runs(db):
    """The plans are cached while the tables are almost empty."""
    for task in ("warm", "t"):
        purge(db)
        run = start(db, task)
        answered(db, dispatch(db, run))
        finish(db, run)
    before = plan(db)["before"]
    db.submit(*({"task": f"live{i}"} for i in range(1000)))
    read = (
        "SELECT relname, pg_stat_get_xact_tuples_returned(oid) AS n FROM pg_class "
        "WHERE relnamespace = '@schema@'::regnamespace"
    )
    with db.connection.transaction():
        earlier = {row.relname: row.n for row in db.sql(read)}
        planned = call(db, "purge_plan", before=before)
        digests = {row.chain: row.digest for row in export(db, planned["chains"])}
        assert call(db, "purge_apply", **planned, digests=digests)["runs"] == 1
        assert [row for row in db.sql(read) if row.n - earlier[row.relname] >= 1000] == []


def test_an_invalid_age_is_refused(db):
    for keep in ("30", "0d", "-1d", "1w", "", "1d\n", "9999999d", None):
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            call(db, "retention_set", keep=keep)
    assert plan(db, "999999d")["runs"] == 0


# A request, and its outcomes before and after the purge.
RACES = {
    "retry": (lambda db: db.retry(task="t"), "created", "missing"),
    "submit": (lambda db: db.submit(task="t"), "created", "created"),
    "dedup": (lambda db: db.submit(task="t", dedup=True), "duplicate", "duplicate"),
    "signal": (lambda db: signal(db, task="t"), "terminal", "terminal"),
    "cancel": (lambda db: db.cancel(task="t"), "already_terminal", "already_terminal"),
}


@pytest.mark.parametrize("name", RACES)
def test_a_purge_skips_a_task_in_use(db, name):
    send, outcome, _ = RACES[name]
    finish(db, start(db), "failed")
    with transaction(db) as other:
        assert send(other)[0].outcome == outcome
        assert purge(db) == 0


@pytest.mark.parametrize("table", ["worker_leases", "agent_runs", "tool_operations"])
def test_a_purge_skips_a_locked_row(db, table):
    run = start(db)
    answered(db, dispatch(db, run))
    finish(db, run)
    with transaction(db) as other:
        other.sql(f"SELECT 1 FROM @schema@.{table} FOR NO KEY UPDATE")
        assert purge(db) == 0
    assert purge(db) == 1


@pytest.mark.parametrize("name", RACES)
def test_a_request_waits_for_a_purge(db, name):
    send, _, outcome = RACES[name]
    finish(db, start(db), "failed")
    purged, [answer] = race(db, purge, send)
    assert (purged, answer.outcome) == (1, outcome)
    for table in ("agent_tasks", "agent_runs"):
        assert db.one(f"SELECT count(*) FROM @schema@.{table}") == (outcome == "created")


def test_a_signal_that_waited_for_a_purge_reaches_the_next_submission(db):
    def forget(db):
        purge(db)
        db.sql("DELETE FROM @schema@.purged_runs")

    finish(db, start(db))
    race(db, lambda other: race(other, forget, lambda db: signal(db, task="t")), lambda db: db.submit(task="t"))
    assert len(claim(db)[0].signals) == 1


def test_a_late_response_waits_for_a_purge_and_leaves_nothing(db):
    run = start(db)
    claimed = dispatch(db, run)
    answered(db, claimed)
    finish(db, run)
    _, [late] = race(db, purge, lambda db: converge(db, {"operation_id": claimed.operation_id}))
    assert (late.outcome, db.one("SELECT count(*) FROM @schema@.operation_evidence")) == ("missing", 0)
