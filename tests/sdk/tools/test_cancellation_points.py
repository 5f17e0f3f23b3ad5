"""Generated sagas are cancelled at every point. The provider's own log shows which undos were sent, and when."""

import random
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.sdk.languages import LANGUAGES
from tests.sdk.programs.operators import InRunner, OnPod, in_runner, on_pod
from tests.sdk.programs.recovery import call, deploy, log_of, seq, step, wait

pytestmark = pytest.mark.timeout(900)

KINDS = ["charge", "charge", "reserve", "pay", "mail", "mail", "notify", "log"]
UNDOABLE = ("charge", "reserve", "pay")
LENGTH = 4


@dataclass
class Point:
    """A saga that is cancelled after the work `done`. With `in_flight`, the last of it has not been answered."""

    case: str
    done: list[str]
    in_flight: bool

    def deploy(self, folder: Path) -> None:
        faults = {self.done[-1]: "lost"} if self.in_flight else {}
        deploy(folder, self.case, seq(*map(node, self.done), wait()), faults)

    def undone(self, folder: Path) -> list[str]:
        names = [line["name"] for line in log_of(folder, self.case)]
        assert names[: len(self.done)] == self.done
        return [name.partition(".")[0] for name in names[len(self.done) :]]

    def undoable(self, *, past_mail: bool) -> list[str]:
        found: list[str] = []
        for name in reversed(self.done):
            if name.startswith("mail") and not past_mail:
                break
            found += [name] * name.startswith(UNDOABLE)
        return found


def node(name: str) -> dict[str, Any]:
    kind, value = name[:-1], int(name[-1])
    if kind == "reserve":
        return step(name, value, undo=True)
    return call(name, "book" if kind == "charge" else kind, value, undo=kind == "charge")


def points(seeds: int) -> list[Point]:
    found = []
    for seed in range(seeds):
        rng = random.Random(seed)
        names = [f"{rng.choice(KINDS)}{number}" for number in range(LENGTH)]
        for n in range(1, LENGTH + 1):
            found.append(Point(f"after-{seed}-{n}", names[:n], in_flight=False))
            if not names[n - 1].startswith("reserve"):
                found.append(Point(f"during-{seed}-{n}", names[:n], in_flight=True))
    return found


def check(operator: InRunner | OnPod, seeds: int) -> None:
    folder, cases = operator.folder, points(seeds)
    for point in cases:
        point.deploy(folder)
    operator.act({point.case: "start cancel" for point in cases})
    states = operator.act({point.case: "cancel" for point in cases})
    assert all(point.undone(folder) == [] for point in cases if point.in_flight)
    states |= operator.act({point.case: f"resolve {point.done[-1]}" for point in cases if point.in_flight})
    blocked = [point for point in cases if point.undoable(past_mail=False) != point.undoable(past_mail=True)]
    assert len(blocked) > 1
    for point in cases:
        assert point.undone(folder) == point.undoable(past_mail=False), point
        assert states[point.case]["rolled_back"] == (point not in blocked), point

    kept = blocked[::2] if isinstance(operator, OnPod) else []
    states = operator.act({point.case: "keep" if point in kept else "rollback" for point in blocked})
    for point in blocked:
        assert point.undone(folder) == point.undoable(past_mail=point not in kept), point
        assert states[point.case]["rolled_back"], point


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_a_runner_sends_no_undo_past_a_call_that_stands(
    request: pytest.FixtureRequest, language: str, tmp_path: Path
) -> None:
    with in_runner(request, language, tmp_path) as runner:
        check(runner, seeds=6)


@pytest.mark.full
@pytest.mark.parametrize("planned", [False, True])
def test_a_pod_sends_no_undo_past_a_call_that_stands(
    request: pytest.FixtureRequest, planned: bool, tmp_path: Path
) -> None:
    with on_pod(request, "python", tmp_path, planned=planned) as pod:
        check(pod, seeds=6)
