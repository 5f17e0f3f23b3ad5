"""A declared schedule through a rolling deploy, a rollback and its removal, on real pods."""

import itertools
import re
from datetime import datetime

import pytest

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import wait_until


@pytest.fixture(scope="module")
def pods(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("schedules")) as made:
        yield made


def configure(pods, name, options):
    task = "tick"
    if name == "p1":
        task, options = "renamed", options + "\nschedule_renamed_from = tick"
    handler = f"[handler.{task}]\nkind = command\ncommand = cat\n{options}\n"
    return pods.write_config("[admin]\nlisten = 127.0.0.1:0\n" + handler + STALL_TOLERANT, name)


@pytest.mark.full
def test_no_firing_is_lost_or_doubled(pods):
    def firings():
        return pods.db.sql(
            "SELECT task_id, input ->> 'v' AS v FROM @schema@.agent_runs JOIN @schema@.run_data USING (run_id) ORDER BY 1"
        )

    def roll(name, options):
        old = pods.processes[-1:]
        pods.full_pod(configure(pods, name, options))
        reported = "SELECT count(*) FROM @schema@.pod_reports"
        wait_until(lambda: pods.db.one(reported) == len(pods.processes), 120, "the new pod")
        for process in old:
            process.terminate()
            assert process.wait(120) == 0

    # Both expressions select every second, so a gap at a change would show.
    for number, (version, seconds) in enumerate([("a", "*"), ("b", "0-59"), ("a", "*")]):
        roll(
            f"p{number}",
            f"schedule = {seconds} * * * * *\nschedule_missed = all\nschedule_overlap = allow\n"
            f'schedule_input = {{"v": "{version}"}}'
            "\nschedule_name = seconds",
        )
        wait_until(lambda v=version: [row.v for row in firings()[-1:]] == [v], 120, "a firing of the new version")
    roll("last", "")
    wait_until(lambda: not pods.db.sql("SELECT 1 FROM @schema@.schedules"), 120, "the removal")
    times = [datetime.fromisoformat(row.task_id.split(":")[2]) for row in firings()]
    assert {(b - a).total_seconds() for a, b in itertools.pairwise(times)} == {1}
    assert re.fullmatch("a+b+a+", "".join(row.v for row in firings()))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("schedule = 5/40 1,2-9/3 */24 31 JAN-dec sat-sun\nschedule_name = a", None),
        ("schedule = @daily", "needs a schedule_name"),
        ("schedule = 0 24 * * *", 'invalid hour "24"'),
        ("schedule = 0 9 * * monday", "invalid weekday"),
        ("schedule = daily", "five fields"),
        ("schedule = @daily\nschedule_time_zone = CET", "Europe/Berlin"),
        ("schedule = @daily\nordered = true\nkey_by = /id", "a field of schedule_input"),
        ("schedule = @daily\nschedule_name = a/b", "schedule_name must be"),
        (
            "schedule = @daily\nschedule_name = b\n[handler.b]\nkind = exec\ncommand = cat\nschedule = @daily\nschedule_name = b",
            "also declares",
        ),
        ("schedule = @daily\nschedule_name = a\nschedule_renamed_from = tick", "former name"),
        ("schedule_missed = all", "needs schedule"),
    ],
)
def test_the_declaration_is_checked(pods, options, message):
    pods.config = configure(pods, "check", options)
    done = pods.holdfast("config", "check", code=None)
    assert message in done.stdout + done.stderr if message else done.returncode == 0
