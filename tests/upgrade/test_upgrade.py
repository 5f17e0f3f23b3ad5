"""The data of each release opens, and the names of the latest remain. HOLDFAST_TEST_BINARY is the new binary."""

import json
import re
import subprocess
from collections import Counter

import pytest
from intended_breaks import BREAKS
from release import LATEST, released_binary
from rollout import NEW, Rollout, fields, installation, releases_since
from world import always


@pytest.fixture(scope="module", params=releases_since("0.1.0"))
def release(request):
    return request.param


@pytest.fixture(scope="module")
def old():
    return released_binary(LATEST)


@pytest.fixture(scope="module")
def rollout(services, release, tmp_path_factory):
    with installation(services, "upgrade", tmp_path_factory.mktemp("upgrade"), release) as world:
        made = Rollout(world, release)
        made.populate()
        made.migrate()
        made.finish()
        yield made


def output(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def missing(table, before, after):
    """Rows that were removed or changed. Added columns are allowed."""
    kept = [
        {name: value for name, value in row.items() if f"{table}.{name}" not in BREAKS["columns"]} for row in before
    ]
    return [row for row in kept if not any(row.items() <= other.items() for other in after)]


def test_migration_keeps_every_row(rollout):
    for table, rows in rollout.before["rows"].items():
        assert missing(table, rows, rollout.after["rows"][table]) == [], table


def test_an_upgrade_keeps_the_retention(rollout, release):
    [(kept,)] = rollout.sql(f"SELECT run_keep_ms FROM {rollout.world.schema}.control")
    assert (kept is None) == (release == "0.1.0")


def test_an_upgrade_does_not_rebuild_the_index_of_request_keys(rollout, release):
    query = f"SELECT DISTINCT collation for (request_key) FROM {rollout.world.schema}.requests"
    assert rollout.sql(query) == [('"default"' if release == "0.1.0" else '"C"',)]


def test_history_is_intact_at_the_end(rollout):
    for table in ("run_history", "operation_evidence"):
        assert rollout.before["rows"][table]
        assert missing(table, rollout.before["rows"][table], rollout.rows()[table]) == []


def test_every_run_ends_once_with_its_output(rollout):
    ends = {}
    for record in rollout.world.whole("results"):
        event = json.loads(record["value"])
        if event["type"] in ("run.succeeded", "run.failed", "run.cancelled"):
            ends.setdefault(event["task_id"], []).append(event.get("output") or event["type"])
    assert ends == {
        task: {"cancelled": ["run.cancelled"], "failed": ["run.failed", value]}.get(task.split("-")[-1], [value])
        for task, value in rollout.inputs.items()
    }
    always(rollout.world)


def test_no_effect_happens_twice(rollout):
    tasks = dict(rollout.sql("SELECT run_id::text, task_id FROM holdfast.agent_runs"))
    keys = [execution["key"].split("/") for execution in rollout.bank.ledger()["executions"]]
    assert Counter((tasks[run], step) for _, run, step, _ in keys) == {
        (task, step): 1
        for task in rollout.inputs
        for step in ("first", "second")
        if step == "first" or not task.endswith("cancelled")
    }


def test_replays_of_rounded_numbers_are_duplicates(rollout):
    assert rollout.replayed == ["duplicate", "duplicate"]


def test_a_running_step_restarts_only_when_its_pod_dies(rollout):
    assert (rollout.folder / "running.starts").read_text().split() == ["first"]
    assert (rollout.folder / "orphaned.starts").read_text().split() == ["first", "save"]


def test_unpublished_events_are_published_once(rollout):
    published = Counter(record["headers"]["ce_id"] for record in rollout.world.whole("results"))
    assert {published[row["event_id"]] for row in rollout.before["rows"]["outbox_events"]} == {1}


def test_encrypted_values_stay_encrypted(rollout):
    stored = json.dumps(rollout.rows())
    assert "note of plain" in stored
    assert "note of encrypted" not in stored


@pytest.mark.only(LATEST)
def test_json_fields_keep_their_names_and_types(rollout):
    lost = set()
    for command, document in rollout.before["json"].items():
        assert document, command
        name = " ".join(command[:-1] if "show" in command else command)
        lost |= {f"{name}: {path}" for path, _ in fields(document) - fields(rollout.after["json"][command])}
    assert lost == BREAKS["json fields"].keys()


@pytest.mark.only(LATEST)
def test_sql_interface_and_metrics_remain(rollout):
    assert any(name.endswith(".submit") for name, *_ in rollout.before["sql"])
    assert {name for name, *_ in rollout.before["sql"] - rollout.after["sql"]} == BREAKS["sql"].keys()
    assert rollout.old_metrics
    assert {line.split()[2] for line in rollout.old_metrics - rollout.new_metrics} == BREAKS["metrics"].keys()


def test_every_command_and_flag_remains(old):
    commands = re.findall(r"^##+ holdfast((?: [a-z][a-z-]*\b)+)", output(old, "docs"), re.MULTILINE)
    assert len(commands) > 25
    lost = set()
    for command in commands:
        before, after = (
            {
                flag
                for pair in re.findall(
                    r"^ +(?:(-\w), )?(--[\w-]+)", output(binary, *command.split(), "--help"), re.MULTILINE
                )
                for flag in pair
                if flag
            }
            for binary in (old, NEW)
        )
        assert before, command
        lost |= {f"{command.strip()} {flag}" for flag in before - after}
    assert lost == BREAKS["flags"].keys()


def without_broken_options(text):
    kept, section, broken = [], "", set()
    for line in text.splitlines():
        if header := re.match(r"\[(\w+)", line):
            section = header[1]
        name = f"{section}.{line.partition(' =')[0]}"
        if name in BREAKS["options"]:
            broken.add(name)
        else:
            kept.append(line)
    assert broken == BREAKS["options"].keys()
    return "\n".join(kept)


def test_a_file_with_every_released_option_loads(old, tmp_path):
    path = tmp_path / "holdfast.conf"
    sections = ("handler.h.kind=exec", "handler.h.command=true", "tool.t.url=https://t.example")
    printed = output(old, "config", "print", *(word for option in sections for word in ("--set", option)))
    path.write_text(without_broken_options(printed))
    before, after = (
        {re.sub(r"\s+[;#].*", "", line) for line in text.splitlines() if re.match(r"[\w.]+ =", line)}
        for text in (path.read_text(), output(NEW, "config", "print", "-c", path))
    )
    assert len(before) > 50
    assert before - after == set()
