"""A timeout waits until the topics that can satisfy its wait have been read.

Times are seconds from the start of a test. Unless a test says otherwise, the deadline was at -60.
"""

import uuid
from datetime import datetime, timedelta

import pytest
from database import arrays, intent, item, lease, of_claim
from psycopg.types.json import Jsonb
from workflow_calls import declare, drain

OWNER = f"pod/{uuid.uuid4()}"
DEADLINE, IN_TIME, LATE = -60, -70, -50
ROUTES = {"tasks": ["*"], "payments": ["default/paid@"], "reviews": ["default/review"], "acme": ["acme/*"]}


class Intake:
    """Plays the pods' part: reports progress, stores records and commits for runs."""

    def __init__(self, db):
        self.db, self.zero = db, db.one("SELECT date_trunc('milliseconds', clock_timestamp())")

    def time(self, seconds):
        return self.zero + timedelta(seconds=seconds)

    def ms(self, seconds):
        return round(self.time(seconds).timestamp() * 1000)

    def report(self, topic="tasks", at=0, end=0, position=0, partition=0, count=1, **fields):
        parts = [] if partition is None else [{"partition": partition, "end": end, "position": position}]
        topics = [{"topic": topic, "routes": ROUTES[topic], "count": count, "partitions": parts}]
        query = {"topics": topics, "at_ms": self.ms(at), "uptime_ms": 1000, "max_delay_ms": 3_600_000} | fields
        return self.db.one("SELECT document FROM @iface@.intake_report(%s)", Jsonb(query))["forced"]

    def store(self, verb, topic, stamp, offset, **fields):
        name = uuid.uuid4().hex
        source = f"{topic}/0/{offset}/{self.ms(stamp)}" if topic else "cli"
        record = {"tenant": "default", "key": name, "own_key": True, "digest": "d", "source": source, "by": None}
        record |= {"signal_id": name, "payload": {}} | fields
        kinds = {"own_key": "boolean", "payload": "jsonb", "record": "jsonb", "run_id": "uuid", "keep_ms": "bigint"}
        members = {field: (f"p_{field}", kinds.get(field, "text")) for field in record}
        assert self.db.call(verb, **arrays(members, [record]))[0].outcome in ("delivered", "recorded")
        return name

    def signal(self, stamp=0, topic="tasks", name="go", offset=0):
        return self.store("signal", topic, stamp, offset, task="t", run_id=None, name=name, record=None)

    def event(self, stamp):
        return self.store("store_events", "payments", stamp, 0, name="paid", event_key="7", verdict=None, keep_ms=60000)

    def start(self, task="t"):
        return self.take(self.db.submit(task=task)[0])

    def take(self, run):
        [got] = self.db.acquire(OWNER, run.run_id)
        assert got.outcome == "acquired"
        return got

    def commit(self, run, *waits, **fields):
        changes = [{"action": action} | ({"until": self.ms(until)} if until else {}) for action, until in waits]
        [done] = self.db.commit(item(run, OWNER, **{"open_waits": changes or None} | fields), dispatcher="d")
        assert done.outcome == "ok", done
        run.revision = done.revision
        return done

    def wait(self, name="go", *waits, task="t", until=DEADLINE, **fields):
        """Starts a run and parks it. With `waits`, it is the run of an SDK."""
        run = self.start(task)
        listen = name if name and "@" in name else None
        self.commit(
            run, *waits, wait_mode="none", wait_signal=name, wait_until=self.time(until), listen=listen, **fields
        )
        return run

    def woke(self, run):
        self.db.sweep()
        return self.db.run(run.run_id).woke_reason

    def update(self, run):
        """What the holder of a run sees while a step executes."""
        arguments = [run.run_id], [OWNER], [run.epoch], [self.time(-1000)]
        return self.db.one("SELECT * FROM @iface@.run_updates(%s, %s, %s, %s, '{0}')", *arguments)

    def waiting(self, run):
        details = self.db.one("SELECT * FROM @iface@.admin_run_details(%s)", Jsonb({"runs": [str(run.run_id)]}))
        return details[str(run.run_id)]["waiting"]

    def sent_time(self, stamp, offset):
        source = f"tasks/0/{offset}/{-1 if stamp is None else self.ms(stamp)}"
        return (self.db.one("SELECT @schema@.sent_time(%s, %s)", source, self.zero) - self.zero).total_seconds()

    def sweep_for(self, seconds):
        """As if the previous sweep had been this long ago."""
        self.db.sql("UPDATE @schema@.intake_topics SET checked_at = now() - %s", timedelta(seconds=seconds))
        self.db.sweep()


@pytest.fixture
def intake(db):
    """The tasks topic was last read to its end at -100."""
    intake = Intake(db)
    intake.report(at=-100)
    return intake


def shown(context):
    return [signal["signal_id"] for signal in context.signals or ()]


def test_a_timeout_waits_until_the_topic_is_read(intake, db):
    run = intake.wait()
    intake.report(at=-30, end=5, position=4)
    assert intake.woke(run) is None
    assert (intake.waiting(run)["reason"], intake.waiting(run)["topic"]) == ("intake", "tasks")
    assert "topic tasks" in intake.waiting(run)["message"]
    assert db.sql("SELECT * FROM @schema@.stranded") == []
    intake.report(at=0, end=9, position=5)  # still behind, but past the deadline
    assert intake.woke(run) == "timeout"
    intake.take(run)
    assert intake.report() == []
    assert db.sql("SELECT * FROM @schema@.held_timeouts") == []


def test_healthy_intake_delays_nothing(intake):
    intake.report(at=-3)
    assert intake.db.run(intake.wait(until=0).run_id).ready


@pytest.mark.parametrize("live", [False, True])
def test_a_signal_that_was_in_time_wins(intake, live):
    run = intake.wait(stay=live)
    signal = intake.signal(IN_TIME)
    assert intake.woke(run) == "signal"
    if live:  # its holder would give the handler an as_of after the deadline
        assert not intake.db.one("SELECT (@schema@.live_states(%s, now(), true))[1].may_stay", [run.run_id])
        intake.db.release(lease(run, OWNER), graceful=True)
    context = intake.take(run)
    assert shown(context) == [signal]
    assert context.signals[0]["awaited"]
    assert datetime.fromisoformat(context.signals[0]["at"]) == intake.time(IN_TIME)
    assert context.as_of < intake.time(DEADLINE)


@pytest.mark.parametrize("topic", ["tasks", None])
def test_a_late_signal_does_not_win_a_held_wait(intake, topic):
    run = intake.wait()
    signal = intake.signal(LATE, topic)
    assert intake.woke(run) is None
    intake.report(end=1, position=1)
    assert intake.woke(run) == "timeout"
    context = intake.take(run)
    assert shown(context) == []
    assert intake.commit(context, wait_mode="none", wait_signal="go").due
    assert shown(intake.take(run)) == [signal]


def test_a_late_signal_does_not_hide_one_that_was_in_time(intake):
    run = intake.wait("go", ("$signal:go", DEADLINE))
    late, in_time = intake.signal(topic=None), intake.signal(IN_TIME)
    intake.report(end=1, position=1)
    assert shown(intake.take(run)) == [in_time, late]


def test_a_window_of_late_signals_does_not_hide_one_that_was_in_time(intake, db):
    declare(db, signal_window=2)
    run = intake.wait("go", ("$signal:go", DEADLINE))
    late, in_time = [intake.signal(topic=None) for _ in range(3)], intake.signal(IN_TIME)
    intake.report(end=1, position=1)
    assert shown(intake.take(run)) == [in_time, *late]


def test_signals_of_one_partition_keep_their_order(intake):
    run = intake.wait("go", ("$signal:go", DEADLINE))
    signals = [intake.signal(LATE, offset=0), intake.signal(IN_TIME, offset=1)]
    assert shown(intake.take(run)) == signals


@pytest.mark.parametrize(("stamp", "reason"), [(IN_TIME, "signal"), (LATE, "timeout")])
def test_a_keyed_event_counts_from_when_kafka_had_it(intake, stamp, reason):
    intake.report("payments", at=-100)
    run = intake.wait("paid@7")
    intake.event(stamp)
    drain(intake.db)
    intake.report("payments", end=1, position=1)
    assert intake.woke(run) == reason


def test_as_of_waits_for_a_stored_event_to_reach_an_executing_run(intake):
    intake.report("payments", at=-100)
    run = intake.start()
    intake.commit(run, ("$signal:paid@7", DEADLINE), listen="paid@7")
    event = intake.event(IN_TIME)
    intake.report("payments", end=1, position=1)
    assert intake.update(run).as_of < intake.time(DEADLINE)
    drain(intake.db)
    assert shown(intake.update(run)) == [event]
    assert intake.update(run).as_of > intake.zero


@pytest.mark.parametrize(
    ("topic", "name", "held"),
    [
        ("payments", "paid@7", True),
        ("payments", "refunded@7", False),
        ("payments", "paid", False),
        ("reviews", "other review", True),
        ("reviews", "go", False),
        ("tasks", "paid@7", False),
        ("acme", "go", False),
    ],
)
def test_only_a_topic_that_can_satisfy_the_wait_holds_it(db, topic, name, held):
    intake = Intake(db)
    intake.report(topic, at=-100)
    assert (intake.woke(intake.wait(name)) is None) == held


def test_every_partition_must_have_been_read(db):
    intake = Intake(db)
    intake.report(count=2)
    run = intake.wait()
    assert intake.woke(run) is None
    intake.report(count=2, partition=1)
    assert intake.woke(run) == "timeout"


@pytest.mark.parametrize(("count", "reason"), [(0, "timeout"), (None, None)])
def test_a_missing_topic_holds_nothing_but_an_unreachable_one_does(intake, count, reason):
    intake.report("reviews", partition=None, count=count)
    intake.report()
    assert intake.woke(intake.wait("review")) == reason


def test_sleeps_and_back_offs_are_not_held(intake):
    assert intake.woke(intake.wait(None, task="plain")) == "timeout"
    sleeper = intake.wait(None, ("$sleep", DEADLINE), task="sdk")
    assert intake.take(sleeper).as_of > intake.zero
    failing = intake.start("failing")
    assert intake.commit(failing, ("$signal:go", DEADLINE), retry_ms=0, output={}).due
    assert intake.take(failing).as_of < intake.time(DEADLINE)


def test_the_back_off_of_a_step_beside_a_signal_wait_is_not_held(intake, db):
    run = intake.start()
    intake.commit(run, ("$signal:go", None), wait_mode="none", wait_signal="go", wait_ms=1)
    db.sql("SELECT pg_sleep(0.002)")
    assert intake.woke(run) == "timeout"
    context = intake.take(run)
    assert context.as_of < intake.zero
    assert not intake.commit(context, wait_mode="none", wait_signal="go", wait_ms=0).due  # it was a timer after all


def test_a_sleep_that_races_a_signal_waits_while_a_step_executes(intake, db):
    run = intake.start()
    intake.commit(run, ("$signal:go", None), ("$sleep", DEADLINE))
    late = intake.signal(topic=None)
    assert intake.waiting(run)["topic"] == "tasks"
    update = intake.update(run)
    db.expire(run.run_id)
    run = intake.take(run)
    for context in (update, run):
        assert (shown(context), context.as_of) == ([], intake.time(-95))
    intake.report()
    assert shown(intake.update(run)) == [late]
    assert intake.update(run).as_of > intake.zero


def test_a_finished_signal_wait_holds_no_later_sleep(intake):
    run = intake.start()
    intake.commit(run, ("$signal:go", DEADLINE))
    intake.commit(
        run, open_waits=[{"action": "$signal:go", "done": True}, {"action": "$sleep", "until": intake.ms(-60)}]
    )
    assert intake.update(run).as_of > intake.zero


@pytest.mark.parametrize("work", ["step", "call"])
def test_a_loop_that_races_one_sleep_gets_every_signal_that_was_in_time(intake, db, work):
    run = intake.start()
    intake.commit(run, ("$sleep", DEADLINE), ("$signal:go", None))
    intake.commit(run, open_waits=[{"action": "$signal:go", "done": True}])
    if work == "call":
        call = intent(run, "a")
        intake.commit(run, intents=[call], wait_mode="any", waits=[call["operation_id"]])
        db.answer(of_claim(db.dispatch("d")[0], "d"))
        run = intake.take(run)
    intake.signal(IN_TIME)
    update = intake.update(run)
    assert update.as_of < intake.time(DEADLINE)
    assert [datetime.fromisoformat(signal["at"]) for signal in update.signals] == [intake.time(IN_TIME)]
    intake.commit(run, ("$signal:go#2", None))
    intake.commit(run, open_waits=[{"action": "$signal:go#2", "done": True}, {"action": "$sleep", "done": True}])
    assert db.run(run.run_id).open_waits is None


def test_the_loser_of_an_earlier_race_hides_no_signal(intake):
    run = intake.wait("go", ("$sleep", DEADLINE), ("$signal:go", 600), until=600)
    signal = intake.signal(topic=None)
    assert shown(intake.take(run)) == [signal]


def test_a_wait_that_is_awaited_later_keeps_its_timeout_back(intake):
    run = intake.wait(None, ("$signal:go", DEADLINE), ("$sleep", -80), until=-80)
    assert intake.time(-80) < intake.take(run).as_of < intake.time(DEADLINE)


def test_open_waits_are_bounded_and_hold_no_key(intake, db):
    run = intake.start()
    intake.commit(run, *[(f"$signal:paid@secret-{n}", 600) for n in range(1100)])
    intake.commit(run, *[(f"$sleep#{n}", 600) for n in range(100)])
    assert len(db.run(run.run_id).open_waits) == 1000 + 32
    assert "secret" not in str(db.run(run.run_id).open_waits)


def test_a_result_after_the_deadline_does_not_overtake_a_held_timeout(intake, db):
    run = intake.start()
    call = intent(run, "a")
    wait = {"wait_mode": "any", "waits": [call["operation_id"]], "wait_signal": "go"}
    intake.commit(run, intents=[call], wait_until=intake.time(DEADLINE), **wait)
    db.answer(of_claim(db.dispatch("d")[0], "d"))
    assert intake.woke(run) is None
    intake.report()
    assert intake.woke(run) is not None


def test_held_timeouts_do_not_fill_the_sweep(intake, db):
    for task in "abc":
        intake.wait(task=task)
    sleeper = intake.wait(None, task="sleeper", until=600)
    db.sql("UPDATE @schema@.agent_runs SET wait_until = now() WHERE run_id = %s", sleeper.run_id)
    db.sql("UPDATE @schema@.timers SET at = now() WHERE run_id = %s", sleeper.run_id)
    assert db.sweep(limit=1).due == [sleeper.run_id]


def test_a_timestamp_is_confined_to_what_the_pods_saw(intake):
    for at, end in [(-90, 0), (-80, 2), (-70, 2), (-60, 2), (-50, 3)]:
        intake.report(at=at, end=end)
    assert [intake.sent_time(stamp, 1) for stamp in (-85, -1000, 1000, None)] == [-85, -90, -80, -80]
    assert [intake.sent_time(stamp, 2) for stamp in (-1000, 1000)] == [-60, -50]
    assert [intake.sent_time(stamp, 3) for stamp in (-1000, -20, 1000)] == [-50, -20, 0]


def test_marks_are_bounded(intake, db):
    for n in range(150):
        intake.report(at=-99 + n / 2, end=n + 1)
    assert db.one("SELECT cardinality(ends) FROM @schema@.intake_partitions") == 100
    assert intake.sent_time(-1000, 100) == pytest.approx(-49.5, abs=1)


def test_the_delay_is_bounded_and_a_forced_timeout_is_reported_once(intake):
    intake.report(at=-100, max_delay_ms=50_000)
    run = intake.wait()
    intake.sweep_for(30)
    assert intake.woke(run) is None
    intake.sweep_for(30)
    assert intake.woke(run) == "timeout"
    intake.take(run)
    assert intake.report(at=-100) == [{"run_id": str(run.run_id), "topic": "tasks"}]
    intake.update(run)
    assert intake.report(at=-100) == []


def test_an_outage_of_all_pods_does_not_count_towards_the_bound(intake):
    intake.report(at=-100, max_delay_ms=50_000)
    run = intake.wait()
    intake.sweep_for(95)
    assert intake.woke(run) is None


def test_a_bound_of_zero_holds_nothing(intake):
    intake.report(at=-100, max_delay_ms=0)
    assert intake.woke(intake.wait(until=0)) == "timeout"


@pytest.mark.parametrize(("uptime_ms", "reason"), [(40_000, "timeout"), (1000, None), (7_200_000, None)])
def test_a_source_that_a_newer_pod_lacks_was_removed(intake, db, uptime_ms, reason):
    intake.report("payments", at=-100, uptime_ms=3_600_000)
    run = intake.wait("paid@7")
    db.sql("UPDATE @schema@.intake_topics SET declared_at = now() - interval '1 minute'")
    intake.report(uptime_ms=uptime_ms)
    assert intake.woke(run) == reason
