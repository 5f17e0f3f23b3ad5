"""The judges' own eyes."""
from datetime import datetime, timedelta, timezone

import pytest

from accounts import total
from acts import judge_run, judge_undoing
from judge import acts_of, without_letter
from meter import Cost, said_again, too_much
from repairs import Call, judge_order

T = datetime(2026, 1, 1, tzinfo=timezone.utc)


def letter(topic, partition, offset):
    return None, b"", {"original_topic": topic, "original_partition": str(partition).encode(),
                       "original_offset": str(offset).encode()}


def test_one_letter_lost_and_another_doubled_is_one_lost():
    letters = [letter(b"tasks", 0, 7), letter(b"tasks", 0, 7), letter(b"intents", 1, 7), (None, b"", {})]
    assert without_letter({(0, 7), (1, 7)}, letters, "tasks") == {(1, 7)}
    assert without_letter({(0, 7)}, letters, "tasks") == set()


def test_a_heartbeat_says_nothing_about_when_a_write_began():
    told = [(10, {"event": "lease.acquired", "epoch": 1}), (20, {"event": "lease.lost", "epoch": 1}),
            (30, {"event": "step.committed", "epoch": 1}), (40, {"event": "write.refused", "epoch": 1}),
            (50, {"event": "step.committed", "epoch": 2})]
    assert [(begun, t) for begun, t, _ in acts_of(told, 1, 5)] == [(5, 10), (10, 30), (30, 40)]


def end(known, status="succeeded", seconds=1.0, consumed=(), failure=None, **output):
    return list(judge_run(known, status, output, failure or {}, T, T + timedelta(seconds=seconds), list(consumed)))


@pytest.mark.parametrize("right", [
    {"known": {"signals": 2}, "seen": ["a", "b"], "consumed": ("b", "a"), "woke": "signal"},
    {"known": {"ms": 1000}, "seen": [], "woke": "timeout"},
    {"known": {"ms": 5000}, "seen": ["a"], "consumed": ("a",), "woke": None},
    {"known": {"ms": 1000}, "woke": "timeout"},
    {"known": {"deadline": T + timedelta(seconds=1), "waits": True}, "status": "failed",
     "failure": {"reason": "deadline_exceeded"}},
    {"known": {"deadline": T + timedelta(seconds=9), "waits": False}, "epoch": 1},
    {"known": {"failures": 2}, "failures": 2},
    {"known": {"not_before": T}},
])
def test_a_right_end_is_right(right):
    assert not end(**right)


@pytest.mark.parametrize("wrong", [
    {"known": {"signals": 2}, "seen": ["a", "a"], "consumed": ("a",), "woke": "signal"},
    {"known": {"signals": 1}, "seen": ["a"], "consumed": ("a", "b"), "woke": "signal"},
    {"known": {"signals": 2}, "seen": ["a"], "consumed": ("a",), "woke": "signal"},
    {"known": {"signals": 1}, "status": "failed"},
    {"known": {"ms": 1100}, "seen": [], "woke": "timeout"},
    {"known": {"ms": 1000}, "seen": [], "woke": "signal"},
    {"known": {"ms": 1000}, "woke": "signal"},
    {"known": {"deadline": T + timedelta(seconds=1.1), "waits": True}, "status": "failed",
     "failure": {"reason": "deadline_exceeded"}},
    {"known": {"deadline": T, "waits": True}, "seen": [], "woke": "timeout"},
    {"known": {"deadline": T, "waits": False}, "status": "failed", "failure": {"reason": "attempts_exhausted"}},
    {"known": {"failures": 2}, "failures": 3},
    {"known": {"not_before": T + timedelta(seconds=1)}},
])
def test_a_wrong_end_is_found(wrong):
    assert len(end(**wrong)) == 1


@pytest.mark.parametrize("tool, status, sent, after, step, executed, right", [
    ("charge", "succeeded", 1, True, "one.compensate", 1, True),
    ("charge", "succeeded", 1, True, None, 0, False),
    ("charge", "succeeded", 1, True, "one.compensate", 2, False),
    ("charge", "failed_final", 1, True, "one.compensate", 1, False),
    ("charge", "succeeded", 1, False, "one.compensate", 1, False),
    ("order", "unknown", 1, True, "one.remote_cancel", 1, True),
    ("order", "unknown", 1, True, None, 0, False),
    ("order", "succeeded", 1, True, None, 0, True),
    ("order", "cancelled", 0, True, "one.remote_cancel", 1, True),   # that it was never sent was learned too late not to ask
    ("order", "cancelled", 0, False, "one.remote_cancel", 1, False),
    ("order", "unknown", 1, True, "one.compensate", 1, False),
])
def test_what_is_done_about_an_effect_is_judged(tool, status, sent, after, step, executed, right):
    assert len(list(judge_undoing(tool, status, sent, after, step, executed))) == (not right)


def test_counters_of_several_pods_are_added_by_their_labels():
    page = '# HELP a_total x\na_total{verb="cancel",outcome="ok"} 2\na_total{verb="retry",outcome="ok"} 5\na_total_more 7\n'
    assert total([page, page], "a_total", {"verb": ("cancel",), "outcome": ("ok", "other")}) == 4
    assert total([page], "a_total", {}) == 7


def test_a_loop_without_a_pause_shows():
    assert not list(too_much(Cost("p1", 2.0, 10.0, 0.3, 1 << 20), 0.1))
    assert len(list(too_much(Cost("p1", 2.0, 5000.0, 0.9, 1 << 27), 0.1))) == 3
    lines = [b'{"level":"warn","event":"lease.lost","run_id":"%d"}' % (n % 50) for n in range(70)]
    assert said_again(lines) == 20
    assert said_again([b'{"level":"info","event":"worker.output","text":"a"}'] * 9) == 0
    assert said_again([b'{"level":"debug","event":"a"}'] * 9 + [b'{"level":"error","event":"a"}'] * 9) == 8


PAID = Call("a", "run 1", 1, 1, None, None)


@pytest.mark.parametrize(("later", "left_over", "wrong"), [
    ([Call("b", "run 2", 1, 0, "a", None)], "", None),
    ([], "a", None),
    ([Call("u", "run 1", None, 1, None, "a"), Call("b", "run 2", 1, 1, None, None)], "", None),
    ([], "", "neither adopted"),
    ([Call("b", "run 2", 1, 1, None, None)], "a", "paid twice"),
    ([Call("b", "run 2", 1, 0, "a", None)], "a", "reported as left over"),
    ([Call("b", "run 2", 1, 0, "a", None), Call("u", "run 1", None, 1, None, "a"), Call("v", "run 2", None, 1, None, "b")], "",
     "compensated twice"),
])
def test_each_effect_of_an_order_is_accounted_for(later, left_over, wrong):
    found = list(judge_order([PAID, *later], "run 2", set(left_over)))
    assert [wrong in text for text in found] == [True] if wrong else found == []
