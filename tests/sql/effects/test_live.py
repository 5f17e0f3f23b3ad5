"""Runs that keep their lease while they wait, and calls that are claimed by their commit."""

import uuid

import pytest
from database import intent, item, lease
from verbs import signal
from workflow_calls import declare

TOKEN = uuid.uuid4()
OWNER = f"pod/{TOKEN}"
CLAIM_MS = 30000


def start(db, task="t", **fields):
    [made] = db.submit(task=task, **fields)
    return db.acquire(OWNER, made.run_id)[0]


def write(db, run, **fields):
    given = item(run, OWNER, commit_id=uuid.uuid4(), stay=True) | fields
    return given, db.commit(given, dispatcher="d")[0]


def call(db, run, step="a", **fields):
    planned = intent(run, step, claim_ms=CLAIM_MS)
    given, row = write(db, run, intents=[planned], waits=[planned["operation_id"]], wait_mode="all", **fields)
    claim = {"operation_id": planned["operation_id"], "owner": f"d/{given['commit_id']}", "revision": 1, "attempt": 1}
    return given, row, claim


def updates(db, run, since=None, first=0, owner=OWNER, epoch=None):
    query = "SELECT * FROM @iface@.run_updates(%s::uuid[], %s::text[], %s::bigint[], %s::timestamptz[], %s::bigint[])"
    return db.sql(query, [run.run_id], [owner], [epoch or run.epoch], [since], [first])[0]


def notices(db, token=TOKEN):
    return [(row.run_id, row.cancelled) for row in db.sql("SELECT * FROM @iface@.take_notices(%s)", token)]


def test_a_call_takes_two_transactions_in_one_epoch(db):
    run = start(db)
    _, row, claim = call(db, run)
    assert (row.outcome, row.live, row.due, row.claimed) == ("ok", True, False, [claim["operation_id"]])
    assert db.one("SELECT count(*) FROM @schema@.stranded") == 0
    [result] = db.answer(claim | {"result": {"paid": 5}}, token=TOKEN)
    assert (result.outcome, result.woke, result.held) == ("recorded", False, True)
    assert (result.woke_reason, result.may_stay, result.revision) == ("operations", True, row.revision)
    assert [(o["status"], o["result"]) for o in result.operations] == [("succeeded", {"paid": 5})]
    assert (notices(db), db.run(run.run_id).ready) == ([], False)
    assert write(db, run, revision=row.revision, finish="succeeded")[1].outcome == "ok"
    assert db.run(run.run_id).epoch == 1
    assert db.events(run.run_id) == ["run.started", "operation.succeeded", "run.succeeded"]


def test_a_claim_in_the_commit_leaves_the_same_rows_as_a_separate_one(db):
    run = start(db)
    declaration = {"escalate_after_ms": 5000, "retention_ms": 9000}
    both = [intent(run, "a", claim_ms=CLAIM_MS, declaration=declaration), intent(run, "b", declaration=declaration)]
    write(db, run, intents=both)
    db.dispatch("d", both[1]["operation_id"], ttl_ms=CLAIM_MS)
    query = """SELECT to_jsonb(o) - '{operation_id,step_id,external_key,dispatch_owner,updated_at}'::text[]
                      || jsonb_build_object('first_sent_at', first_sent_at - updated_at,
                             'dispatch_until', dispatch_until - updated_at, 'escalate_at', escalate_at - updated_at,
                             'evidence', (e.kind, e.attempt, e.dispatch_revision, e.epoch,
                                          e.dispatch_owner = o.dispatch_owner, ARRAY(SELECT jsonb_object_keys(e.detail))))
               FROM @schema@.tool_operations o JOIN @schema@.operation_evidence e USING (operation_id)
               WHERE operation_id = %s"""
    assert db.one(query, both[0]["operation_id"]) == db.one(query, both[1]["operation_id"])


def test_a_commit_notes_the_duration_of_its_claim(db):
    db.sql("DELETE FROM @schema@.claim_durations")
    call(db, start(db))
    assert db.one("SELECT max(ttl_ms) FROM @schema@.claim_durations") == CLAIM_MS


def test_a_repeated_commit_returns_only_the_claims_that_it_still_holds(db):
    given, first, claim = call(db, start(db))
    [again] = db.commit(given, dispatcher="d")
    assert (again.outcome, again.live, again.claimed, again.claimed_at) == ("ok", True, first.claimed, first.claimed_at)
    assert db.commit(given, dispatcher="other")[0].claimed is None
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp()")
    assert db.commit(given, dispatcher="d")[0].claimed is None
    assert db.operation(claim["operation_id"]).attempts == 1


def test_a_stale_commit_claims_nothing(db):
    run = start(db)
    db.expire(run.run_id)
    _, row, _ = call(db, run)
    assert (row.outcome, row.live, row.claimed) == ("lease_lost", False, None)
    assert db.one("SELECT count(*) FROM @schema@.operation_evidence") == 0


def test_a_refused_item_registers_none_of_its_intents(db):
    refused, accepted = start(db, "refused"), start(db, "accepted")
    valid, sent = intent(refused, "a", claim_ms=60000), intent(accepted, "a", claim_ms=60000)
    rows = db.commit(
        item(refused, db.run(refused.run_id).owner, intents=[valid, intent(refused, "b", tool="")]),
        item(accepted, db.run(accepted.run_id).owner, intents=[sent]),
        dispatcher="d",
    )
    assert [(row.outcome, row.claimed) for row in rows] == [("invalid", None), ("ok", [sent["operation_id"]])]
    assert db.one("SELECT operation_id FROM @schema@.tool_operations") == sent["operation_id"]


def test_a_closed_gate_stops_claims_and_live_waits(db):
    early, run = start(db, "early"), start(db)
    claim = call(db, early)[2]
    db.sql("UPDATE @schema@.control SET gate_closed = true")
    _, row, later = call(db, run)
    assert (row.outcome, row.live, row.claimed) == ("ok", False, None)
    assert db.operation(later["operation_id"]).status == "prepared"
    assert db.answer(claim, token=TOKEN)[0].may_stay is False


def test_a_run_that_fails_claims_nothing(db):
    run = start(db)
    planned = intent(run, "a", claim_ms=CLAIM_MS)
    assert write(db, run, intents=[planned], finish="failed")[1].claimed is None
    assert db.operation(planned["operation_id"]).status == "cancelled"


def test_a_call_that_waits_for_an_earlier_version_is_not_claimed(db):
    run = start(db)
    _, row, _ = call(db, run)
    second = intent(run, "a", version=2, after_settled=True, claim_ms=CLAIM_MS)
    _, row = write(db, run, revision=row.revision, intents=[second])
    assert (row.outcome, row.claimed) == ("ok", None)


@pytest.mark.parametrize(("in_flight", "rate"), [(2, None), (None, 0.001)])
def test_claims_keep_the_limits_of_their_tool(db, in_flight, rate):
    db.sql(
        "INSERT INTO @schema@.tool_limits (tool_name, max_in_flight, rate_per_s, burst, tokens) VALUES ('pay', %s, %s, 2, 2)",
        in_flight,
        rate,
    )
    run = start(db)
    _, row = write(db, run, intents=[intent(run, step, claim_ms=CLAIM_MS) for step in "abc"])
    assert len(row.claimed) == 2
    assert call(db, start(db, "urgent", priority=9))[1].claimed is None


def test_a_paused_tool_is_not_claimed(db):
    db.sql("INSERT INTO @schema@.tool_pauses (tool_name, paused) VALUES ('pay', true)")
    assert call(db, start(db))[1].claimed is None


def test_a_claim_does_not_overtake_a_higher_priority(db):
    queued = start(db, "queued", priority=5)
    write(db, queued, intents=[intent(queued, "a")])
    assert [bool(call(db, start(db, f"t{p}", priority=p))[1].claimed) for p in (4, 5, 6)] == [False, True, True]


@pytest.mark.parametrize(
    ("handler", "fields"),
    [({"max_concurrency": 5}, {}), ({"rate_limit": 5, "rate_period_ms": 1000}, {}), ({}, {"max_attempts": 1})],
)
def test_a_run_parks_if_a_limit_needs_its_next_lease(db, handler, fields):
    run = start(db, **fields)
    declare(db, **handler)
    _, row, claim = call(db, run)
    assert (row.live, row.claimed, db.run(run.run_id).owner) == (False, [claim["operation_id"]], None)
    assert db.answer(claim, token=TOKEN)[0].woke


@pytest.mark.parametrize(
    "change",
    [
        "INSERT INTO @schema@.handler_limits (handler, paused) VALUES ('plan', true)",
        "UPDATE @schema@.agent_runs SET deadline = clock_timestamp()",
    ],
)
def test_a_pause_or_deadline_during_the_wait_ends_the_stay(db, change):
    run = start(db)
    claim = call(db, run)[2]
    db.sql(change)
    assert db.answer(claim, token=TOKEN)[0].may_stay is False
    assert db.release(lease(run, OWNER), graceful=True)[0].due


def test_a_wait_that_is_already_over_is_reported_by_the_commit(db):
    run = start(db)
    signal(db, task="t")
    _, row = write(db, run, wait_signal="go")
    assert (row.live, row.due, row.woke_reason) == (True, False, "signal")


@pytest.mark.parametrize("how", ["release", "expire"])
def test_a_live_run_without_its_lease_parks_until_its_wait_is_over(db, how):
    run = start(db)
    claim = call(db, run, wait_ms=3600000)[2]
    if how == "release":
        assert db.release(lease(run, OWNER), graceful=True)[0].due is False
    else:
        db.expire(run.run_id)
        assert db.acquire("other", run.run_id)[0].outcome == "not_ready"
        db.sweep()
    parked = db.run(run.run_id)
    assert (parked.owner, parked.ready, parked.timer_at) == (None, False, parked.wait_until)
    [result] = db.answer(claim, token=TOKEN)
    assert (result.woke, result.held) == (True, False)
    [again] = db.acquire("other", run.run_id)
    assert (again.epoch, again.woke_reason, again.takeover) == (2, "operations", False)


def test_a_woken_run_whose_pod_died_is_taken_over(db):
    run = start(db)
    db.answer(call(db, run)[2])
    assert db.claim("other") == []
    db.expire(run.run_id)
    db.sweep()
    [again] = db.claim("other")
    assert (again.epoch, again.woke_reason, again.takeover) == (2, "operations", True)


def test_the_holder_is_told_what_others_record(db):
    waiting, executing, cancelled = (start(db, task) for task in ("waiting", "executing", "cancelled"))
    assert db.answer(call(db, waiting)[2], token=uuid.uuid4())[0].held is False
    signal(db, task="executing")
    signal(db, task="executing")
    db.cancel(task="cancelled")
    assert notices(db, uuid.uuid4()) == []
    assert sorted(notices(db)) == sorted([(waiting.run_id, False), (executing.run_id, False), (cancelled.run_id, True)])
    assert notices(db) == []
    assert updates(db, waiting).woke_reason == "operations"
    assert len(updates(db, executing, executing.as_of).signals) == 2
    assert updates(db, cancelled).outcome == "terminal"


def test_notices_that_no_pod_takes_are_pruned(db):
    held, gone = start(db, "held"), start(db, "gone")
    signal(db, {"task": "held"}, {"task": "gone"})
    db.release(lease(gone, OWNER))
    db.sql("UPDATE @schema@.run_notices SET at = at - interval '1 minute'")
    db.sweep()
    assert notices(db) == [(held.run_id, False)]


def test_only_the_holder_reads_updates(db):
    run = start(db)
    write(db, run, wait_ms=0)
    assert [updates(db, run, **other).outcome for other in ({"owner": "other"}, {"epoch": 7}, {})] == [
        "lost",
        "lost",
        "ok",
    ]
    db.expire(run.run_id)
    assert updates(db, run).outcome == "lost"


def test_a_live_timer_follows_the_database_clock(db):
    run = start(db)
    write(db, run, wait_ms=3600000)
    assert updates(db, run).woke_reason is None
    db.sql("UPDATE @schema@.agent_runs SET wait_until = clock_timestamp()")
    assert updates(db, run).woke_reason == "timeout"


def test_an_update_never_passes_a_result_that_is_being_recorded(db):
    run = start(db)
    given, _ = write(db, run, intents=[planned := intent(run, "a", claim_ms=CLAIM_MS)])
    other = db.another()
    other.begin()
    other.answer(
        {"operation_id": planned["operation_id"], "owner": f"d/{given['commit_id']}", "revision": 1, "attempt": 1}
    )
    outcome = updates(db, run, run.as_of).outcome
    other.end()
    other.close()
    assert outcome == "busy"
    update = updates(db, run, run.as_of)
    assert [o["step_id"] for o in update.operations] == ["a"]
    assert run.as_of < db.operation(planned["operation_id"]).settled_at < update.as_of
    assert updates(db, run, update.as_of, update.next_from).operations is None


def test_a_long_run_gets_only_what_it_waited_for(db):
    run = start(db)
    revision = run.revision
    for n in range(20):
        _, row, claim = call(db, run, f"s{n}", revision=revision)
        revision = row.revision
        [result] = db.answer(claim, token=TOKEN)
        assert len(result.operations) == (1 if result.history_deferred else n + 1)
    assert result.history_deferred
    assert [o["step_id"] for o in updates(db, run, run.as_of, revision).operations] == ["s19"]


def test_a_save_reports_that_its_handler_is_paused(db):
    run = start(db)
    _, row = write(db, run, checkpoint={"n": 1})
    db.sql("INSERT INTO @schema@.handler_limits (handler, paused) VALUES ('plan', true)")
    assert (row.code, write(db, run, revision=row.revision, checkpoint={"n": 2})[1].code) == (None, "paused")


def test_a_live_run_explains_its_wait(db):
    run = start(db)
    assert write(db, run, wait_signal="go", wait_ms=3600000)[1].live
    [details] = db.sql(
        "SELECT * FROM @iface@.admin_run_details(jsonb_build_object('runs', ARRAY[%s::text]))", run.run_id
    )
    assert "waiting for signal go until 2" in str(details.document)


def test_a_call_with_an_undo_is_claimed_without_reading_its_wait_again(db):
    def commit_with_undo(task, awaited):
        run = start(db, task)
        undo = intent(run, "a.undo", tool="holdfast.undo", declaration={"call": "a", "compensate_tool": "refund"})
        planned = [undo, intent(run, "a", claim_ms=CLAIM_MS)]
        waits = [planned[n]["operation_id"] for n in awaited]
        with db.connection.transaction():
            db.sql("SET LOCAL track_functions = 'pl'")
            row = write(db, run, intents=planned, waits=waits, wait_mode="any")[1]
            checks = db.one("SELECT sum(calls) FROM pg_stat_xact_user_functions WHERE funcname = 'wake_runs'")
        assert (row.outcome, row.live, row.claimed) == ("ok", True, [planned[1]["operation_id"]])
        return row.woke_reason, bool(checks)

    assert commit_with_undo("call", [1]) == (None, False)
    assert commit_with_undo("both", [0, 1]) == ("operations", True), "an undo is settled when it is stored"
