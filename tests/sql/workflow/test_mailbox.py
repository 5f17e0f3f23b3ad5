"""Every signal is waiting, consumed or set aside, whichever way a run ends."""

import concurrent.futures
import random
import uuid

import pytest
from database import arrays, intent, lease, of_claim
from mailbox_calls import START, end, listed, move, send, shown, stalled, start_record, states, step, take
from retention_calls import call, dump, plan, publish, purge
from stack import wait_until
from verbs import signal
from workflow_calls import apply, declare, drain, due

KAFKA = "t/0/7/-1"


def skip(db):
    """Lets the events behind a failed run start the next one."""
    assert call(db, "admin_skip", task="t")["outcome"] == "ok"
    drain(db)


def plain(db, id, **fields):
    return signal(db, task="t", signal_id=id, **{"name": "go", "source": "cli"} | fields)[0].outcome


def test_leftover_signals_start_the_next_run_in_the_same_transaction(db):
    ids = [f"s{n}" for n in (9, 3, 7, 1, 5)]
    assert [answer.outcome for answer in send(db, *ids, labels={"a": "b"})] == ["created"] + ["delivered"] * 4
    first = take(db)
    assert shown(first) == ids
    done = end(db, first, *ids[:2])
    second = take(db)
    assert (done.code, done.detail) == ("next_run", str(second.run_id))
    assert (second.input, second.prev_run_id, shown(second)) == ({"id": "s7"}, None, ids[2:])
    assert db.one("SELECT labels FROM @schema@.run_data WHERE run_id = %s", second.run_id) == {"a": "b"}
    assert end(db, second, *ids[2:]).code is None
    assert db.events(task="t") == ["run.started", "run.succeeded"] * 2
    assert set(states(db).values()) == {"consumed"}


def test_a_task_that_reads_only_its_input_runs_once_for_each_signal(db):
    send(db, "a", "b", "c")
    inputs = []
    while runs := db.claim("pod"):
        inputs.append(runs[0].input["id"])
        end(db, runs[0])
    assert inputs == ["a", "b", "c"]
    assert [signal["consumed_decision"] for signal in listed(db, task="t")] == ["input"] * 3


def test_a_payload_that_no_function_received_is_not_consumed(db):
    send(db, "a", "b", input={})
    for _ in "ab":
        end(db, take(db))
    assert (db.claim("pod"), states(db)) == ([], {"a": "unconsumed", "b": "unconsumed"})


def test_plain_signals_reach_only_a_run_that_was_asked_for_before_them(db):
    send(db, "a")
    plain(db, "early")
    send(db, "b")
    plain(db, "late")
    end(db, take(db), "a")
    second = take(db)
    assert shown(second) == ["b", "late"]
    end(db, second, "b")
    assert states(db) == {"a": "consumed", "early": "unconsumed", "b": "consumed", "late": "unconsumed"}
    assert [signal["signal_id"] for signal in listed(db)] == ["early", "late"]
    assert db.one("SELECT count FROM @iface@.mailbox_stats() WHERE reason = 'unconsumed'") == 2


@pytest.mark.parametrize("how", ["decision", "cancel"])
@pytest.mark.parametrize("successor", ["retry", "submit", "signal"])
def test_plain_signals_of_an_ended_run_reach_only_its_retry(db, how, successor):
    db.submit(task="t")
    first = take(db)
    plain(db, "left")
    fail(db, first, how)
    db.release(lease(first, "pod"))
    plain(db, "late", source=KAFKA)
    waiting = [id for id, state in states(db).items() if state == "waiting"]
    assert "left" in waiting
    if successor == "signal":
        send(db, "a")
    else:
        getattr(db, successor)(task="t")
    assert sorted(shown(take(db))) == {"retry": sorted(waiting), "submit": [], "signal": ["a"]}[successor]
    assert states(db)["left"] == ("waiting" if successor == "retry" else "unconsumed")


def test_a_submission_that_cancels_the_previous_run_gets_none_of_its_signals(db):
    db.submit(task="t")
    plain(db, "approval")
    db.submit(task="t", cancel_previous=True)
    assert (shown(take(db)), states(db)) == ([], {"approval": "unconsumed"})


def fail(db, run, how):
    if how == "decision":
        end(db, run, status="failed")
    elif how == "cancel":
        db.cancel(task="t")
    else:
        db.sql("UPDATE @schema@.agent_runs SET attempts = max_attempts")
        db.expire(run.run_id)
        assert db.acquire("pod", run.run_id)[0].outcome == "attempts_exhausted"


@pytest.mark.parametrize("how", ["decision", "cancel", "crashes"])
@pytest.mark.parametrize("successor", ["retry", "signal", "replay"])
def test_a_failure_keeps_the_mailbox(db, how, successor):
    send(db, "a", "b", "c")
    first = take(db)
    step(db, first, signals=["a"], journal=[{"got": "a"}])
    fail(db, first, how)
    assert (db.claim("pod"), stalled(db)) == ([], 1)
    assert [signal["signal_id"] for signal in listed(db, state="waiting")] == ["b", "c"]
    assert (plan(db)["kept"], purge(db)) == ({"active" if how == "cancel" else "signals": 1}, 0)
    db.release(lease(first, "pod"))  # the next run waits for cancelled code
    if successor == "retry":
        db.retry(task="t")
    elif how != "cancel":
        answer = send(db, "d")[0].outcome if successor == "signal" else move(db, "waiting")["run_id"]
        assert (answer, db.claim("pod")) == ("delivered" if successor == "signal" else None, [])
        skip(db)
    elif successor == "signal":
        assert send(db, "d")[0].outcome == "created"
    else:
        assert move(db, "waiting")["run_id"]
    second = take(db)
    assert (shown(second)[:2], stalled(db)) == (["b", "c"], 0)
    assert second.input == {"id": "a" if successor == "retry" else "b"}


@pytest.mark.parametrize("successor", ["retry", "signal"])
def test_the_events_of_a_failed_run_are_listed_until_they_are_processed(db, successor):
    send(db, "a", "b")
    first = take(db)
    step(db, first, signals=["a", "b"], journal=[{"got": "a"}])
    end(db, first, status="failed")
    unprocessed = [("a", True), ("b", True)]
    assert [(signal["signal_id"], signal["run_failed"]) for signal in listed(db)] == unprocessed
    if successor == "retry":
        db.retry(task="t")
    else:
        send(db, "c")
        skip(db)
        end(db, take(db), "c")
        assert [(signal["signal_id"], signal["run_failed"]) for signal in listed(db)] == unprocessed
        assert move(db, "waiting", run=str(first.run_id))["moved"] == 2
    run = take(db)
    end(db, run, *shown(run))
    assert listed(db) == []


def test_an_input_that_always_fails_does_not_block_later_signals(db):
    for id, input in (("a", {"id": "a"}), ("b", {"bad": 1})):
        send(db, id, input=input)
        end(db, take(db), status="failed")
    send(db, "c")
    run = take(db)
    assert (run.input, shown(run)) == ({"id": "c"}, ["b", "c"])
    end(db, run)
    assert (db.claim("pod"), states(db)) == ([], {"a": "consumed", "b": "unconsumed", "c": "consumed"})


@pytest.mark.parametrize("successor", ["retry", "replay"])
def test_the_event_of_a_run_that_never_started_is_not_consumed(db, successor):
    send(db, "a")
    db.cancel(task="t")
    assert [signal["reason"] for signal in listed(db)] == ["not_started"]
    db.retry(task="t") if successor == "retry" else move(db, "waiting")
    assert shown(take(db)) == ["a"]


@pytest.mark.parametrize("successor", ["retry", "signal", "replay"])
def test_a_step_that_fails_before_the_first_wait_uses_up_no_event(db, successor):
    for id in "ab":
        send(db, id)
        end(db, take(db), status="failed", journal=[1])
    assert (states(db), stalled(db)) == ({"a": "waiting", "b": "waiting"}, 1)
    {"retry": lambda: db.retry(task="t"), "signal": lambda: send(db, "c"), "replay": lambda: move(db, "waiting")}[
        successor
    ]()
    assert shown(take(db))[:2] == ["a", "b"]


def test_the_events_of_a_cancelled_run_are_listed_and_any_of_its_retries_names_them(db):
    send(db, "a", "b")
    step(db, take(db), signals=["a", "b"], journal=[1], release=True)
    db.cancel(task="t")
    assert len(listed(db)) == 2
    db.retry(task="t")
    retry = take(db)
    db.cancel(task="t")
    assert len(listed(db, run=str(retry.run_id))) == move(db, "waiting", run=str(retry.run_id))["moved"] == 2


@pytest.mark.parametrize("remedy", ["retry", "skip"])
def test_events_behind_a_failed_loop_are_reported_as_a_stopped_key(db, remedy):
    def stopped():
        runs = [run["run_id"] for run in call(db, "admin_runs", stopped=True)["items"]]
        return db.one("SELECT coalesce(sum(stopped_keys), 0) FROM @schema@.key_backlog()"), runs

    send(db, "lamp", "desk")
    cart = take(db)
    end(db, cart, "lamp", "desk", status="failed")
    assert stopped() == (0, [])  # nothing waits yet
    send(db, "checkout")
    assert (stopped(), db.claim("pod")) == ((1, [str(cart.run_id)]), [])
    if remedy == "retry":
        db.retry(task="t")
    else:
        skip(db)
    assert (stopped(), shown(take(db))[-1]) == ((0, []), "checkout")


def test_a_replay_repeats_a_call_only_if_it_is_settled_and_the_signal_is_named(db):
    send(db, "a")
    run = take(db)
    step(db, run, signals=["a"], intents=[intent(run, "write")], release=True)
    [sent] = db.dispatch("pod")
    db.cancel(task="t")
    assert "outcome is not known" in move(db, "waiting", "a")["detail"]
    db.answer(of_claim(sent, "pod"))
    assert "would repeat" in move(db, "waiting", run=str(run.run_id))["detail"]
    assert "roll the task back" in move(db, "set_aside", "a")["detail"]
    assert move(db, "waiting", "a")["moved"] == 1


def test_a_run_that_takes_an_older_signal_leaves_its_own(db):
    send(db, "a", input={})
    end(db, take(db), status="failed")
    send(db, "b", input={})
    end(db, take(db), "a")
    assert shown(take(db)) == ["b"]


def test_a_retry_gets_the_signal_that_started_its_first_run(db):
    send(db, "a")
    first = take(db)
    step(db, first, journal=[1])
    end(db, first, status="failed")
    db.retry(task="t")
    second = take(db)
    assert shown(second) == ["a"]
    end(db, second)
    assert (db.claim("pod"), states(db)) == ([], {"a": "consumed"})


@pytest.mark.parametrize("fresh", [False, True])
def test_a_retry_gets_back_what_it_has_forgotten(db, fresh):
    declare(db, kind="worker")
    send(db, "a", "b", "c", "d")
    plain(db, "approval")
    first = take(db)
    step(db, first, signals=["a", "b", "c", "approval"], journal=[1])
    end(db, first, status="failed")
    db.retry(task="t", fresh=fresh)
    second = take(db)
    if not fresh:
        assert shown(second) == ["d"]
        step(db, second, release=True, mailbox={"kept": {"item": 1}})
        second = take(db)
    assert (shown(second), states(db)["approval"]) == (list("abcd" if fresh else "bcd"), "rewound")


def test_a_signal_that_a_retry_set_aside_is_replayed_only_by_name(db):
    declare(db, kind="worker")
    db.submit(task="t")
    plain(db, "approval")
    first = take(db)
    step(db, first, signals=["approval"], journal=[1])
    end(db, first, status="failed")
    plain(db, "late")
    db.retry(task="t", fresh=True)
    assert states(db) == {"approval": "rewound", "late": "run_ended"}
    for outcome, moved in ("ok", 1), ("not_allowed", 0):
        reply = move(db, "waiting")
        assert (reply["outcome"], reply["moved"]) == (outcome, moved)
        assert "signal approval was set aside by a retry" in reply["detail"]
    assert move(db, "waiting", "approval")["moved"] == 1
    assert set(shown(take(db))) == {"approval", "late"}


def test_what_a_failed_run_consumed_can_be_replayed_after_a_newer_run_has_started(db):
    send(db, "a", "b", "c")
    first = take(db)
    end(db, first, "a", "b", status="failed")
    send(db, "d")
    skip(db)
    second = take(db)
    step(db, second, signals=["c"], wait_signal="other")
    assert move(db, "waiting", "c")["outcome"] == "not_allowed"
    assert move(db, "waiting", "b", "typo")["outcome"] == "missing"
    assert move(db, "set_aside")["outcome"] == "task_active"
    assert [move(db, "waiting", "b")["moved"] for _ in range(2)] == [1, 0]
    assert move(db, "waiting", run=str(first.run_id))["moved"] == 1
    plain(db, "other", name="other")
    assert shown(take(db)) == ["d", "b", "a", "other"]


def test_a_replay_does_not_double_what_a_retry_would_find_in_its_journal(db):
    db.submit(task="t")
    plain(db, "a")
    end(db, take(db), "a", status="failed")
    assert "retry the task" in move(db, "waiting", "a")["detail"]


def test_a_signal_for_an_ended_task_is_set_aside(db):
    db.submit(task="t")
    end(db, take(db))
    assert (plain(db, "late", source=KAFKA), states(db)) == ("terminal", {"late": "run_ended"})
    assert move(db, "waiting")["outcome"] == "not_allowed"
    db.submit(task="t")
    run = take(db)
    assert shown(run) == []
    step(db, run, wait_signal="go")
    assert move(db, "waiting")["moved"] == 1
    assert shown(take(db)) == ["late"]


def test_a_kafka_record_waits_for_the_retry_of_a_failed_task(db):
    db.submit(task="t")
    end(db, take(db), status="failed")
    assert (plain(db, "record", source=KAFKA), plain(db, "request"), stalled(db)) == ("delivered", "terminal", 1)
    db.retry(task="t")
    assert shown(take(db)) == ["record"]


def test_an_operator_sets_aside_what_blocks_a_task(db):
    send(db, "a", "b", "c")
    end(db, take(db), status="failed")
    assert (move(db, "set_aside", "b")["moved"], stalled(db)) == (1, 1)
    assert (move(db, "set_aside")["moved"], stalled(db)) == (1, 0)
    assert states(db) == {"a": "consumed", "b": "operator", "c": "operator"}
    assert purge(db) == 1
    assert not any('"id"' in row for row in dump(db)["signals"])


def test_erased_signals_are_gone(db):
    send(db, "a", "b", payload={"id": "secret"}, input={"id": "secret"})
    end(db, take(db), status="failed")
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert ("secret" in str(dump(db)), stalled(db), states(db)["b"]) == (False, 0, "erased")
    assert (move(db, "waiting")["moved"], move(db, "waiting", "b")["outcome"]) == (0, "not_allowed")


def test_a_start_that_is_refused_does_not_block_the_mailbox(db):
    records = [start_record("bad", max_attempts=0), start_record("a"), start_record("worse", max_attempts=0)]
    answers = db.call("signal_or_start", **arrays(START, [*records, start_record("b")]))
    assert [answer.outcome for answer in answers] == ["invalid", "created", "delivered", "delivered"]
    end(db, take(db))
    assert (take(db).input, states(db)["worse"]) == ({"id": "b"}, "start_refused")


def test_signals_of_one_batch_that_wait_for_their_task_keep_their_order(db):
    ids = [f"s{n}" for n in range(12, 0, -1)]
    signal(db, *({"task": "t", "signal_id": id} for id in ids))
    db.submit(task="t")
    assert shown(take(db)) == ids


def test_the_next_run_waits_for_its_concurrency_key(db):
    send(db, "a", "b", concurrency_key="k")
    db.submit(task="other", concurrency_key="k")
    drain(db)
    assert end(db, take(db)).followups
    for task in ("other", "t"):
        drain(db)
        run = take(db)
        assert run.task_id == task
        end(db, run)


def test_an_encrypted_input_is_used_only_for_the_run_that_it_is_encrypted_for(db):
    [first, _] = records = [start_record(id, input={"$sealed": id}, is_input=True) for id in "ab"]
    db.call("signal_or_start", **arrays(START, records))
    end(db, take(db), status="failed")
    send(db, "c")
    second = take(db)
    assert second.run_id == records[1]["run_id"]
    end(db, second, "b", "c")
    assert move(db, "waiting", "a")["run_id"] is None
    assert plain(db, "meanwhile") == "delivered"
    [row] = due(db)
    assert (row.value, row.from_place) == ({"$sealed": "a"}, f"run/{first['run_id']}/input")
    row.value = {"$sealed": "again"}
    assert apply(db, [row]) == 1
    third = take(db)
    assert (third.input, f"run/{third.run_id}/input", shown(third)) == (row.value, row.to_place, ["a", "meanwhile"])


@pytest.mark.parametrize("request_", ["signal_or_start", "replay"])
def test_a_run_that_ends_while_its_task_is_locked_loses_nothing(db, request_):
    send(db, "a", "b")
    run, holder, other = take(db), db.another(), db.another()
    holder.begin()
    holder.sql("SELECT FROM @schema@.agent_runs FOR NO KEY UPDATE")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        waiting = threads.submit(lambda: send(other, "c") if request_ == "signal_or_start" else move(other, "waiting"))
        wait_until(
            lambda: db.one(
                "SELECT count(*) FROM pg_locks WHERE pid = %s AND NOT granted", other.connection.info.backend_pid
            ),
            10,
            "the lock",
        )
        assert end(holder, run, "a").followups
        holder.end()
        waiting.result()
    drain(db)
    assert (take(db).input, db.one("SELECT count(*) FROM @schema@.agent_runs")) == ({"id": "b"}, 2)


def test_a_follow_up_starts_the_next_run_if_the_task_was_locked(db):
    send(db, "a", "b")
    run, holder = take(db), db.another()
    holder.begin()
    holder.sql("SELECT FROM @schema@.agent_tasks FOR NO KEY UPDATE")
    end(db, run, "a")
    assert apply(db, due(db)) == 0
    holder.end()
    assert purge(db) == 0
    drain(db)
    assert take(db).input == {"id": "b"}


@pytest.mark.parametrize(("waited", "expected"), [([], "unconsumed"), (["a"], "waiting")])
def test_signals_that_a_handler_may_have_read_are_not_repeated(db, waited, expected):
    send(db, "a", "b")
    end(db, take(db), *waited, mailbox={"offered": ["a", "b"]})
    assert states(db) == {"a": "consumed", "b": expected}


def test_a_window_shows_the_oldest_of_each_name_and_says_where_it_ends(db):
    declare(db, signal_window=2)
    send(db, "a", "b", "c")
    send(db, "x", "y", name="other")
    assert [(s["signal_id"], "more" in s) for s in take(db).signals] == [("a", 0), ("b", 1), ("x", 0), ("y", 0)]


def test_the_window_of_an_sdk_task_is_that_of_the_pod_that_holds_it(db):
    token = str(uuid.uuid4())
    worker = {
        "worker": "w",
        "build": "1",
        "handlers": ["plan"],
        "tools": [],
        "waits": [],
        "signal_windows": {"plan": 1},
    }
    call(db, "build_report", token=token, pod="new", ttl_ms=60000, workers=[worker])
    for task, owner, expected in (("t", f"new/{token}", 1), ("u", f"old/{uuid.uuid4()}", 3)):
        send(db, *(task + id for id in "abc"), task=task)
        assert len(db.claim(owner)[0].signals) == expected


def test_a_mailbox_does_not_count_towards_the_context(db):
    send(db, *(f"s{n}" for n in range(60)), payload="x" * 880_000, input={})
    send(db, "stop", name="stop")
    run = take(db)
    assert run.outcome == "acquired"
    assert [("more" in s, s["name"]) for s in run.signals[-2:]] == [(True, "item"), (False, "stop")]


def test_pages_list_every_signal_once(db):
    send(db, *(f"s{n}" for n in range(7)))
    db.sql("UPDATE @schema@.signals SET seq = 0 WHERE signal_id < 's4'")
    ids, page = [], {"next_cursor": None}
    while not ids or page["next_cursor"]:
        page = call(db, "admin_signals", task="t", limit=2, cursor=page["next_cursor"])
        ids += [signal["signal_id"] for signal in page["items"]]
    assert sorted(ids) == [f"s{n}" for n in range(7)]


@pytest.mark.parametrize("seed", range(6))
def test_events_are_conserved_and_stay_in_order(db, seed):
    """Runs take any number of events and end in any way. Each event is finally consumed once."""
    declare(db, kind="worker")
    choice, sent, received, run = random.Random(seed), [], [], None
    for turn in range(400):
        if turn < 60 and choice.random() < 0.4:
            ids = [uuid.UUID(int=choice.getrandbits(128)).hex for _ in range(choice.randint(1, 4))]
            sent += ids
            send(db, *ids)
        [run] = db.claim("pod") or [None]
        if run is None:
            if stalled(db):
                db.retry(task="t") if choice.random() < 0.5 else move(db, "waiting")
            elif turn >= 60:
                break
            continue
        ids = shown(run)[: choice.randint(1, 3)]
        received += ids
        step(db, run, signals=ids, journal=[1])
        how = choice.choice(["release", "succeed", "succeed", "decision", "cancel"])
        if how == "release":
            step(db, run, release=True)
        elif how == "succeed":
            end(db, run)
        else:
            fail(db, run, how)
            db.release(lease(run, "pod"))
        if turn >= 60 and len(received) >= len(sent):
            break
    assert received == sent
    assert set(states(db).values()) == {"consumed"}
