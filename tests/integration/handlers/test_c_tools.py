"""Tools in C (plugins/tool_cases.c) as a plugin and as a program. Both have the build's sanitizers."""

import json
import os
import signal
import uuid
from pathlib import Path

import pytest

from tests.lib.c_tools import FORMS
from tests.lib.stack import wait_until

SETTINGS = """
[pool]
undo_delay_ms = 0
[dispatch]
retry_ms = 50
retry_max_ms = 200
[sweep]
interval_ms = 200
[tool.metered]
kind = worker
budget = 10
mask = /card, /echo/card
"""
THREADS = 4


def worker(site, form, argument=None):
    programs, argument = Path(site.build, "tests").resolve(), argument or site.folder
    if form == "plugin":
        return f"[worker.c]\nlibrary = {programs}/libtool_cases_plugin.so\nargument = {argument}\n"
    return f"[worker.c]\ncommand = {programs}/tool_cases_program {argument}\n"


def events(site, subject):
    file = Path(site.folder, "events")
    lines = file.read_text().splitlines() if file.exists() else []
    return [line.partition(" ")[2] for line in lines if line.startswith(f"{subject} ")]


class Call:
    def __init__(self, site, tool, request, handler="plan", held=False):
        self.site, self.task = site, uuid.uuid4().hex
        self.hold = Path(site.folder, f"hold-{self.task}")
        if held:
            self.hold.touch()
        plan = {"steps": [{"id": "first", "tool": tool, "request": request}]}
        value = plan if handler == "plan" else request | {"tool": tool}
        [made] = site.db.submit({"task": self.task, "handler": handler, "input": value})
        self.id = f"default/{made.run_id}/first/1"

    def reach(self, status):
        wait_until(lambda: self.site.db.operation(self.id), 60, "the call is registered")
        return self.site.await_status(self.id, status)

    def result(self, status="succeeded"):
        self.reach(status)
        return self.site.db.one("SELECT result FROM @schema@.tool_operations WHERE operation_id = %s", self.id)

    def evidence(self):
        return json.dumps([row.detail for row in self.site.evidence(self.id)])

    def events(self):
        return events(self.site, self.task)

    def cli(self, *words):
        return self.site.cli(*words, self.task)


@pytest.fixture(scope="module", params=FORMS)
def site(request, new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("tools"), log_level="info") as made:
        made.start_pod(worker(made, request.param) + SETTINGS)
        wait_until(lambda: "pod.running" in made.logs(), 90, "the pod runs")
        yield made
        made.assert_clean_exit()
        assert events(made, "worker") == ["open", "close"]  # also after commands have read the declarations
        assert "Sanitizer" not in made.logs()
        assert "runtime error" not in made.logs()


@pytest.fixture
def own_site(new_site, tmp_path):
    with new_site(tmp_path, log_level="info") as made:
        yield made


def test_a_function_succeeds_with_its_key_and_request(site):
    request = {"do": "done", "text": 'é "x"\n' * 30_000, "wei": 25 * 10**18}
    call = Call(site, "keyed", request)
    result, row = call.result(), call.reach("succeeded")
    assert result == {"id": "r-1", "key": row.external_key, "attempt": 1, "echo": request}
    assert row.remote_id == "r-1"


def test_a_refusal_fails_the_call(site):
    failure = Call(site, "act", {"do": "reject"}).result("failed_final")
    assert failure == {"reason": "declined", "detail": 'no "funds" \ufffd'}


def test_a_call_that_was_not_sent_is_sent_again_without_a_key(site):
    assert Call(site, "act", {"do": "later"}).result()["attempt"] == 2


def test_a_lookup_settles_an_accepted_job(site):
    assert Call(site, "job", {"do": "accept"}).result() == {"job": "job-7"}


@pytest.mark.parametrize(
    ("how", "detail"), [("nothing", "returned without an outcome"), ("careless", "/cents: the field is missing")]
)
def test_no_outcome_or_a_success_after_a_mistake_leaves_the_call_unknown(site, how, detail):
    call = Call(site, "act", {"do": how})
    assert call.reach("unknown").attempts_not_sent == 0
    assert detail in call.cli("show")


def test_an_invalid_request_is_refused_before_any_effect(site):
    call = Call(site, "act", {"do": 7})
    assert "/do: not a string" in json.dumps(call.result("failed_final"))
    assert call.events() == []


def test_a_function_learns_of_its_timeout_and_its_late_result_counts(site):
    assert Call(site, "brief", {"do": "obey"}).result()["attempt"] == 1


def test_functions_share_a_limited_number_of_threads_and_waiting_is_not_an_attempt(site):
    first = [Call(site, "act", {"do": "done"}, held=True) for _ in range(THREADS)]
    wait_until(lambda: all(call.events() for call in first), 60, "every thread is busy")
    queued, turned_away = Call(site, "act", {"do": "done"}), Call(site, "brief", {"do": "done"})
    wait_until(lambda: "no thread was free" in turned_away.evidence(), 60, "a call is turned away")
    assert (queued.reach("prepared").attempts, turned_away.events()) == (0, [])
    for call in first:
        call.hold.unlink()
    for call in [*first, queued, turned_away]:
        call.reach("succeeded")
        [entered, _] = call.events()
        assert int(entered.split()[1]) <= THREADS


def test_an_undo_waits_for_the_function_and_gets_its_call(site):
    call = Call(site, "brief", {"do": "done"}, handler="saga", held=True)
    wait_until(lambda: '"timeout"' in call.evidence(), 60, "the call times out")
    call.cli("cancel")
    site.await_run(call.task, "cancelled")
    assert len(call.events()) == 1
    call.hold.unlink()
    wait_until(lambda: len(call.events()) == 3, 60, "the undo")
    assert call.events()[1:] == ["left", "undid done r-1 r-1 its-key"]


def test_an_undo_that_is_called_directly_is_refused(site):
    assert "a getter was given NULL" in json.dumps(Call(site, "undo", {}).result("failed_final"))


def test_declared_approvals_and_overridden_budgets_and_masks_apply(site):
    cheap = Call(site, "metered", {"do": "done", "cents": 10, "card": "4242-4242"})
    cheap.reach("succeeded")
    assert "4242-4242" not in cheap.cli("show") + cheap.evidence()
    for call in Call(site, "guarded", {"do": "done"}), Call(site, "metered", {"do": "done", "cents": 1}):
        row = call.reach("prepared")
        assert (row.approval, call.events()) == ("pending", [])
        options = "--digest", row.request_digest, "--reason", "test"
        site.cli("approval", "approve", call.id, *options, dsn=site.boss_dsn)
        call.reach("succeeded")


def test_one_section_loads_handlers_with_their_options_and_the_tools_build(site):
    site.submit("limited", "limited")
    site.await_run("limited", "failed")
    [of_tools] = site.db.sql("SELECT builds FROM @schema@.build_sets('tool') WHERE name = 'act'")
    [of_handlers] = site.db.sql("SELECT builds FROM @schema@.build_sets('handler') WHERE name = 'saga'")
    assert of_tools.builds == of_handlers.builds != "unknown"


def test_commands_read_the_declarations(site):
    call = Call(site, "act", {"do": "done"}, handler="saga")
    site.until(f"EXISTS (SELECT FROM @schema@.agent_runs WHERE task_id = '{call.task}' AND wait_signal = 'end')")
    assert json.loads(site.cli("replay", "--json"))["checked"] >= 1
    checked = json.loads(site.cli("tool", "check", "keyed", "--json"))
    assert (checked["good"], checked["declaration"]["retention_ms"]) == (True, 3_600_000)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[tool.job]\nkind = worker\nabsent_is_final_after_ms = 1", "set worker.c.command instead of library"),
        ("[tool.act]\nkind = worker\ncapability = idempotency_key", "retention_ms"),
        ("[tool.typo]\nkind = worker", "no [worker.NAME] declares it"),
        ("[handler.saga]\nkind = command\ncommand = true", "worker c declares this name too"),
        ("[worker.c]\nprocesses = 2", "processes needs command"),
        ("[worker.c]\ncommand = true", "set either command or listen, or library"),
        ("[worker.d]\nlibrary = ./missing.so", "worker d cannot be loaded"),
        ("[worker.d]\nlibrary = {build}/tests/libflow_cases.so", "does not export holdfast_worker"),
    ],
)
def test_a_bad_configuration_stops_the_pod(own_site, text, error):
    config = own_site.write_config(worker(own_site, "plugin") + text.format(build=own_site.build))
    assert error in own_site.cli("run", config=config, code=2)


def test_doctor_loads_a_workers_library(own_site):
    text = worker(own_site, "plugin") + f"[worker.d]\nlibrary = {own_site.build}/tests/libflow_cases.so\n"
    checks = json.dumps(own_site.doctor_checks(config=own_site.write_config(text)))
    assert ("worker.c.library" in checks, "worker.d.library" in checks) == (False, True)


@pytest.mark.parametrize("form", FORMS)
def test_a_failed_open_stops_the_pod(own_site, form):
    config = own_site.write_config(worker(own_site, form, "missing"))
    assert "open: the folder is missing" in own_site.cli("run", config=config, code=2)


def test_a_program_that_crashes_or_is_terminated_leaves_the_pod_running(own_site):
    pod = own_site.start_pod(worker(own_site, "program") + SETTINGS)
    crashed = Call(own_site, "act", {"do": "exit"})
    assert crashed.reach("unknown").attempts_not_sent == 0
    call = Call(own_site, "act", {"do": "done"}, held=True)
    wait_until(call.events, 60, "the function is entered")
    started = [json.loads(line) for line in own_site.logs().splitlines() if '"worker.started"' in line]
    os.kill(started[-1]["pid"], signal.SIGTERM)
    wait_until(lambda: "worker.draining" in own_site.logs(), 60, "the program drains")
    call.hold.unlink()
    assert call.result()["attempt"] == 1
    assert pod.poll() is None


def crash_pod(site):
    pod = site.start_pod(worker(site, "plugin") + SETTINGS + "[ingest]\nenabled = false\n")
    assert pod.wait(90) != 0
    [line] = [line for line in Path(pod.log).read_text(errors="replace").splitlines() if "tool.crashed" in line]
    return json.loads(line)


@pytest.mark.full_cases("exit", "overflow")
@pytest.mark.parametrize("how", ["abort", "exit", "overflow"])
def test_a_plugins_crash_names_the_call(own_site, how):
    call = Call(own_site, "act", {"do": how})
    assert crash_pod(own_site)["operation_id"] == call.id
    own_site.start_pod(worker(own_site, "plugin") + SETTINGS)
    Call(own_site, "act", {"do": "done"}).reach("succeeded")
    assert call.reach("unknown").attempts == 1


@pytest.mark.full
@pytest.mark.parametrize(
    ("tool", "value"), [("keyed", {"do": "abort"}), ("job", {"do": "accept", "in_lookup": "abort"})]
)
def test_a_call_cannot_crash_pods_for_ever(own_site, tool, value):
    call = Call(own_site, tool, value)
    for _ in range(5):
        assert crash_pod(own_site)["tool"] == tool
        own_site.db.sql("UPDATE @schema@.tool_operations SET not_before = now() WHERE not_before IS NOT NULL")
    pod = own_site.start_pod(worker(own_site, "plugin") + SETTINGS)
    Call(own_site, tool, {"do": "done"}).reach("succeeded")
    wait_until(lambda: "keeps crashing" in call.cli("show"), 90, "the call waits for a deploy")
    assert pod.poll() is None


@pytest.mark.full
@pytest.mark.parametrize("form", FORMS)
def test_a_shutdown_tells_a_function_to_stop_and_then_closes_the_state(own_site, form):
    text = SETTINGS.replace("[pool]", "[pool]\ngrace_ms = 500").replace("[dispatch]", "[dispatch]\ngrace_ms = 500")
    own_site.start_pod(worker(own_site, form) + text + "[tool.act]\nkind = worker\ntimeout_ms = 5m\n")
    call = Call(own_site, "act", {"do": "obey"})
    wait_until(call.events, 60, "the function is entered")
    own_site.assert_clean_exit()
    assert (call.events()[1:], events(own_site, "worker")) == (["left"], ["open", "close"])
