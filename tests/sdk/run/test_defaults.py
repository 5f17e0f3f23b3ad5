"""Switching from the defaults 0.6 to 0.7 makes no open run diverge."""

import datetime

import pytest

import holdfast
from holdfast.testing import Diverged, Runner, replay
from tests.sdk.languages import LANGUAGES, PYTHON_BY_DEFAULT
from tests.sdk.programs.ledger_cases import CHARGE, MAIL, NO_BOOK, PACK, PAY, RESERVE, Turn
from tests.sdk.programs.operators import in_runner, on_pod
from tests.sdk.programs.recovery import attempt, call, child, race, wait
from tests.sdk.programs.turns import take_turns

WORK = [RESERVE, CHARGE, attempt(call("book")), child("part", PACK), race(wait(), wait("never")), MAIL]
OPEN_RUNS = {
    "waiting": [
        Turn("start plain", "running", "reserve charge book! pack", WORK, NO_BOOK),
        Turn("signal go", "succeeded", "mail"),
    ],
    "unknown": [
        Turn("start plain", "running", "pay", [PAY, MAIL], {"pay": "lost"}),
        Turn("resolve pay", "succeeded", "mail"),
    ],
}


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_open_runs_finish_on_a_pod_after_the_switch(request, language, tmp_path, monkeypatch):
    def switch():
        monkeypatch.setenv("DEFAULTS", "0.7")
        operator.replace_pod()

    monkeypatch.setenv("DEFAULTS", "0.6")
    with on_pod(request, language, tmp_path, {"worker.app.env": "DEFAULTS"}) as operator:
        take_turns(operator, OPEN_RUNS, switch)


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_runner_accepts_the_latest_defaults(request, language, tmp_path, monkeypatch):
    monkeypatch.setenv("DEFAULTS", "0.7")
    with in_runner(request, language, tmp_path) as operator:
        take_turns(operator, OPEN_RUNS)


def booking(defaults, day=1):
    app = holdfast.App(defaults=defaults)

    @app.tool
    def book(op, day):
        return day

    @app.task
    async def trip(ctx):
        booked = await ctx.call("book", book, datetime.date(2030, 1, day))
        await ctx.signal(f"confirmed-{booked.year}")

    return app


def test_a_history_with_preserved_types_replays_after_the_switch():
    history = Runner(booking("0.6")).start("trip").history()
    replay(booking("0.7"), history)
    with pytest.raises(Diverged):
        replay(booking("0.7", day=2), history)


@pytest.mark.parametrize("defaults", ["0.4", "", 0.7])
def test_other_defaults_are_refused(defaults):
    with pytest.raises(ValueError, match="one of the strings"):
        holdfast.App(defaults=defaults)
