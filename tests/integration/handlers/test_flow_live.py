"""A flow.h run keeps its lease and its history, and goes to the build that can replay it."""

import json
import os
import shutil
from pathlib import Path

import pytest

from tests.lib.stack import wait_until

TOOL = "cat >/dev/null; echo '{}'"
STEP = {"op": "step", "id": "render", "outcome": "ok"}
PAY = {"op": "call", "id": "pay", "undo": True}
WAIT = {"op": "signal", "id": "go"}
both_kinds = pytest.mark.parametrize("kind", ["plugin", "exec"])


def loop(times, body):
    return {"op": "loop", "times": times, "body": body}


def configuration(site, kind, more=""):
    build = Path(site.build).resolve()
    text = f"[ingest]\nenabled = false\n[handler.job]\nkind = {kind}\n"
    if kind == "plugin":
        text += f"library = {build}/tests/libflow_plugin.so\n"
    else:
        text += f"command = {build}/tests/flow_program\nenv = FLOW_RELEASE FLOW_STEPS FLOW_TOPIC\n"
    text += more + "\n"
    for tool in "act", "undo":
        text += f"[tool.{tool}]\nkind = exec\ncommand = {TOOL}\ncapability = idempotency_key\nretention_ms = 24h\n"
    return text


def start_pod(site, kind, more="", release="first"):
    environment = {"FLOW_RELEASE": release, "FLOW_STEPS": f"{site.folder}/steps", "FLOW_TOPIC": "unused"}
    return site.start_pod(configuration(site, kind, more), **environment)


def submit(site, task, *items):
    value = {"task": task, "program": {"op": "seq", "items": items}}
    site.db.submit({"task": task, "handler": "job", "input": value})


def await_parked(site, count):
    site.until(f"""count(*) = {count} FROM @schema@.agent_runs r JOIN @schema@.worker_leases l USING (run_id)
                   WHERE r.wait_signal IS NOT NULL AND r.woke_reason IS NULL AND l.owner IS NULL""")


def leases(site, run_id):
    return site.db.one("SELECT epoch FROM @schema@.worker_leases WHERE run_id = %s", run_id)


def executed_steps(site):
    return Path(site.folder, "steps").read_text().splitlines()


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path, log_level="info") as made:
        yield made
        made.end_pods()
        assert "Sanitizer" not in made.logs()


def test_steps_and_calls_with_undos_need_one_lease_and_no_load_of_the_history(site):
    site.db.sql("DROP FUNCTION @schema@.journal_of")
    site.db.sql("""CREATE FUNCTION @schema@.journal_of(uuid, bigint, bigint)
                   RETURNS TABLE (depth integer, run_id uuid, revision bigint, entries jsonb)
                   LANGUAGE plpgsql AS 'BEGIN RAISE ''the history was loaded''; END'""")
    start_pod(site, "plugin", "[pool]\nlive_ms = 60000")
    submit(site, "long", loop(50, STEP), loop(5, PAY))
    assert leases(site, site.await_run("long", "succeeded")) == 1
    assert len(executed_steps(site)) == 50


@both_kinds
def test_a_run_that_parks_at_every_action_continues_from_the_history_in_the_pod(site, kind):
    key = Path(site.folder, "key")
    key.write_text(os.urandom(32).hex())
    start_pod(site, kind, f"[pool]\nlive_ms = 0\n[key.k1]\nfile = {key}\n[encryption]\nwrite_key = k1")
    submit(site, "long", loop(20, STEP), WAIT, loop(3, {"op": "all", "items": [PAY, PAY | {"id": "ship"}]}))
    await_parked(site, 1)
    # A full load could no longer find these steps, and the run would execute them again.
    site.db.sql("DELETE FROM @schema@.run_journal WHERE revision < 16")
    site.cli("signal", "long", "go")
    run_id = site.await_run("long", "succeeded")
    assert len(executed_steps(site)) == 20
    assert site.db.one("SELECT count(*) FROM @schema@.tool_operations WHERE run_id = %s", run_id) == 12


def test_a_paused_handler_executes_no_further_step(site):
    start_pod(site, "plugin", "[pool]\nlive_ms = 60000")
    submit(site, "endless", loop(100_000, STEP))
    site.until("EXISTS (SELECT FROM @schema@.run_journal)")
    site.cli("handler", "pause", "job", "--reason", "test", dsn=site.boss_dsn)
    site.until("EXISTS (SELECT FROM @schema@.ready)")
    assert len(executed_steps(site)) == site.db.one("SELECT count(*) FROM @schema@.run_journal")


@both_kinds
def test_a_run_that_one_pod_cannot_replay_goes_to_another_without_waiting(site, kind):
    builds = {release: f"build = {release}" if kind == "plugin" else "" for release in ("first", "bad")}
    start_pod(site, kind, builds["first"])
    tasks = [f"t{n}" for n in range(8)]
    for task in tasks:
        submit(site, task, PAY, WAIT, loop(3, STEP))
    await_parked(site, len(tasks))
    start_pod(site, kind, builds["bad"], release="bad")
    site.until("count(*) = 2 FROM @schema@.pod_reports WHERE (slots ->> 'job')::int > 0")
    site.db.sql("ALTER TABLE @schema@.build_waits ADD CHECK (false)")
    for task in tasks:
        site.cli("signal", task, "go")
    for task in tasks:
        site.await_run(task, "succeeded")
    listed = json.loads(site.cli("status", "--json"))["handler_builds"]
    assert [row["build"] for row in listed] == (["bad", "first"] if kind == "plugin" else [])


@both_kinds
def test_replay_checks_open_and_exported_runs_and_executes_no_step(site, kind, monkeypatch):
    def replay(release, *options, code):
        monkeypatch.setenv("FLOW_RELEASE", release)
        return json.loads(site.holdfast("replay", "--json", *options, code=code).stdout)

    pod = start_pod(site, kind)
    submit(site, "paid", PAY | {"undo": False}, WAIT)
    submit(site, "rendering", STEP, WAIT, STEP | {"id": "next"})
    await_parked(site, 2)
    pod.terminate()
    assert pod.wait(60) == 0
    # Its next action is now a step.
    site.db.sql(
        """UPDATE @schema@.run_journal j SET entries = entries || %s::jsonb FROM @schema@.agent_runs r
           WHERE r.run_id = j.run_id AND r.task_id = 'rendering' AND j.revision = r.revision""",
        json.dumps([{"type": "done", "name": "go", "kind": "signal", "value": "null"}]),
    )
    monkeypatch.setenv("FLOW_STEPS", f"{site.folder}/steps")
    monkeypatch.setenv("FLOW_TOPIC", "unused")
    exported = Path(site.folder, "histories")
    for options in ("--export", exported), ("--from", exported):
        report = replay("first", *options, code=0)
        assert (report["checked"], report["diverged"]) == (2, 0)
        assert replay("undos", *options, code=0)["diverged"] == 0
        assert [group["step"] for group in replay("repriced", *options, code=1)["groups"]] == ["pay"]
        assert replay("bad", *options, code=1)["diverged"] == 2
    assert executed_steps(site) == ["rendering+render 0"]

    Path(exported, "notes.json").write_text("[]")
    assert "notes.json: it is not the history" in site.holdfast("replay", "--from", exported, code=2).stderr
    shutil.rmtree(exported)
    exported.mkdir()
    assert "no .json file" in site.holdfast("replay", "--from", exported, code=2).stderr


@both_kinds
def test_replay_does_not_pass_a_handler_that_cannot_check(site, kind):
    start_pod(site, kind)
    submit(site, "paid", PAY, WAIT)
    await_parked(site, 1)
    option = f"library={Path(site.build).resolve()}/examples/libprimes.so" if kind == "plugin" else "command=cat"
    refused = site.holdfast("replay", "--set", f"handler.job.{option}", code=2)
    assert "with the flow.h of this release" in refused.stderr


def test_replay_of_one_handler_needs_no_code_of_the_others(site, monkeypatch):
    start_pod(site, "plugin")
    submit(site, "paid", PAY, WAIT)
    await_parked(site, 1)
    monkeypatch.setenv("FLOW_RELEASE", "first")
    others = ["worker.app.command=exit 1", "handler.other.kind=exec", "handler.other.command=exit 1"]
    done = site.holdfast("replay", "--json", "--handler", "job", *(f"--set={option}" for option in others))
    assert json.loads(done.stdout)["checked"] == 1


def test_replay_names_the_run_at_which_a_plugin_crashes(site, monkeypatch):
    start_pod(site, "plugin")
    submit(site, "paid", PAY, WAIT)
    await_parked(site, 1)
    monkeypatch.setenv("FLOW_RELEASE", "crashes")
    assert 'handler job has crashed or taken over 60 s at task "paid"' in site.holdfast("replay", code=2).stderr


def test_only_a_pod_in_development_skips_time(site):
    config = site.write_config(configuration(site, "plugin", "time_skipping = true"), "production")
    refused = site.holdfast("run", "--set", "pod.development=false", config=config, code=2)
    assert "time_skipping needs pod.development" in refused.stderr
    start_pod(site, "plugin", "time_skipping = true")
    month = {"op": "sleep", "id": "month", "ms": 30 * 86_400_000}
    submit(site, "year", loop(2, month), WAIT)
    for _ in range(2):
        site.cli("signal", "year", "holdfast.skip")
    wait_until(lambda: site.db.one("SELECT wait_signal FROM @schema@.agent_runs") == "go", 60, "the last wait")
    site.cli("signal", "year", "go")
    site.await_run("year", "succeeded")
